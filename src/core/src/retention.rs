//! When uploads, files and deleted versions end, and how far back the history of files reaches.

use serde::{Deserialize, Serialize};

use crate::id::{FileId, Stage};
use crate::row::{
    ClusterRow, Fate, FileKind, FileRow, Gap, History, Policies, PolicyRow, Reprieve, Standing,
};
use crate::units::{Millis, Timestamp};
use crate::view::View;

const MIN_REPRIEVE: Millis = Millis::from_seconds(3_600);
const FOREVER: Millis = Millis::new(u64::MAX);

/// Times for which files that are not current are kept.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Lifetimes {
    /// The grace period of chunks. Without a policy, versions last as long, or for [`ClusterRow::keep_uploaded`].
    pub deleted: Millis,
    /// Time for uploads that are not renewed.
    pub upload: Millis,
}

/// All that decides about the end of a file in any stage.
#[derive(Debug, Clone, Copy)]
pub struct Retention<'v> {
    policies: &'v Policies,
    cluster: Option<&'v ClusterRow>,
    lifetimes: Lifetimes,
}

/// Returns the time from which the lifetime of a file in any stage counts.
pub(crate) fn idle_since(file: &FileId, row: &FileRow) -> Timestamp {
    match row.standing() {
        Standing::Withdrawn(at) => at,
        _ => file.deleted_at().unwrap_or(row.written_at()),
    }
}

/// Returns true if a policy keeps track of the history of its files, instead of a shorter prefix or the cluster.
const fn has_own_history(row: &PolicyRow) -> bool {
    row.settings.keep_deleted.is_some() || row.version_reprieve.is_some()
}

/// Records that versions with this id or prefix are gone.
pub(crate) fn forget(view: &mut View, id: &str, until: Timestamp) {
    let prefix = view
        .policies
        .above(id)
        .find(|(_, row)| has_own_history(row))
        .map(|(prefix, _)| prefix.clone());
    let own = prefix
        .and_then(|prefix| view.policies.0.get_mut(&prefix))
        .map(|row| &mut row.forgotten_until);
    if let Some(known) = own.or_else(|| Some(&mut view.cluster.as_mut()?.history.as_mut()?.forgotten_until)) {
        *known = until.max(*known);
    }
}

impl<'v> Retention<'v> {
    /// Uses the policies and the cluster's row in a view.
    pub const fn new(view: &'v View, lifetimes: Lifetimes) -> Self {
        Self {
            policies: &view.policies,
            cluster: view.cluster.as_ref(),
            lifetimes,
        }
    }

    /// Like [`Self::new`], with the stored grace period, and not for uploads.
    pub fn stored(view: &'v View) -> Self {
        let deleted = view
            .cluster
            .as_ref()
            .map_or(Millis::new(0), |cluster| cluster.settings.gc_grace);
        Self::new(
            view,
            Lifetimes {
                deleted,
                upload: FOREVER,
            },
        )
    }

