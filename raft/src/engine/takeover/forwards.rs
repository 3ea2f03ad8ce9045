//! Tracking of forwarded commands, to notice a leader that does not answer.

use std::time::Duration;

use openraft::Instant;
use parking_lot::{Mutex, MutexGuard};

/// Commands that were forwarded to the leader and are not answered.
#[derive(Debug)]
pub(in crate::engine) struct PendingForwards<I>(Mutex<State<I>>);

#[derive(Debug)]
struct State<I> {
    count: usize,
    /// Time of the last answer, or of the first command after an idle period.
    since: Option<I>,
}

impl<I> Default for PendingForwards<I> {
    fn default() -> Self {
        Self(Mutex::new(State {
            count: 0,
            since: None,
        }))
    }
}

/// Counts one command as pending until dropped.
pub(in crate::engine) struct PendingForward<'a, I: Instant>(&'a PendingForwards<I>);

impl<I: Instant> PendingForwards<I> {
    pub(in crate::engine) fn add(&self) -> PendingForward<'_, I> {
        let mut state = self.lock();
        state.count += 1;
        state.since.get_or_insert_with(I::now);
        PendingForward(self)
    }

    /// Measures from now on, because the leader has a reason not to answer yet.
    pub(super) fn restart(&self) {
        if let Some(since) = &mut self.lock().since {
            *since = I::now();
        }
    }

    /// Returns how long the leader has not answered any pending command; zero if there is none.
    pub(super) fn unanswered_for(&self) -> Duration {
        self.lock().since.map_or(Duration::ZERO, |since| since.elapsed())
    }

    fn lock(&self) -> MutexGuard<'_, State<I>> {
        self.0.lock()
    }
}

impl<I: Instant> PendingForward<'_, I> {
    pub(in crate::engine) fn answered(&self) {
        self.0.lock().since = Some(I::now());
    }
}

impl<I: Instant> Drop for PendingForward<'_, I> {
    fn drop(&mut self) {
        let mut state = self.0.lock();
        state.count -= 1;
        if state.count == 0 {
            state.since = None;
        }
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use crate::tests::runtime::{SimInstant, SimRuntime};
    use openraft::type_config::AsyncRuntime;

    use super::PendingForwards;

    const STEP: Duration = Duration::from_millis(10);

    #[test]
    fn any_answer_shows_that_the_leader_works() {
        SimRuntime::with_seed(1).block_on(async {
            let forwards = PendingForwards::<SimInstant>::default();
            assert_eq!(forwards.unanswered_for(), Duration::ZERO);
            let (first, second) = (forwards.add(), forwards.add());
            SimRuntime::sleep(STEP).await;
            assert_eq!(forwards.unanswered_for(), STEP);
            first.answered();
            drop(first);
            assert_eq!(forwards.unanswered_for(), Duration::ZERO);
            SimRuntime::sleep(STEP).await;
            assert_eq!(
                forwards.unanswered_for(),
                STEP,
                "the second command is still pending"
            );
            forwards.restart();
            assert_eq!(forwards.unanswered_for(), Duration::ZERO);
            drop(second);
            assert_eq!(forwards.unanswered_for(), Duration::ZERO);
        });
    }
}
