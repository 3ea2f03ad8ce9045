//! State of the whole cluster that decides about deletions.

use serde::{Deserialize, Serialize};

use super::{ChunkRow, History, Holder, NodeRow, Predecessor, RecoveryRow, Timeline};
use crate::units::{Millis, Timestamp};

/// A longer pause is an interruption: the cluster was down, or a clock jumped.
const MAX_PAUSE: Millis = Millis::new(12_000);
/// A longer pause may hide an update that a rollback has undone.
const MIN_GAP: Millis = Millis::new(5_000);
/// Number of pauses that are remembered.
const MAX_GAPS: usize = 16;
/// Value of `gc_grace` in the sample configuration.
const DEFAULT_GC_GRACE: Millis = Millis::from_seconds(3_600);
pub(super) const DEFAULT_RETENTION: Millis = Millis::from_seconds(30 * 24 * 3_600);

/// State of the whole cluster that decides about deletions. The leader updates it every few seconds.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ClusterRow {
    /// Id of the cluster. If the cluster has another one, its state was restored, and nodes may have other chunks.
    pub cluster_id: String,
    /// Settings that decide about data, shared by all replicas.
    pub settings: DataSettings,
    /// Last time at which the leader supervised the cluster.
    pub supervised_at: Timestamp,
    /// Start of the supervision without a long pause. Grace periods begin again after a pause, since they give
    /// people time to react.
    pub supervised_since: Timestamp,
    /// The state was restored, and the copies of the nodes are not in doubt yet.
    pub was_restored: bool,
    /// Last time at which the state was restored.
    pub restored_at: Timestamp,
    /// Unknown chunks that nodes reported up to this time may be deleted.
    pub unknown_deletable_until: Timestamp,
    /// An operator keeps the unknown chunks that nodes reported up to this time.
    pub unknown_kept_until: Timestamp,
    /// Last decision of an operator about unknown chunks.
    pub decided_at: Timestamp,
    /// Values of `supervised_at` before and after the latest pauses. A node that saw one in between proves a rollback.
    #[serde(default, rename = "gaps@7")]
    pub gaps: Vec<(Timestamp, Timestamp)>,
    /// Limits of an operator on repair.
    #[serde(default, rename = "repair@7")]
    pub repair: RepairControl,
    /// Start of data version 7. An assigned copy of an older chunk may be one that was stored and went missing.
    #[serde(default, rename = "tracked_since@7")]
    pub tracked_since: Option<Timestamp>,
    /// Last time at which a release before 0.20 raised the data version although its backup had failed.
    #[serde(default, rename = "upgraded_without_backup@15")]
    pub upgraded_without_backup: Option<Timestamp>,
    /// End of the last mass failure.
    #[serde(default, rename = "outage_ended_at@15")]
    pub outage_ended_at: Timestamp,
    /// `None` until the first supervision in data version 15.
    #[serde(default, rename = "history@15")]
    pub history: Option<History>,
    /// The state was recovered from a node, so its policies and settings may be outdated. No copy or shard is deleted, and nothing
    /// expires, until an operator decides.
    #[serde(default, rename = "is_on_hold@16")]
    pub is_on_hold: bool,
    /// Last time at which an operator asked for a backup.
    #[serde(default, rename = "backup_wanted_at@16")]
    pub backup_wanted_at: Timestamp,
    /// Time of the newest backup that would survive the loss of all replicas; the epoch before the first one. `None` if the cluster
    /// has no place for such a backup.
    #[serde(default, rename = "backed_up_at@17")]
    pub backed_up_at: Option<Timestamp>,
    /// [`DataSettings::retention`], once the rules follow it; `None` while it is `gc_grace`.
    #[serde(default, rename = "keep_uploaded@17")]
    pub keep_uploaded: Option<Millis>,
    /// The nodes that keep a current backup. The engines log changed rows from the first choice on.
    #[serde(default, rename = "holders@18")]
    pub holders: Vec<Holder>,
    /// The lost cluster, if this one was recovered from the nodes.
    #[serde(default, rename = "predecessor@18")]
    pub predecessor: Option<Predecessor>,
}

