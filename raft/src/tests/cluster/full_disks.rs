//! Replicas that lack disk space, and replicas that give it back.

use std::time::Duration;

use zephyrfs_core::engine::{ClusterChange, EngineError, Freshness};
use zephyrfs_core::{Command, Engine as _, Proposal};
use zephyrfs_proto::peer::Compaction;

use super::each_seed;
use super::membership::{assert_equal_rows, change, follower, write_everywhere};
use super::network::now;
use super::simulation::Simulation;
use super::workload::register_nodes;
use crate::disk::{DatabaseKind, Disk as _};
use crate::tests::support::{deletion, file};

const LONG: Duration = Duration::from_secs(30);

#[test]
fn follower_without_space_is_not_ready_and_does_not_count() {
    each_seed(0..2, |seed| async move {
        let mut sim = Simulation::new(seed, 3);
        (sim.timing.snapshot_every, sim.timing.keep_entries) = (5, 1);
        sim.start_all().await;
        let leader = sim.wait_ready(LONG).await;
        register_nodes(&sim).await;
        let full = follower(&sim, &leader);
        let (available, needed) = if seed == 0 {
            (10, "new log entries")
        } else {
            sim.stop(&full).await;
            for round in 0..10 {
                write_everywhere(&sim, round).await;
                sim.advance(Duration::from_millis(300)).await;
            }
            sim.disk(&full).set_available(40);
            sim.start(&full).await;
            (40, "the snapshot")
        };
        sim.running_disk(&full).set_available(available);
        sim.advance(Duration::from_secs(5)).await;
        let reason = sim.status(&full).not_ready.unwrap();
        assert!(reason.contains(&format!("no space for {needed}")), "{reason}");
        for name in sim.names() {
            assert_eq!(sim.status(&name).failure_tolerance, 0, "{name}");
        }
        let transfer = ClusterChange::TransferLeader {
            to: Some(full.clone()),
        };
        let refused = change(&sim, &leader, transfer).await.unwrap_err();
        assert!(
            refused.to_string().contains("cannot store new entries"),
            "{refused}"
        );
        sim.running_disk(&full).set_available(1 << 30);
        sim.wait_ready(LONG).await;
        sim.wait_until("it counts again", LONG, |sim| {
            sim.status(&leader).failure_tolerance == 1
        })
        .await;
        assert_equal_rows(&sim).await;
    });
}

#[test]
fn follower_that_cannot_write_its_snapshot_says_so_and_does_not_count() {
    each_seed(0..1, |seed| async move {
        let mut sim = Simulation::new(seed, 3);
        (sim.timing.snapshot_every, sim.timing.keep_entries) = (5, 1);
        sim.start_all().await;
        let leader = sim.wait_ready(LONG).await;
        register_nodes(&sim).await;
        let broken = follower(&sim, &leader);
        sim.stop(&broken).await;
        for round in 0..10 {
            write_everywhere(&sim, round).await;
            sim.advance(Duration::from_millis(300)).await;
        }
        sim.disk(&broken).refuse_snapshots(true);
        sim.start(&broken).await;
        sim.advance(Duration::from_secs(5)).await;
        let reason = sim.status(&broken).not_ready.unwrap();
        assert!(reason.contains("cannot write the snapshot"), "{reason}");
        assert_eq!(sim.status(&leader).failure_tolerance, 0);
        sim.running_disk(&broken).refuse_snapshots(false);
        sim.wait_ready(LONG).await;
        sim.wait_until("the follower counts again", LONG, |sim| {
            sim.status(&leader).failure_tolerance == 1
        })
        .await;
        assert_equal_rows(&sim).await;
    });
}

