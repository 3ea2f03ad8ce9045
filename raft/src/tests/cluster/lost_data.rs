//! Replicas that return with damaged, older or copied data.

use std::time::Duration;

use openraft::TokioRuntime;
use redb::StorageBackend as _;

use super::each_seed;
use super::membership::{
    assert_equal_rows, assert_writable_everywhere, follower, ready, voters, write_everywhere,
};
use super::simulation::{Crash, Simulation};
use crate::disk::{DatabaseKind, Disk, JournalKind};
use crate::error::StoreError;
use crate::log::recover;
use crate::tests::simulated_disk::SimulatedDisk;
use crate::types::Peer;

const LONG: Duration = Duration::from_secs(40);

/// Starts three replicas and waits until their states name the cluster.
pub(super) async fn ready_and_flushed(seed: u64) -> (Simulation, String) {
    let (sim, leader) = ready(seed, 3).await;
    sim.advance(Duration::from_secs(1)).await;
    (sim, leader)
}

/// Waits until a replica is a voter under another id than `old`, and checks that the old id has not voted again.
pub(super) async fn wait_rejoined(
    sim: &Simulation,
    name: &str,
    old: u64,
    old_vote: Option<(u64, u64, bool)>,
) {
    sim.wait_until("the replica is a voter under a new id", LONG, |sim| {
        let new = sim.raft_id(name);
        let knows = |at: &String| {
            let voters = voters(sim, at);
            voters.len() == 3 && voters.contains(&new) && !voters.contains(&old)
        };
        new != old && sim.running().iter().all(knows)
    })
    .await;
    sim.wait_ready(LONG).await;
    assert_eq!(
        sim.safety_checker().vote_of(old),
        old_vote,
        "the old id voted again"
    );
    // Replaced data is deleted.
    sim.advance(Duration::from_secs(1)).await;
    let disk = sim.running_disk(name);
    assert!(disk.journal(JournalKind::Damaged).unwrap().is_none());
    assert!(!disk.exists(DatabaseKind::DamagedState).unwrap());
}

/// Flips a bit in the first batch of the last segment.
fn damage_journal(disk: &SimulatedDisk) {
    let last = disk.segments().pop().unwrap();
    disk.flip_bit(&last, 100);
}

#[test]
fn replica_with_an_older_copy_of_its_disk_rejoins_under_a_new_id() {
    each_seed(0..4, |seed| async move {
        let (mut sim, leader) = ready_and_flushed(seed).await;
        let victim = follower(&sim, &leader);
        let old = sim.raft_id(&victim);
        sim.stop(&victim).await;
        let copy = sim.disk(&victim).copy();
        sim.start(&victim).await;
        sim.wait_ready(LONG).await;
        // Sometimes a few entries are lost, sometimes many.
        for round in 0..1 + seed * 5 {
            assert_writable_everywhere(&sim, seed + round).await;
        }
        // The other replicas learn from the leader what its followers have stored.
        sim.advance(Duration::from_secs(1)).await;
        let crash = if seed % 2 == 0 {
            Crash::Kill
        } else {
            Crash::PowerCut
        };
        sim.crash(&victim, crash);
        let vote = sim.safety_checker().vote_of(old);
        sim.replace_disk(&victim, copy);
        if seed % 2 == 1 {
            // A new leader knows it from the old one.
            sim.stop(&leader).await;
            sim.start(&leader).await;
            sim.wait_ready(LONG).await;
        }
        sim.start(&victim).await;
        wait_rejoined(&sim, &victim, old, vote).await;
        assert_writable_everywhere(&sim, seed + 100).await;
    });
}

#[test]
fn replica_with_a_damaged_log_rejoins_under_a_new_id() {
    each_seed(0..2, |seed| async move {
        let (mut sim, leader) = ready_and_flushed(seed).await;
        let old = sim.raft_id(&leader);
        assert_writable_everywhere(&sim, seed).await;
        sim.crash(&leader, Crash::Kill);
        let vote = sim.safety_checker().vote_of(old);
        damage_journal(sim.disk(&leader));
        sim.start(&leader).await;
        wait_rejoined(&sim, &leader, old, vote).await;
        assert_writable_everywhere(&sim, seed + 100).await;
    });
}

