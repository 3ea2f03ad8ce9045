//! Gateway of ZephyrFS: files in the browser, over HTTP and over S3.
//!
//! `web` and `s3` speak the protocols. Both work through `files`, which uses the SDK with the rights of each caller.
//!
//! Internal: any release may change this crate.

mod args;
mod credential;
pub mod embedded;
mod failure;
mod files;
mod forwarded;
mod gateway;
mod probes;
mod relay;
mod s3;
mod secrets;
mod server;
#[cfg(test)]
mod testing;
mod web;

use std::io::{self, Write as _};
use std::process::ExitCode;

use clap::CommandFactory as _;
use zephyrfs_client::{CredentialArgs, read_key};
use zephyrfs_runtime::home;
use zephyrfs_server::program;

use args::{Args, Tool};
use secrets::Secrets;
use server::StartError;

/// Runs the command.
pub fn main() -> ExitCode {
    let args = home::parse_arguments(std::env::args_os()).unwrap_or_else(|error| error.exit());
    match run(args) {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => program::fail_without_log("gateway", &error),
    }
}

fn run(mut args: Args) -> Result<(), StartError> {
    match args.tool.take() {
        None => server::run(&args.common, server::serve_all(&args)),
        Some(Tool::Relay(args)) => server::run(&args, relay::serve_alone(&args)),
        Some(Tool::HelpFiles(files)) => Ok(files.generate(Args::command(), &mut io::stdout())?),
        Some(Tool::AccessKey {
            gateway_key,
            token_file,
        }) => {
            let token = CredentialArgs {
                token_file,
                ..CredentialArgs::default()
            }
            .read()?
            .token
            .ok_or(StartError::NoToken)?;
            let (id, secret) = Secrets::new(read_key(&gateway_key)?).access_key(&token)?;
            Ok(writeln!(
                io::stdout(),
                "AWS_ACCESS_KEY_ID={id}\nAWS_SECRET_ACCESS_KEY={secret}"
            )?)
        }
    }
}
