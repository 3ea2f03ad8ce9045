//! Copies and moves of single entries. A folder moves entry by entry.

use zephyrfs_api_client::{Api, ClientError, StatusCode};
use zephyrfs_proto::coordinator::{ComposeFileRequest, FileSource};

use crate::report::Outcome;

/// The entries that a copy or a move may replace.
#[derive(Debug, Clone, Copy)]
pub struct MoveRules {
    /// Replace anything.
    overwrites: bool,
    /// Keep an entry of a folder that has content, which S3 clients can store.
    keeps_folder_content: bool,
}

impl MoveRules {
    /// The rules of the gateway's HTTP API and file manager.
    pub const BROWSER: Self = Self {
        overwrites: false,
        keeps_folder_content: true,
    };

    /// Returns the rules of the command line, with or without `--overwrite`.
    pub const fn command_line(overwrites: bool) -> Self {
        Self {
            overwrites,
            keeps_folder_content: false,
        }
    }

    /// Returns true if an entry may replace the one at its target, which has `replaced_size` bytes.
    ///
    /// The entries of two folders merge, so that an interrupted move can be repeated.
    pub const fn may_replace(self, is_folder: bool, replaced_size: u64) -> bool {
        let is_kept = self.keeps_folder_content && replaced_size > 0;
        self.overwrites || is_folder && !is_kept
    }
}

/// A copy or a move of one entry.
#[derive(Debug, Clone, Copy)]
pub struct Placement<'p> {
    /// The old id.
    pub source: &'p str,
    /// The new id.
    pub target: &'p str,
    /// The source disappears as the target appears.
    pub moves: bool,
    /// See [`MoveRules::may_replace`].
    pub may_replace: bool,
    /// The entry may become public, and a move may protect it less.
    pub allows_weaker_policy: bool,
    /// The old prefix of the folder whose rename begins with this move. Its other moves must wait for this one.
    pub renames_folder: Option<&'p str>,
}

impl Placement<'_> {
    /// Copies or moves the entry atomically. Returns `None` if the target exists and may not be replaced.
    pub async fn carry_out(&self, api: &Api) -> Result<Option<Outcome>, ClientError> {
        match api.compose(&self.request()).await {
            Ok(response) => Ok(Some(Outcome::named(&response.outcome))),
            Err(error) if error.status() == Some(StatusCode::PRECONDITION_FAILED) => Ok(None),
            Err(error) => Err(error),
        }
    }

    pub(crate) fn request(&self) -> ComposeFileRequest {
        let source = FileSource {
            file_id: self.source.to_owned(),
            ..FileSource::default()
        };
        // An empty hash demands that there is no such file.
        let replaces = if self.may_replace {
            None
        } else {
            Some(String::new())
        };
        ComposeFileRequest {
            file_id: self.target.to_owned(),
            sources: vec![source],
            remove_sources: self.moves,
            replaces,
            allow_weaker_policy: self.allows_weaker_policy,
            renames_folder: self.renames_folder.map(str::to_owned),
            ..ComposeFileRequest::default()
        }
    }
}

#[cfg(test)]
mod tests {
    use super::{MoveRules, Placement};

    #[test]
    fn only_folder_entries_are_replaced_without_overwrite() {
        let all_rules = [
            MoveRules::command_line(false),
            MoveRules::command_line(true),
            MoveRules::BROWSER,
        ];
        for (is_folder, replaced_size, expected) in [
            (false, 0, [false, true, false]),
            (false, 7, [false, true, false]),
            (true, 0, [true, true, true]),
            (true, 7, [true, true, false]),
        ] {
            let permitted = all_rules.map(|rules| rules.may_replace(is_folder, replaced_size));
            assert_eq!(permitted, expected, "folder: {is_folder}, size: {replaced_size}");
        }
    }

    #[test]
    fn placement_that_may_not_replace_demands_an_absent_target() {
        for (may_replace, condition) in [(false, Some("")), (true, None)] {
            let placement = Placement {
                source: "old",
                target: "new",
                moves: true,
                may_replace,
                allows_weaker_policy: false,
                renames_folder: None,
            };
            let request = placement.request();
            assert_eq!(request.replaces.as_deref(), condition);
            assert_eq!(request.file_id, "new");
            assert_eq!(request.sources[0].file_id, "old");
            assert!(request.remove_sources);
        }
    }
}