/// Limits of an operator on repair.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct RepairControl {
    /// Nodes get no tasks.
    pub is_paused: bool,
    /// Limit for all copies together in bytes per second, instead of the configured one.
    pub rate: Option<u64>,
}

/// Settings that decide how many copies exist and when copies are deleted.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct DataSettings {
    /// Desired number of copies of each chunk.
    pub replication_factor: u32,
    /// Time for which an unreferenced chunk is kept.
    pub gc_grace: Millis,
    /// Time for which an unknown chunk is kept.
    pub quarantine: Millis,
    /// Time for which an over-replicated chunk keeps its extra copies.
    pub trim_after: Millis,
    /// Retention that the configuration names; see [`Self::retention`].
    #[serde(default, rename = "keep_deleted@17")]
    pub keep_deleted: Option<Millis>,
}

impl DataSettings {
    /// Returns the time for which versions are kept unless a policy sets one.
    ///
    /// `gc_grace` used to be that time, so it still is for those who have changed it.
    pub fn retention(&self) -> Millis {
        match self.keep_deleted {
            Some(chosen) => chosen,
            None if self.gc_grace == DEFAULT_GC_GRACE => DEFAULT_RETENTION,
            None => self.gc_grace,
        }
    }
}

impl ClusterRow {
    /// Lets the versions of uploaded files follow [`DataSettings::retention`].
    pub fn adopt_retention(&mut self) {
        let retention = self.settings.retention();
        self.keep_uploaded = (retention != self.settings.gc_grace).then_some(retention);
    }

    /// Takes the first settings. An imported state keeps a longer retention, until an operator applies the shorter one.
    pub(crate) fn adopt_settings(&mut self, settings: DataSettings) {
        let longer = self.keep_uploaded.filter(|kept| *kept > settings.retention());
        self.settings = DataSettings {
            keep_deleted: longer.or(settings.keep_deleted),
            ..settings
        };
    }

    /// Row of a state that was imported, or that has lost changes.
    #[must_use]
    pub fn restored(self) -> Self {
        Self {
            cluster_id: String::new(),
            ..self
        }
    }

    /// Row of a state that was imported from a dump. `latest` is the time of the latest event in its rows.
    #[must_use]
    pub fn imported(self, timeline: Option<Timeline>, latest: Timestamp) -> Self {
        Self {
            // All earlier time counts as a pause, so that no file expires sooner than its lifetime after the import.
            supervised_at: Timestamp::EPOCH,
            keep_uploaded: timeline.as_ref().map(|timeline| timeline.retention),
            history: timeline.map(|timeline| timeline.into_history(latest)),
            ..self.restored()
        }
    }

    /// Returns the row with which the first leader after a recovery begins. If nothing was lost, that is the row of the lost
    /// cluster, so the recovery counts only as a pause.
    #[must_use]
    pub(crate) fn recovered(self, mark: &RecoveryRow, cluster_id: &str, now: Timestamp) -> Self {
        let row = mark.complete_state.as_deref().map_or(self, |lost| Self {
            cluster_id: cluster_id.to_owned(),
            // The nodes may have made or deleted copies in the last moment.
            was_restored: true,
            ..lost.clone()
        });
        Self {
            predecessor: Some(mark.predecessor(now)),
            ..row
        }
    }

    /// Returns true if the last restoration was a recovery that has lost nothing.
    pub fn was_recovered_completely(&self) -> bool {
        !self.is_on_hold
            && self
                .predecessor
                .is_some_and(|lost| self.restored_at < lost.replaced_at)
    }

    /// Returns true if no operator has decided about deletions since a recovery.
    pub fn is_recovery_undecided(&self) -> bool {
        self.predecessor
            .is_some_and(|predecessor| self.decided_at < predecessor.replaced_at)
    }

