//! Lifecycle of the process, updated by `app`.

use std::collections::BTreeMap;
use std::sync::Arc;

use parking_lot::{Mutex, MutexGuard};

/// A phase in the life of the process. Phases only advance.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Phase {
    /// Opens the database and binds the ports.
    Starting,
    /// Serves requests.
    Serving,
    /// Finishes requests in progress. Clients should send new ones to another replica.
    Stopping,
}

impl Phase {
    /// Returns the name of the phase in health reports.
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Starting => "starting",
            Self::Serving => "serving",
            Self::Stopping => "stopping",
        }
    }
}

/// The phase of the process, and the state of its listeners. Clones share one state.
#[derive(Debug, Clone)]
pub struct Lifecycle(Arc<Mutex<State>>);

#[derive(Debug)]
struct State {
    phase: Phase,
    listeners: BTreeMap<&'static str, bool>,
    obstacle: Option<String>,
}

impl Lifecycle {
    /// Creates the state of a starting process. None of its listeners accepts connections yet.
    pub fn starting(listeners: &[&'static str]) -> Self {
        Self(Arc::new(Mutex::new(State {
            phase: Phase::Starting,
            obstacle: None,
            listeners: listeners.iter().map(|name| (*name, false)).collect(),
        })))
    }

    /// Advances to a phase. An earlier phase is ignored.
    pub fn enter(&self, phase: Phase) {
        let mut state = self.state();
        state.phase = state.phase.max(phase);
    }

    /// Returns the current phase.
    pub fn phase(&self) -> Phase {
        self.state().phase
    }

    /// Sets or clears a fault of the configuration that keeps the process from being ready.
    pub fn set_obstacle(&self, obstacle: Option<String>) {
        self.state().obstacle = obstacle;
    }

    /// Returns that fault.
    pub fn obstacle(&self) -> Option<String> {
        self.state().obstacle.clone()
    }

    /// Marks a listener as accepting connections until the returned guard is dropped. The task that serves the listener
    /// holds the guard, so the listener counts as down when the task ends.
    #[must_use = "the listener counts as down once this is dropped"]
    pub fn listener_up(&self, name: &'static str) -> ListenerUp {
        self.state().listeners.insert(name, true);
        ListenerUp {
            lifecycle: self.clone(),
            name,
        }
    }

    /// Returns the listeners that do not accept connections.
    pub(super) fn listeners_down(&self) -> Vec<&'static str> {
        let state = self.state();
        let down = state.listeners.iter().filter(|(_, is_up)| !**is_up);
        down.map(|(name, _)| *name).collect()
    }

    fn state(&self) -> MutexGuard<'_, State> {
        // Every change is a single operation, so the state is consistent even if the lock is poisoned.
        self.0.lock()
    }
}

/// Guard of a listener: it accepts connections until this is dropped.
#[derive(Debug)]
pub struct ListenerUp {
    lifecycle: Lifecycle,
    name: &'static str,
}

impl Drop for ListenerUp {
    fn drop(&mut self) {
        self.lifecycle.state().listeners.insert(self.name, false);
    }
}

#[cfg(test)]
mod tests {
    use super::{Lifecycle, Phase};

    #[test]
    fn phases_only_advance() {
        let lifecycle = Lifecycle::starting(&[]);
        assert_eq!(lifecycle.phase(), Phase::Starting);
        lifecycle.enter(Phase::Stopping);
        lifecycle.enter(Phase::Serving);
        assert_eq!(lifecycle.phase(), Phase::Stopping);
    }

    #[test]
    fn listener_is_down_before_and_after_its_task() {
        let lifecycle = Lifecycle::starting(&["grpc", "rest"]);
        assert_eq!(lifecycle.listeners_down(), ["grpc", "rest"]);
        let up = lifecycle.listener_up("rest");
        assert_eq!(lifecycle.listeners_down(), ["grpc"]);
        drop(up);
        assert_eq!(lifecycle.listeners_down(), ["grpc", "rest"]);
    }
}
