//! Waits until the storage nodes have returned a backup. They call a listener in place of a lost replica, or a [running one](super::rehearse).

use std::collections::{BTreeMap, BTreeSet};
use std::fs::File;
use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, UNIX_EPOCH};

use clap::Args;
use futures::future::LocalBoxFuture;
use tokio::time::{Instant, sleep};
use zephyrfs_api::grpc::serve_recovery;
use zephyrfs_cli::exit::CliError;
use zephyrfs_cli::output::Output;
use zephyrfs_cli::{display, values};
use zephyrfs_client::EncryptionKey;
use zephyrfs_core::health::first_names;
use zephyrfs_core::units::{Millis, Timestamp};
use zephyrfs_proto::following::BackupLabel;
use zephyrfs_service::backups::chain::{Merged, merge};
use zephyrfs_service::backups::{BackupError, CallingNode, Collector, Completeness, labels};
use zephyrfs_tls::Port;

use super::recover::local;
use crate::app::Tls;
use crate::config::Config;

const CHECK_INTERVAL: Duration = Duration::from_millis(200);
const REMINDER_INTERVAL: Duration = Duration::from_secs(60);
const TIMEOUT: Duration = Duration::from_hours(24);
/// The nodes of a running cluster answer with their next heartbeat.
const DRY_RUN_TIMEOUT: Duration = Duration::from_mins(2);
/// The first node may have only an old backup.
const USUAL_NODES: u8 = 2;
/// A backup is suspect if its cluster has run for this long after it.
const MAX_GAP: Millis = Millis::from_seconds(8 * 24 * 3_600);

const NO_OFFER: &str = "no node has offered a backup; check that the nodes reach this port, that no replica still \
    serves them, and that you have the newest kit, or the CA and the recovery key, of this very cluster";

/// Options that say which offers of the nodes to wait for.
#[derive(Args, Clone)]
pub(super) struct Waiting {
    /// Number of nodes that must offer a backup [default: 2, or 1 if only one node has kept backups]
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u8).range(1..))]
    nodes: Option<u8>,
    /// Time to wait after that for further nodes, which may have a newer backup
    #[arg(long, value_name = "DURATION", default_value = "30s", value_parser = values::with_unit)]
    pub(super) wait: Duration,
    /// Give up if too few nodes have offered a backup after this time; a dry run waits 2m unless you set it [default: 24h]
    #[arg(long, value_name = "DURATION", value_parser = values::with_unit)]
    timeout: Option<Duration>,
    /// Accept a backup although a node offers a newer one that it does not send, or has seen the cluster run for more than
    /// eight days after it; with --from, accept the intact part of a damaged file
    #[arg(long)]
    pub(super) accept_old: bool,
    /// Use only the backups of this cluster; the command lists the choices if it cannot tell which one is current
    #[arg(long, value_name = "ID", value_parser = |text: &str| u64::from_str_radix(text, 16))]
    cluster: Option<u64>,
}

/// A backup, and the nodes that have called.
pub(super) struct Collected {
    pub(super) backup: Merged,
    pub(super) completeness: Completeness,
    /// The newer backups of other clusters, which `--cluster` has passed over.
    pub(super) newer: Vec<File>,
    pub(super) nodes: BTreeMap<String, CallingNode>,
}

fn scratch_failed(path: &Path, source: std::io::Error) -> CliError {
    let path = path.to_owned();
    local(BackupError::Scratch { path, source })
}

/// Returns `None` if no node sends the backup intact.
async fn fetch(
    collector: &Collector,
    label: &BackupLabel,
    scratch: &Path,
) -> Result<Option<Merged>, CliError> {
    let failed = |source| scratch_failed(scratch, source);
    let file = std::fs::create_dir_all(scratch).and_then(|()| tempfile::tempfile_in(scratch));
    let file = file.map_err(failed)?;
    if !collector.fetch(label, &file).await.map_err(failed)? {
        return Ok(None);
    }
    let merged = merge(file, "the backup", collector.key(), scratch);
    merged.map(Some).map_err(local)
}

