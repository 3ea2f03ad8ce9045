//! Bodies in the format `aws-chunked`. A frame is passed on before its signature is checked, so its size does not matter: nothing
//! is committed unless the whole body ends well.

use std::collections::HashMap;
use std::sync::{Arc, OnceLock};

use bytes::Bytes;
use futures::{StreamExt as _, TryStreamExt as _, stream};
use ring::digest::{Context, SHA256};

use super::signature::Signer;
use crate::failure::{Code, Failure, Result};
use crate::files::Content;

const MAX_LINE: usize = 256;
const MAX_TRAILER_LINES: usize = 8;

/// Name of the announced trailer, and the place for its value.
type Trailer = Option<(String, Arc<OnceLock<String>>)>;

struct Decoder {
    body: Content,
    unread: Bytes,
    signer: Option<Signer>,
    trailer: Trailer,
    /// The current frame: its remaining bytes, its hash so far, and its signature.
    left: usize,
    hash: Context,
    signature: String,
}

fn malformed() -> Failure {
    Code::IncompleteBody.with("the aws-chunked body is malformed or ends early; nothing was stored")
}

pub(super) fn decode(body: Content, signer: Option<Signer>, trailer: Trailer) -> Content {
    let decoder = Box::new(Decoder {
        body: body.fuse().boxed(),
        unread: Bytes::new(),
        signer,
        trailer,
        left: 0,
        hash: Context::new(&SHA256),
        signature: String::new(),
    });
    stream::try_unfold(decoder, |mut decoder| async move {
        Ok(decoder.next().await?.map(|bytes| (bytes, decoder)))
    })
    .boxed()
}

impl Decoder {
    /// Returns false at the end of the body.
    async fn fill(&mut self) -> Result<bool> {
        while self.unread.is_empty()
            && let Some(bytes) = self.body.try_next().await?
        {
            self.unread = bytes;
        }
        Ok(!self.unread.is_empty())
    }

    async fn line(&mut self) -> Result<String> {
        let mut line = Vec::new();
        while line.last() != Some(&b'\n') {
            if line.len() > MAX_LINE || !self.fill().await? {
                return Err(malformed());
            }
            let length = self
                .unread
                .iter()
                .position(|byte| *byte == b'\n')
                .map_or(self.unread.len(), |end| end + 1);
            line.extend_from_slice(&self.unread.split_to(length.min(MAX_LINE)));
        }
        Ok(String::from_utf8_lossy(&line)
            .trim_end_matches(['\r', '\n'])
            .to_owned())
    }

    async fn next(&mut self) -> Result<Option<Bytes>> {
        if self.left == 0 {
            let line = self.line().await?;
            let (size, signature) = line.split_once(";chunk-signature=").unwrap_or((&line, ""));
            (self.left, self.signature) = (
                usize::from_str_radix(size, 16).map_err(|_| malformed())?,
                signature.to_owned(),
            );
            if self.left == 0 {
                self.end_frame()?;
                return self.end().await.map(|()| None);
            }
        }
        if !self.fill().await? {
            return Err(malformed());
        }
        let bytes = self.unread.split_to(self.left.min(self.unread.len()));
        self.left -= bytes.len();
        if self.signer.is_some() {
            self.hash.update(&bytes);
        }
        if self.left == 0 {
            self.end_frame()?;
            if !self.line().await?.is_empty() {
                return Err(malformed());
            }
        }
        Ok(Some(bytes))
    }

    fn end_frame(&mut self) -> Result<()> {
        let Some(signer) = &mut self.signer else {
            return Ok(());
        };
        signer.check_frame(
            std::mem::replace(&mut self.hash, Context::new(&SHA256))
                .finish()
                .as_ref(),
            &self.signature,
        )
    }

    async fn end(&mut self) -> Result<()> {
        let mut fields = HashMap::new();
        for _ in 0..MAX_TRAILER_LINES {
            if self.fill().await?
                && let line = self.line().await?
                && !line.is_empty()
            {
                let (name, value) = line.split_once(':').ok_or_else(malformed)?;
                fields.insert(name.to_lowercase(), value.trim().to_owned());
            }
        }
        let signature = fields.remove("x-amz-trailer-signature").unwrap_or_default();
        if let Some((name, place)) = &self.trailer {
            let value = fields
                .remove(name)
                .filter(|value| place.get_or_init(|| value.clone()) == value)
                .ok_or_else(malformed)?;
            if let Some(signer) = &mut self.signer {
                signer.check_trailer(&format!("{name}:{value}\n"), &signature)?;
            }
        }
        if fields.is_empty() && !self.fill().await? {
            Ok(())
        } else {
            Err(malformed())
        }
    }
}
