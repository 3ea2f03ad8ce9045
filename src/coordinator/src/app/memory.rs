//! Logs a warning before the memory limit is reached. Operators search for its text, so it must not change.

use std::time::Duration;

use tokio_util::sync::CancellationToken;

/// Percentage of the limit above which a warning is logged.
const WARN_PERCENT: u64 = 80;

/// Files with the memory limit of the control group (cgroup v2 and v1).
const LIMIT_FILES: [&str; 2] = [
    "/sys/fs/cgroup/memory.max",
    "/sys/fs/cgroup/memory/memory.limit_in_bytes",
];

/// Checks the memory usage every `interval` until `stop` is cancelled. The limit is `configured` in bytes, or the limit
/// of the control group, if any, if `configured` is 0.
pub(super) async fn watch(configured: u64, interval: Duration, stop: CancellationToken) {
    let Some(limit) = (if configured > 0 {
        Some(configured)
    } else {
        group_limit()
    }) else {
        return;
    };
    let mut ticks = tokio::time::interval(interval);
    let mut warned = false;
    while stop.run_until_cancelled(ticks.tick()).await.is_some() {
        let Some(used) = resident() else { return };
        let is_high = used.saturating_mul(100) > limit.saturating_mul(WARN_PERCENT);
        if is_high && !warned {
            tracing::warn!(used, limit, "High memory usage: above 80 % of the limit");
        }
        warned = is_high;
    }
}

fn group_limit() -> Option<u64> {
    // Without a limit, cgroup v1 reports a number that is larger than any memory and never causes a warning.
    LIMIT_FILES
        .iter()
        .find_map(|file| std::fs::read_to_string(file).ok()?.trim().parse().ok())
}

#[cfg(not(target_os = "linux"))]
const fn resident() -> Option<u64> {
    None
}

#[cfg(target_os = "linux")]
fn resident() -> Option<u64> {
    let statm = std::fs::read_to_string("/proc/self/statm").ok()?;
    let pages: u64 = statm.split_whitespace().nth(1)?.parse().ok()?;
    Some(pages * rustix::param::page_size() as u64)
}
