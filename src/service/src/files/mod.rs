//! Files, from their upload until their deleted versions expire.

mod batch;
mod catalogue;
mod changes;
mod commands;
mod compose;
mod deferred;
mod earlier_names;
mod encrypted_folders;
mod expiry;
mod file_keys;
mod folders;
mod history;
mod in_place;
mod jobs;
mod lookups;
mod names;
mod no_room;
mod open_parts;
mod opening;
mod owner;
mod policies;
mod prepared;
mod public;
mod purge;
mod registration;
mod renamed;
mod request;
mod rules;
mod stages;
mod turns;
mod uploads;
mod validate;
mod versions;
mod vouchers;

use std::sync::Arc;

use crate::access::Access;
use crate::base::Base;
use crate::keys::Keys;
use crate::nodes::Nodes;
use crate::placement::Placer;
use batch::FileSlots;

pub use batch::{FileResults, RegisteredFiles};
pub use catalogue::{FileChunkDetails, FileDetails, FileSummary};
pub use changes::ChangeResult;
pub use folders::{FolderEntry, FolderPage};
pub use jobs::{PolicyChanges, Retention};
pub use opening::OpenedWrite;
pub use policies::{ChangedPolicy, PolicyDetails, PolicyEffect, PolicyList};
pub use purge::PurgedVersions;
pub use registration::RegisteredFile;
pub use request::{FileListQuery, FileRegistration, UploadFilter};
pub use stages::StagedFile;
pub use uploads::{BegunUpload, UploadLimits};
pub use versions::ListedVersions;

/// Files, uploads, deleted versions and policies.
pub struct Files {
    base: Arc<Base>,
    access: Arc<Access>,
    keys: Arc<Keys>,
    placement: Arc<Placer>,
    nodes: Arc<Nodes>,
    file_slots: FileSlots,
    turns: turns::Turns,
    open_parts: open_parts::OpenParts,
}

impl Files {
    pub(crate) fn new(
        base: &Arc<Base>,
        access: &Arc<Access>,
        keys: &Arc<Keys>,
        placement: &Arc<Placer>,
        nodes: &Arc<Nodes>,
    ) -> Arc<Self> {
        Arc::new(Self {
            base: Arc::clone(base),
            access: Arc::clone(access),
            keys: Arc::clone(keys),
            placement: Arc::clone(placement),
            nodes: Arc::clone(nodes),
            turns: turns::Turns::default(),
            open_parts: open_parts::OpenParts::default(),
            file_slots: FileSlots::new(base.limits.max_pending_writes),
        })
    }
}
