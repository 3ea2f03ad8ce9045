//! `coordinator backup recover`: rebuilds a lost cluster from a backup on its storage nodes.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::File;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use clap::Args;
use futures::future::join_all;
use zephyrfs_cli::cluster::{ClusterFolder, Host, Layout};
use zephyrfs_cli::exit::CliError;
use zephyrfs_cli::output::Output;
use zephyrfs_cli::{display, table};
use zephyrfs_client::{CredentialArgs, EncryptionKey, read_key};
use zephyrfs_core::directory::host_of;
use zephyrfs_core::health::first_names;
use zephyrfs_core::id::NodeId;
use zephyrfs_core::row::RecoveryRow;
use zephyrfs_core::units::Timestamp;
use zephyrfs_server::CommandSignals;
use zephyrfs_service::backups::sealed::{self, Contents, Header};
use zephyrfs_service::backups::{CallingNode, Collector};
use zephyrfs_tls::{Connector, unverified};

use super::collect::{Collected, Waiting, collect, listen};
use super::rehearse::through_replicas;
use super::revocations::{RevocationArgs, Search, grants_of_sealed, with_shared_files};
use crate::config::{Config, ConfigArgs, DatabaseEngine, TlsMode};
use crate::tools::exchange::{Source, import_rows};
use crate::tools::settings;

const PROBE_TIME: Duration = Duration::from_secs(5);
/// Callers name themselves, and are not authenticated.
const MAX_LATER_NODES: usize = 100;

const CONSEQUENCES: &str = "Other changes after the backup are undone. Repeat them.\n\
    A node that joined later needs a new invitation, even if it has not called yet and is not named here.\n\
    Trimming, expiry and garbage collection wait until you run `coordinator deletions keep` or `approve`.\n\
    If a lost replica turns up, do not start it with its old data: it would continue as a second cluster.\n";

/// Rebuild a cluster whose replicas are all lost, from the backups on its storage nodes
///
/// Run this on the machine of the first HOST, with a copy of cluster/ca. It writes the folders of the replicas, listens
/// on the gRPC port until the nodes have returned a backup, and restores that. Nodes find it at the address of any earlier
/// replica; at another one, their owners add --coordinator. With PostgreSQL, set DATABASE_URL to an empty database.
#[derive(Args)]
pub(crate) struct RecoverCommand {
    /// The replicas of the recovered cluster, as for `cluster init` [default: only the replica that is configured here]
    #[arg(value_name = "HOST", value_delimiter = ',')]
    hosts: Vec<Host>,
    #[command(flatten)]
    folder: ClusterFolder,
    /// Change nothing, but fetch and verify the backup that a recovery would use. Also works while the cluster runs
    #[arg(long)]
    dry_run: bool,
    #[command(flatten)]
    recovery: RecoveryArgs,
    // Only for a dry run without hosts.
    #[command(flatten)]
    credentials: CredentialArgs,
    #[command(flatten)]
    config: ConfigArgs,
}

/// Options that say where the backup comes from. `coordinator hub` has them too.
#[derive(Args)]
pub(crate) struct RecoveryArgs {
    /// Use this file from the folder `backups` of a node's disk instead of waiting for nodes
    #[arg(long, value_name = "FILE")]
    from: Option<PathBuf>,
    /// Do not take an answer at this address for a replica, because a proxy or load balancer is there; repeatable
    #[arg(long, value_name = "HOST:PORT")]
    ignore_address: Vec<String>,
    #[command(flatten)]
    waiting: Waiting,
    #[command(flatten)]
    revocations: RevocationArgs,
}

pub(super) fn local(error: impl std::fmt::Display) -> CliError {
    CliError::Local(error.to_string())
}

