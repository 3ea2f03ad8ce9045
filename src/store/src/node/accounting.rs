//! Keeps the month's traffic up to date, and in the file `traffic` on each disk.

use std::time::{Duration, SystemTime, UNIX_EPOCH};

use tokio::sync::Mutex;
use tokio::time::{Instant, sleep, timeout};
use zephyrfs_agent::Storage as _;
use zephyrfs_runtime::panics::supervise;
use zephyrfs_runtime::{Throttle, clock};

use super::{ChunkError, Node};
use crate::disk::{Directory, DiskError};
use crate::disks::Disks;
use crate::traffic::{Allowance, CalendarMonth, Flow, Month};

const FILE: &str = "traffic";

/// The file has the count twice, in different sectors, so a power cut tears at most one.
const OFFSETS: [u64; 2] = [0, 4_096];

const TICK: Duration = Duration::from_secs(1);
const SAVE_INTERVAL: Duration = Duration::from_mins(10);

/// The count is also saved after this fraction of the limit, which bounds what a crash forgets.
const SAVES_PER_LIMIT: u64 = 1_000;

/// The same bound in bytes, for a node with a high limit or none. Its owner still reads the count.
const MAX_UNSAVED: u64 = 4_000_000;

/// Maximum delay of a stop by the last save.
const STOP_TIMEOUT: Duration = Duration::from_secs(2);

/// The count that the file had at the start, once it is restored. The lock also keeps a save from overtaking an earlier one.
#[derive(Default)]
pub(super) struct Restored(Mutex<Option<Month>>);

/// Runs until the future is dropped. A simulated node must not read the machine's clock.
pub(crate) async fn account(node: &Node, has_machine_clock: bool) {
    tokio::join!(
        biased;
        supervise("traffic rates", || node.traffic.repay()),
        supervise("traffic count", || count(node, has_machine_clock)),
        supervise("traffic file", || keep_saved(node)),
    );
}

impl Node {
    /// Counts the latest calls to coordinators.
    pub(crate) fn count_calls(&self) {
        let calls = self.links().coordinators.take_traffic();
        let bodies = Flow {
            sent: calls.sent,
            received: calls.received,
        };
        self.traffic.note_requests(calls.calls, bodies);
    }
}

async fn count(node: &Node, has_machine_clock: bool) {
    let mut last = Instant::now();
    loop {
        sleep(TICK).await;
        node.count_calls();
        let now = Instant::now();
        node.traffic.tick(now - last, calendar(node, has_machine_clock));
        last = now;
    }
}

/// Returns the month that both this machine and the cluster have reached; `None` before the first registration.
fn calendar(node: &Node, has_machine_clock: bool) -> Option<CalendarMonth> {
    // The time is 0 if it is unknown.
    let cluster = Some(node.process.seen()?.time / 1_000).filter(|seconds| *seconds > 0);
    let machine = has_machine_clock.then(|| SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default());
    CalendarMonth::by_all(cluster.into_iter().chain(machine.map(|time| time.as_secs())))
}

async fn keep_saved(node: &Node) {
    let restored = loop {
        match restore(node).await {
            Some(month) => break month,
            None => sleep(TICK).await,
        }
    };
    let traffic = &node.traffic;
    let limit = traffic.limits().monthly_traffic;
    let step = limit.map_or(MAX_UNSAVED, |limit| {
        (limit / SAVES_PER_LIMIT).clamp(1, MAX_UNSAVED)
    });
    let log_throttle = Throttle::new(Duration::from_hours(1));
    let mut saved = (restored, traffic.allowance(), Instant::now());
    loop {
        sleep(TICK).await;
        let (month, allowance) = (traffic.month(), traffic.allowance());
        let (saved_month, saved_allowance, saved_at) = saved;
        if allowance != saved_allowance {
            log_change(allowance);
        }
        let is_due = allowance != saved_allowance
            || month.number != saved_month.number
            || month.used.total().saturating_sub(saved_month.used.total()) >= step
            || (saved_at.elapsed() >= SAVE_INTERVAL && is_any_awake(node.disks()));
        if !is_due {
            continue;
        }
        if let Err(error) = save(node).await
            && log_throttle.allows(clock::now())
        {
            tracing::warn!(%error, "Cannot save the month's traffic, so a restart may forget some of it");
        }
        saved = (month, allowance, Instant::now());
    }
}

fn log_change(allowance: Allowance) {
    match allowance {
        Allowance::Available => tracing::info!("Monthly traffic is available again"),
        Allowance::Reserve => tracing::warn!(
            "Monthly traffic is almost used up; the node takes no new chunks, and sends only last copies"
        ),
        Allowance::Exhausted => {
            tracing::warn!("Monthly traffic is used up; the node sends no chunks until the month ends");
        }
    }
}

/// Adds the saved count, unless that was done before. Returns that count; `None` while no disk can be read.
pub(super) async fn restore(node: &Node) -> Option<Month> {
    let mut restored = node.restored_traffic.0.lock().await;
    if restored.is_none()
        && let Ok(Some(saved)) = node.on_disks(|disks| read(disks)).await
    {
        node.traffic.restore(saved);
        *restored = Some(saved);
    }
    *restored
}

/// Returns the newest count, or an empty one; `None` if no disk can be read.
fn read(disks: &Disks) -> Option<Month> {
    let directories = disks.directories().iter();
    let mut found = Vec::new();
    for directory in directories.filter(|directory| directory.volume.is_present()) {
        for offset in OFFSETS {
            match read_month(directory, offset) {
                Ok(month) => found.push(month),
                Err(error) => tracing::debug!(%error, "Cannot read the month's traffic"),
            }
        }
    }
    found.into_iter().max_by_key(Month::age)
}

fn read_month(directory: &Directory, offset: u64) -> Result<Month, DiskError> {
    let volume = &directory.volume;
    let line = volume.read_note(FILE, offset, Month::LINE_LENGTH)?;
    let month = line.and_then(|line| Month::from_line(&line)).unwrap_or_default();
    let next_offset = offset + Month::LINE_LENGTH as u64;
    let visitors = volume.read_note(FILE, next_offset, Month::VISITORS_LINE_LENGTH)?;
    Ok(month.with_visitors(&visitors.unwrap_or_default()))
}

fn is_any_awake(disks: &Disks) -> bool {
    let mut directories = disks.directories().iter();
    directories.any(|directory| directory.is_usable() && !directory.is_resting())
}

/// Succeeds if one disk has the count. Disks that rest get it only if all of them do.
async fn save(node: &Node) -> Result<(), ChunkError> {
    let restored = node.restored_traffic.0.lock().await;
    if restored.is_none() {
        return Ok(());
    }
    let month = node.traffic.month();
    let line = month.to_line() + &month.to_visitors_line();
    let saving = node.on_disks(move |disks| {
        let mut result = Err(DiskError::NotReady);
        let spares_resting = is_any_awake(disks);
        for directory in disks
            .directories()
            .iter()
            .filter(|directory| directory.is_usable() && !(spares_resting && directory.is_resting()))
        {
            let write = |offset| directory.volume.write_note(FILE, offset, line.as_bytes());
            result = result.or(OFFSETS.into_iter().try_for_each(write));
        }
        result
    });
    Ok(saving.await??)
}

/// Saves the count before the process ends.
pub(crate) async fn close_account(node: &Node) {
    if !matches!(timeout(STOP_TIMEOUT, save(node)).await, Ok(Ok(()))) {
        tracing::warn!("Cannot save the month's traffic, so a restart may forget some of it");
    }
}
