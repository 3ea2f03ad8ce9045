//! Compares three replicas of the coordinator with three members of etcd. Both run on this machine, over loopback, with
//! data on the same disk, and alternate under the same load, which this program generates.
//!
//! `scripts/bench etcd` builds the programs and calls this one. `plan` lists the comparisons, `api` defines the
//! operations, `load` and `outage` measure.

use std::fs;
use std::io::{self, Write as _};
use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::time::Duration;

use clap::Parser;
use zephyrfs_fleet::cli::bench::WindowArgs;
use zephyrfs_fleet::shutdown::Shutdown;

use crate::api::{Api, Operation, Timers};
use crate::cluster::Cluster;
use crate::coordinator::Coordinator;
use crate::error::CompareError;
use crate::etcd::Etcd;
use crate::load::{Load, LoadResult};
use crate::outage::Outage;
use crate::plan::{LEADER_FAILURES, LeaderFailure, ROWS};
use crate::report::{Pair, Results};

mod api;
mod cluster;
mod coordinator;
mod error;
mod etcd;
mod load;
mod outage;
mod plan;
mod process;
mod report;

/// Compares three replicas of the coordinator with three members of etcd.
#[derive(Debug, Parser)]
#[command(name = "compare-etcd")]
struct Options {
    /// Path of the coordinator binary
    #[arg(long, value_name = "FILE")]
    coordinator: PathBuf,
    /// Path of the etcd binary
    #[arg(long, value_name = "FILE")]
    etcd: PathBuf,
    /// Directory for temporary data, on the disk to be measured
    #[arg(long, value_name = "DIR")]
    dir: PathBuf,
    /// Number of repetitions of all loads, each with new data; 0 skips them
    #[arg(long, value_name = "N", default_value = "5")]
    rounds: usize,
    /// Length of the measurement of each load
    #[arg(long, value_name = "DURATION", default_value = "5s", value_parser = parse_duration)]
    duration: Duration,
    /// Warm-up time of each load before the measurement
    #[arg(long, value_name = "DURATION", default_value = "1s", value_parser = parse_duration)]
    warm_up: Duration,
    /// Number of repetitions of each kind of leader failure; 0 skips them
    #[arg(long, value_name = "N", default_value = "3")]
    outages: usize,
    /// Run only the rows whose names contain this text
    #[arg(long, value_name = "TEXT", default_value = "")]
    only: String,
}

fn parse_duration(text: &str) -> Result<Duration, &'static str> {
    zephyrfs_runtime::duration::parse(text).ok_or("write a duration such as 5s")
}

fn main() -> ExitCode {
    match Options::parse()
        .with_absolute_paths()
        .and_then(|options| compare_until_shutdown(&options))
    {
        Ok(results) => {
            // If stdout is closed, the results are lost, but nothing else can be done.
            let _ = write!(io::stdout(), "\n{results}");
            ExitCode::SUCCESS
        }
        Err(error) => {
            print_progress(&format!("compare-etcd: {error}"));
            ExitCode::FAILURE
        }
    }
}

impl Options {
    /// Makes the paths absolute, because each member runs in its own directory.
    fn with_absolute_paths(mut self) -> Result<Self, CompareError> {
        for path in [&mut self.coordinator, &mut self.etcd, &mut self.dir] {
            *path = fs::canonicalize(&*path).map_err(CompareError::io(format!("find {}", path.display())))?;
        }
        Ok(self)
    }
}

fn compare_until_shutdown(options: &Options) -> Result<Results, CompareError> {
    let runtime = tokio::runtime::Builder::new_multi_thread()
        .enable_all()
        .build()
        .map_err(CompareError::io("start the async runtime"))?;
    runtime.block_on(async {
        let shutdown = Shutdown::on_signals().map_err(CompareError::io("install signal handlers"))?;
        tokio::select! {
            results = Box::pin(compare(options)) => results,
            () = shutdown.finish.cancelled() => Err(CompareError::Interrupted),
        }
    })
}

async fn compare(options: &Options) -> Result<Results, CompareError> {
    let chosen = |name: &str| name.contains(&options.only);
    let mut results = Results {
        loads: ROWS
            .into_iter()
            .filter(|row| chosen(row.name))
            .map(|row| (row, Pair::default()))
            .collect(),
        leader_failures: LEADER_FAILURES
            .into_iter()
            .filter(|failure| chosen(failure.name))
            .map(|failure| (failure, Pair::default()))
            .collect(),
    };
    for round in 1..=options.rounds {
        print_progress(&format!("round {round} of {}", options.rounds));
        let loads: Vec<_> = results.loads.iter().map(|(row, _)| row.ours).collect();
        let ours = measure::<Coordinator>(&options.coordinator, options, &loads).await?;
        let loads: Vec<_> = results.loads.iter().map(|(row, _)| row.etcd).collect();
        let etcd = measure::<Etcd>(&options.etcd, options, &loads).await?;
        for (((_, pair), ours), etcd) in results.loads.iter_mut().zip(ours).zip(etcd) {
            pair.ours.push(ours);
            pair.etcd.push(etcd);
        }
    }
    for number in 1..=options.outages {
        print_progress(&format!("outages {number} of {}", options.outages));
        for (failure, pair) in &mut results.leader_failures {
            pair.ours.push(
                measure_outage::<Coordinator>(&options.coordinator, options, failure, failure.timers).await?,
            );
            pair.etcd
                .push(measure_outage::<Etcd>(&options.etcd, options, failure, Timers::Default).await?);
        }
    }
    Ok(results)
}

/// Runs all loads one after the other on a new cluster.
async fn measure<A: Api>(
    program: &Path,
    options: &Options,
    loads: &[Load],
) -> Result<Vec<LoadResult>, CompareError> {
    let timing = WindowArgs {
        warm_up: options.warm_up,
        duration: options.duration,
    };
    let cluster = Cluster::<A>::start(program, &options.dir, Timers::Default)?;
    let dataset = cluster.wait_until_ready().await?;
    let mut measured = Vec::with_capacity(loads.len());
    let mut heartbeats_are_ready = false;
    for load in loads {
        if load.operation == Operation::Heartbeat && !heartbeats_are_ready {
            let connections = cluster.connections(&cluster.all(), 1);
            for connection in connections {
                connection
                    .prepare_heartbeats()
                    .await
                    .map_err(|status| CompareError::Prepare {
                        system: A::SYSTEM,
                        status,
                    })?;
            }
            heartbeats_are_ready = true;
        }
        let result = load::run(&cluster, *load, timing, &dataset).await?;
        print_progress(&format!(
            "  {}: {:?} from {} clients at {:?}: {:.0}/s, p99 {:.1} ms",
            A::SYSTEM,
            load.operation,
            load.clients,
            load.target,
            result.per_second,
            result.p99_ms
        ));
        measured.push(result);
    }
    Ok(measured)
}

/// Measures one outage on a new cluster.
async fn measure_outage<A: Api>(
    program: &Path,
    options: &Options,
    failure: &LeaderFailure,
    timers: Timers,
) -> Result<Outage, CompareError> {
    let cluster = Cluster::<A>::start(program, &options.dir, timers)?;
    let outage = outage::run(&cluster, failure.fault).await?;
    print_progress(&format!(
        "  {}: {}: no successful write for {} ms, {} failed",
        A::SYSTEM,
        failure.name,
        outage.gap.as_millis(),
        outage.failed
    ));
    Ok(outage)
}

fn print_progress(line: &str) {
    // The comparison continues if stderr is closed.
    let _ = writeln!(io::stderr(), "{line}");
}
