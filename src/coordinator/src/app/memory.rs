//! The memory limit of the process: the shares of its parts, and measurements of how near it is.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use tokio_util::sync::CancellationToken;
use zephyrfs_service::Service;

/// Without a limit, the shares are those of the limit in our manifests.
const ASSUMED_LIMIT: u64 = 512 << 20;

/// Smaller caches and jobs would be too slow to be of use.
const MIN_SHARE: usize = 8 << 20;

/// More would only let requests wait longer.
const MAX_BODY_MEMORY: usize = 1 << 30;
const MAX_COMMAND_MEMORY: usize = 64 << 20;

/// Percentage of the limit above which a warning is logged.
const WARN_PERCENT: u64 = 80;

/// Interval between measurements for the service. Writes can take ten megabytes in this time.
const PRESSURE_INTERVAL: Duration = Duration::from_millis(200);

/// Number of measurements after which the limit is read again. A container can be resized while it runs.
const MEASUREMENTS_PER_LIMIT: u32 = 25;

/// Returns `configured`, or the limit of the control group if that is 0, in bytes.
fn limit(configured: u64) -> Option<u64> {
    if configured > 0 {
        Some(configured)
    } else {
        group_limit()
    }
}

/// The parts of the budget.
#[derive(Debug, Clone, Copy)]
enum Part {
    /// Requests and responses of both APIs, with the reserve for heartbeats.
    Bodies,
    Commands,
    /// The page cache, and the filter of ids, which takes half as much.
    Cache,
    Repair,
    Nodes,
}

/// The limit has this many units. Those that no part gets are for the program and its buffers of fixed size.
const UNITS: u64 = 64;

fn share(configured: u64, part: Part) -> usize {
    let units = match part {
        Part::Bodies => 10,
        Part::Commands => 4,
        Part::Cache | Part::Repair => 12,
        Part::Nodes => 16,
    };
    usize::try_from(limit(configured).unwrap_or(ASSUMED_LIMIT) / UNITS * units).unwrap_or(usize::MAX)
}

/// Returns the memory for bodies without its reserve. The largest request has `max_body` bytes.
pub(super) fn for_bodies(configured: u64, max_body: usize) -> usize {
    (share(configured, Part::Bodies) / 5 * 4)
        .min(MAX_BODY_MEMORY)
        .max(max_body.saturating_mul(4))
}

/// Returns the memory for commands that wait for the Raft log.
pub(super) fn for_commands(configured: u64, max_body: usize) -> usize {
    share(configured, Part::Commands)
        .max(max_body.saturating_mul(8))
        .clamp(MAX_COMMAND_MEMORY / 2, MAX_COMMAND_MEMORY)
}

/// Returns the memory for the page cache of the embedded engine.
pub(super) fn for_cache(configured: u64) -> usize {
    (share(configured, Part::Cache) / 3 * 2).max(MIN_SHARE)
}

/// Returns the memory in which repair tracks chunks that are not healthy.
pub(super) fn for_repair(configured: u64) -> usize {
    share(configured, Part::Repair).max(MIN_SHARE)
}

/// Returns the memory for the records of storage nodes. Refusals last until the limit is raised, so there is no budget without
/// a limit. A low limit does not shrink it, because that may be meant only for the warning.
pub(super) fn for_nodes(configured: u64) -> Option<usize> {
    limit(configured).map(|limit| share(limit.max(ASSUMED_LIMIT), Part::Nodes))
}

/// Checks the memory usage every `interval` until `stop` is cancelled. Operators search for the text of the warning, so it must not change.
pub(super) async fn watch(configured: u64, interval: Duration, stop: CancellationToken) {
    let Some(limit) = limit(configured) else { return };
    let mut ticks = tokio::time::interval(interval);
    let mut warned = false;
    while stop.run_until_cancelled(ticks.tick()).await.is_some() {
        let Some(used) = memory_figure("VmRSS:") else {
            return;
        };
        let is_high = used.saturating_mul(100) > limit.saturating_mul(WARN_PERCENT);
        if is_high && !warned {
            tracing::warn!(used, limit, "High memory usage: above 80 % of the limit");
        }
        warned = is_high;
    }
}

