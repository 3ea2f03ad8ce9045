//! A coordinator process and its log.

use std::net::Ipv4Addr;
use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::sync::Arc;

use parking_lot::Mutex;
use rustix::process::{Pid, WaitId, WaitIdOptions, waitid};
use serde_json::Value;
use tokio::io::{AsyncBufReadExt, BufReader};
use tokio::process::{Child, Command};
use tokio::task::JoinHandle;

use crate::binary::send_signal;
use crate::binary::{ProcessOutput, binary, run, wrapped_command};
use crate::endpoints::Endpoints;
use crate::wait::until;

/// The log lines of a process so far.
#[derive(Debug, Clone, Default)]
pub(crate) struct Log(Arc<Mutex<Vec<String>>>);

impl Log {
    pub(crate) fn lines(&self) -> Vec<String> {
        self.0.lock().clone()
    }

    fn add(&self, line: String) {
        self.0.lock().push(line);
    }

    /// Returns the lines with panics and events of level `error`.
    pub(crate) fn errors(&self) -> Vec<String> {
        let is_error =
            |line: &str| serde_json::from_str::<Value>(line).is_ok_and(|event| event["level"] == "error");
        let mut lines = self.lines();
        lines.retain(|line| line.contains("panicked") || is_error(line));
        lines
    }

    /// Returns the events with a message.
    pub(crate) fn events(&self, message: &str) -> Vec<Value> {
        let quoted = Value::from(message).to_string();
        let parsed = self
            .lines()
            .into_iter()
            .filter(|line| line.contains(&quoted))
            .filter_map(|line| serde_json::from_str::<Value>(&line).ok());
        parsed.filter(|event| event["msg"] == message).collect()
    }
}

/// Command line and environment of a coordinator.
#[derive(Debug, Clone, Default)]
pub(crate) struct LaunchOptions {
    /// Program with arguments that executes the coordinator; empty to start it directly.
    pub(crate) wrapper: Vec<String>,
    /// Coordinator program; `None` for the one of this workspace.
    pub(crate) program: Option<PathBuf>,
    /// Environment variables in addition to those for the data directory, ports and log format.
    pub(crate) environment: Vec<(String, String)>,
    /// Command line arguments.
    pub(crate) arguments: Vec<String>,
}

/// Runs a coordinator command with these launch options until it exits.
pub(crate) async fn run_command(data: &Path, launch: &LaunchOptions, arguments: &[&str]) -> ProcessOutput {
    let mut command = coordinator(data, launch);
    command.args(arguments).args(&launch.arguments);
    run(command).await
}

fn coordinator(data: &Path, launch: &LaunchOptions) -> Command {
    let program = launch.program.clone().unwrap_or_else(|| binary("coordinator"));
    let mut command = wrapped_command(&launch.wrapper, &program);
    command
        .env("DATA_PATH", data)
        .envs([
            ("GRPC_PORT", "0"),
            ("HTTP_PORT", "0"),
            ("METRICS_PORT", "0"),
            ("LOG_FORMAT", "json"),
            // No load balancer has to notice that a coordinator stops.
            ("SHUTDOWN_DELAY", "0s"),
            // Tests write the backups that they count, and their clusters need none that survives.
            ("BACKUP_INTERVAL", "0s"),
            ("BACKUP_COPIED_ELSEWHERE", "true"),
        ])
        .envs(launch.environment.iter().map(|(name, value)| (name, value)))
        .current_dir(data);
    command
}

/// A running coordinator.
#[derive(Debug)]
pub(crate) struct Process {
    pub(crate) child: Child,
    pub(crate) log: Log,
    reader: Option<JoinHandle<()>>,
}

impl Process {
    /// Starts a coordinator with its data in `data`. It listens on free ports unless the environment sets them.
    pub(crate) fn start(data: &Path, launch: &LaunchOptions) -> Self {
        let mut command = coordinator(data, launch);
        command.args(&launch.arguments).stdout(Stdio::null());
        Self::spawn(command)
    }

