//! Bodies in the format `aws-chunked`, with which a client can sign content or add its checksum while it sends it.
//!
//! The specification calls the pieces of such a body chunks. They are unrelated to the chunks of a file, so this
//! module calls them frames. Each has a hexadecimal size, and the last one is empty. Lines end with CR LF:
//!
//! ```text
//! 5;chunk-signature=HEX
//! hello
//! 0;chunk-signature=HEX
//! x-amz-checksum-crc32:NhCmhg==
//! x-amz-trailer-signature:HEX
//! ```
//!
//! The request's headers say whether there are signatures, and whether a trailer follows the last frame.
//!
//! A frame is passed on before its signature is checked, so it needs no memory, however large it is. This is safe
//! because nothing is committed unless the whole body ends without an error.

use std::collections::HashMap;
use std::sync::{Arc, OnceLock};

use bytes::Bytes;
use futures::{StreamExt as _, TryStreamExt as _, stream};
use ring::digest::{Context, SHA256};

use super::signature::SignatureChain;
use crate::failure::{Code, Failure, Result};
use crate::files::ByteStream;

/// These limit the memory that a body can take. Valid lines have about 100 bytes.
const MAX_LINE: usize = 256;
const MAX_TRAILER_LINES: usize = 8;

/// The field that a request has announced for the end of its body.
pub(super) struct Trailer {
    /// In lowercase.
    pub(super) name: String,
    /// The decoder sets this before the content ends. If a header has set it already, the trailer must agree.
    pub(super) value: Arc<OnceLock<String>>,
}

/// Returns the content of a body. Without `signatures`, any signatures in the body are ignored.
pub(super) fn decode(
    body: ByteStream,
    signatures: Option<SignatureChain>,
    trailer: Option<Trailer>,
) -> ByteStream {
    let decoder = Box::new(Decoder {
        input: Input {
            body: body.fuse().boxed(),
            unread: Bytes::new(),
        },
        signatures,
        trailer,
        frame: None,
    });
    stream::try_unfold(decoder, |mut decoder| async move {
        let piece = decoder.next_piece().await?;
        Ok(piece.map(|piece| (piece, decoder)))
    })
    .boxed()
}

fn malformed() -> Failure {
    Code::IncompleteBody.with("the aws-chunked body is malformed or ends early; nothing was stored")
}

/// Reads lines and bytes from a body, wherever the network has divided it.
struct Input {
    body: ByteStream,
    unread: Bytes,
}

impl Input {
    /// Waits for more bytes. Returns false at the end of the body.
    async fn has_more(&mut self) -> Result<bool> {
        while self.unread.is_empty() {
            match self.body.try_next().await? {
                Some(bytes) => self.unread = bytes,
                None => return Ok(false),
            }
        }
        Ok(true)
    }

    /// Returns between one and `limit` bytes, without copying them.
    async fn bytes(&mut self, limit: usize) -> Result<Bytes> {
        if !self.has_more().await? {
            return Err(malformed());
        }
        let length = self.unread.len().min(limit);
        Ok(self.unread.split_to(length))
    }

    /// Returns the next line without its end. Some clients end lines with LF alone.
    async fn line(&mut self) -> Result<String> {
        let mut line = Vec::new();
        while !line.ends_with(b"\n") {
            if line.len() > MAX_LINE || !self.has_more().await? {
                return Err(malformed());
            }
            let length = match self.unread.iter().position(|byte| *byte == b'\n') {
                Some(line_feed) => line_feed + 1,
                None => self.unread.len(),
            };
            line.extend_from_slice(&self.unread.split_to(length.min(MAX_LINE)));
        }
        let line = String::from_utf8_lossy(&line);
        Ok(line.trim_end_matches(['\r', '\n']).to_owned())
    }
}

/// A frame that is being read.
struct Frame {
    remaining_bytes: usize,
    /// Hash of the content so far. It is updated only in a signed body.
    hash: Context,
    signature: String,
}

impl Frame {
    /// Parses the line that starts a frame.
    fn start(line: &str) -> Result<Self> {
        let (size, signature) = line.split_once(";chunk-signature=").unwrap_or((line, ""));
        Ok(Self {
            remaining_bytes: usize::from_str_radix(size, 16).map_err(|_| malformed())?,
            hash: Context::new(&SHA256),
            signature: signature.to_owned(),
        })
    }
}

struct Decoder {
    input: Input,
    signatures: Option<SignatureChain>,
    trailer: Option<Trailer>,
    /// `None` between two frames.
    frame: Option<Frame>,
}

impl Decoder {
    /// Returns the next bytes of the content, or `None` after the whole body has passed its checks.
    async fn next_piece(&mut self) -> Result<Option<Bytes>> {
        let mut frame = match self.frame.take() {
            Some(frame) => frame,
            None => Frame::start(&self.input.line().await?)?,
        };
        let is_last_frame = frame.remaining_bytes == 0;
        if is_last_frame {
            self.check_signature(frame)?;
            self.read_end().await?;
            return Ok(None);
        }

        let piece = self.input.bytes(frame.remaining_bytes).await?;
        frame.remaining_bytes -= piece.len();
        if self.signatures.is_some() {
            frame.hash.update(&piece);
        }
        if frame.remaining_bytes > 0 {
            self.frame = Some(frame);
        } else {
            self.check_signature(frame)?;
            let rest_of_line = self.input.line().await?;
            if !rest_of_line.is_empty() {
                return Err(malformed());
            }
        }
        Ok(Some(piece))
    }

    fn check_signature(&mut self, frame: Frame) -> Result<()> {
        match &mut self.signatures {
            Some(signatures) => signatures.check_frame(frame.hash.finish().as_ref(), &frame.signature),
            None => Ok(()),
        }
    }

    /// Reads what follows the last frame. That must be the announced trailer, and nothing else.
    async fn read_end(&mut self) -> Result<()> {
        let mut fields = self.read_fields().await?;
        let signature = fields.remove("x-amz-trailer-signature").unwrap_or_default();
        if let Some(trailer) = &self.trailer {
            let value = fields.remove(&trailer.name).ok_or_else(malformed)?;
            let known_value = trailer.value.get_or_init(|| value.clone());
            if *known_value != value {
                return Err(malformed());
            }
            if let Some(signatures) = &self.signatures {
                signatures.check_trailer(&trailer.name, &value, &signature)?;
            }
        }
        if !fields.is_empty() || self.input.has_more().await? {
            return Err(malformed());
        }
        Ok(())
    }

    /// Reads lines of the form `name:value`. Clients differ in where they put empty lines, so those are skipped.
    async fn read_fields(&mut self) -> Result<HashMap<String, String>> {
        let mut fields = HashMap::new();
        for _ in 0..MAX_TRAILER_LINES {
            if !self.input.has_more().await? {
                break;
            }
            let line = self.input.line().await?;
            if line.is_empty() {
                continue;
            }
            let (name, value) = line.split_once(':').ok_or_else(malformed)?;
            fields.insert(name.to_lowercase(), value.trim().to_owned());
        }
        Ok(fields)
    }
}
