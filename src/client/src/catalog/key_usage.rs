//! Finds the keys that stored files and their kept versions need.

use futures::TryStreamExt as _;
use serde::Serialize;
use zephyrfs_api_client::{Api, ClientError};
use zephyrfs_cipher::key_id_of;
use zephyrfs_proto::coordinator::FileSummary;

use crate::content::attributes::Kind;
use crate::transfer::files::Files;

/// A file or a kept version, and the key that it needs.
#[derive(Debug, Clone, Serialize)]
#[non_exhaustive]
pub struct KeyUse {
    /// Id of the file.
    pub id: String,
    /// Id of the key; `None` if the content is not encrypted.
    pub key_id: Option<String>,
    /// Size in bytes.
    pub size: u64,
    /// Id of a deleted or replaced version; `None` for the current file.
    pub version: Option<String>,
    /// Earliest time at which that version expires, in Unix seconds; 0 for never.
    pub expires_at: Option<i64>,
}

impl KeyUse {
    fn of(file: FileSummary) -> Self {
        Self {
            key_id: key_id_of(&file.file_hash).map(str::to_owned),
            id: file.file_id,
            size: file.file_size.unsigned_abs(),
            version: None,
            expires_at: None,
        }
    }
}

/// Returns true if an id is the file with this path, or in that folder. An empty path is the top folder.
pub(crate) fn is_within(id: &str, path: &str) -> bool {
    let Some(rest) = id.strip_prefix(path) else {
        return false;
    };
    let is_folder = path.is_empty() || path.ends_with('/');
    is_folder || rest.is_empty() || rest.starts_with('/')
}

fn is_selected(file: &FileSummary, path: &str) -> bool {
    is_within(&file.file_id, path) && Kind::of(file.attributes.as_ref()) == Kind::File
}

/// Passes the current files of a path to `visit`.
pub(crate) async fn visit_current(
    api: &Api,
    path: &str,
    mut visit: impl FnMut(KeyUse),
) -> Result<(), ClientError> {
    let mut files = api.files(path).items();
    while let Some(file) = files.try_next().await? {
        if is_selected(&file, path) {
            visit(KeyUse::of(file));
        }
    }
    Ok(())
}

impl Files {
    /// Passes a file, or the files of a folder, to `visit`, and then their kept versions. An empty path is the top folder. This
    /// needs no key.
    ///
    /// # Errors
    /// The error of a request.
    pub async fn key_uses(&self, path: &str, mut visit: impl FnMut(KeyUse)) -> Result<(), ClientError> {
        let api = self.api();
        // In this order, a file that is replaced meanwhile is still found as a version.
        visit_current(&api, path, &mut visit).await?;
        let mut versions = api.all_versions(path).items();
        while let Some(deleted) = versions.try_next().await? {
            if let Some(file) = deleted.file
                && is_selected(&file, path)
            {
                visit(KeyUse {
                    version: Some(deleted.version),
                    expires_at: Some(deleted.expires_at),
                    ..KeyUse::of(file)
                });
            }
        }
        Ok(())
    }
}
