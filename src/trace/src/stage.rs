//! Stages of requests, and the time spent in them.

use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

/// What a request waits for. `docs/operations/alerts.md` explains the names.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Stage {
    /// The client sends the request body.
    RequestBody,
    /// The token of the client is checked.
    Authentication,
    /// There is no leader that can accept a write or confirm a read.
    LeaderWait,
    /// A write was sent to the leader. Without the stages that the leader reports.
    Forwarding,
    /// The leader has accepted a write, but is busy with other work.
    Queue,
    /// The leader writes to its log and syncs it.
    LogSync,
    /// The log of the leader is synced, but a majority of the replicas has not acknowledged the write.
    Replication,
    /// The write is committed, but not applied to the state.
    Apply,
    /// The leader makes sure that a read includes all earlier writes.
    ReadConfirmation,
    /// This replica applies earlier writes that a read must include.
    CatchUp,
    /// Rows are read from the state.
    Reading,
    /// No database connection is free.
    DatabaseQueue,
    /// The database executes statements.
    Database,
    /// The write conflicted with another one and is repeated after a delay.
    DatabaseRetry,
}

impl Stage {
    /// All stages, in the order of their numbers.
    pub const ALL: [Self; 14] = [
        Self::RequestBody,
        Self::Authentication,
        Self::LeaderWait,
        Self::Forwarding,
        Self::Queue,
        Self::LogSync,
        Self::Replication,
        Self::Apply,
        Self::ReadConfirmation,
        Self::CatchUp,
        Self::Reading,
        Self::DatabaseQueue,
        Self::Database,
        Self::DatabaseRetry,
    ];

    /// Returns the name for logs.
    pub const fn name(self) -> &'static str {
        match self {
            Self::RequestBody => "request_body",
            Self::Authentication => "authentication",
            Self::LeaderWait => "leader_wait",
            Self::Forwarding => "forwarding",
            Self::Queue => "queue",
            Self::LogSync => "log_sync",
            Self::Replication => "replication",
            Self::Apply => "apply",
            Self::ReadConfirmation => "read_confirmation",
            Self::CatchUp => "catch_up",
            Self::Reading => "reading",
            Self::DatabaseQueue => "database_queue",
            Self::Database => "database",
            Self::DatabaseRetry => "database_retry",
        }
    }
}

/// Time spent in each stage.
#[derive(Debug, Default)]
pub struct StageTimes([AtomicU64; Stage::ALL.len()]);

impl StageTimes {
    /// Adds time to a stage.
    pub fn add(&self, stage: Stage, time: Duration) {
        let micros = u64::try_from(time.as_micros()).unwrap_or(u64::MAX);
        self.0[stage as usize].fetch_add(micros, Ordering::Relaxed);
    }

    /// Returns the time spent in a stage.
    pub fn get(&self, stage: Stage) -> Duration {
        Duration::from_micros(self.0[stage as usize].load(Ordering::Relaxed))
    }

    /// Returns the time spent in all stages.
    pub fn total(&self) -> Duration {
        Stage::ALL.iter().map(|stage| self.get(*stage)).sum()
    }

    /// Returns the stage that took most of a request of this duration. `None` if most of the time was not measured.
    pub fn slowest(&self, duration: Duration) -> Option<Stage> {
        let slowest = Stage::ALL.into_iter().max_by_key(|stage| self.get(*stage))?;
        let unmeasured = duration.saturating_sub(self.total());
        (self.get(slowest) > unmeasured).then_some(slowest)
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::{Stage, StageTimes};

    #[test]
    fn numbers_are_positions() {
        for (position, stage) in Stage::ALL.into_iter().enumerate() {
            assert_eq!(stage as usize, position);
        }
    }

    #[test]
    fn slowest_stage_is_unknown_if_most_of_the_time_was_not_measured() {
        let ms = Duration::from_millis;
        let times = StageTimes::default();
        assert_eq!(times.slowest(ms(1)), None);
        times.add(Stage::LogSync, ms(300));
        times.add(Stage::LogSync, ms(300));
        times.add(Stage::Apply, ms(500));
        assert_eq!(times.total(), ms(1_100));
        assert_eq!(times.slowest(ms(1_200)), Some(Stage::LogSync));
        assert_eq!(times.slowest(ms(1_701)), None);
        // Several files of one request are registered at the same time.
        assert_eq!(times.slowest(ms(700)), Some(Stage::LogSync));
    }
}
