//! Failover between replicas: the policy that REST and gRPC callers share.
//!
//! 1. A call tries the replicas in turn, starting at the one that has answered last ([`Rotation`]).
//! 2. A definite answer ends the call, also if it is a refusal. After a [`Setback`], the call tries the next replica.
//! 3. Unless that replica is only busy, its [`Connection`] is dropped. One address may stand for a load balancer, which chooses a
//!    ready replica only for new connections.
//! 4. Once each replica has failed, the call pauses and begins another round, until its deadline ([`Failover`]).
//!
//! With one address, a REST call that gets no response is also sent a second time (`overtaking.rs`).
//!
//! Internal: any release may change this module.

use std::error::Error as _;
use std::ops::Deref;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::Instant;
use tonic::{Code, Status};

use crate::cause::Cause;

/// Pause after the first round. It doubles with each further one.
pub const FIRST_PAUSE: Duration = Duration::from_millis(100);
const MAX_PAUSE: Duration = Duration::from_millis(500);

/// A failure after which another attempt may succeed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Setback {
    /// The replica has too much work. A new connection would only add to it.
    Busy,
    /// The replica has not answered in time, or it is not ready, has no leader, or was removed.
    Unusable,
}

impl Setback {
    /// Judges an answer that says "unavailable", by its cause.
    pub fn of_unavailable(cause: Option<Cause>) -> Self {
        if cause == Some(Cause::Overloaded) {
            Self::Busy
        } else {
            Self::Unusable
        }
    }

    /// Judges the failure of a gRPC call. Returns `None` if it is a definite answer.
    pub fn of_status(status: &Status) -> Option<Self> {
        match status.code() {
            Code::Unavailable => Some(Self::of_unavailable(Cause::of_grpc_status(status))),
            Code::DeadlineExceeded | Code::Cancelled | Code::Unknown => Some(Self::Unusable),
            // Only a status that was made of a connection's error has a source.
            _ => status.source().map(|_| Self::Unusable),
        }
    }
}

/// The order in which all calls of one caller try the replicas, which are named by their positions.
#[derive(Debug)]
pub struct Rotation {
    count: usize,
    preferred: AtomicUsize,
}

impl Rotation {
    /// Starts with the first of `count` replicas. There must be at least one.
    pub const fn new(count: usize) -> Self {
        Self {
            count,
            preferred: AtomicUsize::new(0),
        }
    }

    /// Returns the replica at which the next call starts.
    pub fn preferred(&self) -> usize {
        self.preferred.load(Ordering::Relaxed)
    }

    /// Returns all replicas, the preferred one first.
    pub fn order(&self) -> impl Iterator<Item = usize> + use<> {
        let first = self.preferred();
        (first..self.count).chain(0..first)
    }

    /// Makes the next call start at this replica.
    pub fn stay(&self, position: usize) {
        self.preferred.store(position, Ordering::Relaxed);
    }

    /// Makes the next call start after this replica, unless another call has switched already.
    pub fn leave(&self, position: usize) {
        let next = (position + 1) % self.count;
        let _switched = self
            .preferred
            .compare_exchange(position, next, Ordering::Relaxed, Ordering::Relaxed);
    }
}

/// The attempts of one call.
#[derive(Debug)]
pub struct Failover<'r> {
    rotation: &'r Rotation,
    deadline: Instant,
    /// The replica at which this round has begun.
    first: usize,
    tried: usize,
    finished_rounds: u32,
}

impl<'r> Failover<'r> {
    /// Begins the first round of a call.
    pub fn new(rotation: &'r Rotation, timeout: Duration) -> Self {
        Self {
            rotation,
            deadline: Instant::now() + timeout,
            first: rotation.preferred(),
            tried: 0,
            finished_rounds: 0,
        }
    }

    /// Returns the replica for the next attempt; `None` at the end of the round.
    pub fn next_replica(&mut self) -> Option<usize> {
        if self.untried() == 0 {
            return None;
        }
        let position = (self.first + self.tried) % self.rotation.count;
        self.tried += 1;
        Some(position)
    }

    /// Returns the number of replicas that are left in this round.
    pub const fn untried(&self) -> usize {
        self.rotation.count - self.tried
    }

    /// Returns the time until the deadline.
    pub fn time_left(&self) -> Duration {
        self.deadline.saturating_duration_since(Instant::now())
    }

