//! Lets a top-level folder keep its keys when it is renamed, so that no content is transferred.

use std::collections::HashSet;

use zephyrfs_api_client::{ClientError, StatusCode};
use zephyrfs_cipher::key_folder_of;
use zephyrfs_proto::rest::{FileAction, FileChange, RenameKeysRequest};

use super::batches::send_changes;
use super::dry_run::Planned;
use super::listing::{Versions, When};
use super::reencryption::needs_other_key;
use crate::report::Outcome;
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

/// Returns the moves that must follow these to complete a rename. `entries` are those of the old folder.
fn later_moves(rename: &RenameKeysRequest, first: &[FileChange], entries: &Versions) -> Vec<FileChange> {
    let known: HashSet<&str> = first.iter().map(|change| change.source_id.as_str()).collect();
    let allow_weaker_policy = first.iter().all(|change| change.allow_weaker_policy);
    let move_of = |id: &String| FileChange {
        source_id: id.clone(),
        allow_weaker_policy,
        ..FileChange::new(FileAction::Move, id.replacen(&rename.from, &rename.to, 1))
    };
    let others = entries.keys().filter(|id| !known.contains(id.as_str()));
    others.map(move_of).collect()
}

impl Transfer {
    /// Hands over the keys of the top-level folders that these changes rename. Without that, their files are encrypted again.
    ///
    /// It comes before the first move, because the new name must still be empty. And it comes after a dry run of the whole folder, because
    /// the users of the old name could not read the files that stay there.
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
            let changes = planned.iter().map(|planned| &planned.change);
            let moves = changes.filter(|change| key_folder_of(&change.source_id) == rename.from);
            let moves: Vec<FileChange> = moves.cloned().collect();
            if self.lacks_only_keys(&rename, moves, names).await? {
                self.rename_keys(&rename).await?;
            }
        }
        Ok(())
    }

    /// Returns true if the coordinator objects to the move of the whole folder, and only because of its keys.
    ///
    /// A caller may send its moves in several batches, and need not know their sizes. So this lists the folder itself.
    async fn lacks_only_keys(
        &self,
        rename: &RenameKeysRequest,
        mut moves: Vec<FileChange>,
        names: &str,
    ) -> Result<bool, ClientError> {
        let mut answers = send_changes(&self.api, moves.clone(), names, true).await;
        if !answers.iter().any(|answer| needs_other_key(&answer.outcome)) {
            return Ok(false);
        }
        let prefix = format!("{}/", rename.from);
        let entries = match self.folder_versions(&prefix, When::Now).await {
            Ok(snapshot) => snapshot.versions,
            // Such a caller could not hand over the keys either.
            Err(error) if error.is_forbidden() => return Ok(false),
            Err(error) => return Err(error),
        };
        let later = later_moves(rename, &moves, &entries);
        answers.extend(send_changes(&self.api, later.clone(), names, true).await);
        moves.extend(later);

        let rehearsal = Self::new(&self.files);
        Ok(moves.into_iter().zip(answers).all(|(change, answer)| {
            let planned = Planned {
                size: entries.get(&change.source_id).map_or(0, |entry| entry.size),
                change,
                expected: Outcome::New,
            };
            rehearsal.add_up(&planned, answer).is_ok()
        }))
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
