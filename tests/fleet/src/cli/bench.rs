//! Options of `fleet bench`.

use std::time::Duration;

use bytesize::ByteSize;
use clap::{Args, Subcommand};

use crate::cli::coordinator::CoordinatorArgs;
use crate::cli::output::Output;
use crate::cli::shape::ShapeArgs;
use crate::cli::values;
use crate::layout::Layout;

/// The benchmarks.
#[derive(Clone, Debug, Subcommand)]
pub enum BenchCommand {
    /// Measure RegisterFile
    RegisterFile(RegisterFileArgs),
    /// Measure RegisterFiles; an operation is a call with several files
    RegisterFiles(RegisterFilesArgs),
    /// Measure FindChunkLocations
    FindChunk(FindChunkArgs),
    /// Measure NodeHeartbeat
    Heartbeat(HeartbeatArgs),
    /// Measure heartbeats over streams; an operation is a window with the heartbeats of many nodes
    HeartbeatStream(HeartbeatStreamArgs),
    /// Register files until a number of chunks is reached
    Fill(FillArgs),
}

/// Options common to all benchmarks.
#[derive(Clone, Debug, Args)]
pub struct LoadArgs {
    /// Connection to the coordinator.
    #[command(flatten)]
    pub coordinator: CoordinatorArgs,
    /// Number of concurrent clients; each sends one request at a time
    #[arg(long, value_name = "N", default_value = "64", value_parser = values::count)]
    pub clients: usize,
    /// Prefix of node ids
    #[arg(long, value_name = "TEXT", default_value = "bench", value_parser = values::prefix)]
    pub name_prefix: String,
    /// Number of zones; nodes are distributed evenly over them
    #[arg(long, value_name = "N", default_value = "3", value_parser = values::count)]
    pub zones: usize,
    /// Storage capacity that each node reports
    #[arg(long, value_name = "SIZE", default_value = "1PiB", value_parser = values::size)]
    pub capacity: ByteSize,
    /// Send an idempotency key with each write
    #[arg(long)]
    pub idempotency_keys: bool,
    /// Random seed of the generated files. A second run with the same seed registers the same files again, which is a
    /// different kind of load
    #[arg(long, value_name = "N")]
    pub seed: Option<u64>,
    /// Output format
    #[arg(short, long, value_name = "FORMAT", default_value = "table")]
    pub output: Output,
}

/// Duration of a benchmark.
#[derive(Clone, Copy, Debug, Args)]
pub struct WindowArgs {
    /// Length of the measurement
    #[arg(long, value_name = "DURATION", default_value = "10s", value_parser = values::duration)]
    pub duration: Duration,
    /// Warm-up time before the measurement
    #[arg(long, value_name = "DURATION", default_value = "1s", value_parser = values::duration_or_none)]
    pub warm_up: Duration,
}

/// Options of `bench register-file`.
#[derive(Clone, Debug, Args)]
pub struct RegisterFileArgs {
    /// Options common to all benchmarks.
    #[command(flatten)]
    pub load: LoadArgs,
    /// Duration of the benchmark.
    #[command(flatten)]
    pub window: WindowArgs,
    /// Size of the files to register.
    #[command(flatten)]
    pub shape: ShapeArgs,
    /// Number of nodes to register before the benchmark
    #[arg(long, value_name = "N", default_value = "12", value_parser = values::count)]
    pub nodes: usize,
}

/// Options of `bench register-files`.
#[derive(Clone, Debug, Args)]
pub struct RegisterFilesArgs {
    /// Options common to all benchmarks.
    #[command(flatten)]
    pub load: LoadArgs,
    /// Duration of the benchmark.
    #[command(flatten)]
    pub window: WindowArgs,
    /// Size of the files to register.
    #[command(flatten)]
    pub shape: ShapeArgs,
    /// Number of nodes to register before the benchmark
    #[arg(long, value_name = "N", default_value = "12", value_parser = values::count)]
    pub nodes: usize,
    /// Number of files per call
    #[arg(long, value_name = "N", default_value = "100", value_parser = values::files_per_call)]
    pub files_per_call: usize,
}

/// Options of `bench find-chunk`.
#[derive(Clone, Debug, Args)]
pub struct FindChunkArgs {
    /// Options common to all benchmarks.
    #[command(flatten)]
    pub load: LoadArgs,
    /// Duration of the benchmark.
    #[command(flatten)]
    pub window: WindowArgs,
    /// Size of the files to register.
    #[command(flatten)]
    pub shape: ShapeArgs,
    /// Number of nodes to register before the benchmark
    #[arg(long, value_name = "N", default_value = "12", value_parser = values::count)]
    pub nodes: usize,
    /// Number of files to register before the benchmark; clients look up their chunks
    #[arg(long, value_name = "N", default_value = "1000", value_parser = values::count)]
    pub prepare: usize,
}

/// Options of `bench heartbeat`.
#[derive(Clone, Debug, Args)]
pub struct HeartbeatArgs {
    /// Options common to all benchmarks.
    #[command(flatten)]
    pub load: LoadArgs,
    /// Duration of the benchmark.
    #[command(flatten)]
    pub window: WindowArgs,
    /// Number of nodes whose heartbeats the clients send
    #[arg(long, value_name = "N", default_value = "1000", value_parser = values::count)]
    pub nodes: usize,
}

/// Options of `bench heartbeat-stream`.
#[derive(Clone, Debug, Args)]
pub struct HeartbeatStreamArgs {
    /// Options common to all benchmarks. Each client opens its own stream.
    #[command(flatten)]
    pub load: LoadArgs,
    /// Duration of the benchmark.
    #[command(flatten)]
    pub window: WindowArgs,
    /// Number of nodes whose heartbeats the clients send
    #[arg(long, value_name = "N", default_value = "1000", value_parser = values::count)]
    pub nodes: usize,
    /// Number of heartbeats per window
    #[arg(long, value_name = "N", default_value = "1000", value_parser = values::window)]
    pub window_beats: usize,
}

/// Options of `bench fill`.
#[derive(Clone, Debug, Args)]
pub struct FillArgs {
    /// Options common to all benchmarks.
    #[command(flatten)]
    pub load: LoadArgs,
    /// Size of the files to register.
    #[command(flatten)]
    pub shape: ShapeArgs,
    /// Number of nodes to register before the benchmark
    #[arg(long, value_name = "N", default_value = "12", value_parser = values::count)]
    pub nodes: usize,
    /// Total number of chunks to register
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u64).range(1..))]
    pub chunks_total: u64,
    /// Also confirm each chunk as stored on its nodes
    #[arg(long)]
    pub confirm: bool,
    /// Stop retrying a write after this time and count it as failed
    #[arg(long, value_name = "DURATION", default_value = "1m", value_parser = values::duration)]
    pub give_up_after: Duration,
}

impl LoadArgs {
    /// Layout of the nodes that the benchmark registers.
    #[must_use]
    pub fn layout(&self, nodes: usize, seed: u64) -> Layout {
        Layout {
            nodes,
            name_prefix: self.name_prefix.clone(),
            zones: self.zones,
            racks: 4,
            address_template: None,
            capacity: self.capacity,
            capacity_spread: 0.0,
            seed,
        }
    }
}
