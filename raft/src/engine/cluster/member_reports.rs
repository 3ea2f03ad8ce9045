//! What only the leader knows: the health of the members, and the report of its service. The other replicas ask it.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use openraft::Instant;
use parking_lot::Mutex;
use zephyrfs_proto::peer::{DescribeReply, MemberReport};

use crate::peers::Timeouts;

/// A report expires after this.
const MAX_REPORT_AGE: Duration = Duration::from_secs(3);

/// The last report of the leader.
#[derive(Debug)]
pub(in crate::engine) struct MemberReports<I> {
    timeouts: Arc<Timeouts>,
    latest: Mutex<Option<LeaderReport<I>>>,
    /// Whether the last leader that has told could commit. It outlasts elections, which free no disk.
    had_quorum: Mutex<Option<bool>>,
}

#[derive(Debug)]
struct LeaderReport<I> {
    received: I,
    /// For each member, whether it was reachable and its lag.
    members: BTreeMap<u64, (bool, u64)>,
    lacks_quorum: bool,
    /// Empty if there is none.
    of_service: Arc<[u8]>,
}

impl<I: Instant> MemberReports<I> {
    pub(in crate::engine) fn new(timeouts: Arc<Timeouts>) -> Self {
        Self {
            timeouts,
            latest: Mutex::new(None),
            had_quorum: Mutex::new(None),
        }
    }

    /// Returns whether a member was reachable for the leader, and its lag. `None` if there is no recent report.
    pub(in crate::engine) fn find(&self, raft_id: u64) -> Option<(bool, u64)> {
        self.read(|latest| latest.members.get(&raft_id).copied())
    }

    /// Returns true if the leader has recently said that it cannot commit.
    pub(in crate::engine) fn lacks_quorum(&self) -> bool {
        self.read(|latest| Some(latest.lacks_quorum)) == Some(true)
    }

    /// Returns whether the last leader could commit. `None` until one has told.
    pub(in crate::engine) fn had_quorum(&self) -> Option<bool> {
        *self.had_quorum.lock()
    }

    /// Records whether the leader can commit, also if it is this replica.
    pub(super) fn record_quorum(&self, has_quorum: bool) {
        *self.had_quorum.lock() = Some(has_quorum);
    }

    /// Returns the report of the leader's service. `None` if there is no recent one.
    pub(in crate::engine) fn of_service(&self) -> Option<Arc<[u8]>> {
        self.read(|latest| (!latest.of_service.is_empty()).then(|| Arc::clone(&latest.of_service)))
    }

    fn read<T>(&self, read: impl FnOnce(&LeaderReport<I>) -> Option<T>) -> Option<T> {
        let latest = self.latest.lock();
        let is_recent =
            |latest: &&LeaderReport<I>| latest.received.elapsed() < self.timeouts.extend(MAX_REPORT_AGE);
        latest.as_ref().filter(is_recent).and_then(read)
    }

    pub(super) fn store(&self, reply: DescribeReply) {
        if !reply.members.is_empty() {
            self.record_quorum(!reply.lacks_quorum);
        }
        let members = reply.members.into_iter().map(|report| {
            let MemberReport {
                raft_id,
                in_contact,
                lag,
                stored_index: _,
            } = report;
            (raft_id, (in_contact, lag))
        });
        let latest = LeaderReport {
            received: I::now(),
            members: members.collect(),
            lacks_quorum: reply.lacks_quorum,
            of_service: reply.report.into(),
        };
        *self.latest.lock() = Some(latest);
    }
}
