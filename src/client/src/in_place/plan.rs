//! Finds the files and versions that need another key, and fetches their keys.

use std::collections::HashMap;

use zephyrfs_api_client::{Api, ClientError};
use zephyrfs_cipher::{EncryptionKey, SEAL_PREFIX, key_folder_of};
use zephyrfs_proto::rest::{EncryptableFile, FileKey, FileKeysRequest, SoughtKey};

use crate::catalog::key_usage::is_within;
use crate::report::Outcome;
use crate::rotation::{RotateOptions, check_id_survives};

/// A file or a version to encrypt.
pub(super) struct Task {
    pub(super) file: EncryptableFile,
    /// `None` for plain content.
    pub(super) old_key: Option<EncryptionKey>,
    pub(super) new_key: EncryptionKey,
    /// The file to which the new chunks are uploaded.
    pub(super) upload_to: String,
}

impl Task {
    pub(super) fn identity(&self) -> (String, String) {
        (self.file.file_id.clone(), self.file.version.clone())
    }
}

/// The result of one look at the lists.
#[derive(Default)]
pub(super) struct Plan {
    pub(super) tasks: Vec<Task>,
    /// Files that need nothing, or cannot be encrypted.
    pub(super) settled: Vec<(EncryptableFile, Result<Outcome, ClientError>)>,
}

impl Plan {
    pub(super) async fn find(api: &Api, path: &str, options: &RotateOptions) -> Result<Self, ClientError> {
        let mut plan = Self::default();
        // In this order, a file that is replaced meanwhile is still found as a version. Versions from before a rename have the
        // folder's keys under any other name.
        for mut pages in [api.encryptable_files(path), api.encryptable_versions("")] {
            while let Some(mut page) = pages.next_page().await? {
                page.items
                    .retain(|file| is_within(&file.file_id, path) || !file.key_id.is_empty());
                plan.add_page(api, page.items, path, options).await?;
            }
        }
        Ok(plan)
    }

    pub(super) const fn is_empty(&self) -> bool {
        self.tasks.is_empty() && self.settled.is_empty()
    }

    async fn add_page(
        &mut self,
        api: &Api,
        files: Vec<EncryptableFile>,
        path: &str,
        options: &RotateOptions,
    ) -> Result<(), ClientError> {
        let encrypted = files.iter().filter(|file| !file.key_id.is_empty());
        let sought = encrypted.map(|file| (file.file_id.as_str(), file.key_id.as_str()));
        let old_keys = FetchedKeys::fetch(api, Vec::from_iter(sought)).await?;
        let places: Vec<String> = files.iter().map(|file| old_keys.place_of(file)).collect();
        let sought = places.iter().map(|place| (place.as_str(), ""));
        let new_keys = FetchedKeys::fetch(api, Vec::from_iter(sought)).await?;

        for (file, upload_to) in files.into_iter().zip(places) {
            if !is_within(&file.file_id, path) && !is_within(&upload_to, path) {
                continue;
            }
            if file.key_id.is_empty() && file.is_plain_permitted && !options.include_plain {
                self.settled.push((file, Ok(Outcome::Skipped)));
                continue;
            }
            let keys = || {
                let new_key = new_keys.get(&upload_to, "")?;
                if new_key.id() == file.key_id {
                    return Ok(None);
                }
                if file.key_id.is_empty() {
                    return Ok(Some((None, new_key)));
                }
                check_id_survives(&file.file_id)?;
                Ok(Some((Some(old_keys.get(&file.file_id, &file.key_id)?), new_key)))
            };
            match keys() {
                Ok(Some((old_key, new_key))) => self.tasks.push(Task {
                    file,
                    old_key,
                    new_key,
                    upload_to,
                }),
                Ok(None) => self.settled.push((file, Ok(Outcome::Unchanged))),
                Err(error) => self.settled.push((file, Err(error))),
            }
        }
        Ok(())
    }
}

/// Answers of the coordinator, by top-level name and key id. An empty id stands for the key for writing.
struct FetchedKeys(HashMap<(String, String), FileKey>);

impl FetchedKeys {
    fn index(file_id: &str, key_id: &str) -> (String, String) {
        (key_folder_of(file_id).to_owned(), key_id.to_owned())
    }

    /// Takes pairs of a file id and a key id, at most one page of them.
    async fn fetch(api: &Api, sought: Vec<(&str, &str)>) -> Result<Self, ClientError> {
        let mut distinct = HashMap::new();
        for (file_id, key_id) in sought {
            let request = || SoughtKey {
                file_id: file_id.to_owned(),
                key_id: key_id.to_owned(),
            };
            distinct
                .entry(Self::index(file_id, key_id))
                .or_insert_with(request);
        }
        if distinct.is_empty() {
            return Ok(Self(HashMap::new()));
        }
        let (indexes, files): (Vec<_>, _) = distinct.into_iter().unzip();
        let response = api.file_keys(&FileKeysRequest { files }).await?;
        Ok(Self(indexes.into_iter().zip(response.results).collect()))
    }

    fn get(&self, file_id: &str, key_id: &str) -> Result<EncryptionKey, ClientError> {
        let answer = self.0.get(&Self::index(file_id, key_id));
        let Some(text) = answer.and_then(|answer| answer.key.as_ref()) else {
            let reason = answer.map_or("", |answer| &answer.message);
            return Err(ClientError::Refused(format!(
                "the coordinator gave no key for it: {reason}"
            )));
        };
        text.parse().map_err(|error| {
            ClientError::Unsupported(format!("the coordinator sent an invalid key: {error}"))
        })
    }

    /// Returns the id of a file under the name that owns its key. A version from before a rename must stay with the keys of the
    /// renamed folder, because its old name may have another user by now. A current file that a rename has left behind gets the
    /// key of its own name, so that its users can read it again.
    fn place_of(&self, file: &EncryptableFile) -> String {
        let name = key_folder_of(&file.file_id);
        match self.0.get(&Self::index(&file.file_id, &file.key_id)) {
            Some(answer) if answer.key.is_some() && answer.folder != name && !file.version.is_empty() => {
                format!("{}{}", answer.folder, &file.file_id[name.len()..])
            }
            _ => file.file_id.clone(),
        }
    }
}

/// Fails unless the cluster encrypts.
pub(super) async fn require_cluster_keys(api: &Api) -> Result<(), ClientError> {
    let any_file = SoughtKey {
        file_id: SEAL_PREFIX.to_owned(),
        key_id: String::new(),
    };
    let request = FileKeysRequest {
        files: vec![any_file],
    };
    let response = api.file_keys(&request).optional().await?;
    // A refusal concerns the caller, and the lists explain it better.
    let is_plain = |answer: &FileKey| answer.status == 200 && answer.key.is_none();
    if response.is_none_or(|response| response.results.iter().any(is_plain)) {
        let advice = "this cluster does not encrypt; `coordinator status` says why, if it is a secure one. For a key of your own, \
                      name the new one with --encryption-key, and then the old ones";
        return Err(ClientError::Invalid(advice.to_owned()));
    }
    Ok(())
}