    /// Returns what a dump needs to keep the history; `None` before data version 17, whose dumps older releases must read.
    pub fn timeline(&self, complete_until: Timestamp) -> Option<Timeline> {
        let history = self.history.clone().filter(|history| history.gaps.is_some())?;
        Some(Timeline {
            complete_until,
            history,
            retention: self.keep_uploaded.unwrap_or(self.settings.gc_grace),
        })
    }

    /// Records what the history lacks, before the leader of this cluster supervises the row at `now`.
    pub(crate) fn record_lost_time(&mut self, cluster_id: &str, now: Timestamp) {
        let Some(history) = &mut self.history else { return };
        if history.gaps.is_none() {
            history.gaps = Some(Vec::new());
            // Earlier data versions did not record the time of the backup.
            if self.restored_at > history.since {
                history.add_gap(Timestamp::EPOCH, self.restored_at);
            }
        }
        if self.cluster_id != cluster_id {
            history.add_gap(self.supervised_at, now);
        }
    }

    /// Records that a node has seen a supervision at `seen` which this state lacks.
    pub(crate) fn record_rollback(&mut self, seen: Timestamp, now: Timestamp) {
        let pause = self
            .gaps
            .iter()
            .find(|(before, after)| *before < seen && seen < *after);
        let (from, until) = match pause {
            Some(pause) => *pause,
            None if seen > self.supervised_at => (self.supervised_at, now),
            // Only the node's index shows the rollback, so its start is unknown.
            None => (Timestamp::EPOCH, now),
        };
        if let Some(history) = &mut self.history {
            history.add_gap(from, until);
        }
        self.was_restored = true;
        self.restored_at = now;
    }

    /// Returns the row after the leader of a cluster supervised it at `now`.
    #[must_use]
    pub fn supervised(self, cluster_id: &str, now: Timestamp) -> Self {
        let has_other_state = self.cluster_id != cluster_id;
        let was_interrupted = has_other_state || now.since(self.supervised_at) > MAX_PAUSE;
        Self {
            cluster_id: cluster_id.to_owned(),
            supervised_at: now,
            supervised_since: if was_interrupted {
                now
            } else {
                self.supervised_since
            },
            was_restored: self.was_restored || has_other_state,
            restored_at: if has_other_state { now } else { self.restored_at },
            ..self
        }
    }

    /// Returns true if something happened before missing copies had a state of their own.
    pub fn predates_tracking(&self, at: Timestamp) -> bool {
        self.tracked_since.is_none_or(|since| at < since)
    }

    /// Returns true if a node is older than data version 7, and its missing copies may still look like expected uploads.
    pub fn lacks_first_inventory(&self, node: &NodeRow) -> bool {
        node.kind().sends_inventories()
            && node.disk.listed_at == Timestamp::EPOCH
            && self.predates_tracking(node.registered_at)
    }

    /// Remembers the pause before a supervision at `now`, if there was one.
    pub(crate) fn record_gap(&mut self, now: Timestamp) {
        let pause = now.since(self.supervised_at);
        if let Some(history) = self.history.as_mut().filter(|_| pause > MAX_PAUSE) {
            history.add_pause(now, pause);
        }
        if now.since(self.supervised_at) > MIN_GAP {
            self.gaps.push((self.supervised_at, now));
            self.gaps.drain(..self.gaps.len().saturating_sub(MAX_GAPS));
        }
    }

    /// Returns true if `supervised_at` never had this value in the history of this state.
    pub fn never_had(&self, seen: Timestamp) -> bool {
        seen > self.supervised_at
            || self
                .gaps
                .iter()
                .any(|(before, after)| *before < seen && seen < *after)
    }

    /// Like [`History::after`], but also with a pause up to `now` that the leader has yet to record.
    pub fn after_supervised(&self, start: Timestamp, span: Millis, now: Timestamp) -> Option<Timestamp> {
        let history = self.history.as_ref()?;
        let pause = now.since(self.supervised_at);
        if pause <= MAX_PAUSE {
            return Some(history.after(start, span));
        }
        let mut history = history.clone();
        history.add_pause(now, pause);
        Some(history.after(start, span))
    }

