//! Local files and folders, with mirrors and exclusions. They build on the transfer of one file.

pub(crate) mod get;
pub(crate) mod put;
