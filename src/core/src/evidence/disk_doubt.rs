//! Tells a lost disk from a heartbeat that is older than the copies of its node.

use crate::Context;
use crate::copies::is_listed_loss;
use crate::row::{DiskEvidence, DiskState, HeartbeatRow, NodeRow};
use crate::units::{Millis, Timestamp};

/// The change of a node's disk that the leader should record.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum DiskNews {
    /// The recorded state stands.
    None,
    /// The node has lost its copies.
    Lost,
    /// Copies seem to be missing. But the heartbeat may only be older than all of the node's chunks, which the caller checks.
    MissingUnlessChunksAreNew,
}

/// The leader's observations of a node whose copies are in doubt.
#[derive(Debug, Clone, Copy)]
pub struct DiskDoubt {
    /// Last heartbeat that was compared with its copies.
    pub heartbeat: Timestamp,
    /// A recent number of its copies, with its time.
    sample: (Timestamp, u64),
    /// A number so old that even a late heartbeat includes these copies. Newer ones would look lost.
    settled: Option<u64>,
}

impl DiskDoubt {
    /// Adds a heartbeat, and the current number of the node's copies with its time. No heartbeat is later than `timeout`.
    pub fn after(
        last: Option<&Self>,
        heartbeat: Timestamp,
        sample: (Timestamp, u64),
        timeout: Millis,
    ) -> Self {
        match last {
            Some(last) if heartbeat.since(last.sample.0) < timeout => Self { heartbeat, ..*last },
            last => Self {
                heartbeat,
                sample,
                settled: last.map(|last| last.sample.1),
            },
        }
    }

    /// Compares the last heartbeat of a node with the number of `copies` that it should have.
    pub fn news(
        &self,
        node: &NodeRow,
        beat: &HeartbeatRow,
        copies: u64,
        timeout: Millis,
        context: &Context,
    ) -> DiskNews {
        let reviewed = node.disk.reviewed_in(context, beat.stats.chunks_stored, copies);
        if reviewed.evidence == node.disk.evidence {
            return DiskNews::None;
        }
        match reviewed.evidence {
            DiskEvidence::Lost if self.shows_loss(&node.disk, beat, copies, timeout, context) => {
                DiskNews::Lost
            }
            DiskEvidence::Missing if !is_listed_loss(node) => DiskNews::MissingUnlessChunksAreNew,
            DiskEvidence::Lost | DiskEvidence::Missing => DiskNews::None,
            // The usage lacks copies that are being deleted, so it does not prove that none was lost.
            DiskEvidence::Confirmed | DiskEvidence::Restored => DiskNews::None,
        }
    }

    /// Returns true if a heartbeat reports hardly any of the copies that its node must have had by then. It has `copies` now.
    pub fn shows_loss(
        &self,
        disk: &DiskState,
        beat: &HeartbeatRow,
        copies: u64,
        timeout: Millis,
        context: &Context,
    ) -> bool {
        let reported = beat.stats.chunks_stored;
        let known = self.settled.unwrap_or(self.sample.1).min(copies);
        // Soon after a restart, the next heartbeat can still correct a mistake.
        let is_plain = (reported == 0 || beat.at.since(disk.since) < timeout)
            && disk.reviewed(reported, known).evidence == DiskEvidence::Lost;
        is_plain
            || self.settled.is_some()
                && disk.reviewed_in(context, reported, known).evidence == DiskEvidence::Lost
    }
}

#[cfg(test)]
mod tests {
    use super::{Context, DiskDoubt, DiskEvidence, DiskNews, Millis};
    use crate::encoding::Version;
    use crate::test_nodes::{NOW, seconds_ago, store};
    use crate::units::AppliedIndex;

    #[test]
    fn disk_is_lost_only_if_the_heartbeat_cannot_be_outdated() {
        use DiskEvidence::{Confirmed, Lost, Missing};
        let context = Context::following(NOW, AppliedIndex::default(), NOW, Version::NEWEST);
        let timeout = Millis::from_seconds(60);
        // The recorded evidence, the seconds since the restart, and the reported chunks. Each node had 100, and should have them.
        for (evidence, restarted, reported, expected) in [
            (Confirmed, 10, 0, DiskNews::None),
            (Missing, 10, 0, DiskNews::Lost),
            (Missing, 600, 0, DiskNews::Lost),
            (Missing, 10, 1, DiskNews::Lost),
            (Missing, 600, 1, DiskNews::None),
            (Missing, 10, 90, DiskNews::None),
            (Missing, 10, 100, DiskNews::None),
            (Lost, 10, 0, DiskNews::None),
            (Lost, 10, 90, DiskNews::MissingUnlessChunksAreNew),
        ] {
            let mut node = store("a").disk(|disk| {
                disk.evidence = evidence;
                disk.since = seconds_ago(restarted);
                disk.chunks_before = 100;
            });
            node.beat.stats.chunks_stored = reported;
            let doubt = DiskDoubt::after(None, NOW, (NOW, 100), timeout);
            let news = doubt.news(&node.row, &node.beat, 100, timeout, &context);
            assert_eq!(news, expected, "{evidence:?}, {restarted} s, {reported} chunks");
        }
    }
}