/// Listens on the gRPC port. The future passes the calls of nodes to the collector, until it fails.
pub(super) fn listen(
    config: &Config,
    collector: &Arc<Collector>,
    output: &mut Output<'_>,
) -> Result<LocalBoxFuture<'static, CliError>, CliError> {
    let tls = Tls::load(config).map_err(local)?.acceptor(Port::Grpc);
    let port = config.grpc.port;
    let listener = zephyrfs_server::listen(config.grpc.listen_address, port).map_err(|error| {
        local(format_args!(
            "cannot listen on port {port}, which the storage nodes call: {error}"
        ))
    })?;
    output.note(&format!("waiting for storage nodes on port {port}"));
    let serving = serve_recovery(listener, tls, Arc::clone(collector));
    Ok(Box::pin(async move {
        serving
            .await
            .map_or_else(local, |()| local("the listener for the nodes has ended"))
    }))
}

/// Returns the backups on the nodes that are newer than a time. Waits at most `wait` for their offers.
pub(super) async fn newer_backups(
    config: &Config,
    key: &EncryptionKey,
    after: Timestamp,
    wait: Duration,
    output: &mut Output<'_>,
) -> Result<Vec<File>, CliError> {
    let collector = Arc::new(Collector::new(key.clone()));
    let serving = listen(config, &collector, output)?;
    output.note("they may have a newer backup, with later revocations");
    let fetching = async {
        let began = Instant::now();
        while began.elapsed() < wait && !have_all_offered(&collector.nodes()) {
            sleep(CHECK_INTERVAL).await;
        }
        fetch_newer(
            &collector,
            after,
            &BTreeSet::new(),
            &config.scratch_path(),
            output,
        )
        .await
    };
    tokio::select! {
        error = serving => Err(error),
        fetched = fetching => fetched,
    }
}

/// Returns true if as many nodes have made an offer as have got the newest backup.
fn have_all_offered(nodes: &BTreeMap<String, CallingNode>) -> bool {
    let offers: Vec<_> = nodes.values().filter_map(|node| node.backups.last()).collect();
    let newest = offers.iter().max();
    newest.is_some_and(|newest| offers.len() >= usize::from(newest.holders))
}

/// Fetches the last backup of each cluster, if it is newer than a time and not among the `failures`.
async fn fetch_newer(
    collector: &Collector,
    after: Timestamp,
    failures: &BTreeSet<BackupLabel>,
    scratch: &Path,
    output: &mut Output<'_>,
) -> Result<Vec<File>, CliError> {
    let offered: BTreeSet<_> = collector
        .nodes()
        .into_values()
        .flat_map(|node| node.backups)
        .collect();
    let newer = offered
        .difference(failures)
        .filter(|label| labels::mark_of(label).at > after);
    let last: BTreeMap<_, _> = newer.map(|label| (label.cluster, label)).collect();
    let mut files = Vec::new();
    for label in last.into_values() {
        if let Some(backup) = fetch(collector, label, scratch).await? {
            files.push(backup.file);
        } else {
            output.note(&format!(
                "warning: no node has sent the backup of {}, so its revocations are undone",
                time_of(label)
            ));
        }
    }
    Ok(files)
}

