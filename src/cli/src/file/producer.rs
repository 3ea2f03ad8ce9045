//! The command that `file put --run` starts.
//!
//! It stays in our process group, so that it can ask for a password on the terminal, and gets the signals of that terminal.

use std::fs;
use std::io::{self, ErrorKind};
use std::path::PathBuf;
use std::process::Stdio;
use std::time::Duration;

use rustix::process::{Pid, Signal, kill_process, test_kill_process};
use tokio::io::{AsyncWrite, BufReader};
use tokio::process::{Child, ChildStdout, Command};
use tokio::time::{Instant, sleep};

use crate::display;
use crate::exit::CliError;

/// Time between SIGTERM and SIGKILL.
const STOP_TIMEOUT: Duration = Duration::from_secs(2);
const STOP_POLL_INTERVAL: Duration = Duration::from_millis(10);

/// The usual capacity of a pipe.
const READ_SIZE: usize = 64 << 10;

/// A running command.
pub(super) struct Producer {
    /// Name of the program. Messages omit the arguments, which may contain a password.
    name: String,
    child: Child,
    output: BufReader<ChildStdout>,
}

impl Producer {
    /// Starts a program with its arguments. It inherits standard input and standard error.
    pub(super) fn start(words: &[PathBuf]) -> Result<Self, CliError> {
        let Some((program, arguments)) = words.split_first() else {
            return Err(CliError::Local("--run needs a command".to_owned()));
        };
        let typed = program.to_string_lossy();
        let started = Command::new(program)
            .args(arguments)
            .stdout(Stdio::piped())
            .kill_on_drop(true)
            .spawn();
        let name = display::escaped(&typed);
        let mut child = started.map_err(|error| match name.split_once(' ') {
            Some((first_word, _)) if error.kind() == ErrorKind::NotFound => CliError::Local(format!(
                "cannot run \"{first_word} ...\": {error}; pass the program and its arguments as separate words, \
                 or use `bash -o pipefail -c '...'`"
            )),
            _ => CliError::Local(format!("cannot run {name}: {error}")),
        })?;
        let Some(output) = child.stdout.take() else {
            return Err(CliError::Local(format!("cannot read the output of {name}")));
        };
        Ok(Self {
            name,
            child,
            output: BufReader::with_capacity(READ_SIZE, output),
        })
    }

    /// Copies all output, and waits until the command has succeeded.
    pub(super) async fn copy_output(
        &mut self,
        writer: &mut (impl AsyncWrite + Unpin),
    ) -> Result<(), CliError> {
        let name = &self.name;
        let unreadable =
            |error: io::Error| CliError::Local(format!("cannot read the output of {name}: {error}"));
        let copying = async {
            let copied = tokio::io::copy_buf(&mut self.output, writer).await;
            copied.map_err(unreadable)
        };
        // A failure counts at once, even if a process in the background keeps the pipe open.
        let succeeding = async {
            let status = self.child.wait().await.map_err(unreadable)?;
            if status.success() {
                return Ok(());
            }
            Err(CliError::Local(format!(
                "{name} failed with {status}; its output was not stored"
            )))
        };
        tokio::try_join!(copying, succeeding)?;
        Ok(())
    }

    /// Ends the command and the processes that it has started, unless it has ended by itself.
    pub(super) async fn stop(mut self) {
        let id = self.child.id().and_then(|id| Pid::from_raw(id.cast_signed()));
        let mut running = with_descendants(Vec::from_iter(id));
        send(Signal::TERM, &running);
        // A process that is blocked in a write could not handle the signal.
        drop(self.output);
        let deadline = Instant::now() + STOP_TIMEOUT;
        while !running.is_empty() && Instant::now() < deadline {
            sleep(STOP_POLL_INTERVAL).await;
            // The command exists until its status is collected. The status no longer matters.
            let _ = self.child.try_wait();
            running.retain(|process| test_kill_process(*process).is_ok());
        }
        send(Signal::KILL, &with_descendants(running));
    }
}

fn send(signal: Signal, processes: &[Pid]) {
    for process in processes {
        // It has ended meanwhile, or belongs to another user. In that case, the closed pipe ends it.
        let _ = kill_process(*process, signal);
    }
}

/// Adds all descendants, each after its parent. Adds none on a system without `/proc`.
fn with_descendants(mut processes: Vec<Pid>) -> Vec<Pid> {
    // The `/proc` of another namespace would name unrelated processes.
    let own_id = PathBuf::from(std::process::id().to_string());
    if !fs::read_link("/proc/self").is_ok_and(|id| id == own_id) {
        return processes;
    }
    let mut next = 0;
    while let Some(&parent) = processes.get(next) {
        for child in children(parent) {
            if !processes.contains(&child) {
                processes.push(child);
            }
        }
        next += 1;
    }
    processes
}

/// Returns the children of all threads of a process. A process that has ended has none.
fn children(parent: Pid) -> Vec<Pid> {
    let Ok(threads) = fs::read_dir(format!("/proc/{}/task", parent.as_raw_nonzero())) else {
        return Vec::new();
    };
    let mut children = Vec::new();
    for thread in threads.flatten() {
        let ids = fs::read_to_string(thread.path().join("children")).unwrap_or_default();
        children.extend(
            ids.split_whitespace()
                .filter_map(|id| Pid::from_raw(id.parse().ok()?)),
        );
    }
    children
}
