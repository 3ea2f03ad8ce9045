//! A writer without a key does not replace an encrypted file, exchange it for plain ones, or add plain ones beside it, because the key
//! was probably forgotten. A writer that has only other keys has probably named the wrong file: one who changes a key has both.
//!
//! All this is about users' own keys. A key of the cluster cannot be forgotten, so a file under one counts as plain.

use zephyrfs_api_client::{ClientError, StatusCode};
use zephyrfs_cipher::own_key_id_of;
use zephyrfs_proto::coordinator::FileSummary;
use zephyrfs_proto::coordinator::WriteRules;

use crate::put::options::StoreOptions;
use crate::transfer::Transfer;

/// Returns true if a writer without a key must leave this file alone.
pub fn is_encrypted(file: &FileSummary) -> bool {
    own_key_id_of(&file.file_hash).is_some()
}

/// Refuses to replace this file if it is encrypted.
pub(crate) fn require_plain(file: &FileSummary) -> Result<(), ClientError> {
    if is_encrypted(file) {
        return Err(ClientError::Refused(format!(
            "{} is encrypted, so nothing was stored; add --encryption-key, or --allow-unencrypted to store plain content",
            file.file_id
        )));
    }
    Ok(())
}

/// Returns the refusal of a mirror that would delete this encrypted file, and store plain ones.
pub(crate) fn refuse_exchange(id: &str) -> ClientError {
    ClientError::Refused(format!(
        "the mirror has no key, and would exchange encrypted files such as {id} for plain ones, so nothing was changed; \
         add --encryption-key, or --allow-unencrypted to store plain content"
    ))
}

/// The upload explains what is wrong with its id, and a caller may write an id without the right to list its folder.
pub(crate) fn is_refused_lookup(error: &ClientError) -> bool {
    error.is_forbidden() || error.status() == Some(StatusCode::BAD_REQUEST)
}

impl Transfer {
    /// Returns the file that an upload with this id would replace.
    pub(crate) async fn replaced_file(&self, id: &str) -> Result<Option<FileSummary>, ClientError> {
        // Unlike the list of a folder, this one never waits behind slow searches.
        match self.api.entries(id).first().await {
            Ok(first) => Ok(first.filter(|file| file.file_id == id)),
            Err(error) if is_refused_lookup(&error) => Ok(None),
            Err(error) => Err(error),
        }
    }

    /// Returns true if a file needs a key that the writer lacks.
    pub(crate) fn lacks_key_of(&self, file: &FileSummary) -> bool {
        own_key_id_of(&file.file_hash).is_some_and(|needed| self.files.keys.with_id(needed).is_none())
    }

    /// Returns the notice for a writer of new files beside one whose key it lacks. Refuses it unless it has a key, and the options
    /// allow another one.
    pub(crate) fn key_notice(
        &self,
        file: &FileSummary,
        options: &StoreOptions,
    ) -> Result<String, ClientError> {
        let id = &file.file_id;
        let Some(key) = self.files.keys.for_writing() else {
            return Err(ClientError::Refused(format!(
                "the new files are not encrypted with a key of your own, unlike {id}, so nothing was stored; add \
                 --encryption-key, or --allow-unencrypted if that is intended"
            )));
        };
        let difference = format!(
            "this command encrypts with the key {}, but {id} was stored with the key {}",
            key.id(),
            own_key_id_of(&file.file_hash).unwrap_or_default()
        );
        if options.allow_other_key {
            return Ok(difference);
        }
        Err(ClientError::Refused(format!(
            "{difference}, so nothing was stored; check --encryption-key. To change the key, name the new one and then the old \
             one, or add --allow-other-key"
        )))
    }

    /// Returns those of a folder's first files which show that it is meant to be encrypted. If it has no files yet, the nearest
    /// folder around it decides.
    pub(crate) async fn encrypted_files_of(&self, mut prefix: &str) -> Result<Vec<FileSummary>, ClientError> {
        let sample = loop {
            let sample = match self
                .api
                .files(prefix)
                .with_page_size(WriteRules::KEY_SAMPLE)
                .first_items()
                .await
            {
                Ok(sample) => sample,
                Err(error) if is_refused_lookup(&error) => return Ok(Vec::new()),
                Err(error) => return Err(error),
            };
            match folder_of(prefix) {
                Some(parent) if sample.is_empty() => prefix = parent,
                _ => break sample,
            }
        };
        // One encrypted subfolder among plain files says nothing about the folder itself.
        let is_all_encrypted = sample.iter().all(is_encrypted);
        let is_direct = |file: &FileSummary| folder_of(&file.file_id) == Some(prefix);
        let is_telling = |file: &FileSummary| is_encrypted(file) && (is_all_encrypted || is_direct(file));
        Ok(sample.into_iter().filter(is_telling).collect())
    }
}

/// Returns the prefix of the folder that an entry is in; `None` for the top folder.
pub(crate) fn folder_of(id: &str) -> Option<&str> {
    let slash = id.trim_end_matches('/').rfind('/')?;
    Some(&id[..=slash])
}
