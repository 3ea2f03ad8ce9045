//! Holds back each message until it has arrived completely.
//!
//! tonic allocates the announced length of a message as soon as it sees the prefix, but the budget counts only the bytes
//! that have arrived. Counting the announced length instead would let a few stalled clients take the whole budget.

use std::collections::VecDeque;
use std::pin::Pin;
use std::task::{Context, Poll, ready};

use axum::body::Bytes;
use http_body::{Body, Frame};
use pin_project_lite::pin_project;

use super::inflate::PREFIX_LENGTH;
use crate::block_buffer::BlockBuffer;

pin_project! {
    /// A request body that yields no byte of a message before its last one has arrived.
    pub(in crate::grpc) struct WholeMessages<B> {
        #[pin]
        body: B,
        framing: Framing,
        incomplete: BlockBuffer,
        ready: VecDeque<Frame<Bytes>>,
        has_ended: bool,
    }
}

impl<B> WholeMessages<B> {
    pub(in crate::grpc) fn new(body: B, max_message_size: usize) -> Self {
        Self {
            body,
            framing: Framing {
                max_message_size,
                ..Framing::default()
            },
            incomplete: BlockBuffer::default(),
            ready: VecDeque::new(),
            has_ended: false,
        }
    }
}

/// Position in the current message.
#[derive(Default)]
struct Framing {
    max_message_size: usize,
    prefix: [u8; PREFIX_LENGTH],
    /// Bytes that have arrived, including the prefix.
    arrived: usize,
}

impl Framing {
    /// Processes the next bytes. Returns the number of those that belong to complete messages.
    fn advance(&mut self, data: &[u8]) -> usize {
        let mut complete = 0;
        let mut position = 0;
        loop {
            while self.arrived < PREFIX_LENGTH {
                let Some(byte) = data.get(position) else {
                    return complete;
                };
                self.prefix[self.arrived] = *byte;
                self.arrived += 1;
                position += 1;
            }
            let [flag, length @ ..] = self.prefix;
            let length = usize::try_from(u32::from_be_bytes(length)).unwrap_or(usize::MAX);
            // tonic rejects such a message by its prefix, so the client need not send the rest.
            if flag != 0 || length > self.max_message_size {
                return data.len();
            }
            let missing = length - (self.arrived - PREFIX_LENGTH);
            let available = data.len() - position;
            if available < missing {
                self.arrived += available;
                return complete;
            }
            self.arrived = 0;
            position += missing;
            complete = position;
        }
    }
}

impl<B: Body<Data = Bytes>> Body for WholeMessages<B> {
    type Data = Bytes;
    type Error = B::Error;

    fn poll_frame(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, B::Error>>> {
        let mut this = self.project();
        while this.ready.is_empty() && !*this.has_ended {
            let frame = ready!(this.body.as_mut().poll_frame(context)).transpose()?;
            let Some(data) = frame.as_ref().and_then(Frame::data_ref) else {
                // tonic reports the missing rest of a message.
                this.ready.extend(this.incomplete.take_blocks().map(Frame::data));
                this.ready.extend(frame);
                *this.has_ended = true;
                break;
            };
            let complete = this.framing.advance(data);
            // Most messages arrive in one frame, and need no copy.
            if complete == data.len() && this.incomplete.len() == 0 {
                return Poll::Ready(frame.map(Ok));
            }
            if complete > 0 {
                this.ready.extend(this.incomplete.take_blocks().map(Frame::data));
                this.ready.push_back(Frame::data(data.slice(..complete)));
            }
            this.incomplete.extend_from_slice(&data[complete..]);
        }
        Poll::Ready(this.ready.pop_front().map(Ok))
    }
}

#[cfg(test)]
mod tests {
    use std::convert::Infallible;

    use axum::body::Bytes;
    use futures::FutureExt as _;
    use futures::channel::mpsc;
    use http_body::Frame;
    use http_body_util::{BodyExt as _, StreamBody};

    use super::WholeMessages;

    const MAX_MESSAGE: u32 = 20_000;

    fn message(length: u32) -> Vec<u8> {
        let mut message = vec![0];
        message.extend(length.to_be_bytes());
        message.extend((0..251_u8).cycle().take(length as usize));
        message
    }

    /// Returns the number of bytes that the decoder has after each frame. In the end it must have all of them.
    fn passed_after_each_frame(sent: &[u8], frame_bytes: usize) -> Vec<usize> {
        let (sender, receiver) = mpsc::unbounded::<Result<_, Infallible>>();
        let mut body = WholeMessages::new(StreamBody::new(receiver), MAX_MESSAGE as usize);
        let mut passed = Vec::new();
        let mut counts = Vec::new();
        for data in sent.chunks(frame_bytes) {
            sender
                .unbounded_send(Ok(Frame::data(Bytes::copy_from_slice(data))))
                .unwrap();
            while let Some(frame) = body.frame().now_or_never().flatten() {
                passed.extend(frame.unwrap().into_data().unwrap());
            }
            counts.push(passed.len());
        }
        drop(sender);
        passed.extend(body.collect().now_or_never().unwrap().unwrap().to_bytes());
        assert_eq!(passed, sent);
        counts
    }

    #[test]
    fn decoder_gets_each_message_when_its_last_byte_arrives() {
        let sent = [3, MAX_MESSAGE, 0, 100].map(message).concat();
        let ends = [0, 8, 20_013, 20_018, 20_123];
        for frame_bytes in [1, 3, 8, 16_384, 20_015, sent.len()] {
            for (frames, passed) in (1..).zip(passed_after_each_frame(&sent, frame_bytes)) {
                let expected = ends.into_iter().rfind(|end| *end <= frames * frame_bytes);
                assert_eq!(Some(passed), expected, "{frames} frames of {frame_bytes} bytes");
            }
        }
    }

    #[test]
    fn truncated_message_is_passed_on_when_the_body_ends() {
        assert_eq!(passed_after_each_frame(&message(100)[..9], 3), [0, 0, 0]);
    }

    #[test]
    fn invalid_prefix_is_passed_on_at_once() {
        let too_long = message(MAX_MESSAGE + 1);
        assert_eq!(passed_after_each_frame(&too_long[..9], 3), [0, 6, 9]);
        assert_eq!(passed_after_each_frame(&[1, 0, 0, 0, 9, 0], 3), [0, 6]);
    }
}