/// Keeps telling the service how much of its limit the process uses.
pub(super) async fn report_pressure(configured: u64, service: Arc<Service>) {
    // A low setting may be meant only for the warning.
    let configured = (configured > 0).then(|| configured.max(ASSUMED_LIMIT));
    loop {
        let limit = configured.into_iter().chain(group_limit()).min();
        for _ in 0..MEASUREMENTS_PER_LIMIT {
            // The kernel reclaims the pages of files before it ends a process.
            let used = limit.and_then(|_| memory_figure("RssAnon:"));
            service.record_memory(used.unwrap_or(0), limit.unwrap_or(u64::MAX));
            tokio::time::sleep(PRESSURE_INTERVAL).await;
        }
    }
}

/// Returns the lowest limit of the control groups of this process and their parents.
fn group_limit() -> Option<u64> {
    let groups = std::fs::read_to_string("/proc/self/cgroup").ok()?;
    let limits =
        limit_files(&groups).filter_map(|file| std::fs::read_to_string(file).ok()?.trim().parse().ok());
    // Without a limit, cgroup v1 reports a number that is larger than any memory.
    limits.filter(|limit| *limit < 1 << 60).min()
}

/// Returns the files that may have a limit, in cgroup v2 and v1. A container sees its own group as the root.
fn limit_files(groups: &str) -> impl Iterator<Item = PathBuf> {
    let hierarchies = groups
        .lines()
        .filter_map(|line| match line.split_once(':')?.1.split_once(":/")? {
            ("", group) => Some(("/sys/fs/cgroup", group, "memory.max")),
            ("memory", group) => Some(("/sys/fs/cgroup/memory", group, "memory.limit_in_bytes")),
            _ => None,
        });
    hierarchies.flat_map(|(root, group, file)| {
        Path::new(group)
            .ancestors()
            .map(move |group| Path::new(root).join(group).join(file))
    })
}

/// Returns a figure of this process in bytes; `None` on other systems than Linux.
fn memory_figure(label: &str) -> Option<u64> {
    // Unlike `statm`, this needs no page size, whose lookup crashes under valgrind.
    let status = std::fs::read_to_string("/proc/self/status").ok()?;
    let line = status.lines().find_map(|line| line.strip_prefix(label))?;
    Some(line.split_whitespace().next()?.parse::<u64>().ok()? << 10)
}

#[cfg(test)]
mod tests {
    use super::{for_bodies, for_cache, for_commands, for_nodes, for_repair, limit_files};

    #[test]
    fn limits_of_own_and_parent_groups_are_read() {
        let files: Vec<_> = limit_files("5:cpu:/other\n4:memory:/\n0::/system.slice/a:b.service\n").collect();
        let expected = [
            "/sys/fs/cgroup/memory/memory.limit_in_bytes",
            "/sys/fs/cgroup/system.slice/a:b.service/memory.max",
            "/sys/fs/cgroup/system.slice/memory.max",
            "/sys/fs/cgroup/memory.max",
        ];
        assert_eq!(files, expected.map(std::path::Path::new));
    }

    #[test]
    fn shares_follow_the_limit() {
        for (limit, expected) in [
            (1, [16, 8, 8, 128]),
            (512, [64, 64, 96, 128]),
            (16_384, [1_024, 2_048, 3_072, 4_096]),
        ] {
            let limit = limit << 20;
            let shares = [
                for_bodies(limit, 4 << 20),
                for_cache(limit),
                for_repair(limit),
                for_nodes(limit).unwrap(),
            ];
            assert_eq!(shares.map(|bytes| bytes >> 20), expected);
        }
    }

    #[test]
    fn all_shares_together_leave_room_for_the_program() {
        for limit in [512 << 20, 700_000_001, 1 << 30, 64 << 30] {
            let bodies = zephyrfs_api::BodyMemory::new(for_bodies(limit, 4 << 20)).with_reserve();
            let sum = bodies
                + for_commands(limit, 4 << 20)
                + for_cache(limit) / 2 * 3
                + for_repair(limit)
                + for_nodes(limit).unwrap();
            assert!(sum as u64 + (80 << 20) <= limit, "{sum} of {limit}");
        }
    }
}
