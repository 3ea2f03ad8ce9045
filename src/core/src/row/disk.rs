//! Evidence about the copies on a node's disk.

use serde::{Deserialize, Serialize};

use super::HeartbeatRow;
use crate::Context;
use crate::units::{Millis, Timestamp};

/// A lower uptime than in the previous heartbeat shows a restart, unless the difference is at most this many seconds: some
/// nodes compute it from a clock that is corrected.
const UPTIME_TOLERANCE: u64 = 2;

/// Two machines send heartbeats under one id if a start is reported again after a later one. Its time may differ by this much.
const START_TOLERANCE: Millis = Millis::from_seconds(60);

/// After this time without such a report, only one machine is left.
const SHARED_FOR: Millis = Millis::from_seconds(600);

/// Time after a start for which single missing copies are left to the first inventory.
const LISTING_TIME: Millis = Millis::from_seconds(300);

/// A node has lost its disk if it reports less than this share of the copies that it confirmed.
const LOST_SHARE: u64 = 10;

/// What is known about the copies on a node's disk since the node last started.
///
/// Storage nodes confirm each copy only once. After a restart the disk may be another one, or not mounted. So until there
/// is new evidence, the copies on it do not justify the deletion of others.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct DiskState {
    /// Time of the last start, as noticed. Reports after this time describe the current disk.
    pub since: Timestamp,
    /// Evidence for the copies that the node confirmed before this start.
    pub evidence: DiskEvidence,
    /// Number of chunks that the node reported before this start.
    pub chunks_before: u64,
    /// An operator wrote the copies off: their loss does not hold up repair.
    pub written_off: bool,
    /// Last time at which heartbeats showed that two machines use the id of the node.
    pub shared_at: Option<Timestamp>,
    /// Time of the start before the last one, by the uptime that the node reported.
    pub previous_start: Option<Timestamp>,
    /// Sequence number of the latest report of a removal. Reports of the current process up to this one are outdated.
    pub last_removal: u64,
    /// Start of the last complete inventory.
    pub listed_at: Timestamp,
    /// The node is told to register again, which makes it send an inventory.
    pub needs_inventory: bool,
    /// Time at which the node came from another cluster, or last reported chunks from there; until an operator approves deletions.
    pub foreign_since: Option<Timestamp>,
    /// Time of a loss that began before the last start. With [`DiskEvidence::Missing`], the disk may have returned since.
    pub earlier_loss: Option<Timestamp>,
    /// Last time at which the node was inactive, and all its chunks were healthy without it.
    pub replaced_at: Option<Timestamp>,
}

/// Evidence for the copies that a node confirmed before its last start.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum DiskEvidence {
    /// The node still has them.
    #[default]
    Confirmed,
    /// There is none yet.
    Missing,
    /// The node has lost them: it reports no chunks, or hardly any.
    Lost,
    /// There is none since the state of the cluster was restored. The number of chunks is not enough, because the node may
    /// have others than the state says.
    Restored,
}

impl DiskState {
    /// Returns the state after the node started again at `at`. Before that it reported `chunks` chunks.
    #[must_use]
    pub fn restarted(self, at: Timestamp, chunks: u64) -> Self {
        let chunks_before = match self.evidence {
            DiskEvidence::Confirmed => chunks,
            DiskEvidence::Missing | DiskEvidence::Lost | DiskEvidence::Restored => {
                chunks.max(self.chunks_before)
            }
        };
        Self {
            since: at,
            evidence: match self.evidence {
                DiskEvidence::Restored => DiskEvidence::Restored,
                _ => DiskEvidence::Missing,
            },
            chunks_before,
            written_off: false,
            earlier_loss: None,
            ..self
        }
    }

    /// Returns this state of a restarted node, with the loss that it had `before`, unless that is written off.
    #[must_use]
    pub(crate) fn with_loss_of(self, before: &Self) -> Self {
        before.awaited_since().map_or(self, |since| Self {
            evidence: DiskEvidence::Lost,
            earlier_loss: Some(since),
            ..self
        })
    }

    /// Returns the time of a loss that the last start may or may not have ended.
    pub fn suspected_loss(&self) -> Option<Timestamp> {
        self.earlier_loss
            .filter(|_| self.evidence == DiskEvidence::Missing)
    }

