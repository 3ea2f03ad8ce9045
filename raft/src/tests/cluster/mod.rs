//! Clusters in the deterministic simulator, with another async runtime, network partitions, and disks that lose power.
//! Each test runs with several seeds. A seed determines all random choices.

mod clocks;
mod committed_log;
mod comparison;
mod forming;
mod full_disks;
mod groups;
mod invalid_messages;
mod late_replies;
mod leader_outage;
mod leader_reports;
mod link;
mod lost_data;
mod membership;
mod nemesis;
mod network;
mod partitions;
mod reads;
mod reported_changes;
mod safety_checker;
mod simulation;
mod slow_disk;
mod slow_leader;
mod slow_lines;
mod stages;
mod stale_streams;
mod uplinks;
mod versions;
mod votes;
mod workload;

use std::ops::Range;
use std::panic::{AssertUnwindSafe, catch_unwind, resume_unwind};

use crate::tests::runtime::SimRuntime;
use openraft::type_config::AsyncRuntime;
use tracing_subscriber::fmt::format::Writer;
use tracing_subscriber::fmt::time::FormatTime;

/// Environment variable with the only seed to run.
const SEED: &str = "SIMULATION_SEED";

/// Environment variable with the number of seeds per test. The default takes about a minute.
const SEEDS: &str = "SIMULATION_SEEDS";

/// Prints the log of all replicas with simulated time if this environment variable is 1, or a filter such as `openraft=debug`.
const LOG: &str = "SIMULATION_LOG";

/// Clock of the simulation, for log lines.
struct SimulatedTime;

impl FormatTime for SimulatedTime {
    fn format_time(&self, writer: &mut Writer<'_>) -> std::fmt::Result {
        write!(writer, "{:>12.6?}", network::now().elapsed_since_start())
    }
}

/// Runs a test with several seeds. If one fails, prints how to repeat it.
fn each_seed<F: Future<Output = ()>>(seeds: Range<u64>, test: impl Fn(u64) -> F) {
    let number = |name| {
        std::env::var(name)
            .ok()
            .map(|number| number.parse::<u64>().unwrap())
    };
    let seeds = match (number(SEED), number(SEEDS)) {
        (Some(seed), _) => seed..seed + 1,
        (None, Some(count)) => seeds.start..seeds.start + count,
        (None, None) => seeds,
    };
    for seed in seeds {
        run(seed, test(seed));
    }
}

fn run<T>(seed: u64, test: impl Future<Output = T>) -> T {
    let mut runtime = SimRuntime::with_seed(seed);
    let _logging = std::env::var(LOG).ok().map(|filter| {
        let log = tracing_subscriber::fmt()
            .with_timer(SimulatedTime)
            .with_ansi(false);
        tracing::subscriber::set_default(
            log.with_env_filter(format!("zephyrfs_raft=debug,{filter}").trim_end_matches(",1"))
                .finish(),
        )
    });
    catch_unwind(AssertUnwindSafe(|| runtime.block_on(test))).unwrap_or_else(|panic| {
        let name = std::thread::current()
            .name()
            .unwrap_or("tests::cluster")
            .to_owned();
        eprintln!("seed {seed} failed; to repeat it: {SEED}={seed} cargo test -p zephyrfs-raft --lib {name}");
        resume_unwind(panic)
    })
}
