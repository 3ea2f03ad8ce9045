//! An id of 64 hex digits is the hash of its content, so that no other writer can substitute it.

use bytes::Bytes;
use futures::{StreamExt as _, stream};
use zephyrfs_client::relay::IdCheck;

use super::Content;
use crate::failure::Code;

/// Holds back the end of a whole file unless it matches such an id.
pub(crate) fn matching_id(id: &str, content: Content) -> Content {
    let Some(mut check) = IdCheck::of(id) else {
        return content;
    };
    let mut held = Bytes::new();
    let pass = move |next: Option<Result<Bytes, _>>| {
        let next = next.transpose()?;
        match &next {
            Some(bytes) => check.update(bytes),
            None => check.finish().or_else(|_| {
                Code::BadDigest
                    .fail("an id of 64 hex digits must be the BLAKE3 or SHA-256 hash of the content")
            })?,
        }
        Ok(std::mem::replace(&mut held, next.unwrap_or_default()))
    };
    content.map(Some).chain(stream::iter([None])).map(pass).boxed()
}