#[test]
fn slow_replica_gets_a_snapshot_if_old_entries_are_damaged() {
    each_seed(0..2, |seed| async move {
        let (mut sim, leader) = ready_and_flushed(seed).await;
        let slow = follower(&sim, &leader);
        sim.crash(&slow, Crash::Kill);
        for round in 0..40 {
            assert_writable_everywhere(&sim, seed + round).await;
        }
        let written = sim.status(&leader).applied;
        for name in sim.running() {
            // Recent entries are in memory until a restart. The state must contain all of them, or the damage would be a loss.
            sim.advance(sim.timing.flush * 4).await;
            sim.crash(&name, Crash::Kill);
            assert!(sim.disk(&name).damage_old_segments() > 0);
            sim.start(&name).await;
            sim.wait_until("a quorum works", LONG, |sim| sim.leader().is_some())
                .await;
        }
        sim.start(&slow).await;
        sim.wait_until("all replicas have the same entries", LONG, |sim| {
            let names = sim.names();
            let mut statuses = names.iter().map(|name| sim.status(name));
            statuses.all(|status| status.leader.is_some() && status.applied > written)
        })
        .await;
        sim.assert_no_failures();
    });
}

#[test]
fn replica_with_a_damaged_log_keeps_its_data_while_the_leader_has_no_majority() {
    each_seed(0..2, |seed| async move {
        let (mut sim, leader) = ready_and_flushed(seed).await;
        let victim = follower(&sim, &leader);
        for name in sim.names().iter().filter(|name| **name != leader) {
            sim.crash(name, Crash::Kill);
        }
        damage_journal(sim.disk(&victim));
        let error = sim.try_start(&victim).await.unwrap_err().to_string();
        assert!(error.contains("the Raft log is damaged"), "{error}");
        assert!(sim.disk(&victim).journal(JournalKind::Log).unwrap().is_some());
    });
}

#[test]
fn replica_with_a_damaged_log_keeps_its_data_while_there_is_no_leader() {
    each_seed(0..1, |seed| async move {
        let (mut sim, leader) = ready_and_flushed(seed).await;
        let victim = follower(&sim, &leader);
        for name in sim.names() {
            sim.crash(&name, Crash::Kill);
        }
        damage_journal(sim.disk(&victim));
        let error = sim.try_start(&victim).await.unwrap_err().to_string();
        assert!(error.contains("the Raft log is damaged"), "{error}");
        let disk = sim.disk(&victim);
        assert!(disk.journal(JournalKind::Log).unwrap().is_some());
        assert!(disk.exists(DatabaseKind::State).unwrap());
    });
}

#[test]
fn replacement_of_lost_data_survives_power_cuts_at_every_step() {
    each_seed(0..2, |seed| async move {
        let (mut sim, leader) = ready_and_flushed(seed).await;
        let victim = follower(&sim, &leader);
        let old = sim.raft_id(&victim);
        sim.crash(&victim, Crash::Kill);
        let vote = sim.safety_checker().vote_of(old);
        if seed == 0 {
            damage_journal(sim.disk(&victim));
        } else {
            // Then only the log names the cluster.
            let state = sim.disk(&victim).open(DatabaseKind::State).unwrap();
            state.set_len(5_000).unwrap();
            state.sync_data().unwrap();
        }
        let damaged = sim.disk(&victim).copy();
        let mut changes = 0;
        loop {
            let disk = damaged.copy();
            disk.cut_power_after(changes);
            sim.replace_disk(&victim, disk.clone());
            let started = sim.try_start(&victim).await;
            let was_cut = disk.has_no_power();
            if started.is_ok() {
                sim.crash(&victim, Crash::PowerCut);
            } else {
                sim.replace_disk(&victim, disk.cut_power(changes));
            }
            sim.start(&victim).await;
            assert_ne!(sim.raft_id(&victim), old, "after {changes} changes");
            if !was_cut {
                break;
            }
            sim.crash(&victim, Crash::Kill);
            changes += 1;
        }
        assert!(changes > 10, "only {changes} changes");
        wait_rejoined(&sim, &victim, old, vote).await;
    });
}

#[test]
fn replica_does_not_start_on_a_copy_of_another_replica() {
    each_seed(0..1, |seed| async move {
        let (mut sim, leader) = ready_and_flushed(seed).await;
        let twin = follower(&sim, &leader);
        sim.stop(&leader).await;
        sim.stop(&twin).await;
        let copy = sim.disk(&leader).copy();
        sim.replace_disk(&twin, copy.copy());
        let error = sim.try_start(&twin).await.unwrap_err().to_string();
        assert!(
            error.contains(&format!("is a copy of the data of {leader}")),
            "{error}"
        );
        let peer = Peer {
            name: twin.clone(),
            ..Peer::default()
        };
        let refused = recover::<TokioRuntime>(&copy.copy(), &peer, true).unwrap_err();
        assert!(matches!(refused, StoreError::Copied { .. }), "{refused}");

        // A container host may have a new name, so only a running replica proves that the data is a copy.
        sim.start(&leader).await;
        sim.wait_ready(LONG).await;
        sim.add("new-host");
        sim.replace_disk("new-host", copy);
        let error = sim.try_start("new-host").await.unwrap_err().to_string();
        assert!(error.contains("runs with the same data"), "{error}");
    });
}

