//! Decompresses request messages before their fields are counted and their memory is reserved.

use std::io::{self, Read as _};
use std::pin::Pin;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use axum::body::Bytes;
use axum::http::{HeaderName, Request};
use flate2::read::GzDecoder;
use http_body::Frame;
use pin_project_lite::pin_project;
use tokio::time::{Sleep, sleep};
use tonic::Status;
use tonic::body::Body;

use super::fields::unfinished;
use super::memory::RequestMemory;

/// Header with the encoding of the messages of a request.
const ENCODING: HeaderName = HeaderName::from_static("grpc-encoding");

/// Length of the flag and the length before each message.
pub(super) const PREFIX_LENGTH: usize = 5;

pin_project! {
    /// A body with compressed messages, which are passed on without compression.
    struct InflatedBody {
        #[pin]
        body: Body,
        // Bytes of messages that have not arrived completely.
        received: Vec<u8>,
        // Reserves memory for them.
        memory: RequestMemory,
        max_message_size: usize,
        timeout: Duration,
        // Deadline of a message that has arrived partly.
        deadline: Option<Pin<Box<Sleep>>>,
    }
}

/// Decompresses the messages of a request if they are compressed with gzip. Messages above `max_message_size` are rejected
/// before they take more memory.
pub(in crate::grpc) fn inflate(
    mut request: Request<Body>,
    memory: &RequestMemory,
    max_message_size: usize,
    timeout: Duration,
) -> Request<Body> {
    if request
        .headers()
        .get(ENCODING)
        .is_none_or(|encoding| encoding != "gzip")
    {
        return request;
    }
    request.headers_mut().remove(ENCODING);
    request.map(|body| {
        Body::new(InflatedBody {
            body,
            received: Vec::new(),
            memory: memory.clone(),
            max_message_size,
            timeout,
            deadline: None,
        })
    })
}

/// Takes the first message, if it is complete, and returns it without compression.
fn take_message(received: &mut Vec<u8>, max: usize) -> Result<Option<Vec<u8>>, Status> {
    let Some((&[flag, a, b, c, d], rest)) = received.split_first_chunk::<PREFIX_LENGTH>() else {
        return Ok(None);
    };
    let length = usize::try_from(u32::from_be_bytes([a, b, c, d])).unwrap_or(usize::MAX);
    if length > max {
        return Err(too_large(max));
    }
    let Some(message) = rest.get(..length) else {
        return Ok(None);
    };
    let end = PREFIX_LENGTH + length;
    let mut framed = vec![0; PREFIX_LENGTH];
    match flag {
        0 => framed.extend_from_slice(message),
        1 => {
            // One byte more than allowed shows that the message is too large.
            let limit = u64::try_from(max).unwrap_or(u64::MAX).saturating_add(1);
            GzDecoder::new(message)
                .take(limit)
                .read_to_end(&mut framed)
                .map_err(|error| damaged(&error))?;
        }
        _ => return Err(damaged(&io::Error::other("unknown flag"))),
    }
    let length = framed.len() - PREFIX_LENGTH;
    if length > max {
        return Err(too_large(max));
    }
    let length = u32::try_from(length).map_err(|_| too_large(max))?;
    framed[1..PREFIX_LENGTH].copy_from_slice(&length.to_be_bytes());
    received.drain(..end);
    Ok(Some(framed))
}

fn too_large(max: usize) -> Status {
    Status::resource_exhausted(format!(
        "the message has more than {max} bytes without compression; split it, or raise grpc.max_message_size"
    ))
}

fn damaged(error: &io::Error) -> Status {
    Status::invalid_argument(format!("the message cannot be decompressed: {error}"))
}

impl http_body::Body for InflatedBody {
    type Data = Bytes;
    type Error = Status;

    fn poll_frame(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Status>>> {
        let mut this = self.project();
        loop {
            let before = this.received.len();
            if let Some(message) = take_message(this.received, *this.max_message_size)? {
                this.memory.release(before - this.received.len());
                *this.deadline = None;
                return Poll::Ready(Some(Ok(Frame::data(message.into()))));
            }
            let Poll::Ready(frame) = this.body.as_mut().poll_frame(context) else {
                if this.received.is_empty() {
                    return Poll::Pending;
                }
                let timeout = *this.timeout;
                let deadline = this.deadline.get_or_insert_with(|| Box::pin(sleep(timeout)));
                ready!(deadline.as_mut().poll(context));
                return Poll::Ready(Some(Err(unfinished(timeout))));
            };
            match frame {
                Some(Ok(frame)) => match frame.into_data() {
                    Ok(data) => {
                        this.memory.reserve(data.len())?;
                        this.received.extend_from_slice(&data);
                    }
                    Err(trailers) => return Poll::Ready(Some(Ok(trailers))),
                },
                // tonic reports the missing rest of a message.
                None if !this.received.is_empty() => {
                    let rest = std::mem::take(this.received);
                    this.memory.release(rest.len());
                    return Poll::Ready(Some(Ok(Frame::data(rest.into()))));
                }
                ended => return Poll::Ready(ended),
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use std::io::Write as _;

    use flate2::Compression;
    use flate2::write::GzEncoder;
    use tonic::Code;

    use super::take_message;

    fn compressed(message: &[u8]) -> Vec<u8> {
        let mut encoder = GzEncoder::new(Vec::new(), Compression::default());
        encoder.write_all(message).unwrap();
        let data = encoder.finish().unwrap();
        let mut framed = vec![1];
        framed.extend(u32::try_from(data.len()).unwrap().to_be_bytes());
        framed.extend(data);
        framed
    }

    #[test]
    fn messages_are_decompressed_one_by_one() {
        let mut received = compressed(b"first");
        received.extend([0, 0, 0, 0, 2, b'a', b'b']);
        received.extend(&compressed(b"last")[..7]);
        assert_eq!(
            take_message(&mut received, 100).unwrap().unwrap(),
            b"\0\0\0\0\x05first"
        );
        assert_eq!(
            take_message(&mut received, 100).unwrap().unwrap(),
            b"\0\0\0\0\x02ab"
        );
        assert_eq!(take_message(&mut received, 100).unwrap(), None);
        assert_eq!(received.len(), 7);
    }

    #[test]
    fn large_and_damaged_messages_are_rejected() {
        // A million zeros take about a thousand bytes.
        let mut bomb = compressed(&vec![0; 1_000_000]);
        assert_eq!(
            take_message(&mut bomb.clone(), 1_000_000).unwrap().unwrap().len(),
            1_000_005
        );
        let refused = take_message(&mut bomb, 999_999).unwrap_err();
        assert_eq!(refused.code(), Code::ResourceExhausted, "{refused}");
        let mut damaged = compressed(b"damaged");
        damaged[8] ^= 0xff;
        damaged[5] = 0;
        assert_eq!(
            take_message(&mut damaged, 100).unwrap_err().code(),
            Code::InvalidArgument
        );
        let mut flag = vec![2, 0, 0, 0, 0];
        assert_eq!(
            take_message(&mut flag, 100).unwrap_err().code(),
            Code::InvalidArgument
        );
        let mut long = vec![1, 0xff, 0xff, 0xff, 0xff];
        assert_eq!(
            take_message(&mut long, 100).unwrap_err().code(),
            Code::ResourceExhausted
        );
    }
}