    /// Returns true if the cluster was supervised without a long pause from before `since` until `now`.
    pub fn is_supervised_since_before(&self, since: Timestamp, now: Timestamp) -> bool {
        !self.was_restored
            && !self.is_on_hold
            && self.supervised_since < since
            && now.since(self.supervised_at) <= MAX_PAUSE
    }

    /// Returns the time since when a chunk is unknown; `None` if a file certainly referenced it until it was deleted.
    ///
    /// A restored state is older than the disks: a file may have referenced the chunk again since then.
    pub fn unknown_since(&self, chunk: &ChunkRow) -> Option<Timestamp> {
        if chunk.is_unknown() {
            Some(chunk.created_at)
        } else {
            let before_restoration = |since: &Timestamp| *since <= self.restored_at;
            let is_older = chunk.unreferenced_since.as_ref().is_some_and(before_restoration);
            (is_older && self.restored_at > Timestamp::EPOCH).then_some(self.restored_at)
        }
    }

    /// Returns true if the copies of an unreferenced chunk may be deleted after its grace period.
    pub fn may_delete(&self, chunk: &ChunkRow) -> bool {
        self.unknown_since(chunk)
            .is_none_or(|since| since > self.unknown_kept_until && since <= self.unknown_deletable_until)
    }

    /// Returns true if a file in the newest surviving backup may have this unreferenced chunk.
    ///
    /// The row does not say when its last file released it. But that was no later than the end of its grace period (`grace_start`).
    pub fn backup_may_need(&self, chunk: &ChunkRow) -> bool {
        self.backed_up_at
            .is_some_and(|at| !chunk.is_unreferenced_since_before(at.minus(self.settings.gc_grace)))
    }

    /// Returns the start of the grace period of a chunk that is released `now` by a version or an upload that has been idle `since` then.
    ///
    /// Other files may have had the chunk until a moment ago. So where backups count, its grace period does not end in the past.
    pub(crate) fn grace_start(&self, since: Timestamp, now: Timestamp) -> Timestamp {
        let is_approved =
            self.unknown_kept_until < self.restored_at && self.restored_at <= self.unknown_deletable_until;
        // Such a chunk must still count as unknown.
        let awaits_operator = since <= self.restored_at && !is_approved;
        if self.backed_up_at.is_none() || awaits_operator {
            since
        } else {
            since.max(now.minus(self.settings.gc_grace))
        }
    }

    /// Returns true if an operator decided to keep a chunk.
    pub fn is_kept(&self, chunk: &ChunkRow) -> bool {
        self.unknown_since(chunk)
            .is_some_and(|since| since <= self.unknown_kept_until)
    }

    /// Returns true if a node of this cluster may be told about a deletion that was planned at `planned_at`. One that comes
    /// from a restored state may be outdated, so it waits for an operator.
    pub fn may_tell_deletion(&self, cluster_id: &str, planned_at: Timestamp) -> bool {
        let is_certain = planned_at > self.restored_at || self.unknown_deletable_until >= self.restored_at;
        self.cluster_id == cluster_id && !self.was_restored && is_certain
    }

    /// Records a decision of an operator. It ends a hold, after which grace periods begin again.
    pub(crate) const fn record_decision(&mut self, now: Timestamp) {
        self.decided_at = now;
        if self.is_on_hold {
            self.is_on_hold = false;
            self.supervised_since = now;
        }
    }

    /// Returns true if an operator has to decide for the first time since the state was restored.
    pub fn needs_operator(&self) -> bool {
        self.restored_at > self.decided_at
    }
}

#[cfg(test)]
mod tests {
    use super::{ClusterRow, MAX_PAUSE};
    use crate::row::ChunkRow;
    use crate::units::{ByteSize, Millis, Timestamp};

    fn at(millis: u64) -> Timestamp {
        Timestamp::from_millis(millis)
    }

