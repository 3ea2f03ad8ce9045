//! Latencies and errors of a run, recorded from many tasks concurrently and separated by phase.

use std::time::{Duration, Instant};

use parking_lot::Mutex;

use crate::measure::errors::{ErrorKind, ErrorLine, ErrorTable};
use crate::measure::latency::{Latencies, LatencySummary};
use crate::operation::Operation;

type ByOperation = [Latencies; Operation::ALL.len()];

/// Latencies and errors of all calls.
#[derive(Debug)]
pub struct Recorder {
    /// Latencies of the current phase.
    latencies: [Mutex<Latencies>; Operation::ALL.len()],
    phases: Mutex<Phases>,
    errors: Mutex<ErrorTable>,
}

#[derive(Debug)]
struct Phases {
    current: &'static str,
    since: Instant,
    past: Vec<(Phase, ByOperation)>,
}

/// A phase of a run.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Phase {
    /// Name of the phase.
    pub name: &'static str,
    /// Duration of the phase.
    pub duration: Duration,
}

impl Recorder {
    /// Creates an empty recorder in the given phase.
    #[must_use]
    pub fn new(phase: &'static str) -> Self {
        Recorder {
            latencies: Default::default(),
            phases: Mutex::new(Phases {
                current: phase,
                since: Instant::now(),
                past: Vec::new(),
            }),
            errors: Mutex::default(),
        }
    }

    /// Ends the current phase and starts the next one. Calls belong to the phase in which they complete.
    pub fn start_phase(&self, phase: &'static str) {
        let mut phases = self.phases.lock();
        let ended = self
            .latencies
            .each_ref()
            .map(|latencies| std::mem::take(&mut *latencies.lock()));
        let now = Instant::now();
        let name = std::mem::replace(&mut phases.current, phase);
        let duration = now - std::mem::replace(&mut phases.since, now);
        phases.past.push((Phase { name, duration }, ended));
    }

    /// Returns the percentiles of an operation for each phase, including the current one.
    #[must_use]
    pub fn by_phase(&self, operation: Operation) -> Vec<(Phase, LatencySummary)> {
        let phases = self.phases.lock();
        let past = phases
            .past
            .iter()
            .map(|(phase, latencies)| (*phase, latencies[operation as usize].summary()));
        let current = Phase {
            name: phases.current,
            duration: phases.since.elapsed(),
        };
        let latest = self.latencies[operation as usize].lock().summary();
        past.chain([(current, latest)]).collect()
    }

    /// Records the latency of a call that got a response.
    pub fn record_latency(&self, operation: Operation, latency: Duration) {
        // Operations are declared in the order of `Operation::ALL`, so the discriminant is the index.
        let latencies = &self.latencies[operation as usize];
        latencies.lock().record(latency);
    }

    /// Records a failed call or an invalid response.
    pub fn record_error(&self, operation: Operation, kind: ErrorKind, message: &str) {
        self.errors.lock().record(operation, kind, message);
    }

    /// Returns the percentiles of an operation over all phases.
    #[must_use]
    pub fn latency(&self, operation: Operation) -> LatencySummary {
        let phases = self.phases.lock();
        let mut all = self.latencies[operation as usize].lock().clone();
        for (_, latencies) in &phases.past {
            all.merge(&latencies[operation as usize]);
        }
        all.summary()
    }

    /// Returns the errors, ordered by operation and code.
    #[must_use]
    pub fn errors(&self) -> Vec<ErrorLine> {
        self.errors.lock().lines()
    }

    /// Returns the total number of errors.
    #[must_use]
    pub fn error_count(&self) -> u64 {
        self.errors.lock().total()
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::Recorder;
    use crate::operation::Operation;

    #[test]
    fn each_operation_has_its_own_histogram() {
        let recorder = Recorder::new("all");
        for (place, operation) in Operation::ALL.into_iter().enumerate() {
            assert_eq!(operation as usize, place);
            for _ in 0..=place {
                recorder.record_latency(operation, Duration::from_millis(1));
            }
        }
        for (place, operation) in Operation::ALL.into_iter().enumerate() {
            assert_eq!(recorder.latency(operation).count, place as u64 + 1);
        }
    }

    #[test]
    fn latencies_are_reported_by_phase_and_in_total() {
        let recorder = Recorder::new("first");
        recorder.record_latency(Operation::RegisterFile, Duration::from_millis(1));
        recorder.start_phase("second");
        recorder.record_latency(Operation::RegisterFile, Duration::from_millis(2));
        recorder.record_latency(Operation::RegisterFile, Duration::from_millis(3));
        let phases: Vec<_> = recorder
            .by_phase(Operation::RegisterFile)
            .into_iter()
            .map(|(phase, latency)| (phase.name, latency.count))
            .collect();
        assert_eq!(phases, [("first", 1), ("second", 2)]);
        let all = recorder.latency(Operation::RegisterFile);
        assert_eq!(all.count, 3);
        assert!(all.max_ms >= 3.0, "{all:?}");
    }
}
