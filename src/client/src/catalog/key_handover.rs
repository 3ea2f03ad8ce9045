//! Lets a top-level folder keep its keys when it is renamed, so that no content is transferred.

use zephyrfs_api_client::{ClientError, StatusCode};
use zephyrfs_cipher::key_folder_of;
use zephyrfs_proto::rest::{FileChange, RenameKeysRequest};

use super::batches::send_changes;
use super::dry_run::Planned;
use super::reencryption::needs_other_key;
use crate::transfer::Transfer;

/// Returns the old and the new name if a change begins the rename of one top-level folder to another.
fn renamed_names(change: &FileChange) -> Option<RenameKeysRequest> {
    let prefix = change.renamed_folder()?;
    let from = key_folder_of(prefix);
    let to = key_folder_of(&change.file_id);
    let path = change.source_id.strip_prefix(prefix)?;
    let is_top_level = prefix == format!("{from}/") && change.file_id == format!("{to}/{path}");
    (is_top_level && from != to).then(|| RenameKeysRequest {
        from: from.to_owned(),
        to: to.to_owned(),
    })
}

impl Transfer {
    /// Hands over the keys of the top-level folders that these changes rename. Without that, their files are encrypted again.
    ///
    /// It comes before the first move, because the new name must still be empty. And it comes after a dry run, because the users of the
    /// old name could not read the files that stay there.
    pub(crate) async fn hand_over_keys(&self, planned: &[Planned], names: &str) -> Result<(), ClientError> {
        if !self.files.may_get_keys() {
            return Ok(());
        }
        let mut renames = Vec::new();
        for rename in planned
            .iter()
            .filter_map(|planned| renamed_names(&planned.change))
        {
            if !renames.contains(&rename) {
                renames.push(rename);
            }
        }
        for rename in renames {
            let mut moves: Vec<&Planned> = planned.iter().collect();
            moves.retain(|planned| key_folder_of(&planned.change.source_id) == rename.from);
            if self.lack_only_keys(&moves, names).await {
                self.rename_keys(&rename).await?;
            }
        }
        Ok(())
    }

    /// Returns true if the coordinator objects to some of the moves, and only because of their keys.
    async fn lack_only_keys(&self, moves: &[&Planned], names: &str) -> bool {
        let changes = moves.iter().map(|planned| planned.change.clone()).collect();
        let answers = send_changes(&self.api, changes, names, true).await;
        let lacks_keys = answers.iter().any(|answer| needs_other_key(&answer.outcome));
        let rehearsal = Self::new(&self.files);
        let mut answered = moves.iter().zip(answers);
        lacks_keys && answered.all(|(planned, answer)| rehearsal.add_up(planned, answer).is_ok())
    }

    async fn rename_keys(&self, rename: &RenameKeysRequest) -> Result<(), ClientError> {
        match self.api.rename_keys(rename).await {
            Ok(_) => {
                self.forget_key_to_write(&rename.from);
                self.forget_key_to_write(&rename.to);
                Ok(())
            }
            // The caller lacks a right, or the folders are merged.
            Err(error) if matches!(error.status(), Some(StatusCode::FORBIDDEN | StatusCode::CONFLICT)) => {
                tracing::debug!(%error, "The folder cannot keep its keys; its files are encrypted again");
                Ok(())
            }
            Err(error) => Err(error),
        }
    }
}

#[cfg(test)]
mod tests {
    use zephyrfs_proto::rest::FileAction;

    use super::{FileChange, renamed_names};

    #[test]
    fn only_the_rename_of_a_whole_top_level_folder_hands_over_keys() {
        for (action, folder, source, target, expected) in [
            (FileAction::Move, Some("a/"), "a/x/y", "b/x/y", true),
            (FileAction::Move, Some("a/"), "a/", "b/", true),
            (FileAction::Move, None, "a/x", "b/x", false),
            (FileAction::Copy, Some("a/"), "a/x", "b/x", false),
            (FileAction::Move, Some("a/"), "a/x", "b/a/x", false),
            (FileAction::Move, Some("a/"), "a/x", "x", false),
            (FileAction::Move, Some("a/"), "a/x/x", "x/x", false),
            (FileAction::Move, Some("a/x/"), "a/x/y", "b/y", false),
            (FileAction::Move, Some("a/x/"), "a/x/y", "b/x/y", false),
        ] {
            let change = FileChange {
                source_id: source.to_owned(),
                folder: folder.map(str::to_owned),
                ..FileChange::new(action, target)
            };
            assert_eq!(renamed_names(&change).is_some(), expected, "{source} to {target}");
        }
    }
}
