//! Waits for busy storage nodes, when no other node can do their work. The writer and the reader share it.

use std::time::Duration;

use rand::RngExt as _;
use tokio::time::{Instant, sleep};
use zephyrfs_api_client::{Cause, ClientError};
use zephyrfs_runtime::duration;

use super::files::Files;
use super::suspects::NodeFailure;

const FIRST_PAUSE: Duration = Duration::from_millis(100);
const MAX_PAUSE: Duration = Duration::from_secs(4);

/// The pauses of one upload or one chunk, since its last progress.
#[derive(Debug, Default)]
pub(crate) struct Backoff {
    /// Start of the first pause.
    began: Option<Instant>,
    pauses: u32,
}

impl Backoff {
    /// Waits until one of the busy nodes among `failures` may be asked again.
    ///
    /// # Errors
    /// `Unavailable` if that is not within the timeout.
    pub(crate) async fn wait(&mut self, files: &Files, failures: &[NodeFailure]) -> Result<(), ClientError> {
        let now = Instant::now();
        let began = *self.began.get_or_insert(now);
        let busy = failures.iter().filter_map(|failure| failure.busy);
        // The time for which other files have waited counts too. Otherwise each file of a folder would take a whole timeout.
        let busy_since = busy.clone().map(|busy| busy.since).max().unwrap_or(began);
        let remaining = files.timeout.saturating_sub(now - began.min(busy_since));
        let requested = busy.map(|busy| busy.until - now).min().unwrap_or_default();
        if remaining.is_zero() || requested > remaining {
            let timeout = duration::with_spaces(files.timeout);
            let reasons: Vec<_> = failures.iter().map(|failure| failure.reason.as_str()).collect();
            let attempts = format!(
                "the storage nodes are busy for longer than the timeout of {timeout} ({})",
                reasons.join("; ")
            );
            return Err(ClientError::Unavailable {
                attempts,
                cause: Some(Cause::NodesBusy),
            });
        }

        let longest = FIRST_PAUSE.saturating_mul(2_u32.saturating_pow(self.pauses));
        let longest = longest.min(MAX_PAUSE);
        // Clients that were refused together must not return together.
        let pause = files.random.draw(|rng| rng.random_range(longest / 2..=longest));
        self.pauses += 1;
        sleep(pause.max(requested).min(remaining)).await;
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use reqwest::header::{HeaderMap, RETRY_AFTER};
    use std::time::Duration;

    use tokio::time::Instant;
    use zephyrfs_api_client::{Client, ClientFiles, NodeClient, NodeError, StatusCode};

    use super::{Backoff, Files, MAX_PAUSE};
    use crate::transfer::suspects::Suspects;

    /// Returns the pauses of a transfer whose only node is always busy, and may ask for a pause of some seconds.
    async fn pauses(suspects: &Suspects, retry_after: Option<u16>) -> Vec<Duration> {
        let client = Client::new("http://unused.invalid".parse().unwrap(), "test");
        let nodes = NodeClient::new("test", &ClientFiles::default(), None).unwrap();
        let files = Files::new(Arc::new(client), nodes);
        let headers: HeaderMap = retry_after
            .map(|seconds| (RETRY_AFTER, seconds.into()))
            .into_iter()
            .collect();
        let error = NodeError::of_response("node", StatusCode::SERVICE_UNAVAILABLE, "busy", &headers);
        let mut backoff = Backoff::default();
        let mut pauses = Vec::new();
        loop {
            let began = Instant::now();
            let failure = suspects.blame_for("node", &error);
            if backoff.wait(&files, &[failure]).await.is_err() {
                return pauses;
            }
            pauses.push(began.elapsed());
        }
    }

    #[tokio::test(start_paused = true)]
    async fn pauses_grow_and_all_files_of_a_call_share_the_timeout() {
        let suspects = Suspects::default();
        let first = pauses(&suspects, None).await;
        assert!(first[..6].is_sorted() && first[5] > first[0] * 10, "{first:?}");
        assert!(first.iter().all(|pause| *pause <= MAX_PAUSE), "{first:?}");
        assert_eq!(first.iter().sum::<Duration>().as_secs(), 60);
        assert!(pauses(&suspects, None).await.is_empty());

        suspects.clear("node");
        let after_success = pauses(&suspects, None).await;
        assert_eq!(after_success.iter().sum::<Duration>().as_secs(), 60);
    }

    #[tokio::test(start_paused = true)]
    async fn retry_after_is_awaited_only_within_the_timeout() {
        let within = pauses(&Suspects::default(), Some(25)).await;
        assert_eq!(within, [Duration::from_secs(25); 2]);
        assert!(pauses(&Suspects::default(), Some(61)).await.is_empty());
    }
}