    /// Begins another round, and returns the pause before it. Returns `None` unless that leaves more than `needed` for an attempt.
    pub fn next_round(&mut self, needed: Duration) -> Option<Duration> {
        let pause = pause_after(self.finished_rounds, MAX_PAUSE);
        self.finished_rounds = self.finished_rounds.saturating_add(1);
        self.first = self.rotation.preferred();
        self.tried = 0;
        (self.time_left() > pause + needed).then_some(pause)
    }
}

/// Returns the pause that follows a number of earlier ones.
pub fn pause_after(pauses: u32, longest: Duration) -> Duration {
    FIRST_PAUSE
        .saturating_mul(2_u32.saturating_pow(pauses))
        .min(longest)
}

/// A connection, or a pool of them, that calls share until a replica fails one of them. Clones share it too.
#[derive(Debug)]
pub struct Connection<C>(Arc<Mutex<Option<Arc<C>>>>);

/// The use of a [`Connection`] for one attempt or one stream.
#[derive(Debug)]
pub struct Lease<C> {
    shared: Connection<C>,
    open: Arc<C>,
}

impl<C> Default for Connection<C> {
    fn default() -> Self {
        Self(Arc::default())
    }
}

impl<C> Clone for Connection<C> {
    fn clone(&self) -> Self {
        Self(Arc::clone(&self.0))
    }
}

impl<C> Connection<C> {
    /// Returns the current connection, or else a new one.
    pub fn lease(&self, open: impl FnOnce() -> C) -> Lease<C> {
        let mut current = self.0.lock();
        Lease {
            shared: self.clone(),
            open: Arc::clone(current.get_or_insert_with(|| Arc::new(open()))),
        }
    }

    /// Like [`Self::lease`], but also replaces a connection that is not `is_usable`.
    ///
    /// # Errors
    /// That of `open`.
    pub fn try_lease<E>(
        &self,
        is_usable: impl FnOnce(&C) -> bool,
        open: impl FnOnce() -> Result<C, E>,
    ) -> Result<Lease<C>, E> {
        let mut current = self.0.lock();
        let open = match current.take().filter(|connection| is_usable(connection)) {
            Some(connection) => connection,
            None => Arc::new(open()?),
        };
        *current = Some(Arc::clone(&open));
        Ok(Lease {
            shared: self.clone(),
            open,
        })
    }
}

impl<C> Lease<C> {
    /// Drops the connection if the setback calls for that. Requests that are under way finish on it.
    pub fn report(&self, setback: Setback) {
        if setback == Setback::Unusable {
            // Many calls fail together, and only the first replaces the connection.
            let mut current = self.shared.0.lock();
            current.take_if(|current| Arc::ptr_eq(current, &self.open));
        }
    }
}

impl<C> Deref for Lease<C> {
    type Target = C;

    fn deref(&self) -> &C {
        &self.open
    }
}

#[cfg(test)]
mod tests {
    use std::iter::from_fn;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn rounds_start_at_the_preferred_replica_and_pause_longer_until_the_deadline() {
        let rotation = Rotation::new(3);
        rotation.stay(1);
        let mut failover = Failover::new(&rotation, Duration::from_secs(2));
        assert_eq!(Vec::from_iter(from_fn(|| failover.next_replica())), [1, 2, 0]);

        rotation.leave(1);
        // A slower call fails at the same replica.
        rotation.leave(1);
        let mut pauses = Vec::new();
        while let Some(pause) = failover.next_round(Duration::from_millis(500)) {
            assert_eq!(Vec::from_iter(from_fn(|| failover.next_replica())), [2, 0, 1]);
            pauses.push(pause.as_millis());
            tokio::time::sleep(pause).await;
        }
        assert_eq!(pauses, [100, 200, 400, 500]);
    }

    #[test]
    fn calls_that_fail_together_replace_their_connection_once() {
        let connection = Connection::default();
        let first = connection.lease(|| "old");
        let second = connection.lease(|| "unused");
        first.report(Setback::Busy);
        assert_eq!(*connection.lease(|| "unused"), "old");
        first.report(Setback::Unusable);
        assert_eq!(*connection.lease(|| "new"), "new");
        second.report(Setback::Unusable);
        assert_eq!(*connection.lease(|| "unused"), "new");
    }
}
