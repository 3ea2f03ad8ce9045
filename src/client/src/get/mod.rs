//! Reads one file from storage nodes. `DESIGN.md` follows a download through these modules.

mod coded;
mod copies;
mod failures;
mod fetch;
pub(crate) mod id_check;
pub(crate) mod layout;
mod paced;
mod range_verifier;
pub(crate) mod reader;
pub(crate) mod receive;
pub(crate) mod segments;
mod sources;
pub(crate) mod to_stream;
pub(crate) mod verifier;
