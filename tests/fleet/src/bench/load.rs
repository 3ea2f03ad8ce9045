//! Closed loop: each client sends its next request after the response to the previous one.
//!
//! Operations count if they end within the measurement window, whenever they began: otherwise slow ones would be undercounted.

use std::future::Future;
use std::time::Duration;

use tokio::task::{JoinError, JoinSet};
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

use crate::cli::bench::WindowArgs;
use crate::client::error::CallError;
use crate::measure::errors::ErrorTable;
use crate::measure::latency::Latencies;

/// Pause of a client after an error, to avoid overloading an unavailable coordinator.
const PAUSE_AFTER_ERROR: Duration = Duration::from_millis(50);

/// A client that generates load.
pub trait LoadClient: Send + 'static {
    /// Sends one request and waits for its response.
    fn call(&mut self) -> impl Future<Output = Result<(), CallError>> + Send;
}

/// Measurements of one or more clients.
#[derive(Clone, Debug, Default)]
pub struct Tally {
    /// Latencies of successful operations.
    pub latencies: Latencies,
    /// Errors of failed operations.
    pub errors: ErrorTable,
    /// Length of the measurement.
    pub measured: Duration,
}

#[derive(Clone, Copy)]
struct Window {
    from: Instant,
    to: Instant,
}

/// Runs the clients during warm-up and measurement. `stop` ends the measurement early.
///
/// # Errors
/// Fails if a client panicked.
pub async fn closed_loop<C: LoadClient>(
    clients: Vec<C>,
    window: WindowArgs,
    stop: &CancellationToken,
) -> Result<Tally, JoinError> {
    let from = Instant::now() + window.warm_up;
    let to = from + window.duration;
    let mut running = JoinSet::new();
    for client in clients {
        running.spawn(drive(client, Window { from, to }, stop.clone()));
    }
    let mut total = Tally::default();
    while let Some(tally) = running.join_next().await {
        let Tally {
            latencies,
            errors,
            measured,
        } = tally?;
        total.latencies.merge(&latencies);
        total.errors.merge(&errors);
        total.measured = total.measured.max(measured);
    }
    Ok(total)
}

async fn drive<C: LoadClient>(mut client: C, window: Window, stop: CancellationToken) -> Tally {
    let mut tally = Tally::default();
    while !stop.is_cancelled() {
        let begin = Instant::now();
        if begin >= window.to {
            break;
        }
        let result = client.call().await;
        let end = Instant::now();
        let counts = window.from < end && end <= window.to;
        match result {
            Ok(()) if counts => tally.latencies.record(end - begin),
            Ok(()) => {}
            Err(error) => {
                if counts {
                    tally
                        .errors
                        .record(error.operation(), error.kind(), &error.to_string());
                }
                tokio::time::sleep(PAUSE_AFTER_ERROR).await;
            }
        }
    }
    tally.measured = Instant::now()
        .min(window.to)
        .saturating_duration_since(window.from);
    tally
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use tokio_util::sync::CancellationToken;

    use super::{LoadClient, closed_loop};
    use crate::cli::bench::WindowArgs;
    use crate::client::error::CallError;
    use crate::operation::Operation;

    /// Each call takes 10 ms of the paused clock; every tenth call fails.
    struct Metronome {
        calls: u64,
    }

    impl LoadClient for Metronome {
        async fn call(&mut self) -> Result<(), CallError> {
            tokio::time::sleep(Duration::from_millis(10)).await;
            self.calls += 1;
            if self.calls.is_multiple_of(10) {
                let message = "tenth".to_owned();
                return Err(CallError::Refused {
                    operation: Operation::RegisterFile,
                    message,
                });
            }
            Ok(())
        }
    }

    fn clients() -> Vec<Metronome> {
        vec![Metronome { calls: 0 }, Metronome { calls: 0 }]
    }

    #[tokio::test(start_paused = true)]
    async fn only_operations_within_the_window_are_counted() {
        // A cycle has ten calls of 10 ms and a pause of 50 ms. The first cycle is the warm-up; the next four are
        // measured.
        let window = WindowArgs {
            warm_up: Duration::from_millis(150),
            duration: Duration::from_millis(600),
        };
        let tally = closed_loop(clients(), window, &CancellationToken::new())
            .await
            .unwrap();
        assert_eq!(tally.measured, window.duration);
        assert_eq!(tally.latencies.summary().count, 2 * 4 * 9);
        assert_eq!(tally.errors.total(), 2 * 4);
    }

    #[tokio::test(start_paused = true)]
    async fn stopped_bench_reports_the_operations_so_far() {
        let stop = CancellationToken::new();
        let window = WindowArgs {
            warm_up: Duration::ZERO,
            duration: Duration::from_secs(3600),
        };
        let stopper = async {
            tokio::time::sleep(Duration::from_millis(45)).await;
            stop.cancel();
        };
        let (tally, ()) = tokio::join!(closed_loop(clients(), window, &stop), stopper);
        let tally = tally.unwrap();
        assert_eq!(tally.latencies.summary().count, 2 * 5);
        assert_eq!(tally.measured, Duration::from_millis(50));
    }

    #[tokio::test(start_paused = true)]
    async fn operation_that_begins_in_the_warm_up_counts() {
        let window = WindowArgs {
            warm_up: Duration::from_millis(5),
            duration: Duration::from_millis(20),
        };
        let tally = closed_loop(clients(), window, &CancellationToken::new()).await;
        assert_eq!(tally.unwrap().latencies.summary().count, 2 * 2);
    }
}