/// Fetches the best backup into a file in `scratch`, while `serving` passes the calls of nodes to the collector.
pub(super) async fn collect(
    collector: &Collector,
    serving: LocalBoxFuture<'_, CliError>,
    scratch: &Path,
    waiting: &Waiting,
    output: &mut Output<'_>,
) -> Result<Collected, CliError> {
    let fetching = async {
        waiting.for_offers(collector, output).await?;
        let mut failures = BTreeSet::new();
        let (mut backup, mut label) =
            fetch_best(collector, waiting, &mut failures, true, scratch, output).await?;
        let is_complete =
            |backup: &Merged| Completeness::of(backup, &collector.nodes()) == Completeness::Complete;
        // A node may have called meanwhile, or have a whole backup with more.
        let is_later = |other: BackupLabel| labels::mark_of(&other).at.as_millis() > label.created_at_ms;
        if !is_complete(&backup)
            && best_of(&waiting.offers(collector), &failures, false).is_some_and(is_later)
        {
            (backup, label) = fetch_best(collector, waiting, &mut failures, false, scratch, output).await?;
        }
        let nodes = calling_nodes(collector);
        if waiting.cluster.is_none() {
            check_earlier_recovery(&backup, &label, &nodes).map_err(CliError::Rejected)?;
        }
        let completeness = match Completeness::of(&backup, &waiting.offers(collector)) {
            // `--cluster` has passed over a later one.
            Completeness::Complete if !is_complete(&backup) => Completeness::NotAwaited,
            completeness => completeness,
        };
        let mut newer = Vec::new();
        if completeness != Completeness::Complete {
            let time = Timestamp::from_millis(label.created_at_ms);
            newer = fetch_newer(collector, time, &failures, scratch, output).await?;
        }
        Ok(Collected {
            backup,
            completeness,
            newer,
            nodes,
        })
    };
    tokio::select! {
        error = serving => Err(error),
        collected = fetching => collected,
    }
}

/// Returns the newest of the offers. A whole backup of an idle cluster is newer than a chain, but only a chain can be complete.
fn best_of(
    nodes: &BTreeMap<String, CallingNode>,
    failures: &BTreeSet<BackupLabel>,
    prefers_chain: bool,
) -> Option<BackupLabel> {
    let offered = nodes.values().flat_map(|node| &node.backups);
    let offered = offered.filter(|label| !failures.contains(label));
    let newest = offered.clone().max()?;
    let chains =
        offered.filter(|label| prefers_chain && label.cluster == newest.cluster && label.chain.is_some());
    Some(chains.max().unwrap_or(newest).clone())
}

/// Fetches the best backup that a node sends intact. The others become `failures`.
async fn fetch_best(
    collector: &Collector,
    waiting: &Waiting,
    failures: &mut BTreeSet<BackupLabel>,
    prefers_chain: bool,
    scratch: &Path,
    output: &mut Output<'_>,
) -> Result<(Merged, BackupLabel), CliError> {
    loop {
        let nodes = waiting.offers(collector);
        let best = best_of(&nodes, failures, prefers_chain);
        // Otherwise a volunteer who disturbs the transfer could have an old backup restored.
        let is_ahead = |failed: &&BackupLabel| best.as_ref().is_none_or(|best| failed.reach() > best.reach());
        if let Some(newest) = failures.last().filter(is_ahead).filter(|_| !waiting.accept_old) {
            return Err(CliError::Rejected(format!(
                "no node has sent the newest backup, of {}, intact; try again, use --from, or accept an older one with --accept-old",
                time_of(newest)
            )));
        }
        let Some(best) = best else {
            return Err(CliError::Rejected(
                "no node has sent an intact backup; try again, or use --from".to_owned(),
            ));
        };
        waiting
            .check_age(&best, &nodes)
            .and_then(|()| check_succession(&best, &nodes))
            .map_err(CliError::Rejected)?;
        let size = display::size(best.bytes.try_into().unwrap_or(i64::MAX));
        output.note(&format!("fetching the backup of {} ({size})", time_of(&best)));
        if let Some(backup) = fetch(collector, &best, scratch).await? {
            return Ok((backup, best));
        }
        output.note("warning: no node has sent that backup intact");
        failures.insert(best);
    }
}

/// Returns the nodes that have called. No claim about the future must make each backup look old.
fn calling_nodes(collector: &Collector) -> BTreeMap<String, CallingNode> {
    let now = UNIX_EPOCH.elapsed().unwrap_or_default().as_millis();
    let now = Timestamp::from_millis(u64::try_from(now).unwrap_or(u64::MAX));
    let mut nodes = collector.nodes();
    for node in nodes.values_mut() {
        node.seen_at = node.seen_at.min(now);
    }
    nodes
}

fn time_of(label: &BackupLabel) -> String {
    display::timestamp(Timestamp::from_millis(label.created_at_ms))
}

