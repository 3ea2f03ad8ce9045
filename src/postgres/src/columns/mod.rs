//! Conversions between values and columns. Each type of value has one representation in the database, and reading
//! returns what was written.

mod binary;
mod hash;
mod number;
mod text_enum;
mod time;
mod uuid;

pub(crate) use binary::{decode, encode};
pub(crate) use hash::{hash_with, split_hash};
pub(crate) use number::{from_bigint, to_bigint, u32_from_bigint};
pub(crate) use text_enum::TextEnum;
pub(crate) use time::Time;
pub(crate) use uuid::Uuid;
