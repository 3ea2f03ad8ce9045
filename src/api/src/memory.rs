//! The memory for the bodies of requests and responses of both APIs.
//!
//! As it fills, large reads are refused first, then large requests, and small ones last. So slow readers stop neither writes nor heartbeats.
//! A party that uses little gets a reserve beyond each of these limits, so that another one cannot lock it out.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use axum::body::Bytes;

/// Memory unless the process has a limit: an eighth of the limit in our manifests.
const DEFAULT_BODY_MEMORY: usize = 64 << 20;

/// Bodies up to this size are small, like heartbeats and lookups.
pub(crate) const SMALL_BODY: usize = 16 << 10;

/// Number of list entries that every request may have.
pub(crate) const MIN_ENTRY_LIMIT: u64 = 1 << 16;

/// Longer requests may have one entry per this number of bytes. A decoded entry takes about as much memory.
pub(crate) const BYTES_PER_ENTRY: u64 = 32;

/// Returns the number of list entries, or of protobuf fields, that a request of this length may have.
pub(crate) fn max_entries(length: u64) -> u64 {
    MIN_ENTRY_LIMIT.max(length / BYTES_PER_ENTRY)
}

const PARTIES: usize = 4_093;

/// There is no memory for a body now.
#[derive(Debug, thiserror::Error)]
#[error("too many large requests or responses are in progress; nothing was changed, retry later")]
pub(crate) struct Exhausted;

/// Memory for bodies. Clones share it.
#[derive(Debug, Clone)]
pub struct BodyMemory {
    limit: usize,
    used: Arc<AtomicUsize>,
    /// Bytes by a hash of the party. A fixed table needs no lock, and a collision only costs the reserve.
    by_party: Arc<[AtomicUsize; PARTIES]>,
    party: usize,
}

impl Default for BodyMemory {
    fn default() -> Self {
        Self::new(DEFAULT_BODY_MEMORY)
    }
}

impl BodyMemory {
    /// Creates a pool of this many bytes, plus a reserve for small requests.
    pub fn new(limit: usize) -> Self {
        Self {
            limit,
            used: Arc::default(),
            by_party: Arc::new([const { AtomicUsize::new(0) }; PARTIES]),
            party: 0,
        }
    }

    /// Returns the bytes that it may take, with the reserve.
    pub const fn with_reserve(&self) -> usize {
        self.limit.saturating_add(self.limit / 4)
    }

    /// Returns the same memory, for the requests of a [party](zephyrfs_service::Scope::party).
    pub(crate) fn of(&self, party: u64) -> Self {
        Self {
            party: party as usize % PARTIES,
            ..self.clone()
        }
    }

    fn own(&self) -> &AtomicUsize {
        &self.by_party[self.party]
    }

    /// Returns the bytes by which the party may exceed a limit.
    fn reserve(&self) -> usize {
        if self.own().load(Ordering::Relaxed) < self.limit / 8 {
            self.limit / 8
        } else {
            0
        }
    }

    #[cfg(test)]
    pub(crate) fn used(&self) -> usize {
        self.used.load(Ordering::Relaxed)
    }

    /// Returns an empty reservation.
    pub(crate) fn reservation(&self) -> Reservation {
        Reservation {
            memory: self.clone(),
            bytes: AtomicUsize::new(0),
        }
    }

    /// Counts a response until its last byte has left the process. A body is dropped earlier, when the connection has taken it.
    ///
    /// Only a read can be refused, because a write has taken effect. One read of any size fits into an idle API.
    pub(crate) fn hold(&self, bytes: Bytes, is_read: bool) -> Result<Bytes, Exhausted> {
        let reservation = self.reservation();
        let may_refuse = is_read && bytes.len() > SMALL_BODY;
        // Slow readers of files and lists must not hide the list of problems, which grows during a mass failure.
        let eighths = if bytes.len() <= self.limit / 256 { 5 } else { 4 };
        reservation.add_if(bytes.len(), |used| {
            !may_refuse || used < self.limit / 8 * eighths + self.reserve()
        })?;
        Ok(Bytes::from_owner(HeldBytes {
            bytes,
            _reservation: reservation,
        }))
    }
}

