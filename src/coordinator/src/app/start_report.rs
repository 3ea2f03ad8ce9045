//! Tells systemd when this replica is ready, so that the next one can be restarted after `systemctl restart` returns.

use std::time::Duration;

use tokio_util::sync::CancellationToken;
use zephyrfs_api::health::HealthChecks;

const CHECK_INTERVAL: Duration = Duration::from_millis(50);

/// A replica that waits for others counts as started after this time. Otherwise the first of three could not be started.
const MAX_WAIT: Duration = Duration::from_secs(30);

/// Waits until the replica is ready, and reports it. Ends early if `stop` is cancelled.
pub(super) async fn report_start(checks: HealthChecks, stop: CancellationToken) {
    let ready = async {
        while !checks.ready().is_healthy() {
            tokio::time::sleep(CHECK_INTERVAL).await;
        }
    };
    let waited = stop
        .run_until_cancelled(tokio::time::timeout(MAX_WAIT, ready))
        .await;
    if waited.is_some() {
        zephyrfs_server::report_started();
    }
}

#[cfg(test)]
mod tests {
    use tokio::time::Instant;
    use tokio_util::sync::CancellationToken;

    use super::{MAX_WAIT, report_start};
    use zephyrfs_api::health::{HealthChecks, Lifecycle, Watchdog};

    #[tokio::test(start_paused = true)]
    async fn replica_that_waits_for_others_counts_as_started_after_some_time() {
        let checks = HealthChecks::new(Lifecycle::starting(&["peers"]), Watchdog::begin());
        let began = Instant::now();
        report_start(checks, CancellationToken::new()).await;
        assert!((MAX_WAIT..MAX_WAIT * 2).contains(&began.elapsed()));
    }
}
