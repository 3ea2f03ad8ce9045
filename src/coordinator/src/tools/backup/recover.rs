//! `coordinator backup recover`: rebuilds a lost cluster from a backup on its storage nodes.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::File;
use std::path::{Path, PathBuf};
use std::time::Duration;

use clap::Args;
use futures::future::join_all;
use zephyrfs_cli::cluster::{ClusterFolder, Host, Layout};
use zephyrfs_cli::exit::CliError;
use zephyrfs_cli::output::Output;
use zephyrfs_cli::{display, table};
use zephyrfs_client::read_key;
use zephyrfs_core::directory::host_of;
use zephyrfs_core::health::first_names;
use zephyrfs_core::id::NodeId;
use zephyrfs_core::row::{NamedRow, RecoveryRow};
use zephyrfs_core::units::Timestamp;
use zephyrfs_service::backups::CallingNode;
use zephyrfs_service::backups::sealed::{self, Contents, Header};
use zephyrfs_tls::{Connector, unverified};

use super::collect::{Collected, Waiting, collect};
use crate::config::{Config, ConfigArgs, DatabaseEngine, TlsMode};
use crate::tools::exchange::{Source, import_rows};
use crate::tools::settings;

const PROBE_TIME: Duration = Duration::from_secs(5);
/// Callers name themselves, and are not authenticated.
const MAX_LATER_NODES: usize = 100;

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
    /// Use this file from the folder `backups` of a node's disk instead of waiting for nodes
    #[arg(long, value_name = "FILE")]
    from: Option<PathBuf>,
    /// Do not take an answer at this address for a replica, because a proxy or load balancer is there; repeatable
    #[arg(long, value_name = "HOST:PORT")]
    ignore_address: Vec<String>,
    #[command(flatten)]
    waiting: Waiting,
    #[command(flatten)]
    config: ConfigArgs,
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
        let open = |path: &Path| {
            File::open(path).map_err(|error| local(format_args!("cannot read {}: {error}", path.display())))
        };
        let given = self.from.as_deref().map(open).transpose()?;
        let Some(first) = self.hosts.first() else {
            return self.recover_configured(given, BTreeSet::new(), output).await;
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
        self.refuse_if_any_answers(&addresses, &tls_connector()?).await?;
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
        self.recover_configured(given, addresses, output).await?;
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

    /// Restores into the storage of the replica that is configured here. No replica may answer at `addresses`.
    async fn recover_configured(
        &self,
        given: Option<File>,
        mut addresses: BTreeSet<String>,
        output: &mut Output<'_>,
    ) -> Result<(), CliError> {
        let config = &settings::load(&self.config)?.config;
        let Some(key_file) = &config.backup.recovery_key_file else {
            return Err(local(
                "name the HOST of each replica, or run this with the settings of a replica, including backup.recovery_key_file",
            ));
        };
        let key = read_key(key_file).map_err(local)?;
        let connector = match config.tls.mode {
            TlsMode::Off => Connector::plain(),
            TlsMode::Optional | TlsMode::Required => tls_connector()?,
        };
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

        let Collected { file, nodes } = match given {
            Some(file) => Collected {
                file,
                nodes: BTreeMap::new(),
            },
            None => collect(config, &key, &self.waiting, output).await?,
        };
        let name = self
            .from
            .as_ref()
            .map_or_else(|| "the backup".to_owned(), |path| path.display().to_string());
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

        let calling = nodes.keys().map(|id| NodeId::from(id.as_str()));
        let later_nodes: Vec<_> = calling
            .filter(|id| !contents.nodes.contains(id))
            .take(MAX_LATER_NODES)
            .collect();
        let report = report(&contents, &nodes, &later_nodes, config);
        let (_, dump) = sealed::open(&file, &name, &key).map_err(local)?;
        let source =
            Source::new(dump, 0).with_named_row(RecoveryRow::ID, mark(&contents.header, later_nodes));
        import_rows(config, source, output).await?;
        output.text(&report)
    }

    /// A replica without a quorum refuses requests, but has newer data than a backup. So a handshake counts as an answer.
    async fn refuse_if_any_answers(
        &self,
        addresses: &BTreeSet<String>,
        connector: &Connector,
    ) -> Result<(), CliError> {
        let probe = async |address: &String| {
            let opening = connector.open(host_of(address).trim_matches(['[', ']']), address);
            matches!(tokio::time::timeout(PROBE_TIME, opening).await, Ok(Ok(_))).then(|| address.clone())
        };
        let asked = addresses
            .iter()
            .filter(|address| !self.ignore_address.contains(address));
        match join_all(asked.map(probe)).await.into_iter().flatten().next() {
            Some(address) => Err(CliError::Rejected(format!(
                "a replica still answers at {}, so nothing was recovered. If it has the data but no quorum, use `coordinator recover`, \
                 which loses less. If it has started empty, stop it and move its data away. If it is a proxy or another server, add --ignore-address",
                display::text(&address)
            ))),
            None => Ok(()),
        }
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
fn mark(backup: &Header, later_nodes: Vec<NodeId>) -> NamedRow {
    NamedRow::Recovery(RecoveryRow {
        later_nodes,
        lost_cluster: sealed::short_digest(&backup.cluster_id),
        backup_at: backup.created_at,
    })
}

fn report(
    contents: &Contents,
    nodes: &BTreeMap<String, CallingNode>,
    later_nodes: &[NodeId],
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
    if !silent.is_empty() {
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
    format!(
        "\n{}\nChanges after the backup are undone, including revocations of tokens and certificates. Repeat them.\n\
         A node that joined later needs a new invitation, even if it has not called yet and is not named here.\n\
         Trimming, expiry and garbage collection wait until you run `coordinator deletions keep` or `approve`.\n\
         If a lost replica turns up, do not start it with its old data: it would continue as a second cluster.\n",
        table::fields(fields)
    )
}