impl Waiting {
    /// Returns the options with the defaults of a dry run.
    pub(super) fn for_dry_run(&self) -> Self {
        Self {
            timeout: self.timeout.or(Some(DRY_RUN_TIMEOUT)),
            ..self.clone()
        }
    }

    /// Returns the nodes that have called, without the backups that `--cluster` excludes.
    fn offers(&self, collector: &Collector) -> BTreeMap<String, CallingNode> {
        let mut nodes = calling_nodes(collector);
        for node in nodes.values_mut() {
            node.backups
                .retain(|label| self.cluster.is_none_or(|chosen| label.cluster == chosen));
        }
        nodes
    }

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
        let Some((id, node)) = nodes.iter().max_by_key(|(_, node)| node.seen_at) else {
            return Ok(());
        };
        // An idle cluster adds nothing to a chain.
        let is_kept_current = |holder: &&CallingNode| {
            backup.chain.is_some() && holder.backups.contains(backup) && !holder.outdated.contains(backup)
        };
        let seen_by_holders = nodes
            .values()
            .filter(is_kept_current)
            .map(|holder| holder.seen_at);
        let current_at = seen_by_holders.fold(Timestamp::from_millis(backup.created_at_ms), Timestamp::max);
        if self.accept_old || node.seen_at.since(current_at) <= MAX_GAP {
            return Ok(());
        }
        Err(format!(
            "the best backup so far is of {}, but {} says that the cluster ran until {}; if the nodes with newer ones are \
             lost, repeat with --accept-old",
            time_of(backup),
            display::text(id),
            display::timestamp(node.seen_at)
        ))
    }

    async fn for_offers(&self, collector: &Collector, output: &mut Output<'_>) -> Result<(), CliError> {
        let began = Instant::now();
        let mut reminded = began;
        let mut shown = BTreeSet::new();
        let mut enough_since = None;
        loop {
            let nodes = self.offers(collector);
            for (id, node) in nodes.iter().filter(|(id, _)| shown.insert((*id).clone())) {
                output.note(&format!("{} {}", display::text(id), describe_offer(node)));
            }
            match self.reason_to_wait(&nodes) {
                None if enough_since.get_or_insert_with(Instant::now).elapsed() >= self.wait => return Ok(()),
                Some(reason) if began.elapsed() >= self.timeout.unwrap_or(TIMEOUT) => {
                    return Err(CliError::Rejected(reason));
                }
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

/// Lost replicas that turn up after a recovery write backups too, so the newest one need not be of the current cluster.
/// The backups on each node show the order in which it has served the clusters.
fn check_succession(newest: &BackupLabel, nodes: &BTreeMap<String, CallingNode>) -> Result<(), String> {
    let has_any_moved = |from: u64, to: u64| {
        nodes.values().any(|node| {
            node.backups.last().is_some_and(|last| last.cluster == to)
                && node.backups.iter().any(|label| label.cluster == from)
        })
    };
    let is_rival = |other: u64| {
        other != newest.cluster
            && (has_any_moved(newest.cluster, other) || !has_any_moved(other, newest.cluster))
    };
    let last_backups = nodes
        .iter()
        .filter_map(|(id, node)| Some((id, node.backups.last()?)));
    let mut choices: BTreeMap<u64, Vec<String>> = BTreeMap::new();
    for (id, label) in last_backups {
        choices.entry(label.cluster).or_default().push(format!(
            "{} on {}",
            time_of(label),
            display::text(id)
        ));
    }
    if !choices.keys().copied().any(is_rival) {
        return Ok(());
    }
    let describe = |(cluster, backups): (&u64, &Vec<String>)| {
        format!("--cluster {cluster:016x} ({})", first_names(backups))
    };
    Err(format!(
        "the backups are from before and after an earlier recovery or restore; choose the cluster that was in use with {}",
        choices.iter().map(describe).collect::<Vec<_>>().join(" or ")
    ))
}

/// The newest backup may be of a cluster whose own recovery lacked changes, which a node offers now.
fn check_earlier_recovery(
    backup: &Merged,
    label: &BackupLabel,
    nodes: &BTreeMap<String, CallingNode>,
) -> Result<(), String> {
    let undecided = backup
        .cluster
        .as_ref()
        .filter(|cluster| cluster.is_recovery_undecided());
    let Some(lost) = undecided.and_then(|cluster| cluster.predecessor) else {
        return Ok(());
    };
    let has_more = |node: &CallingNode| node.backups.iter().any(|other| labels::has_more_of(other, lost));
    let Some((id, _)) = nodes.iter().find(|(_, node)| has_more(node)) else {
        return Ok(());
    };
    Err(format!(
        "{} has changes that the recovery of {} lacked. To get them back, and undo everything since that recovery, repeat with \
         --cluster {:016x}. To go on without them, repeat with --cluster {:016x}",
        display::text(id),
        display::timestamp(lost.replaced_at),
        lost.cluster,
        label.cluster
    ))
}

fn describe_offer(node: &CallingNode) -> String {
    match node.backups.last() {
        Some(newest) if node.foreign.is_some() => format!(
            "has a backup of {}, and others for another recovery key",
            time_of(newest)
        ),
        Some(newest) => format!("has a backup of {}", time_of(newest)),
        None if node.foreign.is_some() => "has backups, but for another recovery key".to_owned(),
        None => "has no backup".to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use zephyrfs_proto::following::Chain;

    use super::{BackupLabel, CallingNode, Duration, Timestamp, Waiting, check_succession};

    const DAY: u64 = 86_400_000;

    /// Takes the cluster and the day of each backup.
    fn with_backups(backups: &[(u64, u64)]) -> (String, CallingNode) {
        let label = |&(cluster, day): &(u64, u64)| BackupLabel {
            created_at_ms: day * DAY,
            cluster,
            holders: 3,
            ..BackupLabel::default()
        };
        let node = CallingNode {
            seen_at: Timestamp::from_millis(100 * DAY),
            backups: backups.iter().map(label).collect(),
            ..CallingNode::default()
        };
        (format!("{backups:?}"), node)
    }

    #[test]
    fn operator_chooses_unless_the_newest_backup_is_of_the_successor() {
        let cases = [
            ("one cluster", vec![(1, 9)], vec![(1, 8)], true),
            ("a node was off", vec![(1, 1), (2, 9)], vec![(1, 1)], true),
            ("the old one ran again", vec![(1, 9)], vec![(1, 1), (2, 8)], false),
            ("no node knows both", vec![(1, 9)], vec![(2, 8)], false),
        ];
        for (name, first, second, is_clear) in cases {
            let nodes = [with_backups(&first), with_backups(&second)];
            let newest = nodes[0].1.backups.last().unwrap().clone();
            assert_eq!(
                check_succession(&newest, &nodes.into()).is_ok(),
                is_clear,
                "{name}"
            );
        }
    }

    #[test]
    fn chain_of_an_idle_cluster_is_current_unless_its_node_has_seen_the_cluster_go_on() {
        let chain = BackupLabel {
            created_at_ms: 10 * DAY,
            chain: Some(Chain::default()),
            ..BackupLabel::default()
        };
        let waiting = Waiting {
            nodes: None,
            wait: Duration::ZERO,
            timeout: None,
            accept_old: false,
            cluster: None,
        };
        let (id, mut node) = with_backups(&[]);
        node.backups.insert(chain.clone());
        assert_eq!(
            waiting.check_age(&chain, &[(id.clone(), node.clone())].into()),
            Ok(())
        );
        node.outdated.insert(chain.clone());
        assert!(waiting.check_age(&chain, &[(id, node)].into()).is_err());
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
                timeout: None,
                accept_old,
                cluster: None,
            };
            let reason = waiting.reason_to_wait(&days.iter().map(|day| with_backups(&[(1, *day)])).collect());
            let advice = reason
                .as_deref()
                .and_then(|text| text.rsplit("repeat with ").next());
            assert_eq!(advice, expected, "{days:?}");
        }
    }
}
