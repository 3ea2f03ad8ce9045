//! Options of `fleet run`.

use std::time::Duration;

use bytesize::ByteSize;
use clap::{ArgGroup, Args};

use crate::address::AddressTemplate;
use crate::cli::coordinator::CoordinatorArgs;
use crate::cli::output::Output;
use crate::cli::shape::ShapeArgs;
use crate::cli::values;
use crate::layout::Layout;
use crate::node::CopyRate;

/// Simulated nodes, files and failures, the duration, and the verification.
#[derive(Clone, Debug, Args)]
#[command(group(ArgGroup::new("failing").multiple(true)))]
pub struct RunArgs {
    /// Connection to the coordinator.
    #[command(flatten)]
    pub coordinator: CoordinatorArgs,

    /// Number of storage nodes
    #[arg(long, value_name = "N", default_value = "12", value_parser = values::count, help_heading = "Nodes")]
    pub nodes: usize,
    /// Prefix of node ids: `fleet` gives fleet-0001
    #[arg(
        long,
        value_name = "TEXT",
        default_value = "fleet",
        value_parser = values::prefix,
        help_heading = "Nodes"
    )]
    pub name_prefix: String,
    /// Number of zones; nodes are distributed evenly over them
    #[arg(long, value_name = "N", default_value = "3", value_parser = values::count, help_heading = "Nodes")]
    pub zones: usize,
    /// Number of racks per zone
    #[arg(long, value_name = "N", default_value = "4", value_parser = values::count, help_heading = "Nodes")]
    pub racks: usize,
    /// Template for node addresses, with {id}, {number}, {zone}, {rack} and {host} [default: 10.ZONE.RACK.HOST:7000]
    #[arg(long, value_name = "TEXT", help_heading = "Nodes")]
    pub address_template: Option<AddressTemplate>,
    /// Storage capacity of each node
    #[arg(
        long,
        value_name = "SIZE",
        default_value = "100GiB",
        value_parser = values::size,
        help_heading = "Nodes"
    )]
    pub capacity: ByteSize,
    /// Random variation of capacities, as a fraction: 0.5 results in 50 % to 150 % of the capacity
    #[arg(
        long,
        value_name = "SHARE",
        default_value = "0",
        value_parser = values::share,
        help_heading = "Nodes"
    )]
    pub capacity_spread: f64,
    /// Heartbeat interval of each node
    #[arg(
        long,
        value_name = "DURATION",
        default_value = "10s",
        value_parser = values::duration,
        help_heading = "Nodes"
    )]
    pub heartbeat: Duration,
    /// Rate at which a node copies chunks, in bytes per second, or `instant`
    #[arg(
        long,
        value_name = "RATE",
        default_value = "100MiB",
        value_parser = values::copy_rate,
        help_heading = "Nodes"
    )]
    pub copy_rate: CopyRate,

    /// New files per second, over all clients; 0 registers no files
    #[arg(
        long,
        value_name = "RATE",
        default_value = "0.5",
        value_parser = values::rate,
        help_heading = "Files"
    )]
    pub files_per_second: f64,
    /// Size of the files to register.
    #[command(flatten)]
    pub shape: ShapeArgs,
    /// Number of chunks to register first, as fast as possible; --duration and --fail-after count from then
    #[arg(
        long,
        value_name = "N",
        value_parser = clap::value_parser!(u64).range(1..),
        help_heading = "Files"
    )]
    pub chunks: Option<u64>,
    /// Register and confirm those chunks in batches; repair should be paused meanwhile
    #[arg(long, requires = "chunks", help_heading = "Files")]
    pub batches: bool,
    /// Stop after this many files, not counting those of --chunks
    #[arg(long, value_name = "N", help_heading = "Files")]
    pub total_files: Option<u64>,
    /// Maximum number of concurrent file registrations
    #[arg(long, value_name = "N", default_value = "4", value_parser = values::count, help_heading = "Files")]
    pub clients: usize,
    /// Stop retrying a write after this time and count it as failed
    #[arg(
        long,
        value_name = "DURATION",
        default_value = "1m",
        value_parser = values::duration,
        help_heading = "Files"
    )]
    pub give_up_after: Duration,

    /// Number of random nodes that fail
    #[arg(long, value_name = "N", value_parser = values::count, group = "failing", help_heading = "Failures")]
    pub fail: Option<usize>,
    /// Zone in which all nodes fail
    #[arg(long, value_name = "ZONE", group = "failing", help_heading = "Failures")]
    pub fail_zone: Option<String>,
    /// Time from the start to the failure
    #[arg(
        long,
        value_name = "DURATION",
        default_value = "30s",
        value_parser = values::duration,
        help_heading = "Failures"
    )]
    pub fail_after: Duration,
    /// Duration of the failure; by default it is permanent
    #[arg(
        long,
        value_name = "DURATION",
        value_parser = values::duration,
        requires = "failing",
        help_heading = "Failures"
    )]
    pub fail_for: Option<Duration>,

    /// Stop when all copies lost with failed nodes are restored, except those of chunks without any remaining copy; if
    /// the run ends earlier, it fails
    #[arg(long, requires = "failing", help_heading = "Failures")]
    pub until_whole: bool,

    /// Stop after this time; by default, run until Ctrl-C or SIGTERM
    #[arg(long, value_name = "DURATION", value_parser = values::duration)]
    pub duration: Option<Duration>,
    /// At the end, look up the locations of a sample of stored chunks and check them
    #[arg(long)]
    pub verify: bool,
    /// Number of chunks to check
    #[arg(long, value_name = "N", default_value = "200", value_parser = values::count, requires = "verify")]
    pub verify_sample: usize,
    /// Repeat lookups with wrong results for up to this time, while the coordinator catches up
    #[arg(
        long,
        value_name = "DURATION",
        default_value = "30s",
        value_parser = values::duration,
        requires = "verify"
    )]
    pub verify_within: Duration,
    /// Random seed for capacities, failing nodes and files. A second run with the same seed registers the same files
    /// again
    #[arg(long, value_name = "N")]
    pub seed: Option<u64>,
    /// Output format
    #[arg(short, long, value_name = "FORMAT", default_value = "table")]
    pub output: Output,
}

impl RunArgs {
    /// Layout of the nodes that these options describe.
    #[must_use]
    pub fn layout(&self, seed: u64) -> Layout {
        Layout {
            nodes: self.nodes,
            name_prefix: self.name_prefix.clone(),
            zones: self.zones,
            racks: self.racks,
            address_template: self.address_template.clone(),
            capacity: self.capacity,
            capacity_spread: self.capacity_spread,
            seed,
        }
    }
}
