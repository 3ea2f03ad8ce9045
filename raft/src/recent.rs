//! Recent decisions in memory. With them, a new leader can tell whether the log already contains a command that was
//! sent to a lost leader.
//!
//! They are not part of the replicated state, and `decide` never reads them: replicas may remember different decisions.
//! Only a leader that has applied all entries of earlier terms may use them.

use std::collections::hash_map::Entry;
use std::collections::{HashMap, VecDeque};
use std::sync::Arc;

use parking_lot::{Mutex, MutexGuard};
use zephyrfs_core::encoding::encode;
use zephyrfs_core::id::RequestId;
use zephyrfs_core::units::AppliedIndex;
use zephyrfs_core::{Rejection, Response};

/// The result of a command and its position in the log.
#[derive(Debug, Clone, PartialEq)]
pub struct Decision {
    /// Log index of the command.
    pub index: AppliedIndex,
    /// Response or rejection.
    pub result: Result<Response, Rejection>,
}

/// The latest decisions of this replica, by request id.
#[derive(Debug, Default)]
pub(crate) struct Recent(Mutex<Inner>);

#[derive(Debug, Default)]
struct Inner {
    /// Each with its weight.
    decisions: HashMap<RequestId, (Arc<Decision>, usize)>,
    /// In the order of the log. A command that was decided twice has two entries; only the later one counts.
    order: VecDeque<(RequestId, AppliedIndex)>,
    weight: usize,
    /// All commands decided above this index are in `decisions`.
    complete_above: u64,
}

/// Result of looking up a command.
#[derive(Debug, Clone, PartialEq)]
pub(crate) enum Lookup {
    /// The command was decided.
    Decided(Arc<Decision>),
    /// The command was not decided above the given index.
    NotDecided,
    /// The command may have been decided and forgotten since.
    Forgotten,
}

/// Maximum total weight of the decisions.
const MAX_WEIGHT: usize = 32_768;

/// Encoded bytes of a unit of weight. That is about a chunk with its nodes, which takes 200 bytes of memory.
const UNIT_BYTES: usize = 80;

impl Recent {
    /// Forgets all decisions, because the state now starts at this index.
    pub(crate) fn start_at(&self, index: u64) {
        *self.inner() = Inner {
            complete_above: index,
            ..Inner::default()
        };
    }

    /// Adds a decision. Must be called in the order of the log.
    pub(crate) fn add(&self, id: RequestId, decision: Arc<Decision>) {
        let weight = weight(&decision);
        let mut guard = self.inner();
        let inner = &mut *guard;
        inner.weight += weight;
        inner.order.push_back((id, decision.index));
        if let Some((_, replaced)) = inner.decisions.insert(id, (decision, weight)) {
            // The older entry stays in `order` until it is the oldest, and keeps the weight of an entry.
            inner.weight -= replaced - ENTRY_WEIGHT;
        }
        while inner.weight > MAX_WEIGHT {
            let Some((id, index)) = inner.order.pop_front() else {
                return;
            };
            match inner.decisions.entry(id) {
                Entry::Occupied(oldest) if oldest.get().0.index == index => {
                    inner.weight -= oldest.remove().1;
                    inner.complete_above = inner.complete_above.max(index.get());
                }
                _ => inner.weight -= ENTRY_WEIGHT,
            }
        }
    }

    /// Looks up a command that cannot have been decided at `above` or before.
    pub(crate) fn find(&self, id: RequestId, above: u64) -> Lookup {
        let inner = self.inner();
        match inner.decisions.get(&id) {
            Some((decision, _)) => Lookup::Decided(Arc::clone(decision)),
            None if inner.complete_above <= above => Lookup::NotDecided,
            None => Lookup::Forgotten,
        }
    }

    fn inner(&self) -> MutexGuard<'_, Inner> {
        self.0.lock()
    }
}

/// Weight of an entry in `order`, and minimum weight of a decision.
const ENTRY_WEIGHT: usize = 1;

