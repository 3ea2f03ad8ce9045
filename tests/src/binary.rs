//! Finds and runs the programs under test.

use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::time::Duration;

use tokio::process::Command;

/// Maximum run time of a program that exits by itself.
const TIMEOUT: Duration = Duration::from_secs(60);

/// Returns the path of a program of this workspace, built by `cargo build --workspace`.
///
/// # Panics
/// If it is not built.
#[allow(clippy::panic, reason = "a missing program fails the test")]
pub fn binary(name: &str) -> PathBuf {
    let here = std::env::current_exe()
        .unwrap_or_else(|error| panic!("cannot determine the path of this program: {error}"));
    // Test programs are in a subdirectory of the directory of the other programs.
    let mut paths = here.ancestors().skip(1).take(2).map(|folder| folder.join(name));
    paths.find(|path| path.is_file()).unwrap_or_else(|| {
        panic!(
            "{name} is not built beside {}; run: cargo build --workspace",
            here.display()
        )
    })
}

/// Prepares a program of this workspace with an empty environment, except for the coverage profile. The process is
/// killed when its handle is dropped.
pub(crate) fn command(program: &str) -> Command {
    wrapped_command(&[], &binary(program))
}

/// Like [`command`], but started by `wrapper`, a program with its arguments that executes the rest of its command line.
pub(crate) fn wrapped_command(wrapper: &[String], program: &Path) -> Command {
    const PROFILE: &str = "LLVM_PROFILE_FILE";
    let mut command = match wrapper {
        [] => Command::new(program),
        [first, arguments @ ..] => {
            let mut command = Command::new(first);
            command.args(arguments).arg(program);
            command
        }
    };
    command
        .env_clear()
        .envs(std::env::var_os(PROFILE).map(|file| (PROFILE, file)))
        .stdin(Stdio::null())
        .kill_on_drop(true);
    command
}

/// Sends a signal by name, such as `TERM`, to a process, or to a group with a negative id. Returns false if that fails.
pub fn send_signal(name: &str, process: impl std::fmt::Display) -> bool {
    // Small systems have `kill` only as a part of the shell.
    let sent = std::process::Command::new("sh")
        .args(["-c", &format!("kill -s {name} -- {process}")])
        .status();
    sent.is_ok_and(|status| status.success())
}

/// Output and exit code of a program.
#[derive(Debug)]
pub struct ProcessOutput {
    /// Exit code; `None` if a signal ended the program.
    pub code: Option<i32>,
    /// Text on stdout.
    pub stdout: String,
    /// Text on stderr.
    pub stderr: String,
}

/// Runs a program until it exits.
///
/// # Panics
/// If it does not exit within a minute.
pub async fn run_to_end(program: &str, arguments: &[&str], environment: &[(&str, &str)]) -> ProcessOutput {
    let mut command = command(program);
    command.args(arguments).envs(environment.iter().copied());
    run(command).await
}

/// Runs a program until it exits, with the reading end of its stdout pipe closed, as after `| head`.
///
/// # Panics
/// If it does not exit within a minute.
#[allow(clippy::panic, reason = "a failure to create the pipe fails the test")]
pub async fn run_with_closed_stdout(
    program: &str,
    arguments: &[&str],
    environment: &[(&str, &str)],
) -> ProcessOutput {
    let (reader, writer) = std::io::pipe().unwrap_or_else(|error| panic!("cannot create a pipe: {error}"));
    drop(reader);
    let mut command = command(program);
    command.args(arguments).envs(environment.iter().copied());
    run_with_stdout(command, writer.into()).await
}

/// Runs a command until it exits.
///
/// # Panics
/// If it does not exit within a minute.
pub(crate) async fn run(command: Command) -> ProcessOutput {
    run_with_stdout(command, Stdio::piped()).await
}

#[allow(clippy::panic, reason = "a program that does not exit fails the test")]
async fn run_with_stdout(mut command: Command, stdout: Stdio) -> ProcessOutput {
    let child = command
        .stdout(stdout)
        .stderr(Stdio::piped())
        .spawn()
        .unwrap_or_else(|error| panic!("cannot start {command:?}: {error}"));
    let output = tokio::time::timeout(TIMEOUT, child.wait_with_output())
        .await
        .unwrap_or_else(|_| panic!("{command:?} did not exit within a minute"))
        .unwrap_or_else(|error| panic!("cannot wait for {command:?}: {error}"));
    ProcessOutput {
        code: output.status.code(),
        stdout: String::from_utf8_lossy(&output.stdout).into_owned(),
        stderr: String::from_utf8_lossy(&output.stderr).into_owned(),
    }
}