    /// Returns the state after the leader found that the [suspected loss](Self::suspected_loss) has not ended.
    #[must_use]
    pub(crate) fn still_lost(self) -> Self {
        self.suspected_loss().map_or(self, |since| Self {
            since,
            evidence: DiskEvidence::Lost,
            earlier_loss: None,
            ..self
        })
    }

    /// Returns true if a node that has received `new` chunks since a loss, and now reports `reported`, still has those, and no others.
    pub const fn has_only(new: u64, reported: u64) -> bool {
        reported <= new && reported >= new.div_ceil(LOST_SHARE)
    }

    /// Returns true if the node has started again, and has not shown since what its disk holds.
    pub fn awaits_evidence(&self) -> bool {
        match self.evidence {
            DiskEvidence::Missing => true,
            DiskEvidence::Lost => self.earlier_loss.is_some() && self.listed_at < self.since,
            DiskEvidence::Confirmed | DiskEvidence::Restored => false,
        }
    }

    /// Returns true if the node was asked for an inventory, or has sent none since a registration that left its disk in doubt.
    pub(crate) fn owes_inventory(&self) -> bool {
        self.needs_inventory || self.awaits_evidence() && self.listed_at < self.since
    }

    /// Returns true if the first inventory after a start should be on its way.
    pub(crate) fn is_being_listed(&self, now: Timestamp) -> bool {
        self.evidence != DiskEvidence::Confirmed
            && self.listed_at < self.since
            && now.since(self.since) < LISTING_TIME
    }

    /// Returns the state after an inventory at `at` without nearly all chunks: the disk may not be mounted.
    #[must_use]
    pub fn emptied(self, at: Timestamp) -> Self {
        Self {
            evidence: DiskEvidence::Lost,
            ..self.restarted(at, self.chunks_before)
        }
    }

    /// Returns the state after the state of the cluster was restored at `at`.
    #[must_use]
    pub fn restored(self, at: Timestamp) -> Self {
        Self {
            since: at,
            evidence: DiskEvidence::Restored,
            earlier_loss: None,
            ..self
        }
    }

    /// Returns the state after an operator decided that the restored state is correct.
    #[must_use]
    pub fn trusted(self) -> Self {
        match self.evidence {
            DiskEvidence::Restored => Self {
                evidence: DiskEvidence::Missing,
                foreign_since: None,
                ..self
            },
            _ => Self {
                foreign_since: None,
                ..self
            },
        }
    }

    /// Returns the state after a heartbeat if it shows a restart, that most chunks have disappeared, or that another machine
    /// uses the same id; `None` if nothing has changed.
    pub fn heard(self, last: Option<&HeartbeatRow>, beat: &HeartbeatRow) -> Option<Self> {
        // A registration keeps the statistics of the previous run.
        let last = last.filter(|last| last.at > self.since)?;
        let (uptime, before) = (beat.stats.uptime_seconds, last.stats.uptime_seconds);
        let started = |beat: &HeartbeatRow| beat.at.minus(Millis::from_seconds(beat.stats.uptime_seconds));
        let is_restart = uptime.saturating_add(UPTIME_TOLERANCE) < before;
        let is_earlier = started(beat).plus(START_TOLERANCE) < started(last);
        let is_known = |start: Timestamp| {
            let start_again = started(beat);
            start_again.since(start).max(start.since(start_again)) <= START_TOLERANCE
        };
        let is_shared = is_earlier && self.previous_start.is_some_and(is_known);
        let has_lost_chunks = beat.stats.chunks_stored < last.stats.chunks_stored.div_ceil(LOST_SHARE);
        if is_shared || is_restart || has_lost_chunks {
            let restarted = self.restarted(beat.at.minus(Millis::new(1)), last.stats.chunks_stored);
            let shared_at = if is_shared { Some(beat.at) } else { self.shared_at };
            return Some(Self {
                shared_at,
                previous_start: if is_restart {
                    Some(started(last))
                } else {
                    self.previous_start
                },
                ..restarted
            });
        }
        let is_over = |shared_at: Timestamp| beat.at.since(shared_at) > SHARED_FOR;
        self.shared_at.is_some_and(is_over).then_some(Self {
            shared_at: None,
            ..self
        })
    }

