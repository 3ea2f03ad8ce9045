//! Counts the copies on a node's missing disks: a disk that disappears is no progress of a drain.

use std::collections::HashMap;
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use zephyrfs_core::drains::is_missing_copy;
use zephyrfs_core::id::NodeId;
use zephyrfs_core::row::{Drain, NodeRow, Usage};
use zephyrfs_runtime::clock;

use super::Drains;
use crate::base::{ServiceError, time_left};

/// Clients poll the progress. A count that takes this long is reused, for [`REUSE`] times its duration.
const SLOW_COUNT: Duration = Duration::from_millis(100);
const REUSE: u32 = 10;

/// The copies that remained in drains, each with the time until which it is reused.
#[derive(Default)]
pub(super) struct SlowCounts(Mutex<HashMap<NodeId, (Usage, Instant)>>);

impl Drains {
    /// Returns the missing copies that are found in half of the time left, and whether these are all.
    pub(super) async fn copies_on_missing_disks(
        &self,
        node: &NodeId,
        row: &NodeRow,
        deadline: Option<Instant>,
    ) -> Result<(Usage, bool), ServiceError> {
        let until = clock::now() + time_left(deadline) / 2;
        let (mut usage, mut scan) = (Usage::default(), self.base.scan_node(node, deadline));
        while clock::now() < until
            && let Some(page) = scan.next_page().await?
        {
            for (_, chunk) in page.iter().filter(|(_, chunk)| chunk.is_referenced()) {
                if chunk
                    .state_on(node)
                    .is_some_and(|state| is_missing_copy(chunk, state, row))
                {
                    usage.add(chunk.size);
                }
            }
        }
        Ok((usage, scan.is_complete()))
    }

    /// Adds the missing copies to the stored ones. If they cannot all be counted, no progress is claimed.
    pub(super) async fn with_missing_copies(
        &self,
        node: &NodeId,
        (row, drain, stored): (&NodeRow, Drain, Usage),
        deadline: Option<Instant>,
    ) -> Result<Usage, ServiceError> {
        let began = clock::now();
        self.slow_counts.0.lock().retain(|_, (_, until)| began < *until);
        if let Some((remaining, _)) = self.slow_counts.0.lock().get(node) {
            return Ok(*remaining);
        }
        let (missing, is_complete) = self.copies_on_missing_disks(node, row, deadline).await?;
        let mut remaining = stored.plus(missing);
        if !is_complete && remaining.copies < drain.copies {
            remaining = Usage {
                copies: drain.copies,
                bytes: drain.bytes,
            };
        }
        let took = clock::since(began);
        if took >= SLOW_COUNT {
            self.slow_counts
                .0
                .lock()
                .insert(node.clone(), (remaining, began + took * REUSE));
        }
        Ok(remaining)
    }
}
