//! One file to store, and the place of its content.

use std::path::PathBuf;
use std::sync::Arc;

use bytes::Bytes;

use crate::content::attributes::Kind;
use crate::content::spool::Spool;

/// A file, folder or link to store.
#[derive(Debug, Clone)]
pub(crate) struct LocalFile {
    pub(crate) path: PathBuf,
    pub(crate) source: Source,
    /// `None` for the hash of the content.
    pub(crate) id: Option<String>,
    pub(crate) size: u64,
}

/// The place of the content. Unless it is the file system, the path is only a name.
#[derive(Debug, Clone)]
pub(crate) enum Source {
    FileSystem(Kind),
    Memory(Bytes),
    Spool(Arc<Spool>),
}

impl LocalFile {
    pub(crate) const fn kind(&self) -> Kind {
        match self.source {
            Source::FileSystem(kind) => kind,
            Source::Memory(_) | Source::Spool(_) => Kind::File,
        }
    }
}
