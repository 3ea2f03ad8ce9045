//! Finds the files that strangers could read in a backup, and that were replaced, deleted or moved after it.

use std::collections::{BTreeMap, BTreeSet};

use super::{Grants, Revocations, describe};
use crate::id::FileId;
use crate::row::{FileRow, LinkOperation, NamedRow};

/// The current files of a state.
#[derive(Debug, Clone, Default)]
pub(super) struct Files {
    /// Both digests of each file. They take far less memory than ids.
    digests: BTreeSet<u64>,
    /// The ids of the rows of links, by their file or folder.
    links: BTreeMap<String, Vec<String>>,
    /// The files that are public, or that a link leads to.
    shared: BTreeMap<FileId, SharedFile>,
}

#[derive(Debug, Clone, Copy)]
struct SharedFile {
    digests: Digests,
    is_public: bool,
}

#[derive(Debug, Clone, Copy)]
struct Digests {
    /// Stays the same until the file is deleted or moved.
    life: u64,
    /// Returns when the same content gets this id again.
    content: u64,
}

pub(super) fn digest(text: &str, fact: &[u8]) -> u64 {
    let mut hasher = blake3::Hasher::new();
    hasher.update(text.as_bytes()).update(b"\0").update(fact);
    let mut bytes = [0; 8];
    hasher.finalize_xof().fill(&mut bytes);
    u64::from_le_bytes(bytes)
}

impl Digests {
    /// Returns `None` unless the file is current and can be shared.
    fn of(id: &FileId, row: &FileRow) -> Option<Self> {
        (id.is_current() && !row.provenance.is_unproven).then(|| Self {
            life: digest(id.as_str(), &row.named_since().as_millis().to_le_bytes()),
            content: digest(id.as_str(), row.hash.as_str().as_bytes()),
        })
    }
}

impl Files {
    pub(super) fn add(&mut self, id: &FileId, row: &FileRow) {
        if let Some(digests) = Digests::of(id, row) {
            self.digests.extend([digests.life, digests.content]);
        }
    }

    pub(super) fn add_link(&mut self, id: &str, row: &NamedRow) {
        if let NamedRow::Link(row) = row
            && row.link.named_since.is_some()
        {
            let links = self.links.entry(row.link.file.to_string()).or_default();
            links.push(id.to_owned());
        }
    }

    /// Returns the ids of the links to a file, and to the folders around it.
    fn links_to<'f>(&'f self, id: &'f str) -> impl Iterator<Item = &'f String> {
        let folders = id.match_indices('/').map(move |(slash, _)| &id[..=slash]);
        folders
            .chain([id])
            .filter_map(move |target| self.links.get(target))
            .flatten()
    }
}

impl Grants {
    /// Returns true if the state has links or public folders. Its files must then go to [`Self::add_if_shared`].
    pub fn shares_files(&self) -> bool {
        let mut policies = self.policies.0.values();
        !self.files.links.is_empty() || policies.any(|row| row.settings.public.is_some())
    }

    /// Notes a file that strangers can read. It needs a second pass over the rows, because the files come before the policies.
    pub fn add_if_shared(&mut self, id: FileId, row: &FileRow) {
        let Some(digests) = Digests::of(&id, row) else {
            return;
        };
        let is_public = self.policies.publicity(&id).covers(row);
        let is_linked = self.files.links_to(id.as_str()).next().is_some();
        if is_public || is_linked {
            self.files.shared.insert(id, SharedFile { digests, is_public });
        }
    }
}

impl Revocations {
    pub(super) fn learn_removed_files(&mut self, backup: &Grants, other: &Grants) {
        for (id, file) in &backup.files.shared {
            let is_alive = other.files.digests.contains(&file.digests.life);
            let has_content = other.files.digests.contains(&file.digests.content);
            if file.is_public && !has_content {
                self.withheld.insert(id.clone());
            }
            for link_id in backup.files.links_to(id.as_str()) {
                let Some(row @ NamedRow::Link(link)) = backup.named.get(link_id) else {
                    continue;
                };
                let has_ended = link.link.file == *id && !is_alive;
                let would_show_it = link.link.operation == LinkOperation::Read && !has_content;
                if (has_ended || would_show_it) && !row.is_expired(other.complete_until()) {
                    self.named.insert(link_id.clone(), None);
                    self.descriptions.insert(describe(row));
                }
            }
        }
    }

    /// Returns the public files of the backup that were replaced, deleted or moved later. They return, but are not public.
    pub fn withheld_files(&self) -> impl Iterator<Item = &FileId> {
        self.withheld.iter()
    }
}
