//! `fleet bench`: measures a closed loop of clients that each send one request at a time.
//!
//! Every benchmark first registers its nodes, which send heartbeats in the background (`setup`), then runs clients of
//! one kind (`load`). Each benchmark has its own file. Called by `main` and by tests.

use std::sync::Arc;

use crate::bench::error::BenchError;
use crate::bench::setup::BenchSetup;
use crate::cli::bench::{BenchCommand, LoadArgs};
use crate::cli::output::Output;
use crate::report::bench::{BenchParameters, BenchReport};
use crate::seed;
use crate::shutdown::Shutdown;

pub mod error;
pub mod fill;
pub mod find_chunk;
pub mod heartbeat;
pub mod heartbeat_stream;
pub mod load;
pub mod register_file;
pub mod register_files;
pub mod registrar;
pub mod setup;

/// Returns the output format of a benchmark.
#[must_use]
pub fn output(command: &BenchCommand) -> Output {
    load_args(command).output
}

/// Runs a benchmark until it is complete or `shutdown` is triggered.
///
/// # Errors
/// Fails if the benchmark cannot be prepared. Errors of the measured operations are part of the report.
pub async fn run(command: &BenchCommand, shutdown: &Shutdown) -> Result<BenchReport, BenchError> {
    let (bench, nodes) = match command {
        BenchCommand::RegisterFile(args) => ("register-file", args.nodes),
        BenchCommand::RegisterFiles(args) => ("register-files", args.nodes),
        BenchCommand::FindChunk(args) => ("find-chunk", args.nodes),
        BenchCommand::Heartbeat(args) => ("heartbeat", args.nodes),
        BenchCommand::HeartbeatStream(args) => ("heartbeat-stream", args.nodes),
        BenchCommand::Fill(args) => ("fill", args.nodes),
    };
    let load = load_args(command);
    let seed = seed::given_or_random(load.seed);
    let parameters = BenchParameters {
        bench,
        clients: load.clients,
        connections: load.coordinator.connections,
        nodes,
        seed,
    };
    let setup = Arc::new(BenchSetup::start(load, nodes, seed, shutdown).await?);
    let result = match command {
        BenchCommand::RegisterFile(args) => register_file::run(args, parameters, &setup, shutdown).await,
        BenchCommand::RegisterFiles(args) => register_files::run(args, parameters, &setup, shutdown).await,
        BenchCommand::FindChunk(args) => find_chunk::run(args, parameters, &setup, shutdown).await,
        BenchCommand::Heartbeat(args) => heartbeat::run(args, parameters, &setup, shutdown).await,
        BenchCommand::HeartbeatStream(args) => {
            heartbeat_stream::run(args, parameters, &setup, shutdown).await
        }
        BenchCommand::Fill(args) => fill::run(args, parameters, &setup, shutdown).await,
    };
    setup.stop().await?;
    result
}

fn load_args(command: &BenchCommand) -> &LoadArgs {
    match command {
        BenchCommand::RegisterFile(args) => &args.load,
        BenchCommand::RegisterFiles(args) => &args.load,
        BenchCommand::FindChunk(args) => &args.load,
        BenchCommand::Heartbeat(args) => &args.load,
        BenchCommand::HeartbeatStream(args) => &args.load,
        BenchCommand::Fill(args) => &args.load,
    }
}

#[cfg(test)]
mod tests;
