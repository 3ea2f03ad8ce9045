//! Records operations while clients run them. All clients share one clock, so "before" is well defined.

use std::fmt;
use std::sync::Arc;
use std::time::{Duration, Instant};

use parking_lot::Mutex;

use super::{Effect, Position};

/// One operation of one client on one register.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Operation {
    /// Name of the register.
    pub key: String,
    /// Name of the client, to help diagnose a failure.
    pub client: String,
    /// Effect or value read.
    pub effect: Effect,
    /// Log position at which it took effect.
    pub position: Position,
    /// Time of the request, since the start of the history.
    pub called: Duration,
    /// Time of the response or timeout, since the start of the history.
    pub returned: Duration,
}

impl Operation {
    /// Returns true if this operation completed before the other one started.
    pub(super) fn is_before(&self, other: &Self) -> bool {
        self.effect.has_response() && self.returned < other.called
    }
}

impl fmt::Display for Operation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self {
            key,
            client,
            effect,
            position,
            called,
            returned,
        } = self;
        write!(
            f,
            "{:>12.6} to {:>12.6} s  {key}  {client}  {effect:?}  {position:?}",
            called.as_secs_f64(),
            returned.as_secs_f64()
        )
    }
}

/// Start time of an operation.
#[derive(Debug, Clone, Copy)]
pub struct StartTime(Duration);

/// Records a history. Clones write to the same history.
#[derive(Debug, Clone)]
pub struct Recorder {
    began: Instant,
    operations: Arc<Mutex<Vec<Operation>>>,
}

impl Recorder {
    /// Starts an empty history.
    pub fn begin() -> Self {
        Self {
            began: Instant::now(),
            operations: Arc::default(),
        }
    }

    /// Returns the start time of an operation. Call this right before sending it.
    pub fn start(&self) -> StartTime {
        StartTime(self.began.elapsed())
    }

    /// Records an operation. Call this right after the response or timeout. Do not record operations that certainly had
    /// no effect: if one has an effect after all, a read that sees it has no explanation.
    pub fn end(&self, key: &str, client: &str, started: StartTime, effect: Effect, position: Position) {
        let operation = Operation {
            key: key.to_owned(),
            client: client.to_owned(),
            effect,
            position,
            called: started.0,
            returned: self.began.elapsed(),
        };
        self.operations.lock().push(operation);
    }

    /// Returns the operations so far.
    pub fn operations(&self) -> Vec<Operation> {
        self.operations.lock().clone()
    }
}
