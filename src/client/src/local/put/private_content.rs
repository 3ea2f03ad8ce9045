//! Keeps an upload from publishing what its stored folder has only in private files, as after the rename of a local subfolder.

use std::collections::{HashMap, HashSet};

use zephyrfs_api_client::{Api, ClientError};
use zephyrfs_proto::coordinator::FileSummary;

use crate::catalog::rules::policies::PublicFolders;
use crate::put::content::HashedFile;

/// The contents of the stored folders of one call. The default permits everything.
#[derive(Default)]
pub(super) struct PrivateContent {
    /// `None` if no file can be public.
    folders: Option<PublicFolders>,
    /// The id of a private file, by the digest of its hash.
    private: HashMap<blake3::Hash, String>,
    public: HashSet<blake3::Hash>,
}

impl PrivateContent {
    pub(super) async fn read(api: &Api) -> Result<Self, ClientError> {
        Ok(Self {
            folders: PublicFolders::read(api).await?,
            ..Self::default()
        })
    }

    pub(super) fn add_stored(&mut self, file: &FileSummary) {
        let Some(folders) = self.folders.as_ref().filter(|_| file.file_size > 0) else {
            return;
        };
        let content = blake3::hash(file.file_hash.as_bytes());
        if folders.publish(&file.file_id, &file.file_hash) {
            self.public.insert(content);
        } else {
            self.private.insert(content, file.file_id.clone());
        }
    }

    /// Refuses a file that would publish private content.
    pub(super) fn check(&self, file: &HashedFile) -> Result<(), ClientError> {
        let Some(folders) = &self.folders else {
            return Ok(());
        };
        let content = blake3::hash(file.hash.as_bytes());
        match self.private.get(&content) {
            Some(private) if !self.public.contains(&content) && folders.publish(&file.id, &file.hash) => {
                Err(ClientError::Refused(format!(
                    "it would be public, but has the content of the private file {private}; keep its new folder private \
                     with `coordinator policy set FOLDER/ --public off`, or add --allow-weaker-policy to publish it"
                )))
            }
            _ => Ok(()),
        }
    }
}
