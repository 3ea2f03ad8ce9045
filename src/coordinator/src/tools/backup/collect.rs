//! Listens in place of a lost replica, until the storage nodes have returned a backup.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::File;
use std::sync::Arc;
use std::time::Duration;

use clap::Args;
use tokio::time::{Instant, sleep};
use zephyrfs_api::grpc::serve_recovery;
use zephyrfs_cli::exit::CliError;
use zephyrfs_cli::output::Output;
use zephyrfs_cli::{display, values};
use zephyrfs_client::EncryptionKey;
use zephyrfs_core::node_backups::MAX_AGE;
use zephyrfs_core::units::{Millis, Timestamp};
use zephyrfs_proto::following::BackupLabel;
use zephyrfs_service::backups::{BackupError, CallingNode, Collector};
use zephyrfs_tls::Port;

use super::recover::local;
use crate::app::Tls;
use crate::config::Config;

const CHECK_INTERVAL: Duration = Duration::from_millis(200);
const REMINDER_INTERVAL: Duration = Duration::from_secs(60);
/// The first node may have only an old backup.
const USUAL_NODES: u8 = 2;
/// A working cluster replaces its backups within this time, even if no file changes.
const MAX_GAP: Millis = MAX_AGE.plus(Millis::from_seconds(24 * 3_600));

const NO_OFFER: &str = "no node has offered a backup; check that the nodes reach this port, that no replica still \
    serves them, and that you have the CA and the recovery key with which the last backup was made";

/// Options that say how long to wait for the nodes.
#[derive(Args)]
pub(super) struct Waiting {
    /// Number of nodes that must offer a backup [default: 2, or 1 if only one node has kept backups]
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u8).range(1..))]
    nodes: Option<u8>,
    /// Time to wait after that for further nodes, which may have a newer backup
    #[arg(long, value_name = "DURATION", default_value = "30s", value_parser = values::with_unit)]
    wait: Duration,
    /// Give up if too few nodes have offered a backup after this time
    #[arg(long, value_name = "DURATION", default_value = "24h", value_parser = values::with_unit)]
    timeout: Duration,
    /// Accept a backup although a node has seen the cluster run for more than eight days after it
    #[arg(long)]
    accept_old: bool,
}

/// A backup, and the nodes that have called.
pub(super) struct Collected {
    pub(super) file: File,
    pub(super) nodes: BTreeMap<String, CallingNode>,
}

pub(super) async fn collect(
    config: &Config,
    key: &EncryptionKey,
    waiting: &Waiting,
    output: &mut Output<'_>,
) -> Result<Collected, CliError> {
    let path = config.scratch_path();
    let failed = |source| {
        local(BackupError::Scratch {
            path: path.clone(),
            source,
        })
    };
    let file = std::fs::create_dir_all(&path)
        .and_then(|()| tempfile::tempfile_in(&path))
        .map_err(failed)?;
    let tls = Tls::load(config).map_err(local)?.acceptor(Port::Grpc);
    let port = config.grpc.port;
    let listener = zephyrfs_server::listen(config.grpc.listen_address, port).map_err(|error| {
        local(format_args!(
            "cannot listen on port {port}, which the storage nodes call: {error}"
        ))
    })?;
    let collector = Arc::new(Collector::new(key.clone()));
    output.note(&format!("waiting for storage nodes on port {port}"));

    let fetching = async {
        waiting.for_offers(&collector, output).await?;
        let mut failures = BTreeSet::new();
        loop {
            let offered = collector.nodes().into_values().flat_map(|node| node.backups);
            let Some(newest) = offered.filter(|label| !failures.contains(label)).max() else {
                return Err(CliError::Rejected(
                    "no node has sent an intact backup; try again, or use --from".to_owned(),
                ));
            };
            waiting
                .check_age(&newest, &collector.nodes())
                .map_err(CliError::Rejected)?;
            let size = display::size(newest.bytes.try_into().unwrap_or(i64::MAX));
            output.note(&format!("fetching the backup of {} ({size})", time_of(&newest)));
            file.set_len(0).map_err(failed)?;
            if collector.fetch(&newest, &file).await.map_err(failed)? {
                return Ok(());
            }
            output.note("warning: no node has sent that backup intact; trying an older one");
            failures.insert(newest);
        }
    };
    tokio::select! {
        Err(error) = serve_recovery(listener, tls, Arc::clone(&collector)) => return Err(local(error)),
        fetched = fetching => fetched?,
    }
    Ok(Collected {
        file,
        nodes: collector.nodes(),
    })
}

