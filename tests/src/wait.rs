//! Polling until a condition holds.

use std::time::Duration;

use tokio::time::Instant;

/// Maximum time to wait, generous enough for a busy machine.
const TIMEOUT: Duration = Duration::from_secs(60);

/// The polling interval grows between these, so that long waits leave the processor to other tests.
const FIRST_INTERVAL: Duration = Duration::from_millis(20);
const LAST_INTERVAL: Duration = Duration::from_millis(200);

/// Polls until `condition` returns a value.
///
/// # Panics
/// With `reason` after a minute.
pub async fn until<T>(reason: &str, mut condition: impl AsyncFnMut() -> Option<T>) -> T {
    until_ok(reason, async || {
        condition().await.ok_or("the condition does not hold")
    })
    .await
}

/// Polls until `condition` returns `Ok`.
///
/// # Panics
/// With `reason` and the last error after a minute.
#[allow(clippy::panic, reason = "a timeout fails the test")]
pub async fn until_ok<T, E: std::fmt::Display>(
    reason: &str,
    mut condition: impl AsyncFnMut() -> Result<T, E>,
) -> T {
    let began = Instant::now();
    loop {
        match condition().await {
            Ok(value) => return value,
            Err(error) if began.elapsed() > TIMEOUT => {
                panic!("timed out after a minute: {reason}; last result: {error}")
            }
            Err(_) => tokio::time::sleep((began.elapsed() / 8).clamp(FIRST_INTERVAL, LAST_INTERVAL)).await,
        }
    }
}
