//! `coordinator hub --serve`, which the service and `--foreground` run.

use std::process::ExitCode;

use zephyrfs_cli::exit::CliError;
use zephyrfs_server::{SignalThread, program};

use super::HubCommand;
use super::directory::{Data, HubDirectory, Settings};
use crate::PROGRAM;
use crate::app::{self, HubOptions};

/// Runs the hub until a signal stops it.
pub(crate) fn serve(command: &HubCommand, signals: SignalThread) -> ExitCode {
    let (directory, Settings { host, certificate }) = match prepare(command) {
        Ok(prepared) => prepared,
        Err(error) => return program::fail_without_log(PROGRAM, &error),
    };
    let config = directory.config_args(&host);
    let options = HubOptions {
        folder: directory.replica(&host),
        new_marker: directory.new_marker(&host),
        host,
        certificate,
    };
    app::run(&config, Some(&options), signals)
}

fn prepare(command: &HubCommand) -> Result<(HubDirectory, Settings), CliError> {
    let directory = command.directory()?;
    let settings = directory.existing_settings()?;
    directory.enter(&settings.host)?;
    if directory.data(&settings.host)? == Data::Lost {
        return Err(directory.data_is_lost(&settings.host));
    }
    Ok((directory, settings))
}
