//! Files over time: deleted versions, folders at a moment, renames, the versions and locks of S3, and purges.

mod deleted;
mod earlier_names;
mod file_keys;
mod folders;
mod lookups;
mod past;
mod purge;
mod renamed;
mod versions;

use std::sync::Arc;

use crate::base::Base;
use crate::catalogue::Catalogue;
use crate::keys::Keys;
use crate::placement::Placer;

pub use deleted::StagedFile;
pub use folders::{FolderEntry, FolderPage};
pub use purge::PurgedVersions;
pub use versions::ListedVersions;

pub(crate) use lookups::with_current;
pub(crate) use renamed::ListedRow;
pub(crate) use versions::new_version;

/// Files and folders with their earlier versions and names.
pub struct History {
    base: Arc<Base>,
    keys: Arc<Keys>,
    placement: Arc<Placer>,
    catalogue: Arc<Catalogue>,
}

impl History {
    pub(crate) fn new(
        base: &Arc<Base>,
        keys: &Arc<Keys>,
        placement: &Arc<Placer>,
        catalogue: &Arc<Catalogue>,
    ) -> Arc<Self> {
        Arc::new(Self {
            base: Arc::clone(base),
            keys: Arc::clone(keys),
            placement: Arc::clone(placement),
            catalogue: Arc::clone(catalogue),
        })
    }
}
