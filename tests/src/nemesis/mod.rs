//! The nemesis: clients read and write registers at all replicas while replicas and links fail one fault at a time.
//! After the last fault every replica must serve requests again and have the same rows, and the recorded history must
//! be linearizable. The seed determines which faults happen. The progress of the run, not a clock, determines when they
//! happen.
//!
//! Some clients know only the address of a balancer that follows `/ready`. They must be served during every fault that
//! leaves a quorum.
//!
//! The run also fails if a fault had no observable effect, if clients sent nothing during a fault, or if the history
//! check gave up.

mod client;
mod fault;
mod final_check;
mod registers;
mod shared;
pub mod storage;
mod traffic;

use std::fmt;
use std::time::{Duration, Instant};

use rand::SeedableRng as _;
use rand::rngs::SmallRng;
use rand::seq::IndexedRandom as _;

pub use shared::Counts;

use crate::cluster::{ClusterOptions, TestCluster};
use crate::history::OperationCounts;
use crate::rest::Rest;
use crate::wait::until_ok;
use fault::{Fault, Target};
use traffic::Traffic;

/// Request timeout of the coordinators.
const DEADLINE: &str = "2s";

/// Request timeout of the clients, a little longer than that of the coordinators.
const CLIENT_TIMEOUT: Duration = Duration::from_secs(3);

/// Log message of a replica that installs a snapshot.
const SNAPSHOT: &str = "Installing a snapshot from the leader";

/// Name of the balancer among those of the replicas.
const BALANCER: &str = "balancer";

/// Number of clients of each replica, and of the balancer.
const CLIENTS_PER_REPLICA: u64 = 3;

/// Minimum number of commands that each replica must acknowledge during a fault that leaves a quorum.
const MIN_COMMANDS: u64 = 5;

/// Minimum number of operations that must fail at each replica during a fault without quorum. The number is small
/// because each of them lasts until its deadline.
const MIN_FAILURES: u64 = 3;

/// One run of the nemesis.
#[derive(Debug, Clone, Copy)]
pub struct Run {
    /// Determines the faults and the operations.
    pub seed: u64,
    /// Number of faults.
    pub faults: usize,
}

/// Result of a successful run.
#[derive(Debug, Clone)]
pub struct Report {
    /// Seed and number of faults.
    pub run: Run,
    /// Number of operations that the index check covered.
    pub checked: OperationCounts,
    /// Operation counts by replica.
    pub counts: Vec<(String, Counts)>,
    /// Longest time from the end of a fault until every replica acknowledged commands again.
    pub slowest_recovery: Duration,
}

impl fmt::Display for Report {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self {
            run: Run { seed, faults },
            checked: OperationCounts { commands, reads },
            counts,
            slowest_recovery,
        } = self;
        let sum = |of: fn(&Counts) -> u64| counts.iter().map(|(_, counts)| of(counts)).sum::<u64>();
        write!(
            f,
            "seed {seed}, {faults} faults: {commands} commands and {reads} reads are linearizable, {} operations were \
             refused, {} have an unknown outcome; the slowest recovery after a fault took {slowest_recovery:.2?}",
            sum(|counts| counts.refused),
            sum(|counts| counts.unknown),
        )
    }
}

/// Prints the command that repeats the run if it panics.
struct RepeatCommandOnPanic(Run);

impl Drop for RepeatCommandOnPanic {
    #[allow(clippy::print_stderr, reason = "a failed run must be repeatable")]
    fn drop(&mut self) {
        if std::thread::panicking() {
            let Run { seed, faults } = self.0;
            eprintln!("the run failed; to repeat it: scripts/nemesis --seed {seed} --faults {faults}");
        }
    }
}

impl Run {
    /// Runs the faults and checks the result.
    ///
    /// # Panics
    /// If a check fails. The history, the logs and the data are kept then.
    pub async fn execute(self) -> Report {
        let _on_failure = RepeatCommandOnPanic(self);
        let mut random = SmallRng::seed_from_u64(self.seed);
        let mut cluster = TestCluster::start(self.cluster_options()).await;
        cluster.register_nodes(4).await;
        let balancer = cluster.start_balancer().await;
        let mut apis = cluster.apis(CLIENT_TIMEOUT);
        apis.push((
            BALANCER.to_owned(),
            Rest::new(balancer.rest_url(), CLIENT_TIMEOUT),
        ));
        let all = with_balancer(cluster.names());
        let mut traffic = Traffic::start(self.seed, apis, CLIENTS_PER_REPLICA);
        until_commands(&mut cluster, &traffic, &all, "before any fault").await;
        let mut slowest_recovery = Duration::ZERO;
        let schedule = Fault::schedule(&mut random, self.faults);
        for (number, (fault, target)) in schedule.iter().copied().enumerate() {
            let description = format!("{fault:?} the {target:?}");
            let recovery = run_fault(&mut cluster, &traffic, fault, target, &mut random).await;
            print_line(&format!(
                "  {:>2}. {description}: all replicas acknowledged commands again after {recovery:.2?}",
                number + 1
            ));
            slowest_recovery = slowest_recovery.max(recovery);
        }
        cluster.until_healthy().await;
        until_commands(&mut cluster, &traffic, &all, "after all faults").await;
        if schedule.iter().any(|(fault, _)| *fault == Fault::Wipe) && self.keeps_short_log() {
            let installed = cluster
                .replicas()
                .iter()
                .map(|replica| replica.events(SNAPSHOT).len());
            assert!(
                installed.sum::<usize>() > 0,
                "a replica lost its disk, but no replica installed a snapshot"
            );
        }
        traffic.stop().await;
        let checked = final_check::run_checks(&cluster, &traffic).await;
        let counts = all
            .into_iter()
            .map(|name| (name.clone(), traffic.counts(&name)))
            .collect();
        if schedule.iter().any(|(fault, _)| *fault == Fault::Damage) {
            cluster
                .end_expecting_error("This replica has lost data; looking for the leader")
                .await;
        } else {
            cluster.end().await;
        }
        Report {
            run: self,
            checked,
            counts,
            slowest_recovery,
        }
    }