#[test]
fn cluster_serves_reads_while_a_majority_is_full() {
    each_seed(0..3, |seed| async move {
        let mut sim = Simulation::new(seed, 3);
        sim.start_all().await;
        let leader = sim.wait_ready(LONG).await;
        register_nodes(&sim).await;
        execute(&sim, &leader, file("kept", 0)).await;
        sim.advance(Duration::from_secs(1)).await;
        let mut full = sim.names();
        let with_space = [Some(leader.clone()), Some(follower(&sim, &leader)), None];
        full.retain(|name| with_space[seed as usize % 3].as_ref() != Some(name));
        for name in &full {
            sim.running_disk(name).set_available(10);
        }
        if seed == 0 {
            // The leader has not heard of the full disks yet.
            let written = sim.call(&leader, |engine| {
                Box::pin(async move { engine.execute(file("under way", 0), LONG).await })
            });
            let outcome = written.await.unwrap();
            assert!(
                matches!(outcome, Ok(_) | Err(EngineError::UnknownOutcome { .. })),
                "{outcome:?}"
            );
        }

        for _term in 0..2 {
            sim.advance(Duration::from_secs(5)).await;
            let leader = sim.wait_ready(LONG).await;
            for name in sim.names() {
                let mut named = sim.status(&name).full_disks.replicas;
                named.sort();
                assert_eq!(named, full, "{name}");
                read(&sim, &name).await.unwrap();
                let deleted = sim.call(&name, |engine| {
                    Box::pin(async move { engine.execute(deletion("kept"), LONG).await })
                });
                let refusal = deleted.await.unwrap().unwrap_err().to_string();
                assert!(refusal.contains("nearly full"), "{refusal}");
            }
            sim.stop(&leader).await;
            if full.contains(&leader) {
                sim.disk(&leader).set_available(10);
            }
            sim.start(&leader).await;
        }

        for name in &full {
            sim.running_disk(name).set_available(1 << 30);
        }
        sim.advance(Duration::from_secs(5)).await;
        let leader = sim.wait_ready(LONG).await;
        execute(&sim, &leader, deletion("kept")).await;
        assert_equal_rows(&sim).await;
    });
}

#[test]
fn full_follower_refuses_reads_at_once() {
    each_seed(0..1, |seed| async move {
        let mut sim = Simulation::new(seed, 3);
        sim.start_all().await;
        let leader = sim.wait_ready(LONG).await;
        register_nodes(&sim).await;
        let full = follower(&sim, &leader);
        sim.running_disk(&full).set_available(10);
        execute(&sim, &leader, file("missed", 0)).await;

        let started = now();
        let refusal = read(&sim, &full).await.unwrap_err().to_string();
        assert!(refusal.contains("no space"), "{refusal}");
        assert!(now() - started < Duration::from_secs(1));
    });
}

async fn read(sim: &Simulation, name: &str) -> Result<(), EngineError> {
    let read = sim.call(name, |engine| {
        Box::pin(async move { engine.nodes(Freshness::default()).await.map(drop) })
    });
    read.await.unwrap()
}

async fn execute(sim: &Simulation, name: &str, proposal: Proposal) {
    let written = sim.call(name, |engine| {
        Box::pin(async move { engine.execute(proposal, LONG).await })
    });
    written.await.unwrap().unwrap();
}

#[test]
fn leader_leaves_the_reserves_of_a_majority_for_deletions() {
    each_seed(0..1, |seed| async move {
        let mut sim = Simulation::new(seed, 3);
        sim.start_all().await;
        let leader = sim.wait_ready(LONG).await;
        register_nodes(&sim).await;
        let mut followers = sim.names();
        followers.retain(|name| *name != leader);

        sim.running_disk(&followers[0]).set_available(50);
        sim.advance(Duration::from_secs(2)).await;
        for name in sim.names() {
            let full = sim.status(&name).full_disks;
            assert_eq!(full.replicas, followers[..1], "{name}");
            assert!(!full.block_new_data, "{name}");
        }
        execute(&sim, &leader, file("accepted", 0)).await;

        sim.running_disk(&followers[1]).set_available(50);
        sim.advance(Duration::from_secs(2)).await;
        for name in sim.names() {
            assert!(sim.status(&name).full_disks.block_new_data, "{name}");
        }
        let written = sim.call(&leader, |engine| {
            Box::pin(async move { engine.execute(file("refused", 0), LONG).await })
        });
        let refusal = written.await.unwrap().unwrap_err().to_string();
        assert!(refusal.contains("nearly full"), "{refusal}");
        execute(&sim, &leader, deletion("accepted")).await;
    });
}