    fn history(&self) -> Option<&'v History> {
        self.cluster?.history.as_ref()
    }

    fn after(&self, start: Timestamp, span: Millis) -> Timestamp {
        self.history()
            .map_or(start.plus(span), |history| history.after(start, span))
    }

    /// Returns the time for which a version without a policy is kept.
    fn default_retention(&self, is_uploaded: bool) -> Millis {
        let grace = self.lifetimes.deleted;
        match self.cluster.and_then(|cluster| cluster.keep_uploaded) {
            Some(retention) if is_uploaded => retention,
            Some(retention) => retention.min(grace),
            None => grace,
        }
    }

    /// Returns the lifetime in a stage for an id or a prefix, and the reprieves that apply.
    fn rule(&self, stage: Stage, id: &str, is_uploaded: bool) -> (Millis, Vec<Reprieve>) {
        let mut reprieves = Vec::new();
        for (_, row) in self.policies.above(id) {
            let (lifetime, reprieve) = match stage {
                Stage::Current => (row.settings.expire_after, row.file_reprieve),
                Stage::Deleted => (row.settings.keep_deleted, row.version_reprieve),
                Stage::Upload => break,
            };
            reprieves.extend(reprieve);
            if let Some(lifetime) = lifetime {
                return (lifetime, reprieves);
            }
        }
        let default = match stage {
            Stage::Current => FOREVER,
            Stage::Upload => self.lifetimes.upload,
            Stage::Deleted => self.default_retention(is_uploaded),
        };
        (default, reprieves)
    }

    /// Returns the lifetime in a stage for an id or a prefix.
    pub fn lifetime(&self, stage: Stage, id: &str) -> Millis {
        self.rule(stage, id, true).0
    }

    /// Like [`Self::lifetime`], for files that were only [registered](FileRow::is_uploaded). It is never longer.
    pub fn shortest_lifetime(&self, stage: Stage, id: &str) -> Millis {
        self.rule(stage, id, false).0
    }

    /// Returns the longest time for which any version is kept.
    fn longest_retention(&self) -> Millis {
        let rows = self.policies.0.values();
        let spared = |row: &PolicyRow| row.version_reprieve.map(|reprieve| reprieve.lifetime);
        rows.filter_map(|row| row.settings.keep_deleted.max(spared(row)))
            .fold(self.default_retention(true), Millis::max)
    }

    /// Returns the earliest time at which a file in any stage expires; `None` if it does not.
    pub fn end(&self, file: &FileId, row: &FileRow) -> Option<Timestamp> {
        if file.stage() != Stage::Deleted {
            return self.end_from(idle_since(file, row), file, row);
        }
        let start = if row.is_listed() {
            self.listed_until(file, row)?
        } else {
            idle_since(file, row)
        };
        Some(self.end_from(start, file, row)?.max(self.locked_until(row)?))
    }

    /// Returns the earliest time at which the leader ends or withdraws a row; `None` if it does neither.
    pub fn due_at(&self, file: &FileId, row: &FileRow) -> Option<Timestamp> {
        if row.is_listed() {
            self.listed_until(file, row)
        } else {
            self.end(file, row)
        }
    }

    /// Returns true if the leader should end or withdraw a row now.
    pub fn is_due(&self, file: &FileId, row: &FileRow, now: Timestamp) -> bool {
        if !row.is_listed() {
            return self.has_expired(file, row, now);
        }
        self.listed_until(file, row).is_some_and(|end| end <= now)
            && self
                .cluster
                .is_some_and(|cluster| cluster.is_supervised_since_before(now, now))
    }

    fn listed_until(&self, file: &FileId, row: &FileRow) -> Option<Timestamp> {
        let span = self.policies.version_settings(file.parts().0).keep_versions?;
        Some(self.after(file.deleted_at()?, span).max(self.locked_until(row)?))
    }

    /// Returns the end of a row's lock; `None` while it is held.
    fn locked_until(&self, row: &FileRow) -> Option<Timestamp> {
        let lock = row.lock();
        let end = lock.term.map(|term| self.after(term.since, term.lasts));
        (!lock.is_held).then(|| end.unwrap_or_default())
    }

    /// Returns the end of a row whose lifetime counts from `start`.
    fn end_from(&self, start: Timestamp, file: &FileId, row: &FileRow) -> Option<Timestamp> {
        // A link may lead to versions under any policy, through further links.
        if row.provenance.fate == Fate::Purged && row.links_names(file) {
            return Some(start.plus(self.longest_retention()));
        }
        // A trace marks a gap in the history, so it lasts as long as any version around it.
        let lasts_long = row.is_uploaded() || row.provenance.fate == Fate::Purged;
        let (lifetime, reprieves) = self.rule(file.stage(), file.parts().0, lasts_long);
        if file.is_current()
            && (lifetime == FOREVER || *row.kind() == FileKind::Folder || self.history().is_none())
        {
            return None;
        }
        let end = |lifetime| {
            if file.is_current() {
                self.after(start, lifetime)
            } else {
                start.plus(lifetime)
            }
        };
        // Renewing a file must not end its reprieve.
        let began = if file.is_current() {
            row.current_since()
        } else {
            start
        };
        let spared = reprieves.into_iter().filter(|reprieve| began <= reprieve.since);
        Some(
            spared
                .map(|reprieve| end(reprieve.lifetime).min(self.after(reprieve.since, reprieve.lasts)))
                .fold(end(lifetime), Timestamp::max),
        )
    }

    /// Returns true if a file has expired. After downtime or a jump of the clock, people get a grace period to react.
    pub fn has_expired(&self, file: &FileId, row: &FileRow, now: Timestamp) -> bool {
        // The age of a current file leaves out such pauses.
        let grace = if file.is_current() {
            Millis::new(0)
        } else {
            self.lifetime(file.stage(), file.parts().0)
                .min(self.lifetimes.deleted)
        };
        !row.is_listed()
            && self.end(file, row).is_some_and(|end| end <= now)
            && self
                .cluster
                .is_some_and(|cluster| cluster.is_supervised_since_before(now.minus(grace), now))
    }

    /// Returns the time for which a change of a policy can be taken back.
    pub fn reprieve_time(&self) -> Millis {
        self.lifetimes.deleted.max(MIN_REPRIEVE)
    }

    /// Returns the reprieve for a prefix whose lifetime in a stage changes to `new`; `None` if nothing would end earlier.
    pub(crate) fn reprieve(
        &self,
        stage: Stage,
        prefix: &str,
        new: Millis,
        now: Timestamp,
    ) -> Option<Reprieve> {
        let (old, reprieves) = self.rule(stage, prefix, true);
        let running = reprieves.iter().filter(|reprieve| !self.is_over(reprieve, now));
        let lifetime = running.map(|reprieve| reprieve.lifetime).fold(old, Millis::max);
        (new < lifetime).then_some(Reprieve {
            since: now,
            lasts: self.reprieve_time(),
            lifetime,
        })
    }

    fn is_over(&self, reprieve: &Reprieve, now: Timestamp) -> bool {
        self.after(reprieve.since, reprieve.lasts) <= now
            && self
                .cluster
                .is_some_and(|cluster| cluster.is_supervised_since_before(now, now))
    }

    /// Returns a policy without the reprieves that are over; `None` if it was removed and is no longer needed.
    pub fn remainder(&self, prefix: &str, row: &PolicyRow, now: Timestamp) -> Option<PolicyRow> {
        let [version_reprieve, file_reprieve] = [row.version_reprieve, row.file_reprieve]
            .map(|reprieve| reprieve.filter(|reprieve| !self.is_over(reprieve, now)));
        // A shorter prefix inherits what this one has forgotten. Until then, that would cut the history of other files short.
        let is_old = || {
            row.forgotten_until.plus(self.lifetime(Stage::Deleted, prefix)) <= now
                || row.forgotten_until == Timestamp::EPOCH
        };
        let is_spent = row.is_removed()
            && row.pending.is_none()
            && version_reprieve.or(file_reprieve).is_none()
            && is_old();
        (!is_spent).then(|| PolicyRow {
            version_reprieve,
            file_reprieve,
            ..row.clone()
        })
    }

    /// Returns the time up to which versions of this id may be gone.
    pub(crate) fn forgotten_until(&self, id: &str, now: Timestamp) -> Timestamp {
        if self.lifetime(Stage::Deleted, id).get() == 0 {
            return now;
        }
        let mut until = Timestamp::EPOCH;
        for (_, row) in self.policies.above(id) {
            until = until.max(row.forgotten_until);
            if has_own_history(row) {
                return until;
            }
        }
        self.history()
            .map_or(until, |history| until.max(history.forgotten_until))
    }

    /// Returns the earliest moment from which the history of a file is complete, except for [gaps](Self::gap_at).
    pub fn history_start(&self, id: &str, now: Timestamp) -> Timestamp {
        let recorded = match self.cluster.zip(self.history()) {
            None => now,
            // Without gaps, nothing says how old a restored state was.
            Some((cluster, history)) if history.gaps.is_none() => history.since.max(cluster.restored_at),
            Some((_, history)) => history.since,
        };
        let start = recorded.max(self.forgotten_until(id, now));
        self.gap_at(start).map_or(start, |gap| gap.until.min(now))
    }

    /// Returns the time around a moment whose changes a restore or rollback has lost.
    pub fn gap_at(&self, moment: Timestamp) -> Option<Gap> {
        self.history()?.gap_at(moment)
    }

    /// Returns a prefix and those of the policies below it, each with its [`Self::history_start`].
    pub fn history_starts(&self, prefix: &'v str, now: Timestamp) -> Vec<(Timestamp, &'v str)> {
        let inner = self.policies.below(prefix).map(|(inner, _)| inner.as_str());
        let prefixes = std::iter::once(prefix).chain(inner);
        // A policy for the file with that very id says nothing about the longer ids.
        let start_below = |prefix: &str| self.history_start(&format!("{prefix}\0"), now);
        prefixes.map(|prefix| (start_below(prefix), prefix)).collect()
    }
}

/// Ranks the versions of one file for a moment: the lowest was current then, or else came next. `None` if it had ended.
///
/// A version is current from [`FileRow::current_since`] until just before [`FileId::deleted_at`].
pub fn rank_at(moment: Timestamp, file: &FileId, row: &FileRow) -> Option<(Timestamp, Timestamp)> {
    let end = file.deleted_at().unwrap_or(Timestamp::from_millis(u64::MAX));
    (moment < end).then_some((row.current_since(), end))
}

#[cfg(test)]
mod tests;
