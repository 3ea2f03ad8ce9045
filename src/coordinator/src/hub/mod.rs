//! `coordinator hub`: makes this server the hub of a network.

mod args;
mod checks;
mod directory;
mod serve;
mod service;
mod setup;
mod start;

pub(crate) use args::HubCommand;
pub(crate) use serve::serve;
pub(crate) use setup::run;

use zephyrfs_cli::exit::CliError;

fn local(error: impl std::fmt::Display) -> CliError {
    CliError::Local(error.to_string())
}