    /// Returns the state after the node reported that it has `reported` chunks, although it confirmed `recorded` copies.
    #[must_use]
    pub const fn reviewed(self, reported: u64, recorded: u64) -> Self {
        let is_lost = reported < recorded.div_ceil(LOST_SHARE);
        let evidence = match self.evidence {
            DiskEvidence::Missing if reported >= recorded => DiskEvidence::Confirmed,
            // Some nodes never report a number.
            DiskEvidence::Missing | DiskEvidence::Restored
                if is_lost && (self.chunks_before > 0 || reported > 0) =>
            {
                DiskEvidence::Lost
            }
            // The disk was mounted late.
            DiskEvidence::Lost if reported > 0 && reported >= self.chunks_before / 2 => DiskEvidence::Missing,
            evidence => evidence,
        };
        Self { evidence, ..self }
    }

    /// Like [`Self::reviewed`], but chunks that the node has received since its start are not taken for the earlier ones.
    #[must_use]
    pub fn reviewed_in(self, context: &Context, reported: u64, recorded: u64) -> Self {
        let is_comparable =
            context.tracks_copies() && self.chunks_before > 0 && self.evidence != DiskEvidence::Restored;
        let new = if is_comparable {
            recorded.saturating_sub(self.chunks_before)
        } else {
            0
        };
        self.reviewed(reported.saturating_sub(new), recorded - new)
    }

    /// Returns true if a copy that the node confirmed is certainly on its disk. `registered_at` is the time at which the
    /// chunk was registered: the node confirmed a newer copy since its last start.
    pub fn proves_copy(&self, registered_at: Timestamp) -> bool {
        let is_confirmed = self.evidence == DiskEvidence::Confirmed || registered_at > self.since;
        is_confirmed && self.shared_at.is_none()
    }

    /// Returns true if only a restored state says that the node has a chunk that was registered at `registered_at`.
    pub fn has_restored_copy(&self, registered_at: Timestamp) -> bool {
        self.evidence == DiskEvidence::Restored && registered_at <= self.since && self.listed_at < self.since
    }

    /// Returns true if another cluster may need the copy of a chunk that was registered here at `registered_at`.
    pub fn may_be_foreign(&self, registered_at: Timestamp) -> bool {
        self.foreign_since.is_some_and(|since| registered_at <= since)
    }

    /// Returns true if a copy of a chunk that was registered at `registered_at` is gone with the disk. After an inventory,
    /// the states of the copies tell instead.
    pub fn has_lost_copy(&self, registered_at: Timestamp) -> bool {
        self.may_have_lost_copy(registered_at) && !self.awaits_evidence()
    }

    /// Like [`Self::has_lost_copy`], but also while the disk may have returned with a new registration.
    pub(crate) fn may_have_lost_copy(&self, registered_at: Timestamp) -> bool {
        self.lost_since()
            .is_some_and(|since| registered_at <= since && self.listed_at < since)
    }

    /// Like [`Self::lost_since`], but `None` once an operator has written the copies off.
    pub(crate) fn awaited_since(&self) -> Option<Timestamp> {
        self.lost_since().filter(|_| !self.written_off)
    }

    /// Returns the time since when the copies on the node are lost; `None` if they are not.
    pub fn lost_since(&self) -> Option<Timestamp> {
        (self.evidence == DiskEvidence::Lost).then_some(self.earlier_loss.unwrap_or(self.since))
    }
}

#[cfg(test)]
mod tests {
    use super::{DiskEvidence, DiskState};
    use crate::row::{HeartbeatRow, NodeStats};
    use crate::units::Timestamp;

    fn at(millis: u64) -> Timestamp {
        Timestamp::from_millis(millis)
    }

    fn beat(millis: u64, uptime_seconds: u64) -> HeartbeatRow {
        HeartbeatRow {
            at: at(millis),
            stats: NodeStats {
                uptime_seconds,
                chunks_stored: 7,
                ..NodeStats::default()
            },
        }
    }

