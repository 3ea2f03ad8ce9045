//! The check that ignores indexes: a search, after Wing and Gong, for an order of one register's operations that
//! respects real time and explains every response. It is a depth-first search that remembers visited states.
//!
//! The run time can grow exponentially with the number of concurrent operations, so histories are short
//! ([`MAX_OPERATIONS`]) and the number of steps is limited. A search that reaches the limit counts as a failure.

use std::collections::{BTreeMap, BTreeSet, HashSet};
use std::fmt::Write as _;
use std::time::Duration;

use super::{Effect, Operation, Value};

/// Maximum number of operations of a register.
pub const MAX_OPERATIONS: usize = 300;

/// Maximum number of visited states: some seconds of run time and some hundred megabytes.
const MAX_STEPS: usize = 2_000_000;

/// Reason why no order was found.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum NoOrder {
    /// No order exists.
    #[error(
        "no order explains the operations on {key}; the longest partial order has {explained} operations \
         and cannot continue with any of:{stuck}"
    )]
    Impossible {
        /// Name of the register.
        key: String,
        /// Number of operations in the longest partial order.
        explained: u32,
        /// The operations that could have come next, one per line.
        stuck: String,
    },
    /// The search reached its limit.
    #[error("no result for {key}: the search gave up after {MAX_STEPS} steps")]
    GaveUp {
        /// Name of the register.
        key: String,
    },
    /// The register has too many operations for the search.
    #[error("no result for {key}: it has {operations} operations, the maximum is {MAX_OPERATIONS}")]
    TooLong {
        /// Name of the register.
        key: String,
        /// Number of its operations.
        operations: usize,
    },
}

/// Searches for an order of the operations on each register.
///
/// # Errors
/// [`NoOrder`] for the first register without an order or a result.
pub fn find_order(history: &[Operation]) -> Result<(), NoOrder> {
    let mut keys: BTreeMap<&str, Vec<&Operation>> = BTreeMap::new();
    // A local read may return old state, so without its index it proves nothing.
    let has_order = |operation: &&Operation| !matches!(operation.effect, Effect::ReadLocal(_));
    for operation in history.iter().filter(has_order) {
        keys.entry(&operation.key).or_default().push(operation);
    }
    keys.into_iter()
        .try_for_each(|(key, operations)| search_register(key, operations))
}

fn search_register(key: &str, mut operations: Vec<&Operation>) -> Result<(), NoOrder> {
    let key = key.to_owned();
    if operations.len() > MAX_OPERATIONS {
        return Err(NoOrder::TooLong {
            key,
            operations: operations.len(),
        });
    }
    operations.sort_by_key(|operation| operation.called);
    let seen = first_seen(&operations);
    // If there is an order without the writes that no read saw, they may simply never have taken effect. Only if there
    // is none, one of them may have been the value that a deletion found.
    let is_needed = |operation: &Operation| match operation.effect {
        Effect::MayHaveWritten(value) => seen.contains_key(&value),
        _ => true,
    };
    let needed = operations.iter().copied().filter(|one| is_needed(one)).collect();
    if let SearchResult::Found = Search::new(needed, &seen).run() {
        return Ok(());
    }
    match Search::new(operations, &seen).run() {
        SearchResult::Found => Ok(()),
        SearchResult::GaveUp => Err(NoOrder::GaveUp { key }),
        SearchResult::Impossible { explained, stuck } => Err(NoOrder::Impossible {
            key,
            explained,
            stuck,
        }),
    }
}

/// Returns the earliest time by which a read of each value had completed.
fn first_seen(operations: &[&Operation]) -> BTreeMap<Value, Duration> {
    let mut seen = BTreeMap::new();
    for operation in operations {
        if let Effect::Read(Some(value)) = operation.effect {
            let first = seen.entry(value).or_insert(operation.returned);
            *first = operation.returned.min(*first);
        }
    }
    seen
}

/// Result of a search.
enum SearchResult {
    Found,
    Impossible { explained: u32, stuck: String },
    GaveUp,
}

/// The operations in the order so far, and the value of the register after them.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Hash)]
struct SearchState {
    done: [u64; MAX_OPERATIONS.div_ceil(64)],
    state: Option<Value>,
}

impl SearchState {
    fn has(&self, number: usize) -> bool {
        self.done[number / 64] & (1 << (number % 64)) != 0
    }

    fn count(&self) -> u32 {
        self.done.iter().map(|word| word.count_ones()).sum()
    }

