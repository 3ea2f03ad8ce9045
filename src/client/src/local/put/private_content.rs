//! Keeps an upload from publishing what its stored folder has only in private files, as after the rename of a local subfolder.

use std::collections::{HashMap, HashSet};

use zephyrfs_api_client::{Api, ClientError};
use zephyrfs_cipher::key_id_of;
use zephyrfs_proto::coordinator::FileSummary;

use super::mirror::content_of;
use crate::catalog::rules::policies::PublicFolders;
use crate::put::content::HashedFile;

/// The contents of the stored folders of one call. The default permits everything.
#[derive(Default)]
pub(super) struct PrivateContent {
    /// `None` if no file can be public.
    folders: Option<PublicFolders>,
    /// The id of a private file, by its [`identity`].
    private: HashMap<blake3::Hash, String>,
    public: HashSet<blake3::Hash>,
}

/// Identifies content. A plain file has the same hash however it is cut. A seal depends on the chunks anyway, and the listing
/// has only its start, so `content` stands for it. That is a digest as from [`content_of`].
fn identity(hash: &str, content: blake3::Hash) -> blake3::Hash {
    match key_id_of(hash) {
        Some(_) => content,
        None => blake3::hash(hash.as_bytes()),
    }
}

impl PrivateContent {
    pub(super) async fn read(api: &Api) -> Result<Self, ClientError> {
        Ok(Self {
            folders: PublicFolders::read(api).await?,
            ..Self::default()
        })
    }

    /// Returns true if the file is private, while others can be public.
    pub(super) fn add_stored(&mut self, file: &FileSummary, content: blake3::Hash) -> bool {
        let Some(folders) = self.folders.as_ref().filter(|_| file.file_size > 0) else {
            return false;
        };
        let content = identity(&file.file_hash, content);
        let is_public = folders.publish(&file.file_id, &file.file_hash);
        if is_public {
            self.public.insert(content);
        } else {
            self.private.insert(content, file.file_id.clone());
        }
        !is_public
    }

    pub(super) fn would_publish(&self, file: &HashedFile) -> bool {
        let folders = self.folders.as_ref();
        folders.is_some_and(|folders| folders.publish(&file.id, &file.hash))
    }

    /// Refuses a file that would publish private content. `variants` has the same content under the keys of other stored files.
    pub(super) fn check(&self, file: &HashedFile, variants: &[HashedFile]) -> Result<(), ClientError> {
        if !self.would_publish(file) {
            return Ok(());
        }
        let all = std::iter::once(file).chain(variants);
        let contents: Vec<_> = all.map(|file| identity(&file.hash, content_of(file))).collect();
        let is_public_already = contents.iter().any(|content| self.public.contains(content));
        match contents.iter().find_map(|content| self.private.get(content)) {
            Some(private) if !is_public_already => Err(ClientError::Refused(format!(
                "it would be public, but has the content of the private file {private}; keep its new folder private \
                 with `coordinator policy set FOLDER/ --public off`, or add --allow-weaker-policy to publish it"
            ))),
            _ => Ok(()),
        }
    }
}
