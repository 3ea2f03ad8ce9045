//! Verifies the coordinator: looks up the locations of acknowledged chunks and compares them with the chunks that nodes
//! store.
//!
//! The list of locations may briefly lag behind a copy that was just moved, so wrong results are looked up again until
//! the time limit; nodes continue to run meanwhile. A chunk that only failed nodes store cannot be verified and is
//! counted separately.

use std::sync::Arc;
use std::time::{Duration, Instant};

use futures::StreamExt as _;
use parking_lot::Mutex;
use rand::rngs::SmallRng;
use rand::{RngExt as _, SeedableRng as _};
use serde::Serialize;
use tokio_util::sync::CancellationToken;
use zephyrfs_proto::coordinator::{FindChunkLocationsRequest, FindChunkLocationsResponse};

use crate::chunk_id::ChunkId;
use crate::client::Coordinator;
use crate::client::error::CallError;
use crate::fleet::{CopyState, Fleet};

/// Maximum number of concurrent lookups.
const MAX_CONCURRENT_LOOKUPS: usize = 16;
/// Pause between two rounds of lookups.
const ROUND_PAUSE: Duration = Duration::from_millis(500);

/// Uniform random sample, of limited size, of all chunks that were acknowledged and confirmed.
#[derive(Debug)]
pub struct ChunkSample(Mutex<Reservoir>);

#[derive(Debug)]
struct Reservoir {
    chunks: Vec<ChunkId>,
    limit: usize,
    seen: u64,
    rng: SmallRng,
}

impl ChunkSample {
    /// Creates a sample of at most `limit` chunks.
    #[must_use]
    pub fn new(limit: usize, seed: u64) -> Self {
        let rng = SmallRng::seed_from_u64(seed);
        ChunkSample(Mutex::new(Reservoir {
            chunks: Vec::new(),
            limit,
            seen: 0,
            rng,
        }))
    }

    /// Adds a chunk to the population; the sample may include it.
    pub fn offer(&self, chunk: &ChunkId) {
        let Reservoir {
            chunks,
            limit,
            seen,
            rng,
        } = &mut *self.0.lock();
        *seen += 1;
        if chunks.len() < *limit {
            chunks.push(chunk.clone());
            return;
        }
        let place = rng.random_range(0..*seen);
        if let Some(kept) = usize::try_from(place)
            .ok()
            .and_then(|place| chunks.get_mut(place))
        {
            *kept = chunk.clone();
        }
    }

    /// Returns the sampled chunks.
    #[must_use]
    pub fn chunks(&self) -> Vec<ChunkId> {
        self.0.lock().chunks.clone()
    }
}

/// Result of the verification.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
pub struct Verification {
    /// Number of chunks that were looked up.
    pub asked: usize,
    /// Correct results.
    pub right: usize,
    /// Results that list a node that stores the chunk and another that was selected but has not received it yet. The
    /// contract lists selected nodes from the start.
    pub unfinished: usize,
    /// Chunks that only failed nodes store. The result can be neither confirmed nor refuted.
    pub unreachable: usize,
    /// Lookups that stayed wrong or got no response.
    pub wrong: Vec<WrongAnswer>,
}

impl Verification {
    /// Returns true if no result is wrong and at least one chunk was verified.
    #[must_use]
    pub fn passed(&self) -> bool {
        self.right + self.unfinished > 0 && self.wrong.is_empty()
    }
}

/// A chunk with wrong locations.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct WrongAnswer {
    /// Chunk id.
    pub chunk_id: String,
    /// Description of the error.
    pub problem: String,
}

enum Verdict {
    Correct,
    Unreachable,
    /// May become correct in a later round.
    Unfinished,
    /// May become correct in a later round, too.
    Wrong(String),
}

/// Looks up chunks at the coordinator and checks the results.
#[derive(Debug)]
pub struct Verifier {
    /// Simulated nodes that store the chunks.
    pub fleet: Arc<Fleet>,
    /// Coordinator to verify.
    pub coordinator: Arc<Coordinator>,
    /// Time limit for results to become correct.
    pub within: Duration,
}

