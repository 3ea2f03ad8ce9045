//! The versions of one file as S3 shows them, newest first.

use std::collections::BTreeMap;

use crate::command::{PAGE, Position, Seen};
use crate::id::FileId;
use crate::row::{FileRow, Stamp, Standing, VersionId};

/// A file or a listed row.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Entry {
    /// Id of the row.
    pub id: FileId,
    /// The row. Its chunks are left out if it has several, because a page holds many rows.
    pub row: FileRow,
    /// Their number.
    pub chunks: usize,
    /// It is the current file, or the marker of its deletion.
    pub is_latest: bool,
}

/// Collects the newest versions of a file, in bounded memory.
///
/// Writes go on meanwhile, so the current file must be read first, and then the ended rows in the order of their ids.
#[derive(Debug)]
pub struct Stack {
    current: Option<Entry>,
    /// The current file has ended since it was read. The rows from there on belong to a later state.
    is_outdated: bool,
    before: Option<Stamp>,
    limit: usize,
    with_id: BTreeMap<Stamp, Entry>,
    null: Option<Entry>,
    hidden: Vec<FileId>,
    newest: Option<Stamp>,
    /// A version that goes on in a row that was not seen so far.
    open: Option<Stamp>,
}

impl Entry {
    /// Describes a row.
    pub fn new(id: FileId, mut row: FileRow) -> Self {
        let chunks = row.chunks.len();
        if chunks > 1 {
            row.chunks = [].into();
        }
        Self {
            is_latest: id.is_current(),
            id,
            row,
            chunks,
        }
    }

    /// Names it for a command.
    pub fn seen(&self) -> Seen {
        Seen::of(&self.id, &self.row)
    }
}

impl Position {
    /// Returns the place of a version, given the first two [entries](Stack::entries) of its file.
    pub fn of(version: &Entry, newest: &[Entry]) -> Self {
        match newest.first() {
            Some(first) if first.row.version_id() != version.row.version_id() => Self::Below(first.seen()),
            _ => Self::Top(newest.get(1).map(Entry::seen)),
        }
    }
}

impl Stack {
    /// Begins a list of up to `limit` versions, all older than `before`.
    pub fn new(current: Option<Entry>, before: Option<Stamp>, limit: usize) -> Self {
        Self {
            current,
            is_outdated: false,
            before,
            limit,
            with_id: BTreeMap::new(),
            null: None,
            hidden: Vec::new(),
            newest: None,
            open: None,
        }
    }

    fn current_stamp(&self) -> Option<Stamp> {
        self.current.as_ref().map(|current| current.row.stamp())
    }

    /// The current file comes first, so all others follow it.
    fn follows_start(&self, entry: &Entry) -> bool {
        self.before.is_none_or(|before| {
            entry.row.stamp() < before || !entry.id.is_current() && self.current_stamp() == Some(before)
        })
    }

    /// Adds the next ended row.
    pub fn add(&mut self, id: FileId, row: FileRow) {
        let stamp = row.stamp();
        if row.edition().is_none() || self.is_outdated && Some(stamp) > self.current_stamp() {
            return;
        }
        let is_continued = row.standing() == Standing::Continued;
        if self.current_stamp() == Some(stamp) {
            self.is_outdated |= !is_continued;
            return;
        }
        if is_continued {
            self.open = Some(self.open.map_or(stamp, |open| open.min(stamp)));
        } else if self.open == Some(stamp) {
            self.open = None;
        }
        if !row.is_listed() {
            return;
        }
        let entry = Entry::new(id, row);
        if entry.row.version_id() == VersionId::Null {
            self.add_null(entry);
            return;
        }
        self.newest = self.newest.max(Some(stamp));
        if self.follows_start(&entry) {
            self.with_id.insert(stamp, entry);
            if self.with_id.len() > self.limit {
                self.with_id.pop_first();
            }
        }
    }

    /// A write cannot search for the earlier version `null`, so the newest one hides the others.
    fn add_null(&mut self, entry: Entry) {
        let current = self.current.as_ref();
        let is_hidden = current.is_some_and(|current| current.row.version_id() == VersionId::Null)
            || self
                .null
                .as_ref()
                .is_some_and(|null| null.row.stamp() > entry.row.stamp());
        let hidden = if is_hidden {
            Some(entry)
        } else {
            self.null.replace(entry)
        };
        if self.hidden.len() < PAGE {
            self.hidden.extend(hidden.map(|entry| entry.id));
        }
    }

    /// Returns true if a version may have become current again after the current file was read.
    pub const fn may_be_incomplete(&self) -> bool {
        self.open.is_some()
    }

    /// Returns the version `null`, wherever it is.
    pub fn null(&self) -> Option<&Entry> {
        let is_null = |entry: &&Entry| entry.row.version_id() == VersionId::Null;
        self.current.iter().chain(&self.null).find(is_null)
    }

    /// Returns the listed rows that the version `null` hides.
    pub fn hidden(&self) -> &[FileId] {
        &self.hidden
    }

    /// Returns the list.
    pub fn entries(&self) -> Vec<Entry> {
        let newest = self.newest.max(self.null.as_ref().map(|null| null.row.stamp()));
        let mut ended: Vec<&Entry> = self.with_id.values().chain(&self.null).collect();
        ended.sort_by_key(|entry| std::cmp::Reverse(entry.row.stamp()));
        let all = self.current.iter().chain(ended);
        let mark_latest = |entry: &Entry| Entry {
            is_latest: entry.is_latest
                || self.current.is_none() && entry.row.is_marker() && Some(entry.row.stamp()) == newest,
            ..entry.clone()
        };
        all.filter(|entry| self.follows_start(entry))
            .take(self.limit)
            .map(mark_latest)
            .collect()
    }
}

#[cfg(test)]
mod tests;