#[test]
fn every_kind_of_damage_to_the_state_heals() {
    each_seed(0..6, |seed| async move {
        let mut sim = Simulation::new(seed, 3);
        (sim.timing.snapshot_every, sim.timing.keep_entries) = (5, 1);
        sim.start_all().await;
        let leader = sim.wait_ready(LONG).await;
        super::workload::register_nodes(&sim).await;
        for round in 0..4 {
            write_everywhere(&sim, round).await;
            sim.advance(Duration::from_secs(1)).await;
        }
        let victim = follower(&sim, &leader);
        let old = sim.raft_id(&victim);
        sim.stop(&victim).await;
        let (vote, disk) = (sim.safety_checker().vote_of(old), sim.disk(&victim));
        let file = disk.open(DatabaseKind::State).unwrap();
        let length = file.len().unwrap();
        match seed {
            0 => disk.remove(DatabaseKind::State).unwrap(),
            1 => file.set_len(0).unwrap(),
            2 => file.set_len(5_000).unwrap(),
            3 => file.write(0, &[0; 4096]).unwrap(),
            4 => file.write(0, &vec![0; length as usize]).unwrap(),
            _ => file.write(4096, &vec![1; length as usize - 4096]).unwrap(),
        }
        sim.start(&victim).await;
        wait_rejoined(&sim, &victim, old, vote).await;
        assert_equal_rows(&sim).await;
    });
}

#[test]
fn survivor_of_a_lost_majority_names_the_way_out() {
    each_seed(0..2, |seed| async move {
        let (mut sim, _) = ready(seed, 3).await;
        for name in ["a", "b"] {
            sim.crash(name, Crash::Kill);
            sim.wipe(name);
        }
        for name in ["a", "b"] {
            sim.start(name).await;
        }
        sim.wait_until("the reason names recover", LONG, |sim| {
            sim.status("c")
                .not_ready
                .is_some_and(|reason| reason.contains("`coordinator recover`"))
        })
        .await;
    });
}

#[test]
fn copies_at_other_addresses_never_contact_the_original_cluster() {
    each_seed(0..3, |seed| async move {
        let (mut sim, _) = ready_and_flushed(seed).await;
        for name in ["b", "c"] {
            sim.crash(name, Crash::Kill);
            sim.move_to(name, &format!("copy-{name}:8092"));
        }
        sim.advance(Duration::from_secs(2)).await;
        let before = sim.engine("a").log.last_index();
        sim.set_peers(["copy-b:8092", "copy-c:8092"]);
        // At the second start, the data has the new addresses.
        for _ in 0..2 {
            for name in ["b", "c"] {
                sim.start(name).await;
            }
            sim.advance(Duration::from_secs(15)).await;
            for name in ["b", "c"] {
                assert_eq!(sim.status(name).not_ready, None);
            }
            for name in ["b", "c"] {
                sim.crash(name, Crash::Kill);
            }
            assert_eq!(sim.engine("a").log.last_index(), before);
        }
        // If they have really moved, the third replica follows as soon as it is told.
        sim.crash("a", Crash::Kill);
        sim.start_all().await;
        sim.wait_ready(LONG).await;
        assert_writable_everywhere(&sim, seed).await;
    });
}

#[test]
fn copy_that_ran_in_a_test_cluster_does_not_start_among_the_originals() {
    each_seed(0..2, |seed| async move {
        let (mut sim, _) = ready_and_flushed(seed).await;
        for name in ["a", "b", "c"] {
            sim.stop(name).await;
        }
        let original = sim.disk("c").copy();
        sim.move_to("b", "copy-b:8092");
        sim.move_to("c", "copy-c:8092");
        sim.set_peers(["copy-b:8092", "copy-c:8092"]);
        for name in ["b", "c"] {
            sim.start(name).await;
        }
        sim.advance(Duration::from_secs(15)).await;
        for name in ["b", "c"] {
            sim.stop(name).await;
        }

        sim.forget_history();
        sim.replace_disk("c", original);
        sim.move_to("c", "c:8092");
        sim.set_peers(["a:8092", "b:8092", "c:8092"]);
        for name in ["a", "c"] {
            sim.start(name).await;
        }
        sim.wait_ready(LONG).await;
        for round in 0..20 {
            write_everywhere(&sim, round).await;
        }
        let error = sim.try_start("b").await.unwrap_err().to_string();
        assert!(error.contains("has been used separately"), "{error}");
        assert_writable_everywhere(&sim, seed).await;
    });
}