/// Measures the encoding, which covers every kind of result, and ids of any length.
fn weight(decision: &Decision) -> usize {
    let encoded = match &decision.result {
        Ok(response) => encode(response),
        Err(rejection) => encode(rejection),
    };
    // A decision of unknown size is not kept.
    ENTRY_WEIGHT + encoded.map_or(MAX_WEIGHT, |encoded| encoded.bytes.len() / UNIT_BYTES)
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use zephyrfs_core::id::{NodeId, RequestId};
    use zephyrfs_core::units::AppliedIndex;
    use zephyrfs_core::{Rejection, Response, UploadTargets};

    use super::{Decision, Lookup, MAX_WEIGHT, Recent};

    fn id(number: u64) -> RequestId {
        RequestId::from_bytes(u128::from(number).to_be_bytes())
    }

    fn decision(index: u64) -> Arc<Decision> {
        Arc::new(Decision {
            index: AppliedIndex::new(index),
            result: Ok(Response::FileDeleted),
        })
    }

    #[test]
    fn command_is_undecided_only_if_no_later_decision_was_forgotten() {
        let recent = Recent::default();
        recent.start_at(10);
        recent.add(id(11), decision(11));
        assert_eq!(recent.find(id(11), 10), Lookup::Decided(decision(11)));
        assert_eq!(recent.find(id(12), 10), Lookup::NotDecided);
        assert_eq!(
            recent.find(id(12), 9),
            Lookup::Forgotten,
            "decisions before the start are unknown"
        );
    }

    #[test]
    fn oldest_decisions_are_reported_as_forgotten() {
        let recent = Recent::default();
        let last = MAX_WEIGHT as u64 + 5;
        for index in 1..=last {
            recent.add(id(index), decision(index));
        }
        assert_eq!(recent.find(id(1), 0), Lookup::Forgotten);
        assert_eq!(recent.find(id(last), 0), Lookup::Decided(decision(last)));
        assert_eq!(recent.find(id(last + 1), last - 1), Lookup::NotDecided);
        recent.start_at(last);
        assert_eq!(recent.find(id(last), last - 1), Lookup::Forgotten);
    }

    #[test]
    #[ignore = "scripts/test slow"]
    fn large_results_of_any_kind_are_forgotten_sooner() {
        let long = "x".repeat(4_000);
        let targets = UploadTargets {
            assigned: vec!["n1".into(); 3],
            ..UploadTargets::default()
        };
        let upload = Response::UploadBegun {
            chunks: vec![targets; 1_000],
        };
        let node = Response::NodeRegistered {
            node: "n1".into(),
            peers: vec![long.clone()],
            known: false,
        };
        let rejection = Rejection::NodeNotFound {
            node: long.as_str().into(),
        };
        for result in [Ok(upload), Ok(node), Err(rejection)] {
            let recent = Recent::default();
            for index in 1..=1_000 {
                let decision = Decision {
                    index: AppliedIndex::new(index),
                    result: result.clone(),
                };
                recent.add(id(index), Arc::new(decision));
            }
            assert!(recent.find(id(1), 0) == Lookup::Forgotten);
            assert!(matches!(recent.find(id(900), 0), Lookup::Decided(_)));
        }
    }

    /// A decision of several units.
    fn heavy(index: u64) -> Arc<Decision> {
        let refused = (0..8).map(|number| NodeId::from(format!("{number:x>80}").as_str()));
        Arc::new(Decision {
            index: AppliedIndex::new(index),
            result: Ok(Response::HeartbeatsRecorded {
                refused: refused.collect(),
            }),
        })
    }

    #[test]
    fn repeated_decisions_of_a_command_do_not_fill_the_memory() {
        let recent = Recent::default();
        let often = MAX_WEIGHT as u64;
        for index in 1..=often {
            recent.add(id(1), heavy(index));
        }
        assert_eq!(recent.find(id(1), often - 1), Lookup::Decided(heavy(often)));
        // Fills the remaining capacity.
        let last = often + MAX_WEIGHT as u64;
        for index in often + 1..=last {
            recent.add(id(index), decision(index));
        }
        assert_eq!(recent.find(id(last), often), Lookup::Decided(decision(last)));
        assert_eq!(
            recent.find(id(often + 1), often),
            Lookup::Decided(decision(often + 1))
        );
        assert_eq!(recent.find(id(last + 1), often), Lookup::NotDecided);
    }

    #[test]
    fn command_decided_twice_is_forgotten_at_its_later_index() {
        let recent = Recent::default();
        recent.add(id(1), decision(1));
        let again = MAX_WEIGHT as u64;
        for index in 2..again {
            recent.add(id(index), decision(index));
        }
        recent.add(id(1), decision(again));
        recent.add(id(again + 1), decision(again + 1));
        recent.add(id(again + 2), decision(again + 2));
        assert_eq!(recent.find(id(1), 1), Lookup::Decided(decision(again)));
        assert_eq!(recent.find(id(2), 1), Lookup::Forgotten);
    }
}
