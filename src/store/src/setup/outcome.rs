//! Waits until the new service knows whether others reach it.

use std::io::Write;
use std::time::Duration;

use tokio::time::{Instant, sleep};
use zephyrfs_server::systemd::Manager;

use super::disk::Disk;
use super::unit::UNIT;
use super::{STATE_DIR, SetupError};
use crate::control::{RunningNode, Standing, print_status};
use crate::reach::Reach;

/// The checks of addresses and the tunnel to a relay take a few seconds each.
const TIMEOUT: Duration = Duration::from_secs(45);
const POLL_INTERVAL: Duration = Duration::from_millis(500);
const LOG_LINES: usize = 8;

/// Prints the node's status, and fails unless it works.
pub(super) async fn report(disk: &Disk, output: &mut impl Write) -> Result<(), SetupError> {
    let deadline = Instant::now() + TIMEOUT;
    let directories = [STATE_DIR.into(), disk.directory.clone()];
    let name = disk.directory.display().to_string();
    loop {
        sleep(POLL_INTERVAL).await;
        let is_late = Instant::now() >= deadline;
        let Ok((node, report)) = RunningNode::find(&directories).await else {
            if is_late || Manager::System.property(UNIT, "ActiveState")? != "active" {
                return Err(failure("the service does not run"));
            }
            continue;
        };
        let verdict = match (&report.standing, &report.reach) {
            (Standing::Unknown { reason }, _) if report.unusable_disks.contains(&name) => {
                Err(SetupError::NotRegistered(reason.clone()))
            }
            _ if report.unusable_disks.contains(&name) => Err(failure("the node cannot use the disk")),
            (standing @ (Standing::Unknown { .. } | Standing::Inactive), _) => {
                Err(SetupError::NotRegistered(standing.describe()))
            }
            (_, Some(Reach::Direct { .. })) => Ok("directly"),
            (_, Some(Reach::Relayed { .. })) => Ok("through the relay"),
            (_, Some(Reach::Unreachable { advice })) => Err(SetupError::Unreachable(format!(
                "others cannot reach it: {advice}"
            ))),
            (_, None) => Err(SetupError::Unreachable(
                "its addresses are not checked yet".to_owned(),
            )),
        };
        if verdict.is_err() && !is_late {
            continue;
        }
        print_status(&node, &report, output)?;
        let way = verdict?;
        writeln!(output)?;
        if matches!(report.standing, Standing::Leaving { .. } | Standing::Drained) {
            writeln!(
                output,
                "It gets no chunks until you run `sudo store leave --cancel`."
            )?;
        }
        writeln!(
            output,
            "The node is reachable {way}. It starts with this machine, and `sudo store status` shows its state."
        )?;
        return Ok(());
    }
}

/// Returns an error with the end of the service's log.
pub(super) fn failure(problem: &'static str) -> SetupError {
    let log = Manager::System.journal(UNIT, LOG_LINES);
    SetupError::Service {
        problem,
        log: log.unwrap_or_else(|error| error.to_string()),
    }
}
