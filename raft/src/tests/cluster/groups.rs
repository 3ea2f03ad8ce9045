//! Commands that share a log entry.

use std::collections::BTreeSet;
use std::time::Duration;

use crate::tests::runtime::SimRuntime;
use futures::future::{join, join_all};
use openraft::type_config::AsyncRuntime;
use zephyrfs_core::Command;

use super::committed_log::CommittedLog;
use super::each_seed;
use super::simulation::{Crash, Simulation, random_below};
use super::workload::{CallHistory, Client, register_nodes};

const LONG: Duration = Duration::from_secs(40);
const CLIENTS: u64 = 32;
const WRITES: u64 = 6;

async fn start(seed: u64) -> Simulation {
    let mut sim = Simulation::new(seed, 3);
    sim.start_all().await;
    sim.wait_ready(LONG).await;
    register_nodes(&sim).await;
    sim
}

/// Lets all clients write at the same time, each to one of this many files.
fn write_together(sim: &Simulation, seed: u64, files: u64, history: &CallHistory) -> impl Future + use<> {
    let clients = (1..=CLIENTS).map(|number| {
        let mut client = Client::new(seed, number, sim.replicas(), history.clone());
        async move {
            for write in 0..WRITES {
                client
                    .write(&format!("file-{}", number % files), write % 2 == 0)
                    .await;
            }
        }
    });
    join_all(clients)
}

/// Checks all responses, and that no entry changes a file twice. Returns the average number of commands in an entry.
async fn commands_per_entry(sim: &Simulation, history: &CallHistory) -> usize {
    let log = CommittedLog::of_all_replicas(sim).await;
    log.check(&history.calls());
    let mut writes = BTreeSet::new();
    let mut entries = BTreeSet::new();
    for (index, envelope) in log.commands() {
        if let Command::RegisterFile(command) = &envelope.proposal.command {
            assert!(writes.insert((index, &command.file)), "{index}: {}", command.file);
            entries.insert(index);
        }
    }
    writes.len() / entries.len()
}

#[test]
fn concurrent_commands_share_entries_unless_they_change_one_file() {
    each_seed(0..2, |seed| async move {
        for (files, shares) in [(CLIENTS, true), (1, false)] {
            let sim = start(seed).await;
            let history = CallHistory::default();
            write_together(&sim, seed, files, &history).await;
            let average = commands_per_entry(&sim, &history).await;
            assert_eq!(average >= 2, shares, "{files} files: {average}");
        }
    });
}

#[test]
fn shared_entries_survive_a_power_cut_of_the_leader() {
    each_seed(0..8, |seed| async move {
        let mut sim = start(seed).await;
        let history = CallHistory::default();
        let writing = write_together(&sim, seed, CLIENTS / 2, &history);
        let crashing = async {
            let leader = sim.wait_ready(LONG).await;
            SimRuntime::sleep(Duration::from_millis(random_below(sim.random(), 30))).await;
            sim.crash(&leader, Crash::PowerCut);
            sim.start(&leader).await;
        };
        join(writing, crashing).await;
        sim.wait_ready(LONG).await;
        assert!(commands_per_entry(&sim, &history).await > 0);
        assert!(history.decided() > CLIENTS as usize);
    });
}
