//! The check that trusts the indexes: ordering all operations by index must respect real time, and each register must
//! have had the values that its operations saw. The run time is nearly linear, so it checks whole histories.
//!
//! Changes without an exact index float: each may be placed once, anywhere in the range of indexes where it could have
//! taken effect. If several could explain an observation, the check takes the most urgent one. If a deletion shows only
//! that there was a value, the check requires only that one was possible. [`find_order`](super::find_order) is
//! stricter.

use std::collections::{BTreeMap, HashMap};

use super::{Effect, Operation, Position, Value};

/// Number of checked operations.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct OperationCounts {
    /// Acknowledged commands.
    pub commands: usize,
    /// Reads of all kinds.
    pub reads: usize,
}

/// Contradiction between the indexes and the responses of a history.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum Contradiction {
    /// A response without an index cannot be checked.
    #[error("the response has no index:\n  {0}")]
    MissingIndex(Box<Operation>),
    /// Two commands for one key have the same index.
    #[error("two commands for one key have the same index:\n  {0}\n  {1}")]
    DuplicateIndex(Box<Operation>, Box<Operation>),
    /// One operation completed before the other started, but has the higher index.
    #[error(
        "the second operation started after the first one completed, but its index is too low:\n  {0}\n  {1}"
    )]
    IndexWentBack(Box<Operation>, Box<Operation>),
    /// An operation saw a value that the register did not have.
    #[error("the value was {state:?} since index {since}, and no operation could have changed it:\n  {seen}")]
    WrongState {
        /// The operation that saw another value.
        seen: Box<Operation>,
        /// The value of the register.
        state: Option<Value>,
        /// The last index at which this value was confirmed.
        since: u64,
    },
    /// Later operations contradict an acknowledged change.
    #[error("the change was acknowledged, but later operations contradict it:\n  {0}")]
    LostWrite(Box<Operation>),
}

/// Checks a history by the indexes in its responses.
///
/// # Errors
/// The first [`Contradiction`] found.
pub fn check_indexes(history: &[Operation]) -> Result<OperationCounts, Contradiction> {
    for operation in history {
        if operation.effect.has_response() && operation.position.index().is_none() {
            return Err(Contradiction::MissingIndex(boxed(operation)));
        }
    }
    check_unique_indexes(history)?;
    let placed = check_time(history)?;
    let mut keys: BTreeMap<&str, Vec<Placed<'_>>> = BTreeMap::new();
    for operation in placed {
        keys.entry(&operation.operation.key).or_default().push(operation);
    }
    for operations in keys.values() {
        check_register(operations)?;
    }
    let count = |what: fn(&Effect) -> bool| history.iter().filter(|one| what(&one.effect)).count();
    Ok(OperationCounts {
        commands: count(|effect| effect.is_command()),
        reads: count(|effect| matches!(effect, Effect::Read(_) | Effect::ReadLocal(_))),
    })
}

fn boxed(operation: &Operation) -> Box<Operation> {
    Box::new(operation.clone())
}

/// Commands can share an index, but not two for the same key.
fn check_unique_indexes(history: &[Operation]) -> Result<(), Contradiction> {
    let mut by_index = HashMap::new();
    for operation in history.iter().filter(|operation| operation.effect.is_command()) {
        if let Some(other) = by_index.insert((&operation.key, operation.position.index()), operation) {
            return Err(Contradiction::DuplicateIndex(boxed(other), boxed(operation)));
        }
    }
    Ok(())
}

/// An operation, and the highest index that any response had shown before it started.
#[derive(Debug, Clone, Copy)]
struct Placed<'a> {
    operation: &'a Operation,
    after: u64,
}

/// Checks that indexes respect real time: an operation that starts after a response must not get an earlier index.
fn check_time(history: &[Operation]) -> Result<Vec<Placed<'_>>, Contradiction> {
    let mut by_call: Vec<_> = history.iter().collect();
    by_call.sort_by_key(|operation| operation.called);
    let mut by_return: Vec<_> = history.iter().filter(|one| one.effect.has_response()).collect();
    by_return.sort_by_key(|operation| operation.returned);
    let mut ended = by_return.into_iter().peekable();
    let mut latest: Option<&Operation> = None;
    let mut placed = Vec::with_capacity(history.len());
    for operation in by_call {
        while let Some(earlier) = ended.next_if(|earlier| earlier.is_before(operation)) {
            if latest.is_none_or(|latest| latest.position.index() < earlier.position.index()) {
                latest = Some(earlier);
            }
        }
        let after = latest.and_then(|latest| latest.position.index()).unwrap_or(0);
        let least = match operation.effect {
            // A command gets an index after all that was visible when it started. A read may return that same state.
            Effect::Wrote(_) | Effect::Deleted | Effect::FoundNothing => after + 1,
            Effect::Read(_) | Effect::MayHaveWritten(_) | Effect::MayHaveDeleted => after,
            Effect::ReadLocal(_) => 0,
        };
        if let (Some(latest), Some(index)) = (latest, operation.position.index())
            && index < least
        {
            return Err(Contradiction::IndexWentBack(boxed(latest), boxed(operation)));
        }
        placed.push(Placed { operation, after });
    }
    Ok(placed)
}

/// A change without an exact index: it took effect once, after `after` and not later than `up_to`.
struct Floating<'a> {
    operation: &'a Operation,
    /// Value of the register after the change.
    content: Option<Value>,
    after: u64,
    up_to: u64,
    is_used: bool,
}

impl Floating<'_> {
    /// Returns true if it could have taken effect after index `after` and not later than `up_to`.
    fn fits(&self, after: u64, up_to: u64) -> bool {
        self.after.max(after) < self.up_to.min(up_to)
    }
}

