//! `coordinator backup recover`: rebuilds a lost cluster from a backup on its storage nodes.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::File;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use clap::Args;
use futures::future::join_all;
use zephyrfs_cli::cluster::{ClusterFolder, Host, Layout};
use zephyrfs_cli::display;
use zephyrfs_cli::exit::CliError;
use zephyrfs_cli::output::Output;
use zephyrfs_client::{CredentialArgs, EncryptionKey, read_key};
use zephyrfs_core::directory::host_of;
use zephyrfs_core::row::{KeyRecord, KeyRow, NamedRow, RecoveryRow, SavedKeys};
use zephyrfs_server::CommandSignals;
use zephyrfs_service::backups::sealed::{self, Contents};
use zephyrfs_service::backups::{Collector, Completeness, chain, labels};
use zephyrfs_tls::{Connector, unverified};

use super::collect::{Collected, Waiting, collect, listen};
use super::rehearse::through_replicas;
use super::report::{Report, Subject};
use super::revocations::{RevocationArgs, Search, grants_of_sealed, with_shared_files};
use crate::config::{Config, ConfigArgs, DatabaseEngine, TlsMode};
use crate::tools::exchange::{Source, import_rows};
use crate::tools::settings;

const PROBE_TIME: Duration = Duration::from_secs(5);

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

/// One run of a recovery, or of its dry run.
pub(crate) struct Recovery<'a> {
    args: &'a RecoveryArgs,
    subject: Subject,
    /// The file of `--from`.
    given: Option<File>,
    /// Those of the options, with absolute paths.
    revocations: RevocationArgs,
    /// Addresses at which a replica may answer.
    addresses: BTreeSet<String>,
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
        let mut recovery = self.recovery.begin(Subject::Cluster)?;
        let Some(first) = self.hosts.first() else {
            if self.dry_run {
                return Box::pin(recovery.rehearse(&self.config, &self.credentials, output)).await;
            }
            return Box::pin(recovery.restore(&self.config, output)).await.map(drop);
        };
        let earlier = self.folder.layout()?;
        let first = earlier.resolve(first);
        let layout = Layout {
            hosts: self.hosts.iter().map(|host| earlier.resolve(host)).collect(),
            ..earlier
        };
        recovery.addresses = earlier
            .hosts
            .iter()
            .chain(&layout.hosts)
            .map(Host::address)
            .collect();
        if self.dry_run {
            let copy = |directory: &Path| self.folder.copy_to(directory);
            return Box::pin(recovery.rehearse_in_copy(copy, &first, &self.config, output)).await;
        }
        recovery.refuse_if_any_answers(&tls_connector()?).await?;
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
        Box::pin(recovery.restore(&self.config, output)).await?;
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
}

impl RecoveryArgs {
    /// Opens the files that the options name, before the working directory changes.
    pub(crate) fn begin(&self, subject: Subject) -> Result<Recovery<'_>, CliError> {
        let open = |path: &Path| {
            File::open(path).map_err(|error| local(format_args!("cannot read {}: {error}", path.display())))
        };
        let typed_in = std::env::current_dir().map_err(local)?;
        Ok(Recovery {
            args: self,
            subject,
            given: self.from.as_deref().map(open).transpose()?,
            revocations: self.revocations.clone().relative_to(&typed_in),
            addresses: BTreeSet::new(),
        })
    }
}