    #[test]
    fn copies_are_in_doubt_after_a_restart_until_the_node_reports_as_many_chunks() {
        let restarted = DiskState::default().restarted(at(100), 50);
        assert!(!restarted.proves_copy(at(100)) && restarted.proves_copy(at(101)));
        assert_eq!(restarted.reviewed(49, 50), restarted, "one copy may be lost");
        let confirmed = restarted.reviewed(50, 50);
        assert_eq!(confirmed.evidence, DiskEvidence::Confirmed);
        assert!(confirmed.proves_copy(at(1)));
    }

    #[test]
    fn report_without_chunks_shows_that_the_disk_is_lost_until_it_is_mounted() {
        let restarted = DiskState::default().restarted(at(100), 50);
        let lost = restarted.reviewed(0, 50);
        assert_eq!(lost.lost_since(), Some(at(100)));
        assert_eq!(
            lost.reviewed(1, 50),
            lost,
            "a new chunk does not bring back the others"
        );
        assert_eq!(lost.reviewed(50, 50).evidence, DiskEvidence::Missing);
        let silent = DiskState::default().restarted(at(100), 0);
        assert_eq!(silent.reviewed(0, 50), silent, "this node never reports a number");
    }

    #[test]
    fn number_of_chunks_confirms_no_restored_copies_until_an_operator_decides() {
        let restored = DiskState::default().restored(at(100));
        assert!(!restored.proves_copy(at(100)) && restored.proves_copy(at(101)));
        assert_eq!(restored.reviewed(50, 50), restored);
        assert_eq!(restored.restarted(at(200), 50).evidence, DiskEvidence::Restored);
        assert_eq!(
            restored.trusted().reviewed(50, 50).evidence,
            DiskEvidence::Confirmed
        );
    }

    #[test]
    fn most_chunks_disappear_without_a_restart() {
        let chunks = |at, chunks_stored| {
            let mut beat = beat(at, 500);
            beat.stats.chunks_stored = chunks_stored;
            beat
        };
        let disappeared = |left| {
            let disk = DiskState::default().heard(Some(&chunks(100, 50)), &chunks(200, left));
            disk.is_some_and(|disk| disk.evidence == DiskEvidence::Missing)
        };
        assert!(disappeared(0) && disappeared(4));
        assert!(!disappeared(5) && !disappeared(60));
    }

    #[test]
    fn alternating_starts_show_that_two_machines_use_the_id() {
        const DAY: u64 = 86_400_000;
        let disk = DiskState::default();
        let (old, new) = (beat(2 * DAY, 86_400), beat(2 * DAY + 1_000, 30));
        let restarted = disk.heard(Some(&old), &new).unwrap();
        assert_eq!(restarted.shared_at, None, "the node may have started again");
        let old = beat(2 * DAY + 2_000, 86_402);
        let shared = restarted.heard(Some(&new), &old).unwrap();
        assert_eq!(shared.shared_at, Some(old.at));
        assert!(!shared.proves_copy(at(u64::MAX)));
        let (soon, late) = (beat(2 * DAY + 602_000, 87_002), beat(2 * DAY + 603_000, 87_003));
        assert_eq!(shared.heard(Some(&old), &soon), None);
        let alone = shared.heard(Some(&soon), &late).unwrap();
        assert_eq!(alone.shared_at, None);
    }

    #[test]
    fn uptime_in_milliseconds_shows_no_second_machine() {
        let mut disk = DiskState::default();
        let mut last = beat(1_000_000, 900_000);
        for second in 1..2_000 {
            let next = beat(1_000_000 + second * 1_000, second * 1_000);
            disk = disk.heard(Some(&last), &next).unwrap_or(disk);
            assert_eq!(disk.shared_at, None, "{second}");
            last = next;
        }
    }

    #[test]
    fn lower_uptime_shows_a_restart() {
        let disk = DiskState::default().restarted(at(100), 50);
        let is_restart = |last, beat| disk.heard(Some(&last), &beat).is_some();
        assert!(is_restart(beat(101, 500), beat(200, 3)));
        assert!(!is_restart(beat(101, 500), beat(200, 499)));
        assert!(
            !is_restart(beat(100, 500), beat(200, 3)),
            "the registration was noticed already"
        );
        let restarted = disk.heard(Some(&beat(101, 500)), &beat(200, 3)).unwrap();
        assert!(
            beat(200, 3).at > restarted.since,
            "this heartbeat describes the new disk"
        );
        assert_eq!(restarted.chunks_before, 50);
    }
}
