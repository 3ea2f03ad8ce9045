//! Results of calls that change many files.

use std::path::PathBuf;

use serde::Serialize;
use zephyrfs_api_client::ClientError;

/// What happened to a file or link.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "snake_case")]
#[non_exhaustive]
pub enum Outcome {
    /// It did not exist before.
    New,
    /// It had other content, which can be restored for a while.
    Replaced,
    /// Only its time or its mode has changed.
    Updated,
    /// It was stored like this before.
    Unchanged,
    /// It was deleted, and can be restored for a while.
    Deleted,
    /// It was left alone.
    Skipped,
}

impl Outcome {
    /// Reads the outcome of a commit or a restore.
    pub(crate) fn named(name: &str) -> Self {
        match name {
            "new" => Self::New,
            "updated" => Self::Updated,
            "unchanged" => Self::Unchanged,
            "deleted" => Self::Deleted,
            _ => Self::Replaced,
        }
    }
}

/// A file or link, and what happened to it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
#[non_exhaustive]
pub struct Change {
    /// Its id; the local path if it could not get one.
    pub id: String,
    /// Its size in bytes.
    pub size: u64,
    /// What happened, or would happen after a dry run.
    pub outcome: Outcome,
}

/// The copies of a chunk at the end of its upload. Repair adds the missing ones when nodes can take them.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub struct CopyCount {
    /// Number of nodes that have the chunk.
    pub made: usize,
    /// Number of copies that its file should have.
    pub wanted: usize,
}

impl CopyCount {
    /// Returns true if copies are missing.
    pub const fn is_short(self) -> bool {
        self.made < self.wanted
    }
}

/// Result of a call that changes many files. Folders appear only if they fail.
#[derive(Debug, Default)]
#[non_exhaustive]
pub struct Report {
    /// Files and links that did not fail, ordered by id.
    pub changes: Vec<Change>,
    /// Local paths or ids of those that did. The others were tried nevertheless.
    pub failures: Vec<(String, ClientError)>,
    /// Things that the user should know, as sentences.
    pub notices: Vec<String>,
    /// Files whose id is the hash of their content, each with its local path.
    pub hashed: Vec<(PathBuf, String)>,
    /// Bytes that were sent to storage nodes.
    pub sent: u64,
    /// The chunk with the fewest copies, preferably among those that lack some. `None` if no chunk was uploaded.
    pub copies: Option<CopyCount>,
    /// A file has an id that looks like a hash, but is not that of its content; see [`crate::StoredFiles`].
    pub has_misleading_id: bool,
}

impl Report {
    /// Returns the changes with an outcome.
    pub fn with(&self, outcome: Outcome) -> impl Iterator<Item = &Change> {
        self.changes
            .iter()
            .filter(move |change| change.outcome == outcome)
    }

    /// Returns the number and the size of the files and links that are stored now.
    pub fn stored(&self) -> (usize, u64) {
        let stored = self
            .changes
            .iter()
            .filter(|change| change.outcome <= Outcome::Unchanged);
        stored.fold((0, 0), |(files, size), change| {
            (files + 1, change.size.saturating_add(size))
        })
    }

    pub(crate) fn add(&mut self, id: String, size: u64, outcome: Outcome) {
        self.changes.push(Change { id, size, outcome });
    }

    pub(crate) fn sorted(mut self) -> Self {
        self.changes.sort_by(|one, other| one.id.cmp(&other.id));
        self
    }
}