impl RecoverCommand {
    /// Recovers the cluster.
    ///
    /// # Errors
    /// `Rejected` while a replica answers, or if no backup arrives; otherwise as `coordinator import`.
    pub(crate) async fn run(&self, output: &mut Output<'_>) -> Result<(), CliError> {
        let recovery = &self.recovery;
        let given = recovery.given_backup()?;
        let Some(first) = self.hosts.first() else {
            if self.dry_run {
                return Box::pin(self.rehearse(given, BTreeSet::new(), &self.credentials, output)).await;
            }
            let recovering = recovery.restore(
                &self.config,
                given,
                BTreeSet::new(),
                &recovery.revocations,
                output,
            );
            return Box::pin(recovering).await.map(drop);
        };
        let earlier = self.folder.layout()?;
        let first = earlier.resolve(first);
        let layout = Layout {
            hosts: self.hosts.iter().map(|host| earlier.resolve(host)).collect(),
            ..earlier
        };
        let addresses = earlier
            .hosts
            .iter()
            .chain(&layout.hosts)
            .map(Host::address)
            .collect();
        if self.dry_run {
            return Box::pin(self.rehearse_in_copy(given, &first, addresses, output)).await;
        }
        recovery
            .refuse_if_any_answers(&addresses, &tls_connector()?)
            .await?;
        for replica in layout.hosts.iter().filter(|_| !layout.postgres) {
            refuse_existing_data(&self.folder.path(&replica.name).join("data/coordinator.db"))?;
        }
        self.folder.prepare_replica(&first, &layout)?;
        if !earlier.hosts.contains(&first) {
            output.note(&format!(
                "if the nodes do not know this address, each owner restarts theirs with: --coordinator https://{}",
                first.address()
            ));
        }

        // The paths in a replica's configuration are relative to its folder.
        let start = std::env::current_dir().map_err(local)?;
        std::env::set_current_dir(self.folder.path(&first.name)).map_err(local)?;
        let revocations = recovery.revocations.clone().relative_to(&start);
        Box::pin(recovery.restore(&self.config, given, addresses, &revocations, output)).await?;
        std::env::set_current_dir(start).map_err(local)?;

        let others = &layout.hosts[1..];
        for replica in others {
            self.folder.prepare_replica(replica, &layout)?;
        }
        self.folder.change_layout(&earlier, &layout, output)?;
        output.text(&format!(
            "\nRun `coordinator` in {}.\n{}Take {} off this server again.\n",
            self.folder.shown(&first.name),
            self.folder.start_steps(others),
            self.folder.shown("ca")
        ))
    }

    /// Rehearses with folders that are written from `ca` alone, as after a disaster. They are temporary.
    async fn rehearse_in_copy(
        &self,
        given: Option<File>,
        first: &Host,
        addresses: BTreeSet<String>,
        output: &mut Output<'_>,
    ) -> Result<(), CliError> {
        // The folders contain keys, so an interruption must remove them too.
        let mut stop = CommandSignals::defer().map_err(CliError::Signals)?;
        let directory = tempfile::tempdir().map_err(local)?;
        let copy = self.folder.copy_to(directory.path())?;
        // Nothing is restored, so no database is needed.
        let layout = Layout {
            hosts: vec![first.clone()],
            postgres: false,
        };
        copy.prepare_replica(first, &layout)?;
        let credentials = copy.operator_credentials()?;
        std::env::set_current_dir(copy.path(&first.name)).map_err(local)?;
        tokio::select! {
            result = Box::pin(self.rehearse(given, addresses, &credentials, output)) => result,
            _ = stop.requested() => Err(local("the dry run was interrupted")),
        }
    }

    /// Fetches and verifies a backup with the settings that are configured here, and reports it.
    async fn rehearse(
        &self,
        given: Option<File>,
        mut addresses: BTreeSet<String>,
        credentials: &CredentialArgs,
        output: &mut Output<'_>,
    ) -> Result<(), CliError> {
        let config = &settings::load(&self.config)?.config;
        let key = recovery_key(config)?;
        let mut is_running = false;
        let (file, nodes) = if let Some(file) = given {
            (file, BTreeMap::new())
        } else {
            if self.hosts.is_empty() {
                addresses = grpc_addresses(config);
            }
            let running = self.recovery.answering(&addresses, &connector(config)?).await;
            is_running = !running.is_empty();
            let collector = Arc::new(Collector::new(key.clone()));
            let serving = if is_running {
                output.note(&format!(
                    "asking the storage nodes through {}",
                    running.join(", ")
                ));
                let scheme = if config.tls.mode == TlsMode::Off {
                    "http"
                } else {
                    "https"
                };
                let urls: Vec<_> = running
                    .iter()
                    .map(|address| format!("{scheme}://{address}"))
                    .collect();
                through_replicas(&urls, &credentials.read().map_err(local)?, &collector)?
            } else {
                listen(config, &collector, output)?
            };
            let waiting = self.recovery.waiting.for_dry_run();
            let collected = collect(&collector, serving, &std::env::temp_dir(), &waiting, output).await?;
            (collected.file, collected.nodes)
        };
        let contents = sealed::inspect(&file, &self.recovery.backup_name(), &key).map_err(local)?;
        // The replicas ask only the nodes that have backups.
        let lists_silent = !is_running && self.recovery.from.is_none();
        output.text(&format!(
            "\n{}\nThis backup is intact, and a recovery would use it. Nothing was changed.\n",
            describe(
                &contents,
                &nodes,
                &later_nodes(&contents, &nodes),
                lists_silent,
                config
            )
        ))
    }
}

