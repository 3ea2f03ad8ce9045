//! `coordinator cluster`: shows and changes the replicas of the coordinator.

mod init;
mod status;
mod watch;

use std::time::Duration;

use clap::{Args, Subcommand};
use zephyrfs_client::CredentialArgs;
use zephyrfs_proto::rest::Success;

use crate::arguments::ClientArgs;
use crate::display;
use crate::exit::CliError;
use crate::session::Session;
use crate::values;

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
    /// Write the certificates and the configuration of a new protected cluster, and credentials for its operator
    Init(init::InitArgs),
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
    /// Remove a replica that will not return
    Remove {
        /// Name of the replica
        #[arg(value_parser = values::id)]
        name: String,
    },
    /// Apply the responding replica's settings that control how data is kept, without waiting for the others
    ApplySettings,
    /// Read and compare the rows of all replicas; exit code 2 if they differ [default timeout: 1h]
    Verify,
    /// Change the number of voting replicas
    Resize {
        /// Number of voting replicas
        #[arg(value_parser = clap::value_parser!(u16).range(1..=99))]
        replicas: u16,
    },
}

impl ClusterCommand {
    /// Returns the client options. `--watch` shortens the timeout, so that an outage is visible soon.
    pub(crate) fn client(&self) -> ClientArgs {
        let mut client = self.client.clone();
        if matches!(self.action, ClusterAction::Init(_)) {
            // The environment may name the files that it is about to write.
            client.credentials = CredentialArgs::default();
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
    /// Runs the subcommand.
    ///
    /// # Errors
    /// Any [`CliError`].
    pub(crate) async fn run(self, session: &mut Session<'_>) -> Result<(), CliError> {
        let api = session.api();
        match self {
            Self::Init(args) => init::run(&args, &mut session.output),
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
            Self::Remove { name } => {
                let default = || format!("{name} was removed");
                let render = |response: Success| display::outcome(response.message, default);
                session.show(api.remove_member(&name), render).await
            }
            Self::ApplySettings => {
                let default = || "the settings were applied".to_owned();
                let render = |response: Success| display::outcome(response.message, default);
                session.show(api.apply_settings(), render).await
            }
            Self::Verify => {
                session.set_default_timeout(Duration::from_hours(1));
                let render = |done: Success| display::text(&done.message) + "\n";
                session.show(session.api().verify_cluster(), render).await
            }
            Self::Resize { replicas } => {
                let default = || format!("the cluster will have {replicas} voting replicas");
                let render = |response: Success| display::outcome(response.message, default);
                session.show(api.resize_cluster(replicas), render).await
            }
        }
    }
}
