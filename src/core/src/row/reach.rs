//! Whether others can read the copies of a node at its address. Heartbeats show only the other direction.

use serde::{Deserialize, Serialize};

use crate::Context;
use crate::id::NodeId;
use crate::units::Timestamp;

/// Weight of consecutive failures at which a node is unreachable, and the weight of one that has independent support.
const MAX_FAILURES: u32 = 9;
const SUPPORTED: u32 = 3;

/// Weight of an address that nothing has reached yet.
const UNTESTED: u32 = 1;

/// What is known about reading from a node.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Reach {
    /// Weight of the failed verifications since the last success. A new address or process begins with 1.
    pub failures: u32,
    /// Time of the last one.
    pub failed_at: Timestamp,
    /// Digest of the id of the node that reported it.
    pub witness: u32,
    /// Another running node has the same address, and is taken for its owner.
    pub shares_address: bool,
    /// Time since when the copies on the node do not count, and it gets no new ones.
    pub unreachable_since: Option<Timestamp>,
}

impl Reach {
    /// Returns the state after `witness` could not read a copy. The fault may be its own, so a repeated report counts less,
    /// unless it could read from others.
    #[must_use]
    pub fn failed(self, witness: &NodeId, has_read_others: bool, now: Timestamp) -> Self {
        let [a, b, c, d, ..] = *blake3::hash(witness.as_str().as_bytes()).as_bytes();
        let witness = u32::from_le_bytes([a, b, c, d]);
        if self.failures >= MAX_FAILURES {
            return self;
        }
        Self {
            failures: self.failures
                + if witness == self.witness && !has_read_others {
                    1
                } else {
                    SUPPORTED
                },
            failed_at: now,
            witness,
            ..self
        }
        .judged(now)
    }

    /// Returns the state of an address that has to be tested again.
    #[must_use]
    pub fn untested(self) -> Self {
        Self {
            failures: self.failures.max(UNTESTED),
            ..self
        }
    }

    /// Returns true if the address has neither been reached nor failed.
    pub const fn is_untested(&self) -> bool {
        self.failures == UNTESTED
    }

    /// Returns the state after a node that cannot be tested gets another chance.
    #[must_use]
    pub fn pardoned(self, context: &Context) -> Self {
        if context.tests_all_addresses() {
            self.cleared().untested()
        } else {
            self.cleared()
        }
    }

    /// Returns the state without the failures.
    #[must_use]
    pub fn cleared(self) -> Self {
        Self {
            shares_address: self.shares_address,
            unreachable_since: self.unreachable_since.filter(|_| self.shares_address),
            ..Self::default()
        }
    }

    /// Returns the state after the addresses of all nodes were compared.
    #[must_use]
    pub fn sharing(self, shares_address: bool, now: Timestamp) -> Self {
        Self {
            shares_address,
            ..self
        }
        .judged(now)
    }

    fn judged(self, now: Timestamp) -> Self {
        let is_unreachable = self.shares_address || self.failures >= MAX_FAILURES;
        Self {
            unreachable_since: is_unreachable.then(|| self.unreachable_since.unwrap_or(now)),
            ..self
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn after<const N: usize>(reports: [(&str, bool); N]) -> Reach {
        reports
            .into_iter()
            .fold(Reach::default(), |reach, (witness, others)| {
                reach.failed(&witness.into(), others, Timestamp::EPOCH)
            })
    }

    #[test]
    fn single_witness_leaves_time_for_others() {
        assert!(after([("a", false); 7]).unreachable_since.is_some());
        assert_eq!(after([("a", false); 6]).unreachable_since, None);
        assert!(after([("a", true); 3]).unreachable_since.is_some());
        assert!(
            after([("a", false), ("b", false), ("a", false)])
                .unreachable_since
                .is_some()
        );
    }

    #[test]
    fn successful_read_does_not_excuse_a_shared_address() {
        let failing = after([("a", true); 3]);
        assert_eq!(failing.cleared(), Reach::default());
        assert!(
            failing
                .sharing(true, Timestamp::EPOCH)
                .cleared()
                .unreachable_since
                .is_some()
        );
    }
}