fn time_of(label: &BackupLabel) -> String {
    display::timestamp(Timestamp::from_millis(label.created_at_ms))
}

impl Waiting {
    fn reason_to_wait(&self, nodes: &BTreeMap<String, CallingNode>) -> Option<String> {
        let offers: Vec<_> = nodes.values().filter_map(|node| node.backups.last()).collect();
        let Some(newest) = offers.iter().max() else {
            return Some(NO_OFFER.to_owned());
        };
        let count = offers.len();
        let needed = usize::from(self.nodes.unwrap_or(newest.holders.clamp(1, USUAL_NODES)));
        if count < needed {
            return Some(format!(
                "only {count} of {needed} nodes have offered a backup; if the others are lost, repeat with --nodes {count}"
            ));
        }
        self.check_age(newest, nodes).err()
    }

    /// Nodes that are no longer chosen keep their last backups, and may be the first to call.
    fn check_age(&self, backup: &BackupLabel, nodes: &BTreeMap<String, CallingNode>) -> Result<(), String> {
        let seen_at = nodes.values().map(|node| node.seen_at).max().unwrap_or_default();
        if self.accept_old || seen_at.since(Timestamp::from_millis(backup.created_at_ms)) <= MAX_GAP {
            return Ok(());
        }
        Err(format!(
            "the best backup so far is of {}, but the cluster ran until {}; if the nodes with newer ones are lost, \
             repeat with --accept-old",
            time_of(backup),
            display::timestamp(seen_at)
        ))
    }

    async fn for_offers(&self, collector: &Collector, output: &mut Output<'_>) -> Result<(), CliError> {
        let began = Instant::now();
        let mut reminded = began;
        let mut shown = BTreeSet::new();
        let mut enough_since = None;
        loop {
            let nodes = collector.nodes();
            for (id, node) in nodes.iter().filter(|(id, _)| shown.insert((*id).clone())) {
                output.note(&format!("{} {}", display::text(id), describe_offer(node)));
            }
            match self.reason_to_wait(&nodes) {
                None if enough_since.get_or_insert_with(Instant::now).elapsed() >= self.wait => return Ok(()),
                Some(reason) if began.elapsed() >= self.timeout => return Err(CliError::Rejected(reason)),
                Some(reason) if reminded.elapsed() >= REMINDER_INTERVAL => {
                    output.note(&reason);
                    reminded = Instant::now();
                }
                Some(_) | None => {}
            }
            sleep(CHECK_INTERVAL).await;
        }
    }
}

fn describe_offer(node: &CallingNode) -> String {
    match node.backups.last() {
        Some(newest) if node.has_foreign_backups => format!(
            "has a backup of {}, and others for another recovery key",
            time_of(newest)
        ),
        Some(newest) => format!("has a backup of {}", time_of(newest)),
        None if node.has_foreign_backups => "has backups, but for another recovery key".to_owned(),
        None => "has no backup".to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use super::{BackupLabel, CallingNode, Duration, Timestamp, Waiting};

    const DAY: u64 = 86_400_000;

    fn with_backup_of(day: u64) -> (String, CallingNode) {
        let label = BackupLabel {
            created_at_ms: day * DAY,
            cluster: 1,
            holders: 3,
            bytes: 1,
            hash: 1,
            content: 1,
            tag: 1,
        };
        let node = CallingNode {
            seen_at: Timestamp::from_millis(100 * DAY),
            backups: [label].into(),
            has_foreign_backups: false,
        };
        (day.to_string(), node)
    }

    #[test]
    fn recovery_waits_for_two_nodes_and_for_a_recent_backup() {
        let cases: [(&[u64], bool, Option<&str>); 4] = [
            (&[100], false, Some("--nodes 1")),
            (&[10, 20], false, Some("--accept-old")),
            (&[10, 20], true, None),
            (&[10, 95], false, None),
        ];
        for (days, accept_old, expected) in cases {
            let waiting = Waiting {
                nodes: None,
                wait: Duration::ZERO,
                timeout: Duration::ZERO,
                accept_old,
            };
            let reason = waiting.reason_to_wait(&days.iter().copied().map(with_backup_of).collect());
            let advice = reason
                .as_deref()
                .and_then(|text| text.rsplit("repeat with ").next());
            assert_eq!(advice, expected, "{days:?}");
        }
    }
}