    fn supervised(times: &[u64]) -> ClusterRow {
        let first = ClusterRow {
            cluster_id: "a".to_owned(),
            ..ClusterRow::default()
        };
        times
            .iter()
            .fold(first, |row, time| row.supervised("a", at(*time)))
    }

    #[test]
    fn supervision_starts_again_after_a_long_pause() {
        let pause = MAX_PAUSE.get();
        let row = supervised(&[100_000, 100_000 + pause, 100_000 + 2 * pause]);
        assert_eq!(row.supervised_since, at(100_000));
        let now = row.supervised_at;
        assert!(row.is_supervised_since_before(at(100_001), now));
        assert!(!row.is_supervised_since_before(at(100_000), now));
        let late = now.plus(Millis::new(pause + 1));
        assert!(
            !row.is_supervised_since_before(at(100_001), late),
            "the leader has to supervise the cluster first"
        );
        assert_eq!(row.supervised("a", late).supervised_since, late);
    }

    #[test]
    fn state_of_another_cluster_was_restored() {
        let row = supervised(&[100_000]);
        assert!(!row.was_restored);
        for restored in [
            row.clone().supervised("b", at(100_001)),
            row.restored().supervised("a", at(100_001)),
        ] {
            assert!(restored.was_restored);
            assert!(!restored.is_supervised_since_before(at(200_000), at(100_001)));
        }
    }

    #[test]
    fn deletions_of_a_restored_state_wait_for_an_operator() {
        let row = supervised(&[100_000]);
        assert!(row.may_tell_deletion("a", at(50)));
        assert!(!row.may_tell_deletion("b", at(50)), "the state was just restored");
        let mut restored = row.supervised("b", at(100_001));
        assert!(!restored.may_tell_deletion("b", at(100_002)));
        restored.was_restored = false;
        assert!(!restored.may_tell_deletion("b", at(50)) && restored.may_tell_deletion("b", at(100_002)));
        (restored.decided_at, restored.unknown_kept_until) = (at(100_003), at(100_003));
        assert!(!restored.may_tell_deletion("b", at(50)), "keeping is no approval");
        restored.unknown_deletable_until = restored.restored_at;
        assert!(restored.may_tell_deletion("b", at(50)));
    }

    #[test]
    fn unknown_chunks_are_kept_until_their_deletion_is_allowed() {
        let unknown = |created_at| ChunkRow {
            index: ChunkRow::UNKNOWN,
            ..unreferenced(created_at, created_at)
        };
        let mut row = supervised(&[100_000]);
        assert!(!row.may_delete(&unknown(5)));
        row.unknown_deletable_until = at(10);
        assert!(row.may_delete(&unknown(10)) && !row.may_delete(&unknown(11)));
        row.unknown_kept_until = at(7);
        assert!(row.may_delete(&unknown(8)) && !row.may_delete(&unknown(7)));
        assert!(row.is_kept(&unknown(7)) && !row.is_kept(&unknown(8)));
    }

    #[test]
    fn chunks_of_deleted_files_are_unknown_after_a_restoration() {
        let row = supervised(&[100_000]);
        assert!(row.may_delete(&unreferenced(1, 50)));
        let mut restored = row.supervised("b", at(100_001));
        assert!(!restored.may_delete(&unreferenced(1, 50)) && restored.needs_operator());
        assert!(
            restored.may_delete(&unreferenced(1, 100_002)),
            "the file was deleted after the restoration"
        );
        restored.unknown_deletable_until = at(100_001);
        assert!(restored.may_delete(&unreferenced(1, 50)));
    }

    fn unreferenced(created_at: u64, since: u64) -> ChunkRow {
        ChunkRow {
            hash: "h".into(),
            size: ByteSize::new(1),
            created_at: at(created_at),
            home: None,
            index: 0,
            sharers: 0,
            unreferenced_since: Some(at(since)),
            replicas: Vec::new(),
            is_lost: false,
            needs: Vec::new(),
            other_sizes: Vec::new(),
            codings: Vec::new(),
        }
    }
}