    /// Appends an operation. Returns `None` if its effect does not match the register.
    fn with(&self, number: usize, effect: Effect) -> Option<Self> {
        let state = match (effect, self.state) {
            (Effect::Wrote(value) | Effect::MayHaveWritten(value), _) => Some(value),
            (Effect::Deleted, Some(_)) | (Effect::MayHaveDeleted, _) | (Effect::FoundNothing, None) => None,
            (Effect::Read(seen) | Effect::ReadLocal(seen), state) if seen == state => state,
            (Effect::Deleted, None)
            | (Effect::FoundNothing, Some(_))
            | (Effect::Read(_) | Effect::ReadLocal(_), _) => {
                return None;
            }
        };
        let mut next = *self;
        next.done[number / 64] |= 1 << (number % 64);
        next.state = state;
        Some(next)
    }
}

struct Search<'a> {
    /// Sorted by start time.
    operations: Vec<&'a Operation>,
    /// Time by which each operation must have taken effect; [`Duration::MAX`] if it may never do so.
    ends: Vec<Duration>,
    /// Values whose write was acknowledged. A further attempt of it may arrive at any time, but only restores a deleted file.
    acknowledged: BTreeSet<Value>,
}

impl<'a> Search<'a> {
    fn new(operations: Vec<&'a Operation>, seen: &BTreeMap<Value, Duration>) -> Self {
        let acknowledged: BTreeSet<_> = operations
            .iter()
            .filter_map(|operation| match operation.effect {
                Effect::Wrote(value) => Some(value),
                _ => None,
            })
            .collect();
        let end = |operation: &&Operation| match operation.effect {
            Effect::MayHaveWritten(value) if acknowledged.contains(&value) => Duration::MAX,
            // The write took effect before the first read that saw it completed.
            Effect::MayHaveWritten(value) => seen.get(&value).copied().unwrap_or(Duration::MAX),
            Effect::MayHaveDeleted => Duration::MAX,
            Effect::Wrote(_)
            | Effect::Deleted
            | Effect::FoundNothing
            | Effect::Read(_)
            | Effect::ReadLocal(_) => operation.returned,
        };
        let ends = operations.iter().map(end).collect();
        Self {
            operations,
            ends,
            acknowledged,
        }
    }

    fn run(&self) -> SearchResult {
        let start = SearchState::default();
        let (mut visited, mut open, mut best) = (HashSet::from([start]), vec![start], start);
        while let Some(state) = open.pop() {
            let (candidates, is_finished) = self.candidates(&state);
            if is_finished {
                return SearchResult::Found;
            }
            if visited.len() > MAX_STEPS {
                return SearchResult::GaveUp;
            }
            if state.count() > best.count() {
                best = state;
            }
            // The stack returns the most urgent candidate first.
            let successors = self.successors(&state, &candidates);
            open.extend(successors.into_iter().rev().filter(|next| visited.insert(*next)));
        }
        let (stuck, _) = self.candidates(&best);
        SearchResult::Impossible {
            explained: best.count(),
            stuck: stuck.into_iter().fold(String::new(), |mut text, number| {
                let _ = write!(text, "\n  {}", self.operations[number]);
                text
            }),
        }
    }

    /// Returns the states after each candidate that matches.
    fn successors(&self, state: &SearchState, candidates: &[usize]) -> Vec<SearchState> {
        let mut successors = Vec::with_capacity(candidates.len());
        for &number in candidates {
            let effect = self.operations[number].effect;
            let is_repeated =
                matches!(effect, Effect::MayHaveWritten(value) if self.acknowledged.contains(&value));
            if is_repeated && state.state.is_some() {
                continue;
            }
            if let Some(next) = state.with(number, effect) {
                // An operation that changes nothing cannot block others: if any order exists, one exists with this
                // operation next.
                if matches!(effect, Effect::Read(_) | Effect::FoundNothing) {
                    return vec![next];
                }
                successors.push(next);
            }
        }
        successors
    }

    /// Returns the operations that may come next, the most urgent first, and true if none of the remaining operations
    /// must take effect.
    fn candidates(&self, state: &SearchState) -> (Vec<usize>, bool) {
        let left = || (0..self.operations.len()).filter(|number| !state.has(*number));
        let end = left()
            .map(|number| self.ends[number])
            .min()
            .unwrap_or(Duration::MAX);
        let mut candidates: Vec<_> = left()
            .take_while(|number| self.operations[*number].called <= end)
            .collect();
        candidates.sort_by_key(|number| self.ends[*number]);
        (candidates, end == Duration::MAX)
    }
}