    /// Returns true for every other seed. Those runs keep so few log entries that a replica needs a snapshot after
    /// every outage.
    const fn keeps_short_log(self) -> bool {
        !self.seed.is_multiple_of(2)
    }

    fn cluster_options(self) -> ClusterOptions {
        let cluster_options = ClusterOptions::new(3)
            .with_links()
            .set("limits.request_timeout", DEADLINE);
        if self.keeps_short_log() {
            cluster_options
                .set("raft.snapshot_every", "100")
                .set("raft.keep_entries", "20")
        } else {
            cluster_options
        }
    }
}

#[allow(clippy::print_stdout, reason = "stdout shows the progress of a run")]
fn print_line(line: &str) {
    println!("{line}");
}

fn with_balancer(mut replicas: Vec<String>) -> Vec<String> {
    replicas.push(BALANCER.to_owned());
    replicas
}

/// Injects and ends one fault. Returns the time from its end until every replica acknowledged commands again.
async fn run_fault(
    cluster: &mut TestCluster,
    traffic: &Traffic,
    fault: Fault,
    target: Target,
    random: &mut SmallRng,
) -> Duration {
    let leader = cluster.until_leader().await;
    let target = match target {
        Target::Leader => leader,
        Target::Follower => cluster.others(&leader).choose(random).cloned().unwrap_or(leader),
    };
    let description = format!("during {fault:?} of {target}");
    let all = with_balancer(cluster.names());
    let others = with_balancer(cluster.others(&target));
    fault.start(cluster, &target).await;
    if !fault.leaves_quorum() {
        until_failures(cluster, traffic, &all, &description).await;
    } else if fault.disables_target() {
        until_commands(cluster, traffic, &others, &description).await;
    } else {
        until_commands(cluster, traffic, &all, &description).await;
    }
    fault.end(cluster, &target).await;
    let ended = Instant::now();
    until_commands(cluster, traffic, &all, &format!("after {fault:?} of {target}")).await;
    let recovery = ended.elapsed();
    if matches!(fault, Fault::Wipe | Fault::Damage) {
        // The replica must vote again before the next fault, or that fault could cost the quorum.
        cluster.until_healthy().await;
    }
    recovery
}

/// Waits until the count that `of` selects has grown by `min_more` at each of the replicas.
async fn until_more(
    cluster: &mut TestCluster,
    traffic: &Traffic,
    replicas: &[String],
    reason: &str,
    min_more: u64,
    of: fn(Counts) -> u64,
) {
    let before: Vec<u64> = replicas
        .iter()
        .map(|replica| of(traffic.counts(replica)))
        .collect();
    until_ok(reason, async || {
        cluster.check_alive();
        let now = replicas.iter().map(|replica| of(traffic.counts(replica)));
        let more: Vec<u64> = now.zip(&before).map(|(now, before)| now - before).collect();
        if more.iter().all(|more| *more >= min_more) {
            Ok(())
        } else {
            Err(format!("{replicas:?} had only {more:?} more"))
        }
    })
    .await;
}

async fn until_commands(cluster: &mut TestCluster, traffic: &Traffic, replicas: &[String], when: &str) {
    let reason = format!("{replicas:?} acknowledge commands {when}");
    until_more(cluster, traffic, replicas, &reason, MIN_COMMANDS, |counts| {
        counts.commands
    })
    .await;
}

async fn until_failures(cluster: &mut TestCluster, traffic: &Traffic, replicas: &[String], when: &str) {
    let reason = format!("requests to {replicas:?} fail {when}");
    let of = |counts: Counts| counts.refused + counts.unknown;
    until_more(cluster, traffic, replicas, &reason, MIN_FAILURES, of).await;
}
