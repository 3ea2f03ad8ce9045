//! The command line: starting the server, invalid arguments, help, exit codes of tools.

use std::ffi::OsString;
use std::io::{self, Write};
use std::path::PathBuf;
use std::process::ExitCode;

use clap::{CommandFactory, Parser};
use zephyrfs_fixtures::http::{FakeServer, Reaction};

use super::{Cli, Command, Server, Streams, exit, run_tool};
use crate::config::ConfigArgs;

/// Returns the options with which the server is started, or `None` if it is not started.
fn served(line: &str) -> Option<ConfigArgs> {
    let mut served = None;
    super::run(line.split(' ').map(OsString::from), |server| {
        if let Server::Replica(args) = server {
            served = Some(args);
        }
        ExitCode::SUCCESS
    });
    served
}

fn usage_code(line: &str) -> Option<u8> {
    Cli::try_parse_from(line.split(' '))
        .err()
        .map(|error| exit::usage_code(&error))
}

#[test]
fn definition_of_the_command_line_is_valid() {
    Cli::command().debug_assert();
}

#[test]
fn server_accepts_flags_with_one_or_two_dashes() {
    for line in [
        "coordinator -config /c.yaml -log-level info",
        "coordinator --config=/c.yaml --log-level=info",
        "coordinator serve -config /c.yaml -log-level info",
    ] {
        let args = served(line).unwrap();
        assert_eq!(args.file, Some(PathBuf::from("/c.yaml")), "{line}");
        let flags: Vec<_> = args
            .flags
            .iter()
            .map(|(setting, _, text)| (setting.key, text.as_str()))
            .collect();
        assert_eq!(flags, [("log.level", "info")], "{line}");
    }
    assert!(served("coordinator").is_some());
}

#[test]
fn invalid_arguments_exit_with_1() {
    for line in [
        "coordinator --no-such-flag",
        "coordinator no-such-command",
        "coordinator file",
        "coordinator file add",
        "coordinator file show ..",
        "coordinator file add x --chunk-size 0",
        "coordinator file list --limit 0",
        "coordinator node list --status happy",
        "coordinator node maintenance n",
        "coordinator node maintenance n --for 10",
        "coordinator cluster resize 0",
        "coordinator cluster resize 100",
        "coordinator cluster status --watch --interval 0s",
        "coordinator cluster status --interval 2s",
        "coordinator status --endpoint ftp://h",
        "coordinator status --timeout 0s",
        "coordinator status -o yaml",
        "coordinator --log-level debug status",
    ] {
        assert_eq!(usage_code(line), Some(1), "{line}");
    }
}

#[test]
fn help_and_version_exit_with_0() {
    for line in [
        "coordinator --help",
        "coordinator -V",
        "coordinator file add -h",
        "coordinator help node",
    ] {
        assert_eq!(usage_code(line), Some(0), "{line}");
    }
}

#[test]
fn shared_options_are_accepted_after_the_first_word() {
    for line in [
        "coordinator cluster -o json --endpoint a:1,b:2 status",
        "coordinator cluster status -o json --endpoint a:1,b:2",
        "coordinator cluster status --watch",
        "coordinator cluster status --watch --interval 500ms -o json",
    ] {
        assert_eq!(usage_code(line), None, "{line}");
    }
}

/// Runs a tool, and returns its exit code and messages.
fn run(line: &str, results: &mut dyn Write) -> (u8, String) {
    let Some(Command::Tool(tool)) = Cli::try_parse_from(line.split(' ')).unwrap().command else {
        panic!("{line} is not a tool");
    };
    let mut messages = Vec::new();
    let code = run_tool(
        tool,
        Streams {
            results,
            messages: &mut messages,
            is_terminal: false,
        },
    );
    (code, String::from_utf8(messages).unwrap())
}

#[test]
fn closed_output_pipe_is_not_an_error() {
    struct FailingOutput(io::ErrorKind);
    impl Write for FailingOutput {
        fn write(&mut self, _: &[u8]) -> io::Result<usize> {
            Err(self.0.into())
        }
        fn flush(&mut self) -> io::Result<()> {
            Ok(())
        }
    }
    for (kind, code, is_quiet) in [
        (io::ErrorKind::BrokenPipe, 0, true),
        (io::ErrorKind::StorageFull, 1, false),
    ] {
        let (found, messages) = run("coordinator config --reference", &mut FailingOutput(kind));
        assert_eq!(found, code);
        assert_eq!(messages.is_empty(), is_quiet);
    }
}

#[test]
fn health_exits_with_0_or_1() {
    for (reaction, code) in [
        (
            Reaction::reply(
                200,
                r#"{"status":"healthy","checks":{"disk":{"status":"healthy","detail":"fast"}}}"#,
            ),
            0,
        ),
        (
            Reaction::reply(
                503,
                r#"{"status":"unhealthy","checks":{"disk":{"status":"unhealthy","detail":"full"}}}"#,
            ),
            1,
        ),
        (Reaction::reply(404, ""), 1),
        (Reaction::Close, 1),
    ] {
        let server = FakeServer::start([reaction]);
        let mut results = Vec::new();
        let (found, messages) = run(
            &format!("coordinator health --url {}/health -o table", server.url()),
            &mut results,
        );
        assert_eq!((found, messages.is_empty()), (code, code == 0), "{messages}");
        assert_eq!(server.lines(), ["GET /health"]);
        if code == 0 {
            assert_eq!(results, b" health  healthy\n disk    healthy  fast\n");
        }
    }
    let line = format!(
        "coordinator health --url {}/health",
        FakeServer::unreachable_url()
    );
    assert_eq!(run(&line, &mut Vec::new()).0, 1);
}