impl Recovery<'_> {
    /// Rehearses with only the keys that `write_keys` puts into an empty directory, as after a disaster.
    pub(crate) async fn rehearse_in_copy(
        mut self,
        write_keys: impl FnOnce(&Path) -> Result<ClusterFolder, CliError>,
        first: &Host,
        config: &ConfigArgs,
        output: &mut Output<'_>,
    ) -> Result<(), CliError> {
        // The folders contain keys, so an interruption must remove them too.
        let mut stop = CommandSignals::defer().map_err(CliError::Signals)?;
        let directory = tempfile::tempdir().map_err(local)?;
        let copy = write_keys(directory.path())?;
        // Nothing is restored, so no database is needed.
        let layout = Layout {
            hosts: vec![first.clone()],
            postgres: false,
        };
        copy.prepare_replica(first, &layout)?;
        let credentials = copy.operator_credentials()?;
        std::env::set_current_dir(copy.path(&first.name)).map_err(local)?;
        self.addresses.insert(first.address());
        tokio::select! {
            result = Box::pin(self.rehearse(config, &credentials, output)) => result,
            _ = stop.requested() => Err(local("the dry run was interrupted")),
        }
    }

    /// Fetches and verifies a backup with the settings that are configured here, and reports it.
    async fn rehearse(
        mut self,
        config: &ConfigArgs,
        credentials: &CredentialArgs,
        output: &mut Output<'_>,
    ) -> Result<(), CliError> {
        let config = &settings::load(config)?.config;
        let key = recovery_key(config)?;
        let scratch = std::env::temp_dir();
        let mut is_running = false;
        let collected = if let Some(file) = self.given.take() {
            self.merge_given(file, &key, &scratch)?
        } else {
            if self.addresses.is_empty() {
                self.addresses = grpc_addresses(config);
            }
            let running = self.answering(&connector(config)?).await;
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
            collect(
                &collector,
                serving,
                &scratch,
                &self.args.waiting.for_dry_run(),
                output,
            )
            .await?
        };
        let contents = sealed::inspect(&collected.backup.file, &self.backup_name(), &key).map_err(local)?;
        self.refuse_replaced_key(&collected, &contents)?;
        let report = Report {
            subject: &self.subject,
            collected: &collected,
            contents: &contents,
            config,
        };
        output.text(&format!(
            "\n{}\nThis backup is intact, and a recovery would use it. Nothing was changed.\n",
            report.facts(is_running)
        ))
    }

    /// The nodes keep the last backup for an earlier key for a while. It must not pass for proof that the key works.
    fn refuse_replaced_key(&self, collected: &Collected, contents: &Contents) -> Result<(), CliError> {
        let cluster = labels::short_digest(&contents.header.cluster_id);
        let mut foreign = collected.nodes.values().filter_map(|node| node.foreign.as_ref());
        let backup_at = contents.header.created_at;
        if !foreign.any(|label| label.cluster == cluster && label.created_at_ms > backup_at.as_millis()) {
            return Ok(());
        }
        Err(CliError::Rejected(format!(
            "a recovery would lose all changes after {}, because the newer backups need another recovery key. If this is a hub's \
             kit, run `coordinator hub` on the server, which goes back to the kit's key; otherwise save the current key",
            display::timestamp(backup_at)
        )))
    }

    fn backup_name(&self) -> String {
        let given = self.args.from.as_ref();
        given.map_or_else(|| "the backup".to_owned(), |path| path.display().to_string())
    }

    fn merge_given(&self, file: File, key: &EncryptionKey, scratch: &Path) -> Result<Collected, CliError> {
        let name = self.backup_name();
        let backup = chain::merge(file, &name, key, scratch).map_err(local)?;
        if backup.is_cut && !self.args.waiting.accept_old {
            return Err(local(format_args!(
                "cannot read {name}: its end was changed or cut; copy it again, or use the intact part with --accept-old"
            )));
        }
        Ok(Collected {
            backup,
            completeness: Completeness::NotAwaited,
            newer: Vec::new(),
            nodes: BTreeMap::new(),
        })
    }

    /// Restores into the storage of the replica that is configured here, and returns what the backup has.
    pub(crate) async fn restore(
        mut self,
        config: &ConfigArgs,
        output: &mut Output<'_>,
    ) -> Result<Contents, CliError> {
        let config = &settings::load(config)?.config;
        let key = recovery_key(config)?;
        let scratch = config.scratch_path();
        let connector = connector(config)?;
        let configured = config.grpc.public_addresses.iter().chain(&config.cluster.peers);
        self.addresses.extend(configured.map(ToString::to_string));
        self.refuse_if_any_answers(&connector).await?;
        if config.database.engine == DatabaseEngine::Redb {
            refuse_existing_data(&config.database_path())?;
        }

        let mut collected = if let Some(file) = self.given.take() {
            self.merge_given(file, &key, &scratch)?
        } else {
            let collector = Arc::new(Collector::new(key.clone()));
            let serving = listen(config, &collector, output)?;
            collect(&collector, serving, &scratch, &self.args.waiting, output).await?
        };
        let file = &collected.backup.file;
        let name = self.backup_name();
        let contents = sealed::inspect(file, &name, &key).map_err(local)?;
        // The backup may know replicas that this copy of the folder does not, and one may have returned meanwhile.
        for replica in contents.replicas.values() {
            let announced = replica.certified_addresses.iter().chain([&replica.address]);
            self.addresses.extend(announced.cloned());
        }
        self.refuse_if_any_answers(&connector).await?;

        let open = || Ok(sealed::open(file, &name, &key).map_err(local)?.1);
        let (revocations, mut kept) = if self.revocations.undo_revocations {
            Default::default()
        } else {
            let grants = with_shared_files(grants_of_sealed(file, &name, &key)?, open)?;
            let created_at = contents.header.created_at;
            let mut search = Search::begin(config, grants, created_at, &self.revocations, output).await?;
            search.compare_sealed(&collected.newer, &key, output);
            if self.args.from.is_some() {
                search.ask_nodes(&key, self.args.waiting.wait, output).await;
            }
            search.finish(open)?
        };
        let source = Source::new(open()?, 0);
        if collected.completeness == Completeness::Complete {
            if revocations.is_empty() {
                kept.clear();
            } else {
                // They were made while no node answered, and so may other changes have been.
                collected.completeness = Completeness::NotAwaited;
            }
        }

        let report = Report {
            subject: &self.subject,
            collected: &collected,
            contents: &contents,
            config,
        };
        let mut imported = import_rows(
            config,
            source.amended(revocations, records(&report, &key)),
            output,
        )
        .await?;
        if self.subject != Subject::Cluster {
            // A hub starts by itself.
            imported.clear();
        }
        output.text(&format!(
            "{imported}\n{}\n{kept}{}",
            report.facts(false),
            report.consequences()
        ))?;
        Ok(contents)
    }

    /// A replica without a quorum refuses requests, but has newer data than a backup. So a handshake counts as an answer.
    async fn answering(&self, connector: &Connector) -> Vec<String> {
        let probe = async |address: &String| {
            let opening = connector.open(host_of(address).trim_matches(['[', ']']), address);
            matches!(tokio::time::timeout(PROBE_TIME, opening).await, Ok(Ok(_))).then(|| address.clone())
        };
        let asked = self.addresses.iter();
        let asked = asked.filter(|address| !self.args.ignore_address.contains(address));
        join_all(asked.map(probe)).await.into_iter().flatten().collect()
    }

    async fn refuse_if_any_answers(&self, connector: &Connector) -> Result<(), CliError> {
        let answering = self.answering(connector).await;
        let Some(address) = answering.first().map(|address| display::text(address)) else {
            return Ok(());
        };
        Err(CliError::Rejected(match self.subject {
            Subject::Cluster => format!(
                "a replica still answers at {address}, so nothing was recovered. If it has the data but no quorum, use `coordinator recover`, \
                 which loses less. If it has started empty, stop it and move its data away. If it is a proxy or another server, add --ignore-address"
            ),
            Subject::Hub { .. } => format!(
                "a server still answers at {address}, so nothing was recovered. If it is the old hub, keep using it, or stop it and point \
                 the name to this server. If it is a proxy or a router, add --ignore-address"
            ),
        }))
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

/// Returns the rows that tell the new cluster about its recovery, with their ids.
fn records(report: &Report<'_>, key: &EncryptionKey) -> Vec<(&'static str, NamedRow)> {
    let header = &report.contents.header;
    let backup = &report.collected.backup;
    let mark = RecoveryRow {
        later_nodes: report.later_nodes(),
        lost_cluster: labels::short_digest(&header.cluster_id),
        backup_at: header.created_at,
        through: backup.label.as_ref().map(labels::mark_of),
        complete_state: backup
            .cluster
            .clone()
            .filter(|_| !report.needs_hold())
            .map(Box::new),
    };
    // The operator has just used their own copy.
    let saved = SavedKeys {
        recovery_key: key.id().to_owned(),
        ca: match report.subject {
            Subject::Cluster => None,
            Subject::Hub { ca_id } => Some(ca_id.clone()),
        },
    };
    let saved = KeyRow {
        record: Box::new(KeyRecord::Saved(saved)),
        written_at: header.created_at,
        expires_at: None,
    };
    vec![
        (RecoveryRow::ID, NamedRow::Recovery(mark)),
        (SavedKeys::ID, NamedRow::Keys(saved)),
    ]
}
