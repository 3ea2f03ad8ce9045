//! Delays between the attempts of an interrupted watch, and detection of repeated problems.

use std::time::Duration;

const INITIAL_PAUSE: Duration = Duration::from_millis(200);
const MAX_PAUSE: Duration = Duration::from_secs(5);

/// Exponential backoff after consecutive attempts without progress.
#[derive(Debug, Default)]
pub(super) struct Backoff {
    last: Option<FailedAttempt>,
}

#[derive(Debug)]
struct FailedAttempt {
    problem: String,
    pause: Duration,
}

impl Backoff {
    /// Records a failed attempt. Returns the pause before the next one, and true if the problem differs from the
    /// previous one.
    pub(super) fn record_failure(&mut self, problem: &str) -> (Duration, bool) {
        let pause = self
            .last
            .as_ref()
            .map_or(INITIAL_PAUSE, |last| (last.pause * 2).min(MAX_PAUSE));
        let is_new_problem = self.last.as_ref().is_none_or(|last| last.problem != problem);
        self.last = Some(FailedAttempt {
            problem: problem.to_owned(),
            pause,
        });
        (pause, is_new_problem)
    }
}

#[cfg(test)]
mod tests {
    use super::Backoff;

    #[test]
    fn pauses_double_and_only_changed_problems_are_new() {
        let mut backoff = Backoff::default();
        let problems = ["a", "a", "b", "b", "a", "a", "a"];
        let (pauses, are_new): (Vec<u128>, Vec<bool>) = problems
            .iter()
            .map(|problem| backoff.record_failure(problem))
            .map(|(pause, is_new_problem)| (pause.as_millis(), is_new_problem))
            .unzip();
        assert_eq!(pauses, [200, 400, 800, 1_600, 3_200, 5_000, 5_000]);
        assert_eq!(are_new, [true, false, true, false, true, false, false]);
    }
}
