//! The `fleet` command: parses the command line, runs the subcommand, prints the report and sets the exit code.

use std::fmt::Display;
use std::io::Write as _;
use std::process::ExitCode;

use serde::Serialize;
use zephyrfs_fleet::cli::output::Output;
use zephyrfs_fleet::cli::{Cli, Command};
use zephyrfs_fleet::shutdown::Shutdown;
use zephyrfs_fleet::{bench, runner};

const SUCCESS: u8 = 0;
const FAILED: u8 = 1;
const USAGE: u8 = 2;

/// An error message and the exit code to end with.
struct Failure {
    message: String,
    code: u8,
}

fn main() -> ExitCode {
    let parsed = zephyrfs_runtime::home::parse_arguments(std::env::args_os());
    let Cli { command, run } = parsed.unwrap_or_else(|error| error.exit());
    let built = zephyrfs_runtime::threads::chosen_workers()
        .and_then(|_| tokio::runtime::Builder::new_multi_thread().enable_all().build());
    let runtime = match built {
        Ok(runtime) => runtime,
        Err(error) => {
            return fail(&Failure::new(
                format!("cannot start the async runtime: {error}"),
                FAILED,
            ));
        }
    };
    match runtime.block_on(execute(command.unwrap_or(Command::Run(run)))) {
        Ok(code) => ExitCode::from(code),
        Err(failure) => fail(&failure),
    }
}

async fn execute(command: Command) -> Result<u8, Failure> {
    let shutdown = Shutdown::on_signals()
        .map_err(|error| Failure::new(format!("cannot install signal handlers: {error}"), FAILED))?;
    match command {
        Command::Run(args) => {
            let report = Box::pin(runner::run(&args, &shutdown)).await.map_err(|error| {
                Failure::new(error.to_string(), if error.is_usage() { USAGE } else { FAILED })
            })?;
            print(&report, args.output)?;
            Ok(if report.ok { SUCCESS } else { FAILED })
        }
        Command::Bench(command) => {
            let result = tokio::select! {
                result = Box::pin(bench::run(&command, &shutdown)) => result,
                () = shutdown.abandon.cancelled() => return Err(Failure::new("interrupted".to_owned(), FAILED)),
            };
            let report = result.map_err(|error| {
                Failure::new(error.to_string(), if error.is_usage() { USAGE } else { FAILED })
            })?;
            print(&report, bench::output(&command))?;
            Ok(if report.ok { SUCCESS } else { FAILED })
        }
    }
}

fn print(report: &(impl Display + Serialize), output: Output) -> Result<(), Failure> {
    let print_error = |error: &dyn Display| Failure::new(format!("cannot print the result: {error}"), FAILED);
    let text = match output {
        Output::Table => report.to_string(),
        Output::Json => serde_json::to_string_pretty(report).map_err(|error| print_error(&error))? + "\n",
    };
    std::io::stdout()
        .write_all(text.as_bytes())
        .map_err(|error| print_error(&error))
}

impl Failure {
    fn new(message: String, code: u8) -> Self {
        Failure { message, code }
    }
}

fn fail(failure: &Failure) -> ExitCode {
    // If stderr is closed too, the exit code still reports the failure.
    let _ = writeln!(std::io::stderr(), "fleet: {}", failure.message);
    ExitCode::from(failure.code)
}