/// A register while its operations are replayed.
struct Register<'a> {
    state: Option<Value>,
    /// Last index at which this state was confirmed.
    seen_at: u64,
    floating: Vec<Floating<'a>>,
    gaps: Vec<Gap>,
}

/// A range of indexes, without the first, in which changes may have happened unseen.
struct Gap {
    after: u64,
    up_to: u64,
    /// The register was empty at both ends: a value written in between was also deleted in between.
    is_empty_around: bool,
}

impl Register<'_> {
    /// Sets the state at `index`. Unseen changes may have happened before it.
    fn change(&mut self, state: Option<Value>, index: u64) {
        self.open_gap(index.saturating_sub(1), false);
        self.state = state;
        self.seen_at = index;
    }

    /// Handles an operation that saw `value` and would have seen changes up to `up_to`.
    fn observe(&mut self, value: Option<Value>, up_to: u64, seen: &Operation) -> Result<(), Contradiction> {
        if self.state != value {
            let seen_at = self.seen_at;
            let candidates = self.floating.iter_mut().filter(|one| {
                !one.is_used
                    && one.content == value
                    && one.fits(seen_at, up_to)
                    && one.operation.called < seen.returned
            });
            let Some(cause) = candidates.min_by_key(|one| one.up_to) else {
                return Err(self.wrong_state(seen));
            };
            cause.is_used = true;
            self.open_gap(up_to, false);
            self.state = value;
        } else if value.is_none() {
            self.open_gap(up_to, true);
        } else if self.is_written_again(value, up_to) {
            self.open_gap(up_to, false);
        }
        self.seen_at = up_to;
        Ok(())
    }

    /// Returns true if a retried write could have set the current value a second time, after other changes.
    fn is_written_again(&self, value: Option<Value>, up_to: u64) -> bool {
        let mut floating = self.floating.iter();
        floating.any(|one| !one.is_used && one.content == value && one.fits(self.seen_at, up_to))
    }

    fn open_gap(&mut self, up_to: u64, is_empty_around: bool) {
        self.gaps.push(Gap {
            after: self.seen_at,
            up_to,
            is_empty_around,
        });
    }

    /// Returns true if a change could have happened unseen.
    fn could_hide(&self, one: &Floating<'_>) -> bool {
        self.gaps.iter().any(|gap| {
            // Deletions are interchangeable, so a deletion that explained another observation may be the one needed
            // here.
            let has_counterpart = || {
                self.floating.iter().any(|other| {
                    other.content.is_some() != one.content.is_some() && other.fits(gap.after, gap.up_to)
                })
            };
            one.fits(gap.after, gap.up_to) && (!gap.is_empty_around || has_counterpart())
        })
    }

    /// Handles an operation that proves that there was a value before `index`.
    fn observe_value(&self, index: u64, seen: &Operation) -> Result<(), Contradiction> {
        let could_be = |one: &Floating<'_>| {
            !one.is_used && one.content.is_some() && one.fits(self.seen_at, index.saturating_sub(1))
        };
        if self.state.is_some() || self.floating.iter().any(could_be) {
            Ok(())
        } else {
            Err(self.wrong_state(seen))
        }
    }

    fn wrong_state(&self, seen: &Operation) -> Contradiction {
        Contradiction::WrongState {
            seen: boxed(seen),
            state: self.state,
            since: self.seen_at,
        }
    }
}

fn check_register(operations: &[Placed<'_>]) -> Result<(), Contradiction> {
    let mut register = Register {
        state: None,
        seen_at: 0,
        floating: operations.iter().filter_map(floating).collect(),
        gaps: Vec::new(),
    };
    let mut fixed: Vec<_> = operations
        .iter()
        .filter_map(|placed| match placed.operation.position {
            Position::At(index) => Some((index, placed.operation)),
            Position::UpTo(_) | Position::Unknown => None,
        })
        .collect();
    fixed.sort_by_key(|(index, operation)| (*index, !operation.effect.is_command(), operation.called));
    for (index, operation) in fixed {
        match operation.effect {
            Effect::Wrote(value) => register.change(Some(value), index),
            Effect::Deleted => {
                register.observe_value(index, operation)?;
                register.change(None, index);
            }
            Effect::FoundNothing => {
                register.observe(None, index.saturating_sub(1), operation)?;
                register.seen_at = index;
            }
            Effect::Read(seen) | Effect::ReadLocal(seen) => register.observe(seen, index, operation)?,
            Effect::MayHaveWritten(_) | Effect::MayHaveDeleted => {}
        }
    }
    register.open_gap(u64::MAX, false);
    let mut unseen = register
        .floating
        .iter()
        .filter(|one| !one.is_used && one.operation.effect.has_response());
    match unseen.find(|one| !register.could_hide(one)) {
        Some(one) => Err(Contradiction::LostWrite(boxed(one.operation))),
        None => Ok(()),
    }
}

fn floating<'a>(placed: &Placed<'a>) -> Option<Floating<'a>> {
    let Placed { operation, after } = *placed;
    let up_to = match operation.position {
        Position::At(_) => return None,
        Position::UpTo(index) => index,
        Position::Unknown => u64::MAX,
    };
    let content = match operation.effect {
        Effect::Wrote(value) | Effect::MayHaveWritten(value) => Some(value),
        Effect::Deleted | Effect::MayHaveDeleted => None,
        Effect::FoundNothing | Effect::Read(_) | Effect::ReadLocal(_) => return None,
    };
    Some(Floating {
        operation,
        content,
        after,
        up_to,
        is_used: false,
    })
}