/// Memory in use. Released on drop.
#[derive(Debug)]
pub(crate) struct Reservation {
    memory: BodyMemory,
    bytes: AtomicUsize,
}

impl Reservation {
    /// Reserves more for a request.
    pub(crate) fn grow(&self, bytes: usize) -> Result<(), Exhausted> {
        let limit = self.memory.limit;
        let is_small = self.bytes.load(Ordering::Relaxed).saturating_add(bytes) <= SMALL_BODY;
        // Anonymous callers are one party, and must not lock out each other's heartbeats.
        let is_greedy = self.memory.party != 0 && self.memory.own().load(Ordering::Relaxed) > limit;
        let reserve = if is_small && !is_greedy {
            self.memory.with_reserve() - limit
        } else if bytes <= limit {
            self.memory.reserve()
        } else {
            0
        };
        let limit = limit.saturating_add(reserve);
        self.add_if(bytes, |used| used.saturating_add(bytes) <= limit)
    }

    pub(crate) fn shrink(&self, bytes: usize) {
        self.bytes.fetch_sub(bytes, Ordering::Relaxed);
        self.memory.used.fetch_sub(bytes, Ordering::Relaxed);
        self.memory.own().fetch_sub(bytes, Ordering::Relaxed);
    }

    fn add_if(&self, bytes: usize, has_room: impl Fn(usize) -> bool) -> Result<(), Exhausted> {
        let add = |used| has_room(used).then(|| used + bytes);
        let added = self
            .memory
            .used
            .fetch_update(Ordering::Relaxed, Ordering::Relaxed, add);
        added.map_err(|_| Exhausted)?;
        self.bytes.fetch_add(bytes, Ordering::Relaxed);
        self.memory.own().fetch_add(bytes, Ordering::Relaxed);
        Ok(())
    }
}

impl Drop for Reservation {
    fn drop(&mut self) {
        self.shrink(self.bytes.load(Ordering::Relaxed));
    }
}

struct HeldBytes {
    bytes: Bytes,
    _reservation: Reservation,
}

impl AsRef<[u8]> for HeldBytes {
    fn as_ref(&self) -> &[u8] {
        &self.bytes
    }
}

#[cfg(test)]
mod tests {
    use axum::body::Bytes;

    use super::{BodyMemory, SMALL_BODY};

    #[test]
    fn large_reads_are_refused_first_and_small_requests_last() {
        const UNIT: usize = 2 * SMALL_BODY;
        let memory = BodyMemory::new(4 * UNIT);
        let respond = |bytes, is_read| memory.hold(Bytes::from(vec![0; bytes]), is_read);
        let accepts = || [UNIT, 100].map(|bytes| memory.reservation().grow(bytes).is_ok());

        // The connection keeps the part that it has not sent yet.
        let read = respond(2 * UNIT, true).unwrap().slice(1..);
        assert!(respond(UNIT, true).is_err() && respond(100, true).is_ok());
        assert_eq!(accepts(), [true, true]);
        let first_write = respond(2 * UNIT, false).unwrap();
        assert_eq!(accepts(), [false, true]);
        let second_write = respond(2 * UNIT, false).unwrap();
        assert_eq!(accepts(), [false, false]);

        drop((read, first_write, second_write));
        assert!(respond(10 * UNIT, true).is_ok());
        assert_eq!(accepts(), [true, true]);
    }

    #[test]
    fn reads_of_medium_size_have_room_after_larger_ones_are_refused() {
        let memory = BodyMemory::new(16 << 20);
        let fill = |bytes| -> Vec<_> {
            std::iter::from_fn(|| memory.hold(Bytes::from(vec![0; bytes]), true).ok()).collect()
        };
        let (large, medium) = (fill(1 << 20), fill(64 << 10));
        assert_eq!((large.len(), medium.len()), (8, 32));
    }

    #[test]
    fn party_that_takes_all_memory_does_not_lock_out_another() {
        let memory = BodyMemory::new(64 << 20);
        let [greedy, other] = [1, 2].map(|party| memory.of(party).reservation());
        greedy.grow(64 << 20).unwrap();
        assert!(greedy.grow(1).is_err() && other.grow(4 << 20).is_ok());
    }
}
