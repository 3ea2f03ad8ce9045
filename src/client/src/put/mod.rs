//! Stores one file or stream on storage nodes. `DESIGN.md` follows an upload through these modules.

pub(crate) mod chunker;
pub(crate) mod content;
mod deliveries;
pub(crate) mod keys;
pub(crate) mod opening;
pub(crate) mod options;
pub(crate) mod parts;
pub(crate) mod renewal;
pub(crate) mod requests;
mod retry;
mod sender;
pub(crate) mod source;
pub(crate) mod stream;
pub(crate) mod upload;
pub(crate) mod writer;
