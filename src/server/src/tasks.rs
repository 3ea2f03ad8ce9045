//! Background tasks that stop together.

use futures::FutureExt as _;
use tokio::task::JoinHandle;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;
use zephyrfs_runtime::panics;

/// A group of tasks. Dropping it does not stop them.
#[derive(Debug, Default)]
pub struct Tasks {
    stop: CancellationToken,
    tracker: TaskTracker,
}

impl Tasks {
    /// Returns the token that [`Self::stop`] cancels.
    pub fn stop_token(&self) -> CancellationToken {
        self.stop.clone()
    }

    /// Starts a task that the program cannot do without: its panic aborts the process.
    pub fn spawn<T: Send + 'static>(&self, task: impl Future<Output = T> + Send + 'static) -> JoinHandle<T> {
        // With one type for all tasks, tokio's task code is compiled once.
        self.tracker.spawn(task.boxed())
    }

    /// Starts a job that restarts after a panic, each time with a clone of `start`. The job is dropped when the group stops.
    pub fn supervise<F>(&self, job: &'static str, start: impl FnOnce() -> F + Clone + Send + 'static)
    where
        F: Future<Output = ()> + Send + 'static,
    {
        let supervised = panics::supervise(job, move || start.clone()());
        let stop = self.stop_token();
        self.spawn(async move {
            stop.run_until_cancelled(supervised).await;
        });
    }

    /// Like [`Self::supervise`], for a job that must finish its work. It gets the [token](Self::stop_token), and ends by itself.
    pub fn supervise_to_end<F>(
        &self,
        job: &'static str,
        start: impl FnOnce(CancellationToken) -> F + Clone + Send + 'static,
    ) where
        F: Future<Output = ()> + Send + 'static,
    {
        let stop = self.stop_token();
        self.spawn(panics::supervise(job, move || start.clone()(stop.clone())));
    }

    /// Asks the tasks to stop.
    pub fn stop(&self) {
        self.stop.cancel();
    }

    /// Waits until all tasks have ended.
    pub async fn ended(&self) {
        self.tracker.close();
        self.tracker.wait().await;
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use tokio::sync::watch;

    use super::Tasks;

    #[tokio::test(start_paused = true)]
    async fn job_restarts_after_a_panic_and_is_dropped_at_the_stop() {
        let tasks = Tasks::default();
        let (counter, mut starts) = watch::channel(0);
        tasks.supervise("test", move || async move {
            counter.send_modify(|starts| *starts += 1);
            let is_first = *counter.borrow() == 1;
            assert!(!is_first, "on purpose");
            std::future::pending().await
        });
        starts.wait_for(|starts| *starts == 2).await.unwrap();

        tasks.stop();
        tasks.ended().await;
        assert!(starts.changed().await.is_err());
    }

    #[tokio::test(start_paused = true)]
    async fn group_waits_for_a_job_that_finishes_after_the_stop() {
        let tasks = Tasks::default();
        let (finished, has_finished) = watch::channel(false);
        tasks.supervise_to_end("test", move |stop| async move {
            stop.cancelled().await;
            tokio::time::sleep(Duration::from_secs(1)).await;
            finished.send_replace(true);
        });

        tasks.stop();
        tasks.ended().await;
        assert!(*has_finished.borrow());
    }
}
