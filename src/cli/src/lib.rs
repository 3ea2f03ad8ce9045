//! Arguments and output of the commands that call a running coordinator.
//!
//! Each command group has its own file. Commands reach any replica through [`session`], print through [`output`], and
//! return an error of [`exit`], which determines the exit code.
//!
//! Internal: any release may change this crate.

pub mod arguments;
pub mod backup;
mod cert;
mod chunk;
pub mod cluster;
mod deletions;
pub mod display;
mod drain;
pub mod exit;
mod file;
mod fsck;
mod invite;
mod key;
mod list;
pub mod login;
mod mirror;
mod node;
mod notify;
pub mod output;
mod policy;
pub mod question;
mod renewal;
mod repair;
pub mod session;
mod status;
pub mod table;
#[cfg(test)]
mod tests;
mod token;
mod user;
pub mod values;
mod watch;
mod why;

use clap::Subcommand;
use tokio::runtime::Builder;
use zephyrfs_server::CommandSignals;

use cert::CertCommand;
use chunk::ChunkCommand;
use cluster::ClusterCommand;
use deletions::DeletionsCommand;
use exit::CliError;
use file::FileCommand;
use fsck::FsckCommand;
use node::NodeCommand;
use notify::NotifyCommand;
use output::{Output, Streams};
use policy::PolicyCommand;
use repair::RepairCommand;
use session::Session;
use status::StatusCommand;
use token::TokenCommand;
use watch::WatchCommand;
use why::WhyCommand;

// Commands that need no configuration of a replica.
#[derive(Subcommand)]
#[allow(
    missing_docs,
    private_interfaces,
    reason = "clap builds these, and takes the help from each command"
)]
pub enum Command {
    Status(StatusCommand),
    Notify(NotifyCommand),
    File(FileCommand),
    Policy(PolicyCommand),
    Fsck(FsckCommand),
    Node(NodeCommand),
    Chunk(ChunkCommand),
    Repair(RepairCommand),
    Deletions(DeletionsCommand),
    Why(WhyCommand),
    Cluster(ClusterCommand),
    Watch(WatchCommand),
    Cert(CertCommand),
    User(user::UserCommand),
    Token(TokenCommand),
    Key(key::KeyCommand),
    Login(login::LoginCommand),
    /// Revoke this machine's credential, and delete the saved login
    Logout,
    Mirror(mirror::MirrorCommand),
}

impl Command {
    /// Runs the command and returns its exit code.
    pub fn run(self, streams: Streams<'_>) -> u8 {
        // Other commands have too little to do for several threads.
        let is_transfer = match &self {
            Self::File(command) => command.action.is_transfer(),
            Self::Key(command) => command.is_transfer(),
            Self::Mirror(command) => command.is_transfer(),
            _ => false,
        };
        let invalid_setting = if is_transfer {
            zephyrfs_runtime::threads::chosen_workers().err()
        } else {
            None
        };
        let runtime = if is_transfer && invalid_setting.is_none() {
            Builder::new_multi_thread()
        } else {
            Builder::new_current_thread()
        };
        run(runtime, streams, async |streams| match invalid_setting {
            Some(error) => Err(CliError::Local(error.to_string())),
            None => execute(self, streams).await,
        })
    }
}

/// Runs a command and returns its exit code.
pub fn run(
    mut runtime: Builder,
    streams: Streams<'_>,
    command: impl AsyncFnOnce(Streams<'_>) -> Result<(), CliError>,
) -> u8 {
    let Streams {
        results,
        messages,
        is_terminal,
    } = streams;
    let reborrowed = Streams {
        results,
        messages: &mut *messages,
        is_terminal,
    };
    // They read and write files. Each keeps some memory.
    runtime.max_blocking_threads(8);
    zephyrfs_runtime::files::raise_descriptor_limit();
    let result = match runtime.enable_all().build() {
        Ok(runtime) => {
            let result = runtime.block_on(async {
                CommandSignals::install().map_err(CliError::Signals)?;
                command(reborrowed).await
            });
            // Do not wait for a pending DNS lookup.
            runtime.shutdown_background();
            result
        }
        Err(error) => Err(CliError::Local(format!(
            "cannot start the async runtime: {error}"
        ))),
    };
    match result {
        Ok(()) => 0,
        Err(error) => {
            if !error.is_closed_pipe() {
                // If stderr is closed too, only the exit code reports the error.
                let _ = writeln!(messages, "coordinator: {error}");
            }
            error.code()
        }
    }
}

async fn execute(command: Command, streams: Streams<'_>) -> Result<(), CliError> {
    match command {
        Command::Notify(NotifyCommand { client, action }) => {
            action.run(&mut Session::new(&client, streams)?).await
        }
        Command::Status(StatusCommand { client, check }) => {
            status::run(check, &mut Session::new(&client, streams)?).await
        }
        Command::File(FileCommand { client, action }) => {
            action.run(&mut Session::new(&client, streams)?).await
        }
        Command::Policy(PolicyCommand { client, action }) => {
            action.run(&mut Session::new(&client, streams)?).await
        }
        Command::Node(NodeCommand { client, action }) => {
            action.run(&mut Session::new(&client, streams)?).await
        }
        Command::Chunk(ChunkCommand { client, action }) => {
            action.run(&mut Session::new(&client, streams)?).await
        }
        Command::Repair(RepairCommand { client, action }) => {
            action.run(&mut Session::new(&client, streams)?).await
        }
        Command::Deletions(DeletionsCommand { client, action }) => {
            action.run(&mut Session::new(&client, streams)?).await
        }
        Command::User(user::UserCommand { client, action }) => {
            action.run(&mut Session::new(&client, streams)?).await
        }
        Command::Token(TokenCommand { client, action }) => {
            action.run(&mut Session::new(&client, streams)?).await
        }
        Command::Why(WhyCommand { client, subject }) => {
            subject.run(&mut Session::new(&client, streams)?).await
        }
        Command::Cluster(command) => {
            let mut session = Session::new(&command.client(), streams)?;
            command.action.run(&mut session).await
        }
        Command::Fsck(command) => {
            let mut session = Session::new(&command.client, streams)?;
            command.run(&mut session).await
        }
        Command::Watch(command) => {
            let mut session = Session::new(&command.client, streams)?;
            command.run(&mut session).await
        }
        Command::Key(command) => command.run(streams).await,
        Command::Login(command) => command.run(&mut Output::new(streams, None)).await,
        Command::Logout => login::logout(&mut Output::new(streams, None)).await,
        Command::Mirror(command) => command.run(streams).await,
        Command::Cert(command) => cert::run(command, streams).await,
    }
}
