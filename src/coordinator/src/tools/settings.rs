//! `coordinator config`: prints the effective configuration of this host, or the reference of all settings.

use clap::Args;
use zephyrfs_cli::exit::CliError;
use zephyrfs_cli::output::Output;
use zephyrfs_raft::Peer;

use crate::config::{self, Config, ConfigArgs, ConfigError, Loaded, Sources, process};

impl From<ConfigError> for CliError {
    fn from(error: ConfigError) -> Self {
        Self::Local(error.to_string())
    }
}

/// Print the configuration that the server would use here, with secrets masked
#[derive(Args)]
pub(crate) struct ConfigCommand {
    #[command(flatten)]
    config: ConfigArgs,
    /// Print a Markdown table of all settings instead, with defaults and descriptions
    #[arg(long)]
    reference: bool,
}

/// Prints the configuration or the reference.
///
/// # Errors
/// `Config` if the configuration is invalid, so that the server would not start either; `Output`.
pub(crate) fn run(command: &ConfigCommand, output: &mut Output<'_>) -> Result<(), CliError> {
    if command.reference {
        return output.text(&config::markdown_table());
    }
    let loaded = load(&command.config)?;
    output.text(&config::effective_yaml(&loaded.effective))
}

/// Loads the configuration from these flags, the environment of this process, and the configuration file.
///
/// # Errors
/// The first invalid setting.
pub(crate) fn load(args: &ConfigArgs) -> Result<Loaded, ConfigError> {
    let sources = Sources {
        environment: &process::environment(),
        read_file: &process::read_file,
        host_name: &process::host_name(),
    };
    config::load(args, &sources)
}

/// Returns the identity of this replica as the first member of a new cluster.
pub(crate) fn peer(config: &Config) -> Peer {
    Peer {
        name: config.cluster.name.clone(),
        address: config.cluster.advertised(config.cluster.peer_port),
        // The replica announces it when it starts.
        client_address: String::new(),
    }
}
