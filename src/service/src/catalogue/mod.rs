//! The current files: lookups, lists, the rules for their names, and deletion. All changes of them are proposed and audited here.

mod commands;
mod deletion;
mod lookups;
mod names;
mod prepared;
mod public;
mod request;

use std::sync::Arc;

use crate::base::Base;

pub use lookups::{FileChunkDetails, FileDetails, FileSummary};
pub use request::FileListQuery;

pub(crate) use commands::{Change, Changed, Deletion, Promotion};
pub(crate) use deletion::require_deleter;
pub(crate) use lookups::details_in;
pub(crate) use names::{NameRules, folders_above, may_see};
pub(crate) use prepared::{Audit, Prepared};

/// The current files.
pub struct Catalogue {
    base: Arc<Base>,
}

impl Catalogue {
    pub(crate) fn new(base: &Arc<Base>) -> Arc<Self> {
        Arc::new(Self {
            base: Arc::clone(base),
        })
    }
}
