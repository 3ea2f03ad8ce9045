//! Complete commands: from the arguments to the requests, the output and the exit code.

mod closing_pipe;
mod cluster_watch;
mod commands;
mod drains;
mod failures;
mod files;
mod health;
mod stale_replicas;
mod watch;

use std::ffi::OsString;

use clap::Parser;
use zephyrfs_fixtures::http::FakeServer;

use crate::Command;
use crate::arguments::ClientArgs;
use crate::output::{Format, Streams};
use crate::session::Session;

#[derive(Parser)]
struct Cli {
    #[command(subcommand)]
    command: Command,
}

/// Exit code and output of a command.
#[derive(Debug)]
struct CommandOutput {
    code: u8,
    results: String,
    messages: String,
}

impl CommandOutput {
    fn json(&self) -> serde_json::Value {
        assert_eq!((self.code, self.messages.as_str()), (0, ""), "{self:?}");
        serde_json::from_str(&self.results).unwrap()
    }

    fn table(&self) -> &str {
        assert_eq!((self.code, self.messages.as_str()), (0, ""), "{self:?}");
        &self.results
    }
}

/// Runs a command with these arguments.
fn run(arguments: impl IntoIterator<Item = impl Into<OsString>>) -> CommandOutput {
    let arguments = std::iter::once("coordinator".into()).chain(arguments.into_iter().map(Into::into));
    let Cli { command } = Cli::try_parse_from(arguments).unwrap();
    let mut results = Vec::new();
    let mut messages = Vec::new();
    let streams = Streams {
        results: &mut results,
        messages: &mut messages,
        is_terminal: false,
    };
    let code = command.run(streams);
    CommandOutput {
        code,
        results: String::from_utf8(results).unwrap(),
        messages: String::from_utf8(messages).unwrap(),
    }
}

/// Runs a command against `server`. `line` contains its arguments, separated by spaces.
fn run_against(server: &FakeServer, format: &str, line: &str) -> CommandOutput {
    let url = server.url();
    let options = ["--endpoint", &url, "-o", format, "--timeout", "5s"];
    run(line.split(' ').chain(options))
}

/// Returns a session that prints tables, for tests of a part of a command.
fn session_with<'w>(server: &FakeServer, results: &'w mut Vec<u8>, messages: &'w mut Vec<u8>) -> Session<'w> {
    let client = ClientArgs {
        endpoint: Some(server.url().parse().unwrap()),
        output: Some(Format::Table),
        timeout: None,
        credentials: zephyrfs_client::CredentialArgs::default(),
    };
    let streams = Streams {
        results,
        messages,
        is_terminal: false,
    };
    Session::new(&client, streams).unwrap()
}
