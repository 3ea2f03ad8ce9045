//! Takes a version off S3's list. Its row stays for the folder's retention.

use serde::{Deserialize, Serialize};

use super::draft::{Draft, is_kept};
use super::editions::hand_over;
use crate::context::Context;
use crate::effects::Effects;
use crate::gate::locks;
use crate::id::{FileId, RequestId};
use crate::rejection::Rejection;
use crate::response::Response;
use crate::row::{Authority, Fate, FileRow, Lock, Provenance, Stamp, Standing};
use crate::units::{Millis, Timestamp};
use crate::view::{ReadSet, View};

/// A file or a version as the proposer has read it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Seen {
    /// Id of its row.
    pub row: FileId,
    /// Its write.
    pub stamp: Stamp,
    /// Its standing.
    pub standing: Standing,
}

/// The place of a version among those of its file.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Position {
    /// This one is newer.
    Below(Seen),
    /// It is the newest, and this one comes next.
    Top(Option<Seen>),
}

/// Withdraws a version. If it is the current file or the marker of its deletion, the next one takes its place.
///
/// No decision can read all versions of a file. So the proposer names the neighbour that matters, and reads again if that has changed.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct WithdrawVersion {
    /// The current file, or a listed row.
    pub version: Seen,
    /// Its place.
    pub position: Position,
    /// Earlier rows with the id `null`, which this one hides.
    pub hidden: Vec<FileId>,
    /// As [`super::DeleteFile::keep_for`].
    pub keep_for: Millis,
    /// The caller.
    pub authority: Authority,
}

impl Seen {
    /// Describes a row.
    pub fn of(id: &FileId, row: &FileRow) -> Self {
        Self {
            row: id.clone(),
            stamp: row.stamp(),
            standing: row.standing(),
        }
    }

    pub(super) fn find<'v>(&self, view: &'v View) -> Result<&'v FileRow, Rejection> {
        let row = view.files.get(&self.row);
        row.filter(|row| Self::of(&self.row, row) == *self)
            .ok_or_else(|| self.changed())
    }

    fn changed(&self) -> Rejection {
        Rejection::VersionsChanged {
            file: self.row.public(),
        }
    }
}

/// Takes a listed row off the list. A marker has nothing to keep.
pub(super) fn withdraw(id: &FileId, draft: &mut Draft<'_>, now: Timestamp) {
    match draft.view.files.get_mut(id) {
        Some(row) if row.is_marker() => draft.delete_file(id, now),
        Some(row) => mark_withdrawn(row, now),
        None => {}
    }
}

fn mark_withdrawn(row: &mut FileRow, now: Timestamp) {
    let edition = row.edition_mut();
    edition.standing = Standing::Withdrawn(now);
    edition.lock = Lock::default();
}

impl WithdrawVersion {
    pub(super) fn reads(&self) -> ReadSet {
        let file = self.version.row.public();
        let mut files = self.hidden.clone();
        files.extend([self.version.row.clone(), file.clone()]);
        let mut moved = Vec::new();
        match &self.position {
            Position::Below(newer) => files.push(newer.row.clone()),
            Position::Top(next) => {
                moved.push(file.clone());
                moved.extend(next.iter().map(|next| next.row.clone()));
            }
        }
        ReadSet {
            files,
            file_chunks: moved.iter().map(|id| (id.clone(), usize::MAX)).collect(),
            sharers: Some(moved),
            file_policies: vec![file],
            copy_nodes: true,
            cluster: true,
            ..ReadSet::default()
        }
    }

    pub(super) fn decide(&self, id: RequestId, view: &View, context: &Context) -> Result<Effects, Rejection> {
        let target = &self.version.row;
        let row = self.version.find(view)?;
        let binding = |row: &FileRow| {
            row.lock()
                .binding(self.authority, view.cluster.as_ref(), context.now)
        };
        if binding(row).is_set() {
            return Err(locks::refusal(target, binding(row), view, context));
        }
        let successor = self.successor(row, view)?;
        let mut draft = Draft::new(view, context);
        draft.is_restore = true;
        for hidden in &self.hidden {
            let row = view.files.get(hidden);
            if row.is_some_and(|row| row.is_listed() && !binding(row).is_set()) {
                withdraw(hidden, &mut draft, context.now);
            }
        }
        if !target.is_current() {
            withdraw(target, &mut draft, context.now);
        } else if is_kept(target, row, self.keep_for, (view, context)) {
            let mut version = row.clone();
            mark_withdrawn(&mut version, context.now);
            draft.keep_version(id, target, &version);
        }
        let file = target.public();
        let current = target.is_current().then_some(row);
        match (successor, current) {
            (Some((ended, version)), _) => bring_back((ended, version), current, &mut draft, context.now),
            (None, Some(_)) => draft.delete_file(&file, context.now),
            (None, None) => {}
        }
        draft.finish(Response::VersionChanged)
    }

    /// Checks the position, and returns the version that becomes the current file.
    fn successor<'v>(
        &'v self,
        row: &FileRow,
        view: &'v View,
    ) -> Result<Option<(&'v FileId, &'v FileRow)>, Rejection> {
        let is_current = self.version.row.is_current();
        match &self.position {
            Position::Below(newer) if !is_current => newer.find(view).map(|_| None),
            Position::Top(next) if is_current || !view.files.contains_key(&self.version.row.public()) => {
                let Some(next) = next else { return Ok(None) };
                let version = next.find(view)?;
                let returns = (is_current || row.is_marker()) && version.is_listed() && !version.is_marker();
                Ok(returns.then_some((&next.row, version)))
            }
            Position::Below(_) | Position::Top(_) => Err(self.version.changed()),
        }
    }
}

/// Makes a version current under its own id. Its old row stays, because it was current at its time.
fn bring_back(
    (id, version): (&FileId, &FileRow),
    replaced: Option<&FileRow>,
    draft: &mut Draft<'_>,
    now: Timestamp,
) {
    let mut ended = version.clone();
    let mut row = FileRow {
        provenance: Provenance {
            is_unproven: version.provenance.is_unproven,
            sizes: version.provenance.sizes.clone(),
            is_uploaded: version.provenance.is_uploaded,
            is_restored: true,
            rewritten_at: Some(version.written_at()),
            restored_at: Some(now),
            named_since: replaced.map(FileRow::named_since),
            ..Provenance::default()
        },
        ..version.clone()
    };
    hand_over(&mut ended, &mut row);
    // The fate of a move tells where the history goes on.
    if ended.provenance.fate != Fate::Moved {
        ended.provenance.fate = Fate::Restored;
    }
    let file = id.public();
    draft.view.files.insert(id.clone(), ended);
    draft.put_file(&file, row);
    if let Some(old) = replaced {
        draft.release(&file, old, now);
    }
}
