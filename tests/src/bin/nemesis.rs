//! Runs three replicas under random faults; see `scripts/nemesis`.

#![allow(clippy::print_stdout, reason = "stdout is the output of this program")]

use std::time::{Duration, Instant};

use clap::Parser;
use zephyrfs_testkit::story::Kind;
use zephyrfs_tests::Engine;
use zephyrfs_tests::nemesis::{Run, storage};

/// Tests three replicas under client load and random faults, and checks that all responses are linearizable. Stops at
/// the first failure
#[derive(Debug, Parser)]
#[command(name = "scripts/nemesis")]
struct Arguments {
    /// Minutes to continue with new seeds
    #[arg(long, default_value_t = 10, conflicts_with = "seed")]
    minutes: u64,
    /// Run once with this seed
    #[arg(long)]
    seed: Option<u64>,
    /// Number of faults in each run
    #[arg(long, default_value_t = 22)]
    faults: usize,
    /// Instead, test files on real storage nodes with the checker of the simulation, on this engine
    #[arg(long, value_name = "ENGINE")]
    storage: Option<Engine>,
    /// Draw all kinds of events; this is the default
    #[arg(long, requires = "storage")]
    all: bool,
    /// Turn coding on in every story
    #[arg(long, requires = "storage")]
    coding: bool,
}

#[tokio::main]
async fn main() {
    let Arguments {
        minutes,
        seed,
        faults,
        storage,
        all: _,
        coding,
    } = Arguments::parse();
    let began = Instant::now();
    let mut runs = 0_usize;
    loop {
        let seed_of_run = seed.unwrap_or_else(|| rand::random::<u64>() >> 16);
        println!("seed {seed_of_run}, {faults} faults:");
        if let Some(engine) = storage {
            let mut plan = storage::plan(seed_of_run, &Kind::all(), faults);
            if coding {
                plan = plan.with_shards();
            }
            let report = storage::play(&plan, engine).await;
            println!(
                "{} files stored and {} read under {:?}",
                report.stored, report.read, report.happened
            );
        } else {
            let run = Run {
                seed: seed_of_run,
                faults,
            };
            println!("{}", run.execute().await);
        }
        runs += 1;
        if seed.is_some() || began.elapsed() >= Duration::from_secs(60 * minutes) {
            println!("{runs} runs, and none failed");
            return;
        }
    }
}
