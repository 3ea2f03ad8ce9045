//! Clients write and read while random faults occur.

use std::cell::Cell;
use std::time::Duration;

use crate::tests::runtime::{SimInstant, SimRuntime};
use openraft::type_config::AsyncRuntime;
use zephyrfs_core::engine::{ClusterChange, Engine};

use super::committed_log::CommittedLog;
use super::network::now;
use super::simulation::{Crash, Simulation, random_below};
use super::workload::{CallHistory, Client, register_nodes};
use super::{each_seed, run};

const CLIENTS: u64 = 4;

/// A run in which no more writes have succeeded shows nothing.
const MIN_WRITES: usize = 20;
const MAX_ROUNDS: u64 = 3;

/// Maximum time after the last fault until writes are acknowledged: a restart, an election, and a timeout.
const RECOVERY: Duration = Duration::from_secs(6);

/// Reverts a fault.
enum Undo {
    Start(String),
    Resume(String),
    ReleaseReplies(String),
    RestoreLinks(Vec<(String, String)>),
}

struct Faults {
    pending: Vec<(SimInstant, Undo)>,
}

impl Faults {
    async fn undo_due(&mut self, sim: &mut Simulation, everything: bool) {
        let mut remaining = Vec::new();
        for (at, undo) in std::mem::take(&mut self.pending) {
            if !everything && at > now() {
                remaining.push((at, undo));
                continue;
            }
            match undo {
                Undo::Start(name) if sim.is_running(&name) => {}
                Undo::Start(name) => sim.start(&name).await,
                Undo::Resume(name) => sim.resume(&name),
                Undo::ReleaseReplies(name) => sim.network.release_replies(&name),
                Undo::RestoreLinks(links) => {
                    for (from, to) in links {
                        sim.network.restore(&from, &to);
                    }
                }
            }
        }
        self.pending = remaining;
    }

    fn later(&mut self, sim: &mut Simulation, bound_ms: u64, undo: Undo) {
        let at = now() + Duration::from_millis(random_below(sim.random(), bound_ms));
        self.pending.push((at, undo));
    }

    fn cut(&mut self, sim: &mut Simulation, links: Vec<(String, String)>) {
        for (from, to) in &links {
            sim.network.cut(from, to);
        }
        self.later(sim, 4_000, Undo::RestoreLinks(links));
    }

    /// Injects faults, and reverts them, at random times.
    async fn inject_for(&mut self, sim: &mut Simulation, duration: Duration) {
        let until = now() + duration;
        while now() < until {
            let pause = random_below(sim.random(), 700);
            let wake = now() + Duration::from_millis(pause);
            while now() < wake {
                sim.advance(Duration::from_millis(20)).await;
                self.undo_due(sim, false).await;
            }
            self.inject(sim).await;
        }
    }

    async fn inject(&mut self, sim: &mut Simulation) {
        let names = sim.names();
        let any = |sim: &mut Simulation| {
            names[usize::try_from(random_below(sim.random(), names.len() as u64)).unwrap()].clone()
        };
        let victim = match sim.leader() {
            // Half of the faults hit the leader.
            Some(leader) if random_below(sim.random(), 2) == 0 => leader,
            _ => any(sim),
        };
        let others = || names.iter().filter(|name| **name != victim);
        let all_links = || {
            let both_ways =
                |other: &String| [(victim.clone(), other.clone()), (other.clone(), victim.clone())];
            others().flat_map(both_ways).collect()
        };
        match random_below(sim.random(), 11) {
            0 => self.crash(sim, &victim, Crash::Kill),
            1 | 2 => self.crash(sim, &victim, Crash::PowerCut),
            3 => {
                if random_below(sim.random(), 3) == 0 {
                    for name in &names {
                        self.crash(sim, name, Crash::PowerCut);
                    }
                }
            }
            4 => self.cut(sim, all_links()),
            5 => {
                let inwards = random_below(sim.random(), 2) == 0;
                let links = others().map(|other| {
                    if inwards {
                        (other.clone(), victim.clone())
                    } else {
                        (victim.clone(), other.clone())
                    }
                });
                self.cut(sim, links.collect());
            }
            6 => {
                let other = any(sim);
                if other != victim {
                    self.cut(
                        sim,
                        vec![(victim.clone(), other.clone()), (other, victim.clone())],
                    );
                }
            }
            7 => {
                sim.halt(&victim);
                self.later(sim, 3_000, Undo::Resume(victim));
            }
            kind @ (8 | 9) => {
                sim.network.hold_replies(&victim);
                if kind == 9 {
                    // The replies that arrive meanwhile are released in a later term.
                    sim.advance(Duration::from_millis(60)).await;
                    self.cut(sim, all_links());
                }
                self.later(sim, 3_000, Undo::ReleaseReplies(victim));
            }
            _ => {
                let change = ClusterChange::TransferLeader { to: None };
                let call = sim.call(&victim, |engine| {
                    Box::pin(async move { engine.change_cluster(change, Duration::from_secs(2)).await })
                });
                drop(SimRuntime::spawn(call));
            }
        }
    }