    /// Starts a program and reads its log.
    #[allow(clippy::panic, reason = "a program that does not start fails the test")]
    pub(crate) fn spawn(mut command: Command) -> Self {
        let mut child = command
            .stderr(Stdio::piped())
            .spawn()
            .unwrap_or_else(|error| panic!("cannot start {command:?}: {error}"));
        let log = Log::default();
        let reader = child.stderr.take().map(|stderr| {
            let log = log.clone();
            tokio::spawn(async move {
                let mut lines = BufReader::new(stderr).lines();
                while let Ok(Some(line)) = lines.next_line().await {
                    log.add(line);
                }
            })
        });
        Self { child, log, reader }
    }

    /// Kills the process with SIGKILL.
    #[allow(clippy::panic, reason = "a process that cannot be killed fails the test")]
    pub(crate) async fn kill(&mut self) {
        let killed = self.child.kill().await;
        killed.unwrap_or_else(|error| panic!("cannot kill the coordinator: {error}"));
        self.read_to_end().await;
    }

    /// Waits until the process has exited and returns its exit code.
    #[allow(clippy::print_stderr, reason = "a test that fails shows this output")]
    pub(crate) async fn wait_for_exit(&mut self) -> Option<i32> {
        let status = until("the coordinator exits", async || {
            self.child.try_wait().ok().flatten()
        });
        let status = status.await;
        self.read_to_end().await;
        if status.code().is_none() {
            eprintln!(
                "The process ended with {status}:\n{}",
                self.log.lines().join("\n")
            );
        }
        status.code()
    }

    /// Waits until the log is read to its end.
    async fn read_to_end(&mut self) {
        if let Some(reader) = self.reader.take() {
            // The task ends with the process. It fails only if the runtime shuts down.
            let _ = reader.await;
        }
    }

    /// Waits until the process has logged a message, and returns the latest such event.
    #[allow(clippy::panic, reason = "a program that does not start fails the test")]
    pub(crate) async fn until_logged(&mut self, message: &str) -> Value {
        until(&format!("the program logs {message:?}"), async || {
            if let Ok(Some(status)) = self.child.try_wait() {
                let log = self.log.lines().join("\n");
                panic!("the program exited with {status} before it logged {message:?}:\n{log}");
            }
            self.log.events(message).pop()
        })
        .await
    }

    /// Waits until the coordinator is ready and returns its endpoints.
    #[allow(clippy::panic, reason = "a program that does not start fails the test")]
    pub(crate) async fn ready(&mut self) -> Endpoints {
        let ready = self.until_logged("Coordinator ready").await;
        let port = |field: &str| {
            let port = ready[field].as_u64().and_then(|port| u16::try_from(port).ok());
            port.unwrap_or_else(|| panic!("no {field} in {ready}"))
        };
        Endpoints {
            host: Ipv4Addr::LOCALHOST,
            grpc: port("grpcPort"),
            rest: port("httpPort"),
            health: port("metricsPort"),
        }
    }

    /// Sends a signal by name, such as `TERM`.
    #[allow(clippy::panic, reason = "a process that has exited fails the test")]
    pub(crate) async fn signal(&self, name: &str) {
        let id = self
            .child
            .id()
            .unwrap_or_else(|| panic!("the coordinator has exited"));
        assert!(send_signal(name, id), "cannot send {name} to process {id}");
    }

    /// Stops the process with SIGSTOP. It keeps its connections and memory and does nothing until SIGCONT.
    pub(crate) async fn freeze(&self) {
        self.signal("STOP").await;
        let pid = self.child.id();
        until("the process is frozen", async || {
            let pid = Pid::from_raw(pid?.try_into().ok()?)?;
            let options = WaitIdOptions::STOPPED | WaitIdOptions::NOHANG | WaitIdOptions::NOWAIT;
            waitid(WaitId::Pid(pid), options).ok()?.map(drop)
        })
        .await;
    }
}
