//! Looks up and deletes many files with a few calls to the coordinator.

use zephyrfs_client::ClientError;
use zephyrfs_client::proxy::{FileKeys, delete_files, find_first_files};
use zephyrfs_proto::coordinator::FileRecord;
use zephyrfs_proto::rest::{FileAction, FileChange, SoughtFile};

use super::{CallerFiles, Conditions, Digests, ids_and_hashes};
use crate::failure::{Code, Failure, Result, found};

/// A file to delete.
#[derive(Clone)]
pub(crate) struct Deletion {
    pub(crate) id: String,
    /// The folder that the caller is deleting as a whole.
    pub(crate) folder: Option<String>,
    pub(crate) conditions: Conditions,
    /// Where versioning is on, the result names the marker. Without conditions, even a missing file gets one.
    pub(crate) always_mark: bool,
}

/// Takes the changes that are due out of a list. The others were refused already, and keep their place among the results.
fn split<T: Default>(changes: Vec<Result<FileChange>>) -> (Vec<FileChange>, Vec<Result<T>>) {
    let mut due = Vec::new();
    let mut results = Vec::new();
    for change in changes {
        results.push(change.map(|change| {
            due.push(change);
            T::default()
        }));
    }
    (due, results)
}

impl CallerFiles {
    /// Looks up as many of the first files as fit into one response, and at least one.
    pub(crate) async fn find_first(
        &self,
        files: impl Iterator<Item = SoughtFile> + Send,
    ) -> Result<Vec<Result<FileRecord>>> {
        let records = self.look_up(find_first_files(&self.api(), files)).await?;
        Ok(records
            .into_iter()
            .map(|record| record.map_err(Failure::from))
            .collect())
    }

    /// Looks up current files, and returns them without their chunks.
    pub(crate) async fn find_all(&self, ids: &[&str]) -> Result<Vec<Result<Option<FileRecord>>>> {
        let mut records = Vec::new();
        while records.len() < ids.len() {
            let sought = |id: &&str| SoughtFile {
                file_id: (*id).to_owned(),
                version: String::new(),
            };
            let rest: Vec<_> = ids[records.len()..].iter().map(sought).collect();
            for record in self.find_first(rest.into_iter()).await? {
                records.push(found(record.map(|record| FileRecord {
                    chunks: Vec::new(),
                    ..record
                })));
            }
        }
        Ok(records)
    }

    /// Makes changes in any order. Those that were refused already keep their place among the results.
    pub(crate) async fn change_all(&self, changes: Vec<Result<FileChange>>, names: &str) -> Vec<Result<()>> {
        let (due, mut results) = split(changes);
        let outcomes = self
            .caller
            .change_files(due, names, &self.budgets().content)
            .await;
        for (result, outcome) in results.iter_mut().filter(|result| result.is_ok()).zip(outcomes) {
            *result = outcome.map(drop).map_err(|error| match error {
                // A file has changed while it was encrypted again.
                ClientError::Refused(reason) => Code::OperationAborted.with(reason),
                error => error.into(),
            });
        }
        results
    }

    /// Deletes a file. With `folder`, the caller is deleting that whole folder.
    pub(crate) async fn delete(
        &self,
        id: String,
        folder: Option<String>,
        conditions: Conditions,
    ) -> Result<()> {
        let deletion = Deletion {
            id,
            folder,
            conditions,
            always_mark: false,
        };
        let results = self.delete_all(vec![deletion]).await?;
        results.into_iter().try_for_each(|result| result.map(drop))
    }

    /// Deletes files in any order. A result has the id of the marker that its deletion has left, if there is one.
    pub(crate) async fn delete_all(&self, deletions: Vec<Deletion>) -> Result<Vec<Result<Option<String>>>> {
        let conditional = deletions
            .iter()
            .filter(|deletion| deletion.conditions.limits_writes());
        let ids: Vec<&str> = conditional.map(|deletion| deletion.id.as_str()).collect();
        let records = self.find_all(&ids).await?;
        let keys = self
            .keys_of(&ids_and_hashes(records.iter().flatten().flatten()))
            .await?;
        let mut records = records.into_iter();
        let change = |deletion: Deletion| {
            let Deletion {
                id,
                folder,
                conditions,
                always_mark,
            } = deletion;
            let replaces = if conditions.limits_writes() {
                let record = records.next().transpose()?.flatten();
                Some(Self::hash_to_delete(&id, record, &conditions, &keys)?)
            } else {
                None
            };
            Ok(FileChange {
                replaces,
                folder,
                always_mark,
                ..FileChange::new(FileAction::Delete, id)
            })
        };
        let (due, mut results) = split(deletions.into_iter().map(change).collect());
        let markers = delete_files(&self.api(), due).await;
        for (result, marker) in results.iter_mut().filter(|result| result.is_ok()).zip(markers) {
            *result = marker.map_err(Failure::from);
        }
        Ok(results)
    }

    /// Checks the conditions of a deletion. Returns the hash that the coordinator checks again when it takes effect.
    fn hash_to_delete(
        id: &str,
        record: Option<FileRecord>,
        conditions: &Conditions,
        keys: &FileKeys,
    ) -> Result<String> {
        let Some(record) = record else {
            return Code::NoSuchKey.fail(format!("there is no file {id}"));
        };
        let digests = Digests::of_record(&record, keys.of(&record.file_hash));
        conditions.check_write(&digests.etag, record.written_at)?;
        if record.file_hash.is_empty() {
            return Code::NoSuchKey.fail(format!("there is no file {id} with a hash to compare"));
        }
        Ok(record.file_hash)
    }
}
