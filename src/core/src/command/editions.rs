//! Gives writes their ids and locks, and decides what remains listed of the rows that end.

use serde::{Deserialize, Serialize};

use crate::context::Context;
use crate::id::{FileId, RequestId};
use crate::rejection::Rejection;
use crate::row::{
    Authority, Edition, FileRow, Lock, LockMode, LockTerm, Metadata, Policies, Provenance, Stamp, Standing,
    VersionId, VersionSettings, Versioning,
};
use crate::units::{ByteSize, Timestamp};

/// Asks for a version of its own, even if the file has this content already.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct NewVersion {
    /// Mode and date of a lock instead of the folder's default.
    pub retention: Option<(LockMode, Timestamp)>,
    /// It gets a legal hold.
    pub is_held: bool,
    /// The caller.
    pub authority: Authority,
}

/// The rules of one file's folder, at one command.
#[derive(Clone, Copy)]
pub(super) struct Editions<'e> {
    file: &'e FileId,
    settings: VersionSettings,
    context: &'e Context,
}

/// The entry of a folder changes with each of its files, and holds the settings of a bucket. So it is never listed or locked.
fn is_folder(file: &FileId, row: Option<&FileRow>) -> bool {
    file.parts().0.ends_with('/') && row.is_none_or(|row| row.size == ByteSize::ZERO)
}

fn differs_beyond_tags(one: &FileRow, other: &FileRow) -> bool {
    let untagged = |row: &FileRow| {
        let mut metadata = row.metadata.clone().unwrap_or_default();
        metadata.values.remove(Metadata::TAGS);
        metadata
    };
    one.attributes != other.attributes || untagged(one) != untagged(other)
}

/// Lets `next` go on with the version of a row that ends.
pub(super) fn hand_over(ended: &mut FileRow, next: &mut FileRow) {
    let edition = ended.edition_mut();
    next.provenance.edition = Some(Box::new(Edition {
        standing: Standing::Unlisted,
        ..edition.clone()
    }));
    edition.standing = Standing::Continued;
    edition.lock = Lock::default();
}

impl<'e> Editions<'e> {
    /// `file` may be in any stage.
    pub(super) fn of(file: &'e FileId, policies: &Policies, context: &'e Context) -> Self {
        Self {
            file,
            settings: policies.version_settings(file.parts().0),
            context,
        }
    }

    /// Returns true if a current row stays listed when it ends.
    pub(super) fn lists(self, row: &FileRow) -> bool {
        let is_versioned = self.settings.state() >= Versioning::On && !is_folder(self.file, Some(row));
        // Clients may know its id, and a hold can only be lifted by id.
        is_versioned || row.version_id() != VersionId::Null || row.lock().is_held
    }

    /// Returns true if a write with the content of the current row still makes another version.
    pub(super) fn renews(self, current: &FileRow, new: &FileRow, request: Option<&NewVersion>) -> bool {
        let is_asked = request.is_some() && (self.applies_to(new) || current.edition().is_some());
        is_asked || current.lock().is_set() && differs_beyond_tags(current, new)
    }

    fn applies_to(self, row: &FileRow) -> bool {
        let is_wanted = self.settings.state() != Versioning::Off || self.settings.default_lock().is_some();
        is_wanted && !is_folder(self.file, Some(row))
    }

    /// Returns the id that a writer learns.
    pub(super) fn shown_id(self, row: &FileRow) -> Option<VersionId> {
        let is_shown = self.settings.state() != Versioning::Off && !is_folder(self.file, Some(row));
        is_shown.then(|| row.version_id())
    }

    fn next(self, proposal: RequestId, previous: Option<&FileRow>) -> Edition {
        let Context { now, index, .. } = *self.context;
        let peer = previous
            .map(FileRow::stamp)
            .filter(|stamp| (stamp.at, stamp.index) == (now, index));
        Edition {
            stamp: Stamp {
                at: now,
                index,
                step: peer.map_or(0, |stamp| stamp.step.saturating_add(1)),
                unique: proposal.short(),
            },
            has_id: self.settings.state() >= Versioning::On,
            is_marker: false,
            standing: Standing::Unlisted,
            lock: Lock::default(),
        }
    }

    /// Gives a new version its id and its lock.
    pub(super) fn begin(
        self,
        proposal: RequestId,
        row: &mut FileRow,
        previous: Option<&FileRow>,
        request: Option<&NewVersion>,
    ) -> Result<(), Rejection> {
        // Clients that lock all their writes also write folders, which have nothing to protect.
        if is_folder(self.file, Some(row)) {
            return Ok(());
        }
        let NewVersion {
            retention,
            is_held,
            authority,
        } = request.cloned().unwrap_or_default();
        if retention.is_some() || is_held {
            self.require_lockable(row)?;
        }
        let term = match retention {
            Some((mode, until)) => Some(self.term(mode, until, authority)?),
            None => self.default_term(),
        };
        if self.applies_to(row) {
            row.provenance.edition = Some(Box::new(Edition {
                lock: Lock { term, is_held },
                ..self.next(proposal, previous)
            }));
        }
        Ok(())
    }

    fn default_term(self) -> Option<LockTerm> {
        let (mode, span) = self.settings.default_lock()?;
        let now = self.context.now;
        // Clients send the date back without its fraction, which must not count as shortening it.
        let seconds = now.plus(span).as_millis().div_ceil(1_000);
        Some(LockTerm::new(
            mode,
            Timestamp::from_millis(seconds.saturating_mul(1_000)),
            now,
        ))
    }

    pub(super) fn require_lockable(self, row: &FileRow) -> Result<(), Rejection> {
        if self.settings.state() == Versioning::Lockable && !is_folder(self.file, Some(row)) {
            return Ok(());
        }
        Err(Rejection::NotLockable {
            file: self.file.public(),
        })
    }

    /// Checks the date that a caller has asked for.
    pub(super) fn term(
        self,
        mode: LockMode,
        until: Timestamp,
        authority: Authority,
    ) -> Result<LockTerm, Rejection> {
        let file = self.file.public();
        let now = self.context.now;
        if until <= now {
            return Err(Rejection::LockInPast { file });
        }
        let longest = self.settings.longest_lock();
        if authority == Authority::Client && until > now.plus(longest) {
            let longest = crate::health::span(longest);
            let reason = format!(
                "file {file} may be locked for at most {longest}; an operator can raise that with `coordinator policy set FOLDER/ \
                 --max-lock DURATION`"
            );
            return Err(Rejection::Locked { reason });
        }
        Ok(LockTerm::new(mode, until, now))
    }

    /// Returns the marker that follows a deletion, if any. Like the trace of a purge, it has no content, and it has no duration
    /// either. So only S3 sees it.
    pub(super) fn marker(self, proposal: RequestId, deleted: Option<&FileRow>) -> Option<FileRow> {
        let is_versioned = self.settings.state() != Versioning::Off && !is_folder(self.file, deleted);
        if !is_versioned && !deleted.is_some_and(|row| self.lists(row)) {
            return None;
        }
        let mut edition = Edition {
            is_marker: true,
            standing: Standing::Listed,
            ..self.next(proposal, deleted)
        };
        // As `null`, it would hide a held version.
        edition.has_id |= !is_versioned;
        let provenance = Provenance {
            edition: Some(Box::new(edition)),
            ..Provenance::default()
        };
        Some(FileRow::record(self.context.now, provenance))
    }
}
