//! The column `hash` of files and chunks. Fields since data version 10 follow the hash, unless they have their defaults.
//!
//! Adding a column would lock the table, and a second table would cost a lookup for every row that is read.

use std::borrow::Cow;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD_NO_PAD;
use serde::Serialize;
use serde::de::DeserializeOwned;
use zephyrfs_core::id::ContentHash;

use super::{decode, encode};
use crate::error::StoreError;

/// Hashes of clients contain no control characters.
const SEPARATOR: &str = "\u{1}+\u{1}";

/// Returns the value of the column.
pub(crate) fn hash_with<'h, T: Serialize + Default + PartialEq>(
    hash: &'h ContentHash,
    fields: &T,
) -> Result<Cow<'h, str>, StoreError> {
    if *fields == T::default() {
        return Ok(hash.as_str().into());
    }
    Ok(format!("{hash}{SEPARATOR}{}", STANDARD_NO_PAD.encode(encode(fields)?)).into())
}

/// Splits the value of the column.
pub(crate) fn split_hash<T: DeserializeOwned + Default>(
    column: &str,
) -> Result<(ContentHash, T), StoreError> {
    const NAME: &str = "the fields after a hash";
    let Some((hash, fields)) = column.rsplit_once(SEPARATOR) else {
        return Ok((column.into(), T::default()));
    };
    let bytes = STANDARD_NO_PAD.decode(fields);
    let bytes = bytes.map_err(|error| StoreError::corrupt(format!("{NAME} cannot be read: {error}")))?;
    Ok((hash.into(), decode(NAME, &bytes)?))
}
