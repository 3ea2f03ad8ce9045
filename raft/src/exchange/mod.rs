//! Export of rows to another engine, and import from one, while no replica uses the data.

mod import;
mod sorter;
mod staging;
mod stopped;

pub use import::{Imported, Importer};
pub use stopped::StoppedReplica;
