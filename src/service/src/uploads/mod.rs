//! Every way to make a file: registrations, uploads, joins, copies, moves and restores.

mod begin;
mod changes;
mod chunk_ids;
mod commit;
mod compose;
mod deferred;
mod encrypted_folders;
mod in_place;
mod list;
mod no_room;
mod open_parts;
mod opening;
mod owner;
mod registration;
mod request;
mod rules;
mod validate;
mod vouchers;

use std::sync::Arc;

use crate::access::Access;
use crate::base::Base;
use crate::catalogue::Catalogue;
use crate::history::History;
use crate::keys::Keys;
use crate::nodes::Nodes;
use crate::placement::Placer;
use open_parts::OpenParts;

pub use begin::{BegunUpload, UploadLimits};
pub use changes::ChangeResult;
pub use opening::OpenedWrite;
pub use registration::{RegisteredFile, RegisteredFiles};
pub use request::{FileRegistration, UploadFilter};

/// The writes that make files.
pub struct Uploads {
    base: Arc<Base>,
    access: Arc<Access>,
    keys: Arc<Keys>,
    placement: Arc<Placer>,
    nodes: Arc<Nodes>,
    catalogue: Arc<Catalogue>,
    history: Arc<History>,
    open_parts: OpenParts,
}

impl Uploads {
    pub(crate) fn new(
        base: &Arc<Base>,
        access: &Arc<Access>,
        keys: &Arc<Keys>,
        placement: &Arc<Placer>,
        nodes: &Arc<Nodes>,
        catalogue: &Arc<Catalogue>,
        history: &Arc<History>,
    ) -> Arc<Self> {
        Arc::new(Self {
            base: Arc::clone(base),
            access: Arc::clone(access),
            keys: Arc::clone(keys),
            placement: Arc::clone(placement),
            nodes: Arc::clone(nodes),
            catalogue: Arc::clone(catalogue),
            history: Arc::clone(history),
            open_parts: OpenParts::default(),
        })
    }
}