    fn crash(&mut self, sim: &mut Simulation, name: &str, crash: Crash) {
        if sim.is_running(name) {
            sim.crash(name, crash);
            self.later(sim, 2_500, Undo::Start(name.to_owned()));
        }
    }
}

/// Result of a run with faults.
struct FaultRun {
    log: CommittedLog,
    history: CallHistory,
    /// Number of terms that had a leader.
    elections: usize,
}

/// Runs clients on a cluster with faults and checks the result.
async fn run_with_faults(seed: u64, replicas: usize, duration: Duration) -> FaultRun {
    let mut sim = Simulation::new(seed, replicas);
    sim.start_all().await;
    sim.wait_ready(Duration::from_secs(30)).await;
    register_nodes(&sim).await;
    let history = CallHistory::default();
    let mut faults = Faults { pending: Vec::new() };
    // Some seeds leave the cluster without a quorum for most of a round. They go on until there is something to check.
    for round in 0..MAX_ROUNDS {
        for number in 1..=CLIENTS {
            let client = Client::new(seed, round * CLIENTS + number, sim.replicas(), history.clone());
            drop(SimRuntime::spawn(client.work(duration)));
        }
        faults.inject_for(&mut sim, duration).await;
        if history.decided() > MIN_WRITES {
            break;
        }
    }
    faults.undo_due(&mut sim, true).await;
    sim.network.restore_all();
    let log = assert_recovers(seed, &mut sim, &history).await;
    assert!(history.decided() > MIN_WRITES, "too few writes succeeded");
    FaultRun {
        log,
        history,
        elections: sim.safety_checker().elections(),
    }
}

/// Checks that the cluster recovers in time and that all replicas agree.
async fn assert_recovers(seed: u64, sim: &mut Simulation, history: &CallHistory) -> CommittedLog {
    let healed = now();
    sim.wait_ready(RECOVERY).await;
    let mut last = Client::new(seed, 99, sim.replicas(), history.clone());
    let before = history.decided();
    last.write("last", false).await;
    assert!(
        history.decided() > before,
        "no write was acknowledged within {:?} after the last fault",
        now() - healed
    );
    // Wait for pending calls of the clients.
    sim.advance(Duration::from_secs(4)).await;
    sim.assert_no_failures();
    let log = CommittedLog::of_all_replicas(sim).await;
    log.check(&history.calls());
    log
}

#[test]
fn three_replicas_stay_consistent_under_faults() {
    let (seeds, elections) = (Cell::new(0), Cell::new(0));
    each_seed(0..8, |seed| {
        let (seeds, elections) = (&seeds, &elections);
        async move {
            let result = run_with_faults(seed, 3, Duration::from_secs(10)).await;
            seeds.set(seeds.get() + 1);
            elections.set(elections.get() + result.elections);
        }
    });
    assert!(
        elections.get() > seeds.get(),
        "the faults caused no leader change"
    );
}

#[test]
fn five_replicas_stay_consistent_under_faults() {
    each_seed(100..102, |seed| async move {
        run_with_faults(seed, 5, Duration::from_secs(8)).await;
    });
}

#[test]
fn same_seed_produces_same_history() {
    let hash = |seed| {
        let FaultRun { log, history, .. } = run(seed, run_with_faults(seed, 3, Duration::from_secs(3)));
        blake3::hash(format!("{log:?}{:?}", history.calls()).as_bytes())
    };
    assert_eq!(hash(7), hash(7));
    assert_ne!(hash(7), hash(8));
}