/// Registers files that take 60 kB each.
async fn register_large_files(sim: &Simulation, leader: &str, count: u32) {
    for number in 0..count {
        let mut proposal = file(&format!("f{number}"), 0);
        if let Command::RegisterFile(file) = &mut proposal.command {
            file.name = "x".repeat(60_000);
        }
        execute(sim, leader, proposal).await;
    }
}

/// Returns a cluster, its leader, and a stopped follower that has missed this many large files.
async fn with_follower_behind(seed: u64, files: u32) -> (Simulation, String, String) {
    let mut sim = Simulation::new(seed, 3);
    (sim.timing.snapshot_every, sim.timing.keep_entries) = (5, 1);
    sim.start_all().await;
    let leader = sim.wait_ready(LONG).await;
    register_nodes(&sim).await;
    let behind = follower(&sim, &leader);
    sim.stop(&behind).await;
    register_large_files(&sim, &leader, files).await;
    (sim, leader, behind)
}

#[test]
fn snapshot_that_cannot_fit_is_refused_before_its_rows_are_sent() {
    each_seed(0..1, |seed| async move {
        let (mut sim, _, full) = with_follower_behind(seed, 20).await;
        for round in 0..40 {
            write_everywhere(&sim, round).await;
            sim.advance(Duration::from_secs(1)).await;
        }
        // The simulated free space does not fall, so a transfer would succeed.
        sim.disk(&full).set_available(300_000);
        sim.start(&full).await;
        sim.advance(Duration::from_secs(5)).await;
        let reason = sim.status(&full).not_ready.unwrap();
        assert!(reason.contains("no space for the snapshot"), "{reason}");
        sim.running_disk(&full).set_available(2_000_000);
        sim.wait_ready(LONG).await;
        assert_equal_rows(&sim).await;
    });
}

#[test]
fn snapshot_that_the_quorum_needs_is_not_delayed() {
    each_seed(0..1, |seed| async move {
        let (mut sim, leader, full) = with_follower_behind(seed, 60).await;
        sim.advance(Duration::from_secs(20)).await;
        sim.disk(&full).set_available(40);
        sim.start(&full).await;
        sim.stop(&leader).await;
        sim.advance(Duration::from_secs(15)).await;
        for name in sim.running() {
            assert!(sim.status(&name).not_ready.is_some(), "{name}");
        }
        sim.running_disk(&full).set_available(1 << 30);
        sim.wait_ready(Duration::from_secs(15)).await;
        write_everywhere(&sim, 0).await;
    });
}

#[test]
fn replicas_give_space_back_one_at_a_time_while_they_serve() {
    each_seed(0..1, |seed| async move {
        let mut sim = Simulation::new(seed, 3);
        sim.start_all().await;
        let leader = sim.wait_ready(LONG).await;
        register_nodes(&sim).await;
        register_large_files(&sim, &leader, 200).await;
        sim.advance(Duration::from_secs(20)).await;
        let names = sim.names();
        let size = |name: &String| sim.running_disk(name).size(DatabaseKind::State);
        let before: Vec<_> = names.iter().map(size).collect();
        for number in (0..200).filter(|number| number % 20 != 0) {
            execute(&sim, &leader, deletion(&format!("f{number}"))).await;
        }
        let mut compacted = std::collections::BTreeSet::new();
        for round in 0.. {
            assert!(round < 600, "only {compacted:?}");
            execute(&sim, &leader, file(&format!("small{round}"), 0)).await;
            sim.advance(Duration::from_millis(300)).await;
            let is_running = |name: &&String| sim.engine(name).compaction() == Compaction::Running;
            let running: Vec<_> = names.iter().filter(is_running).collect();
            assert!(running.len() <= 1, "{running:?}");
            if running.is_empty() && compacted.len() == names.len() {
                break;
            }
            compacted.extend(running);
        }
        for (name, before) in names.iter().zip(before) {
            assert!(size(name) < before / 4, "{name}: {} of {before}", size(name));
        }
        assert_equal_rows(&sim).await;
    });
}
