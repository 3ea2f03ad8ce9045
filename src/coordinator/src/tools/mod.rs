//! The command line, and the tools that work on the configuration or the data of a replica.

mod backup;
mod exchange;
mod health;
mod recover;
mod settings;
#[cfg(test)]
mod tests;

use std::ffi::OsString;
use std::io::{self, IsTerminal as _};
use std::process::ExitCode;

use clap::{CommandFactory as _, Parser, Subcommand};
use tokio::runtime::Builder;
use zephyrfs_cli::exit::{self, CliError};
use zephyrfs_cli::output::{Format, Output, Streams};
use zephyrfs_cli::session::Session;
use zephyrfs_server::help_files::HelpFiles;

use crate::config::{ConfigArgs, add_missing_dashes};
use crate::hub::{self, HubCommand};
use backup::{BackupAction, BackupCommand};
pub(crate) use backup::{RecoveryArgs, Subject, restore_advice};
pub(crate) use exchange::is_bbolt;
use exchange::{ExportCommand, ImportCommand};
use health::HealthCommand;
use recover::RecoverCommand;
use settings::ConfigCommand;
pub(crate) use settings::load as load_settings;

/// ZephyrFS coordinator: server and command-line client
///
/// Starts the server if no command is given. Commands call the REST API of any running replica, except `hub`, `config`, `cert`,
/// `health`, `recover`, `export`, `import`, `backup list`, `backup restore`, `backup recover`, `completions` and `man-pages`.
#[derive(Parser)]
#[command(name = "coordinator", version, args_conflicts_with_subcommands = true, after_help = exit::EXIT_CODES)]
struct Cli {
    #[command(flatten)]
    config: ConfigArgs,
    #[command(subcommand)]
    command: Option<Command>,
}

#[derive(Subcommand)]
enum Command {
    /// Start the server (the default)
    Serve(ConfigArgs),
    Hub(Box<HubCommand>),
    #[command(flatten)]
    Client(zephyrfs_cli::Command),
    #[command(flatten)]
    Tool(Tool),
}

/// Commands that read the configuration or the data of a replica.
#[derive(Subcommand)]
enum Tool {
    Health(HealthCommand),
    Config(ConfigCommand),
    Backup(BackupCommand),
    Recover(RecoverCommand),
    Export(ExportCommand),
    Import(ImportCommand),
    #[command(flatten)]
    HelpFiles(HelpFiles),
}

/// A server that the command line asks for.
pub(crate) enum Server {
    Replica(ConfigArgs),
    Hub(Box<HubCommand>),
}

/// Parses the command line, then starts the server with `serve` or runs a command.
pub(crate) fn run(
    arguments: impl IntoIterator<Item = OsString>,
    serve: impl FnOnce(Server) -> ExitCode,
) -> ExitCode {
    let cli = match zephyrfs_runtime::home::parse_arguments::<Cli>(add_missing_dashes(arguments)) {
        Ok(cli) => cli,
        Err(error) => {
            // Printing fails only if the stream is closed; the exit code still reports the error.
            let _ = error.print();
            return ExitCode::from(exit::usage_code(&error));
        }
    };
    let streams = Streams {
        is_terminal: io::stdout().is_terminal(),
        results: &mut io::stdout(),
        messages: &mut io::stderr(),
    };
    // Data and backups are private. Files that a client reads back get the usual permissions.
    if !matches!(
        cli.command,
        Some(Command::Client(_) | Command::Tool(Tool::HelpFiles(_)))
    ) {
        zephyrfs_runtime::files::keep_private();
    }
    match cli.command {
        None => serve(Server::Replica(cli.config)),
        Some(Command::Serve(config)) => serve(Server::Replica(config)),
        Some(Command::Hub(command)) if command.serve => serve(Server::Hub(command)),
        Some(Command::Hub(command)) => set_up_hub(&command, streams).into(),
        Some(Command::Client(command)) => command.run(streams).into(),
        Some(Command::Tool(tool)) => run_tool(tool, streams).into(),
    }
}

fn set_up_hub(command: &HubCommand, streams: Streams<'_>) -> u8 {
    zephyrfs_cli::run(Builder::new_current_thread(), streams, async |streams| {
        Box::pin(hub::run(command, &mut Output::new(streams, Some(Format::Table)))).await
    })
}

fn run_tool(tool: Tool, streams: Streams<'_>) -> u8 {
    zephyrfs_cli::run(Builder::new_current_thread(), streams, async |streams| {
        execute(tool, streams).await
    })
}

async fn execute(tool: Tool, streams: Streams<'_>) -> Result<(), CliError> {
    match tool {
        Tool::Health(command) => {
            let mut output = Output::new(streams, command.output);
            health::run(command, &mut output).await
        }
        Tool::Backup(BackupCommand { action }) => match action {
            BackupAction::Create(client) => {
                zephyrfs_cli::backup::create(&mut Session::new(&client, streams)?).await
            }
            BackupAction::Confirm(command) => command.run(&mut Session::new(&command.client, streams)?).await,
            BackupAction::List(command) => {
                let mut output = Output::new(streams, command.output);
                command.run(&mut output).await
            }
            BackupAction::Recover(command) => {
                Box::pin(command.run(&mut Output::new(streams, Some(Format::Table)))).await
            }
            BackupAction::Restore(command) => {
                Box::pin(command.run(&mut Output::new(streams, Some(Format::Table)))).await
            }
        },
        Tool::Recover(command) => recover::run(&command, &mut Output::new(streams, Some(Format::Table))),
        Tool::Export(command) => command.run(&mut Output::new(streams, Some(Format::Table))).await,
        Tool::Import(command) => command.run(&mut Output::new(streams, Some(Format::Table))).await,
        Tool::HelpFiles(files) => Ok(files.generate(Cli::command(), streams.results)?),
        Tool::Config(command) => settings::run(&command, &mut Output::new(streams, Some(Format::Table))),
    }
}