impl RecoveryArgs {
    /// Opens the file of `--from`.
    pub(crate) fn given_backup(&self) -> Result<Option<File>, CliError> {
        let open = |path: &Path| {
            File::open(path).map_err(|error| local(format_args!("cannot read {}: {error}", path.display())))
        };
        self.from.as_deref().map(open).transpose()
    }

    /// Recovers a single replica, and returns the number of its files. The options were typed in the directory `start`.
    pub(crate) async fn recover(
        &self,
        config: &ConfigArgs,
        given: Option<File>,
        start: &Path,
        output: &mut Output<'_>,
    ) -> Result<u64, CliError> {
        let revocations = self.revocations.clone().relative_to(start);
        self.restore(config, given, BTreeSet::new(), &revocations, output)
            .await
    }

    fn backup_name(&self) -> String {
        let given = self.from.as_ref();
        given.map_or_else(|| "the backup".to_owned(), |path| path.display().to_string())
    }

    /// Restores into the storage of the replica that is configured here. No replica may answer at `addresses`. Returns the number of files.
    async fn restore(
        &self,
        config: &ConfigArgs,
        given: Option<File>,
        mut addresses: BTreeSet<String>,
        revocations: &RevocationArgs,
        output: &mut Output<'_>,
    ) -> Result<u64, CliError> {
        let config = &settings::load(config)?.config;
        let key = recovery_key(config)?;
        let connector = connector(config)?;
        addresses.extend(
            config
                .grpc
                .public_addresses
                .iter()
                .chain(&config.cluster.peers)
                .map(ToString::to_string),
        );
        self.refuse_if_any_answers(&addresses, &connector).await?;
        if config.database.engine == DatabaseEngine::Redb {
            refuse_existing_data(&config.database_path())?;
        }

        let Collected { file, newer, nodes } = if let Some(file) = given {
            Collected {
                file,
                newer: Vec::new(),
                nodes: BTreeMap::new(),
            }
        } else {
            let collector = Arc::new(Collector::new(key.clone()));
            let serving = listen(config, &collector, output)?;
            collect(&collector, serving, &config.scratch_path(), &self.waiting, output).await?
        };
        let name = self.backup_name();
        let contents = sealed::inspect(&file, &name, &key).map_err(local)?;
        // The backup may know replicas that this copy of the folder does not, and one may have returned meanwhile.
        for replica in contents.replicas.values() {
            addresses.extend(
                replica
                    .certified_addresses
                    .iter()
                    .chain([&replica.address])
                    .cloned(),
            );
        }
        self.refuse_if_any_answers(&addresses, &connector).await?;

        let (revocations, kept) = if revocations.undo_revocations {
            Default::default()
        } else {
            let grants = grants_of_sealed(&file, &name, &key)?;
            let open = || Ok(sealed::open(&file, &name, &key).map_err(local)?.1);
            let grants = with_shared_files(grants, open)?;
            let mut search =
                Search::begin(config, grants, contents.header.created_at, revocations, output).await?;
            search.compare_sealed(&newer, &key, output);
            if self.from.is_some() {
                search.ask_nodes(&key, self.waiting.wait, output).await;
            }
            search.finish(open)?
        };

        let later_nodes = later_nodes(&contents, &nodes);
        let description = describe(&contents, &nodes, &later_nodes, true, config);
        let (_, dump) = sealed::open(&file, &name, &key).map_err(local)?;
        let source = Source::new(dump, 0).amended(revocations, Some(mark(&contents.header, later_nodes)));
        import_rows(config, source, output).await?;
        output.text(&format!("\n{description}\n{kept}{CONSEQUENCES}"))?;
        Ok(contents.files)
    }

    /// A replica without a quorum refuses requests, but has newer data than a backup. So a handshake counts as an answer.
    async fn answering(&self, addresses: &BTreeSet<String>, connector: &Connector) -> Vec<String> {
        let probe = async |address: &String| {
            let opening = connector.open(host_of(address).trim_matches(['[', ']']), address);
            matches!(tokio::time::timeout(PROBE_TIME, opening).await, Ok(Ok(_))).then(|| address.clone())
        };
        let asked = addresses
            .iter()
            .filter(|address| !self.ignore_address.contains(address));
        join_all(asked.map(probe)).await.into_iter().flatten().collect()
    }

    async fn refuse_if_any_answers(
        &self,
        addresses: &BTreeSet<String>,
        connector: &Connector,
    ) -> Result<(), CliError> {
        match self.answering(addresses, connector).await.first() {
            Some(address) => Err(CliError::Rejected(format!(
                "a replica still answers at {}, so nothing was recovered. If it has the data but no quorum, use `coordinator recover`, \
                 which loses less. If it has started empty, stop it and move its data away. If it is a proxy or another server, add --ignore-address",
                display::text(address)
            ))),
            None => Ok(()),
        }
    }
}

