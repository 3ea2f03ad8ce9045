//! `coordinator cluster`: shows and changes the replicas of the coordinator.

mod authorities;
mod complete;
mod dependents;
mod folder;
mod hub;
mod init;
mod kit;
mod layout;
mod renew;
mod status;
mod watch;

use std::time::Duration;

use clap::{Args, Subcommand};
use zephyrfs_proto::rest::Success;

use crate::arguments::ClientArgs;
use crate::display;
use crate::exit::CliError;
use crate::session::Session;
use crate::values;

use dependents::Removal;
pub use folder::ClusterFolder;
pub use hub::GATEWAY_KEY;
pub use kit::{InvalidKit, Kit};
pub use layout::{Host, Layout};
pub(crate) use status::render;

/// Show and change the replicas of the coordinator
#[derive(Debug, Args)]
pub(crate) struct ClusterCommand {
    #[command(flatten)]
    pub(crate) client: ClientArgs,
    #[command(subcommand)]
    pub(crate) action: ClusterAction,
}

#[derive(Debug, Subcommand)]
pub(crate) enum ClusterAction {
    /// Write the certificates and the configuration of a new secure cluster, and credentials for its operator
    Init(init::InitArgs),
    /// Write the folder of a further or replacement replica from cluster/ca. It joins when you start it
    Add(init::HostsArgs),
    /// Drop removed replicas from cluster/ca and from the files that were written from it. The running cluster does not change
    Forget(init::HostsArgs),
    /// Add what a cluster/ca from an earlier release lacks: the node CA, a recovery key, the list of replicas, and a credential for gateways
    Complete(complete::CompleteArgs),
    /// Make the CAs and the certificates of an earlier release last, even expired ones. Nothing needs a restart
    Renew(ClusterFolder),
    /// Create successors of both CAs, and new certificates for the replicas and the operator. The old CAs stay trusted
    ReplaceCa(ClusterFolder),
    /// Remove the old CAs from the files after `replace-ca`, unless anything still depends on them
    RetireCa {
        #[command(flatten)]
        folder: ClusterFolder,
        /// Continue in spite of the warnings
        #[arg(long)]
        force: bool,
    },
    /// Show the replicas, the leader, and how many replicas may fail
    Status {
        /// Refresh the status until interrupted, even while no replica responds
        #[arg(long)]
        watch: bool,
        /// Refresh interval
        #[arg(long, value_name = "DURATION", default_value = "1s", value_parser = values::interval, requires = "watch")]
        interval: Duration,
    },
    /// Transfer leadership to another replica
    TransferLeader {
        /// Name of the new leader [default: the most up-to-date replica]
        #[arg(value_parser = values::id)]
        name: Option<String>,
    },
    /// Remove a replica from the cluster for good, whether it still runs or not
    Remove {
        /// Name of the replica
        #[arg(value_parser = values::id)]
        name: String,
        /// Continue although storage nodes may know no other replica
        #[arg(long)]
        force: bool,
    },
    /// Apply the responding replica's settings that control how data is kept, without waiting for the others
    ApplySettings {
        /// Continue although existing versions would end earlier
        #[arg(long)]
        force: bool,
    },
    /// Read and compare the rows of all replicas; exit code 2 if they differ [default timeout: 1h]
    Verify,
    /// Change the number of voting replicas
    Resize {
        /// Number of voting replicas
        #[arg(value_parser = clap::value_parser!(u16).range(1..=99))]
        replicas: u16,
        /// Continue although storage nodes may know no other replica
        #[arg(long)]
        force: bool,
    },
}

impl ClusterCommand {
    /// Returns the client options. `--watch` shortens the timeout, so that an outage is visible soon.
    pub(crate) fn client(&self) -> ClientArgs {
        let mut client = self.client.clone();
        if self.action.only_writes_files() {
            // The environment may name the files that it is about to write.
            client.drop_credentials();
        }
        if matches!(self.action, ClusterAction::Status { watch: true, .. }) {
            client.timeout = Some(
                client
                    .timeout
                    .unwrap_or(watch::MAX_TIMEOUT)
                    .min(watch::MAX_TIMEOUT),
            );
        }
        client
    }
}

impl ClusterAction {
    const fn only_writes_files(&self) -> bool {
        matches!(
            self,
            Self::Init(_)
                | Self::Add(_)
                | Self::Forget(_)
                | Self::Complete(_)
                | Self::Renew(_)
                | Self::ReplaceCa(_)
        )
    }

    /// Runs the subcommand.
    ///
    /// # Errors
    /// Any [`CliError`].
    pub(crate) async fn run(self, session: &mut Session<'_>) -> Result<(), CliError> {
        let api = session.api();
        match self {
            Self::Init(args) => init::init(args, &mut session.output),
            Self::Add(args) => init::add(&args, &mut session.output),
            Self::Forget(args) => init::forget(&args, &mut session.output),
            Self::Complete(args) => complete::run(&args, &mut session.output),
            Self::Renew(folder) => renew::run(&folder, &mut session.output),
            Self::ReplaceCa(folder) => authorities::replace(&folder, &mut session.output),
            Self::RetireCa { folder, force } => authorities::retire(&folder, force, session).await,
            Self::Status { watch: false, .. } => {
                session.show(api.cluster_status(), |status| render(&status)).await
            }
            Self::Status {
                watch: true,
                interval,
            } => watch::run(session, interval).await,
            Self::TransferLeader { name } => {
                let default = || match &name {
                    Some(name) => format!("leadership transfer to {name} requested"),
                    None => "leadership transfer requested".to_owned(),
                };
                let render = |response: Success| display::outcome(response.message, default);
                session.show(api.transfer_leader(name.as_deref()), render).await
            }
            Self::Remove { name, force } => {
                dependents::check(Removal::Named(&name), force, session).await?;
                let default = || format!("{name} was removed");
                let render = |response: Success| display::outcome(response.message, default);
                session.show(api.remove_member(&name), render).await
            }
            Self::ApplySettings { force } => {
                let default = || "the settings were applied".to_owned();
                let render = |response: Success| display::outcome(response.message, default);
                session.show(api.apply_settings(force), render).await
            }
            Self::Verify => {
                session.set_default_timeout(Duration::from_hours(1));
                let render = |done: Success| display::text(&done.message) + "\n";
                session.show(session.api().verify_cluster(), render).await
            }
            Self::Resize { replicas, force } => {
                dependents::check(Removal::AllBut(replicas), force, session).await?;
                let default = || format!("the cluster will have {replicas} voting replicas");
                let render = |response: Success| display::outcome(response.message, default);
                session.show(api.resize_cluster(replicas), render).await
            }
        }
    }
}
