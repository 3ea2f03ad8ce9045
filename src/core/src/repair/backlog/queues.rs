//! Chunks that the planner has to see again. Each queue has its own limit, so other work cannot displace last copies.

use std::collections::{BTreeMap, BTreeSet};

use crate::id::ChunkId;
use crate::repair::TaskClass;
use crate::units::{Millis, Timestamp};

/// Capacity of each queue of a class. A chunk takes about 200 bytes.
pub(super) const CAPACITY: usize = 20_000;

/// Blocked chunks are tried again after this time even if nothing has happened: heartbeats and bandwidth have no events.
const MIN_RETRY: Millis = Millis::from_seconds(1);

/// Name of a queue.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Queue {
    /// Chunks with an event, in order of arrival. The caller limits their number.
    Changed,
    /// Chunks that wait for the end of a delay, ordered by that time.
    Delayed(TaskClass),
    /// Chunks that wait for a task slot, bandwidth or a suitable node, in order of arrival.
    Blocked(TaskClass),
}

/// All queues. A chunk is in at most one.
#[derive(Debug, Default)]
pub(super) struct Queues {
    positions: BTreeMap<ChunkId, (Queue, u64)>,
    queues: BTreeMap<Queue, Entries>,
    sequence: u64,
}

#[derive(Debug, Default)]
struct Entries {
    chunks: BTreeSet<(u64, ChunkId)>,
    /// Last position whose chunk is ready.
    ready_through: u64,
    woken_at: Timestamp,
}

impl Queues {
    /// Moves a chunk to a queue: to the position of `due_at`, or else to the end. Returns false if the queue is full.
    pub(super) fn push(&mut self, chunk: &ChunkId, queue: Queue, due_at: Option<Timestamp>) -> bool {
        self.remove(chunk);
        let chunks = &mut self.queues.entry(queue).or_default().chunks;
        let has_room = queue == Queue::Changed || chunks.len() < CAPACITY;
        if has_room {
            self.sequence += 1;
            let position = due_at.map_or(self.sequence, Timestamp::as_millis);
            chunks.insert((position, chunk.clone()));
            self.positions.insert(chunk.clone(), (queue, position));
        }
        has_room
    }

    pub(super) fn remove(&mut self, chunk: &ChunkId) {
        if let Some((chunk, (queue, position))) = self.positions.remove_entry(chunk) {
            self.queues
                .entry(queue)
                .or_default()
                .chunks
                .remove(&(position, chunk));
        }
    }

    /// Moves all chunks of a queue to [`Queue::Changed`].
    pub(super) fn mark_changed(&mut self, queue: Queue) {
        for (_, chunk) in self.queues.remove(&queue).unwrap_or_default().chunks {
            self.push(&chunk, Queue::Changed, None);
        }
    }

    pub(super) fn len(&self, queue: Queue) -> usize {
        self.queues.get(&queue).map_or(0, |entries| entries.chunks.len())
    }

    /// Returns the end of the first delay of an under-replicated chunk.
    pub(super) fn first_delay_end(&self) -> Option<Timestamp> {
        let first = |(queue, entries): (&Queue, &Entries)| match queue {
            Queue::Delayed(class) if class.is_under_replicated() => entries.chunks.first().map(|(at, _)| *at),
            Queue::Delayed(_) | Queue::Blocked(_) | Queue::Changed => None,
        };
        self.queues
            .iter()
            .filter_map(first)
            .min()
            .map(Timestamp::from_millis)
    }

    /// Makes chunks ready at the start of a round. `may_be_unblocked` is true if a task has ended or a node has changed.
    pub(super) fn wake(&mut self, now: Timestamp, may_be_unblocked: bool) {
        for (queue, entries) in &mut self.queues {
            // Without progress, a queue causes at most 2,000 reads per second.
            let retry = MIN_RETRY.max(Millis::new(entries.chunks.len() as u64 / 2));
            entries.ready_through = match queue {
                Queue::Delayed(_) => now.as_millis(),
                Queue::Blocked(_) if !may_be_unblocked && now.since(entries.woken_at) < retry => continue,
                Queue::Blocked(_) | Queue::Changed => self.sequence,
            };
            entries.woken_at = now;
        }
    }

    /// Returns the first ready chunks. They stay in the queue, so a failed round loses none.
    pub(super) fn ready(&self, queue: Queue, limit: usize) -> Vec<ChunkId> {
        let Some(entries) = self.queues.get(&queue) else {
            return Vec::new();
        };
        let ready = entries
            .chunks
            .iter()
            .take_while(|(position, _)| *position <= entries.ready_through);
        ready.take(limit).map(|(_, chunk)| chunk.clone()).collect()
    }
}