impl Verifier {
    /// Looks up the chunks until every result is correct, the time limit is reached, or `abandon` is cancelled.
    pub async fn verify(&self, chunks: Vec<ChunkId>, abandon: &CancellationToken) -> Verification {
        let deadline = Instant::now() + self.within;
        let mut result = Verification {
            asked: chunks.len(),
            ..Verification::default()
        };
        let mut remaining = chunks;
        loop {
            let verdicts: Vec<(ChunkId, Verdict)> = futures::stream::iter(remaining)
                .map(|chunk| self.look_up(chunk, deadline, abandon))
                .buffer_unordered(MAX_CONCURRENT_LOOKUPS)
                .collect()
                .await;
            let (mut unfinished, mut wrong) = (Vec::new(), Vec::new());
            for (chunk, verdict) in verdicts {
                match verdict {
                    Verdict::Correct => result.right += 1,
                    Verdict::Unreachable => result.unreachable += 1,
                    Verdict::Unfinished => unfinished.push(chunk),
                    Verdict::Wrong(problem) => wrong.push(WrongAnswer {
                        chunk_id: chunk.to_string(),
                        problem,
                    }),
                }
            }
            let all_correct = unfinished.is_empty() && wrong.is_empty();
            if all_correct || Instant::now() + ROUND_PAUSE > deadline || abandon.is_cancelled() {
                result.unfinished = unfinished.len();
                result.wrong = wrong;
                return result;
            }
            remaining = unfinished;
            remaining.extend(wrong.iter().map(|answer| ChunkId::from(answer.chunk_id.as_str())));
            tokio::select! {
                () = abandon.cancelled() => {}
                () = tokio::time::sleep(ROUND_PAUSE) => {}
            }
        }
    }

    async fn look_up(
        &self,
        chunk: ChunkId,
        deadline: Instant,
        abandon: &CancellationToken,
    ) -> (ChunkId, Verdict) {
        let request = FindChunkLocationsRequest {
            chunk_id: chunk.to_string(),
            preferred_count: 0,
        };
        let call = self
            .coordinator
            .call(request, self.coordinator.first_attempt(), None);
        let answer = tokio::select! {
            answer = call => answer,
            () = tokio::time::sleep_until(deadline.into()) => {
                return (chunk, Verdict::Wrong("no response within the time limit".to_owned()));
            }
            () = abandon.cancelled() => return (chunk, Verdict::Wrong("not verified: interrupted".to_owned())),
        };
        let verdict = match answer {
            Ok(reply) => self.judge(&chunk, &reply),
            Err(error @ CallError::Refused { .. }) => Verdict::Wrong(format!("not found: {error}")),
            Err(error) => Verdict::Wrong(format!("lookup failed: {error}")),
        };
        (chunk, verdict)
    }

    fn judge(&self, chunk: &ChunkId, reply: &FindChunkLocationsResponse) -> Verdict {
        if reply.node_addresses.len() != reply.node_ids.len() {
            let (ids, addresses) = (reply.node_ids.len(), reply.node_addresses.len());
            return Verdict::Wrong(format!("{ids} nodes are listed with {addresses} addresses"));
        }
        for (position, node) in reply.node_ids.iter().enumerate() {
            if reply.node_ids[..position].contains(node) {
                return Verdict::Wrong(format!("{node} is listed twice"));
            }
        }
        let copy_states: Vec<_> = reply
            .node_ids
            .iter()
            .map(|node| self.fleet.copy_state(node, chunk))
            .collect();
        let first = |copy_state| copy_states.iter().position(|other| *other == copy_state);
        let listed = copy_states
            .iter()
            .any(|copy_state| matches!(copy_state, CopyState::Stored | CopyState::External));
        match (first(CopyState::Missing), first(CopyState::Pending)) {
            (Some(wrong), _) => Verdict::Wrong(format!(
                "{} is listed but does not store the chunk",
                reply.node_ids[wrong]
            )),
            (None, None) if listed => Verdict::Correct,
            (None, Some(_)) if listed => Verdict::Unfinished,
            (None, _) if self.fleet.is_reachable(chunk) => {
                Verdict::Wrong("no listed node stores the chunk, but other nodes do".to_owned())
            }
            (None, _) => Verdict::Unreachable,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::{ChunkSample, Verification};
    use crate::chunk_id::ChunkId;

    #[test]
    fn sample_is_bounded_and_covers_all_chunks() {
        let sample = ChunkSample::new(100, 1);
        for number in 0_u32..10_000 {
            sample.offer(&ChunkId::from(number.to_string().as_str()));
        }
        let numbers: Vec<u32> = sample
            .chunks()
            .iter()
            .map(|chunk| chunk.to_string().parse().unwrap())
            .collect();
        assert_eq!(numbers.len(), 100);
        let late = numbers.iter().filter(|number| **number >= 5_000).count();
        assert!(
            (25..=75).contains(&late),
            "{late} of 100 are from the second half"
        );
    }

    #[test]
    fn verification_fails_if_no_chunk_was_verified() {
        assert!(!Verification::default().passed());
        assert!(
            Verification {
                asked: 1,
                right: 1,
                ..Verification::default()
            }
            .passed()
        );
        assert!(
            !Verification {
                asked: 1,
                unreachable: 1,
                ..Verification::default()
            }
            .passed()
        );
    }
}
