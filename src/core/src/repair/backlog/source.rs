//! The order in which a round reads the backlog, and the time that each part gets.

use std::time::Duration;

use super::queues::{CAPACITY, Queue};
use super::{Backlog, PassReason, ScanReason};
use crate::repair::TaskClass;

/// Time per round for all work. After that, each source of work still gets one page.
pub const ROUND_TIME: Duration = Duration::from_millis(200);

/// A blocked queue is tried completely within this many rounds, so that chunks without a suitable node do not hide others.
const ROUNDS_PER_ROTATION: usize = 10;

/// Source of chunks to plan.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum WorkSource {
    /// The ready chunks of a queue.
    Queue(Queue),
    /// The scans of nodes with one reason.
    Nodes(ScanReason),
    /// The pass over all chunks.
    Pass,
}

impl WorkSource {
    /// Returns all sources, most urgent first. Any change may reveal last copies.
    pub fn all() -> impl Iterator<Item = Self> {
        let of_class = |class| {
            [
                Self::Queue(Queue::Delayed(class)),
                Self::Queue(Queue::Blocked(class)),
                Self::Nodes(ScanReason::Refill(class)),
            ]
        };
        let [last_copy, others @ ..] = TaskClass::ALL;
        of_class(last_copy)
            .into_iter()
            .chain([Self::Queue(Queue::Changed)])
            .chain([ScanReason::Failed, ScanReason::LostDisk, ScanReason::Changed].map(Self::Nodes))
            .chain(others.into_iter().flat_map(of_class))
            .chain([Self::Pass])
    }

    /// Returns true if the source only leads to commands. The others also keep the counts current, so they are read while repair
    /// is stopped.
    pub const fn waits_while_stopped(self) -> bool {
        matches!(self, Self::Nodes(ScanReason::LostDisk | ScanReason::Refill(_)))
    }
}

impl Backlog {
    /// Returns the time per round after which no further page of a source is read.
    pub fn time_for(&self, source: WorkSource) -> Duration {
        match source {
            WorkSource::Nodes(ScanReason::Failed | ScanReason::LostDisk) => ROUND_TIME,
            WorkSource::Queue(Queue::Changed | Queue::Delayed(_))
            | WorkSource::Nodes(ScanReason::Changed) => ROUND_TIME / 2,
            WorkSource::Queue(Queue::Blocked(class)) if class.is_under_replicated() => ROUND_TIME / 2,
            WorkSource::Nodes(ScanReason::Refill(class))
                if self.queues.len(Queue::Blocked(class)) > CAPACITY / 2 =>
            {
                Duration::ZERO
            }
            WorkSource::Queue(Queue::Blocked(_)) | WorkSource::Nodes(ScanReason::Refill(_)) => ROUND_TIME / 4,
            WorkSource::Pass => match self.pass.as_ref().map(|pass| pass.reason) {
                Some(PassReason::First) => ROUND_TIME,
                Some(PassReason::MissedEvents | PassReason::Spread) => ROUND_TIME / 4,
                Some(PassReason::Recount) => ROUND_TIME / 8,
                Some(PassReason::Routine) | None => ROUND_TIME / 40,
            },
        }
    }

    /// Returns true if a round has tried enough of a blocked queue, after this many of its chunks led to no command.
    pub fn has_tried_enough(&self, source: WorkSource, futile_chunks: usize) -> bool {
        match source {
            WorkSource::Queue(queue @ Queue::Blocked(_)) => {
                futile_chunks * ROUNDS_PER_ROTATION >= self.queues.len(queue)
            }
            WorkSource::Queue(_) | WorkSource::Nodes(_) | WorkSource::Pass => false,
        }
    }
}