fn recovery_key(config: &Config) -> Result<EncryptionKey, CliError> {
    let Some(key_file) = &config.backup.recovery_key_file else {
        return Err(local(
            "name the HOST of each replica, or run this with the settings of a replica, including backup.recovery_key_file",
        ));
    };
    read_key(key_file).map_err(local)
}

/// Returns the addresses at which the configured replica and its peers may serve nodes.
fn grpc_addresses(config: &Config) -> BTreeSet<String> {
    let mut addresses: BTreeSet<_> = config
        .grpc
        .public_addresses
        .iter()
        .map(ToString::to_string)
        .collect();
    if addresses.is_empty() {
        let port = config.grpc.port;
        let peers = config.cluster.peers.iter().map(ToString::to_string);
        addresses.extend(peers.map(|peer| format!("{}:{port}", host_of(&peer))));
        addresses.insert(
            match config.grpc.listen_address.filter(|ip| !ip.is_unspecified()) {
                Some(ip) => std::net::SocketAddr::new(ip, port).to_string(),
                None => format!("localhost:{port}"),
            },
        );
    }
    addresses
}

fn later_nodes(contents: &Contents, nodes: &BTreeMap<String, CallingNode>) -> Vec<NodeId> {
    let calling = nodes.keys().map(|id| NodeId::from(id.as_str()));
    calling
        .filter(|id| !contents.nodes.contains(id))
        .take(MAX_LATER_NODES)
        .collect()
}

fn connector(config: &Config) -> Result<Connector, CliError> {
    match config.tls.mode {
        TlsMode::Off => Ok(Connector::plain()),
        TlsMode::Optional | TlsMode::Required => tls_connector(),
    }
}

/// Accepts every certificate. A replica whose certificate has expired, or is from a newer CA, still has its data.
fn tls_connector() -> Result<Connector, CliError> {
    unverified().map(Connector::for_client).map_err(local)
}

/// The import would refuse it too, but only after the wait for the nodes.
fn refuse_existing_data(database: &Path) -> Result<(), CliError> {
    if !database.exists() {
        return Ok(());
    }
    let path = std::path::absolute(database).map_err(local)?.with_file_name("");
    Err(CliError::Rejected(format!(
        "{} has data, which may be newer than any backup; start this replica, or move the folder away",
        path.display()
    )))
}

/// Returns the row that puts the deletions of the recovered cluster on hold.
fn mark(backup: &Header, later_nodes: Vec<NodeId>) -> RecoveryRow {
    RecoveryRow {
        later_nodes,
        lost_cluster: sealed::short_digest(&backup.cluster_id),
        backup_at: backup.created_at,
    }
}

fn describe(
    contents: &Contents,
    nodes: &BTreeMap<String, CallingNode>,
    later_nodes: &[NodeId],
    lists_silent_nodes: bool,
    config: &Config,
) -> String {
    let header = &contents.header;
    let newest = nodes
        .iter()
        .filter(|(_, node)| node.seen_at > Timestamp::EPOCH)
        .max_by_key(|(_, node)| node.seen_at);
    let seen = match newest {
        // Nodes learn the time of the state only every few seconds.
        Some((_, node)) if node.seen_at <= header.created_at => "none after the backup".to_owned(),
        Some((id, node)) => format!("{}, by {}", display::timestamp(node.seen_at), display::text(id)),
        None => "unknown".to_owned(),
    };
    let mut fields = vec![
        ("Backup", display::timestamp(header.created_at)),
        ("Newest state seen", seen),
        ("Files", contents.files.to_string()),
    ];
    let silent: Vec<_> = contents
        .nodes
        .iter()
        .filter(|id| !nodes.contains_key(id.as_str()))
        .collect();
    if lists_silent_nodes && !silent.is_empty() {
        let names = display::escaped(&first_names(&silent));
        fields.push(("Not heard from", format!("{names}; they may have a newer backup")));
    }
    if !later_nodes.is_empty() {
        // Anyone can call under any name, so no name becomes part of a command.
        let names: Vec<_> = later_nodes
            .iter()
            .map(|id| display::escaped(id.as_str()))
            .collect();
        fields.push((
            "Joined later",
            format!(
                "{}; readmit those that you know with: coordinator node invite --node ID",
                names.join(", ")
            ),
        ));
    }
    if header.settings != config.coordinator.settings_text() {
        fields.push((
            "Earlier settings",
            format!(
                "{}; put them into the configuration of each replica",
                header.settings
            ),
        ));
    }
    table::fields(fields)
}
