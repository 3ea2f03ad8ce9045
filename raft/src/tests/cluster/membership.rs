//! Membership changes: replaced disks, new addresses, removed replicas, and leadership transfers.

use std::collections::BTreeSet;
use std::time::Duration;

use openraft::type_config::AsyncRuntime;
use zephyrfs_core::engine::{ClusterChange, ClusterError, Engine};
use zephyrfs_core::event::ClusterChanged;

use super::committed_log::CommittedLog;
use super::each_seed;
use super::reported_changes::ReportedChanges;
use super::simulation::{Crash, Simulation, random_below};
use super::workload::{CallHistory, Client, register_nodes};
use crate::tests::runtime::{Preemption, SimRuntime};

const LONG: Duration = Duration::from_secs(30);

/// Starts replicas and returns their leader.
pub(super) async fn ready(seed: u64, replicas: usize) -> (Simulation, String) {
    let mut sim = Simulation::new(seed, replicas);
    sim.start_all().await;
    let leader = sim.wait_ready(LONG).await;
    register_nodes(&sim).await;
    (sim, leader)
}

pub(super) async fn change(
    sim: &Simulation,
    at: &str,
    change: ClusterChange,
) -> Result<String, ClusterError> {
    let result = sim.call(at, |engine| {
        Box::pin(async move { engine.change_cluster(change, Duration::from_secs(10)).await })
    });
    result.await.unwrap()
}

fn remove(name: &str) -> ClusterChange {
    ClusterChange::RemoveMember {
        name: name.to_owned(),
    }
}

pub(super) fn follower(sim: &Simulation, leader: &str) -> String {
    sim.names().into_iter().rfind(|name| name != leader).unwrap()
}

/// Raft ids of the voters as known to a replica.
pub(super) fn voters(sim: &Simulation, name: &str) -> BTreeSet<u64> {
    let members = sim.status(name).members;
    members
        .iter()
        .filter(|member| member.voter)
        .map(|member| member.raft_id)
        .collect()
}

/// Checks that every running replica acknowledges writes, and that all have the same log and rows.
pub(super) async fn assert_writable_everywhere(sim: &Simulation, seed: u64) {
    let history = CallHistory::default();
    // Avoids numbers of clients in earlier calls.
    let first = u64::try_from(super::network::now().elapsed_since_start().as_micros()).unwrap();
    for (number, name) in (first..).zip(sim.running()) {
        let replica = sim.replicas().find(&name).unwrap();
        let mut client = Client::new(seed, number, sim.replicas(), history.clone());
        client.write_at(&replica, &format!("whole-{name}"), false).await;
    }
    assert_eq!(history.decided(), sim.running().len(), "{:?}", history.calls());
    CommittedLog::of_all_replicas(sim).await.check(&history.calls());
    sim.assert_no_failures();
}

#[test]
fn change_waits_until_a_new_leader_has_committed_an_entry() {
    each_seed(0..2, |seed| async move {
        let (sim, first) = ready(seed, 3).await;
        sim.advance(Duration::from_secs(1)).await;
        let next = follower(&sim, &first);
        // Its heartbeats are answered long before its first entry is sent.
        for name in sim.names() {
            let preemption = Preemption::new(0, Duration::from_millis(600));
            sim.network.preempt_entries(&next, &name, &preemption);
        }
        let transfer = ClusterChange::TransferLeader {
            to: Some(next.clone()),
        };
        let steps = [(&first, transfer), (&next, remove(&first))];
        let calls = steps.map(|(at, step)| {
            sim.call(at, |engine| {
                Box::pin(async move { engine.change_cluster(step, LONG).await })
            })
        });
        // As a task, because a preemption holds up the test itself.
        let changed = SimRuntime::spawn(async move {
            for call in calls {
                call.await.unwrap().unwrap();
            }
        });
        changed.await.unwrap();
        assert_eq!(voters(&sim, &next).len(), 2);
    });
}

#[test]
fn replica_with_an_empty_disk_rejoins_under_a_new_id() {
    each_seed(0..3, |seed| async move {
        let (mut sim, leader) = ready(seed, 3).await;
        // Sometimes the leader loses its disk.
        let victim = if seed % 3 == 0 {
            leader
        } else {
            follower(&sim, &leader)
        };
        let old = sim.raft_id(&victim);
        sim.crash(&victim, Crash::PowerCut);
        sim.wipe(&victim);
        let pause = random_below(sim.random(), 3_000);
        sim.advance(Duration::from_millis(pause)).await;
        sim.start(&victim).await;
        assert_ne!(sim.raft_id(&victim), old);
        let votes = sim.safety_checker().vote_of(old);
        sim.wait_until("the replica is a voter again", LONG, |sim| {
            let new = sim.raft_id(&victim);
            sim.running().iter().all(|name| {
                let voters = voters(sim, name);
                voters.len() == 3 && voters.contains(&new) && !voters.contains(&old)
            })
        })
        .await;
        sim.wait_ready(LONG).await;
        assert_eq!(
            sim.safety_checker().vote_of(old),
            votes,
            "the replaced raft id voted again"
        );
        assert_eq!(sim.safety_checker().clusters().len(), 1);
        // Its vote counts: the cluster keeps a quorum without another replica.
        let leader = sim.leader().unwrap();
        let other = sim
            .names()
            .into_iter()
            .find(|name| *name != victim && *name != leader)
            .unwrap_or(leader);
        sim.crash(&other, Crash::Kill);
        sim.wait_ready(LONG).await;
        assert_writable_everywhere(&sim, seed).await;
    });
}

#[test]
fn second_replica_with_the_same_name_is_rejected() {
    each_seed(0..1, |seed| async move {
        let (mut sim, leader) = ready(seed, 3).await;
        let twin = follower(&sim, &leader);
        let before = voters(&sim, &leader);
        sim.add_with_replica_name("twin", &twin);
        sim.start("twin").await;
        sim.advance(Duration::from_secs(20)).await;
        assert_eq!(voters(&sim, &leader), before);
        let reason = sim.status("twin").not_ready.unwrap();
        assert!(reason.contains("another replica called"), "{reason}");
        sim.crash("twin", Crash::Kill);
        assert_writable_everywhere(&sim, seed).await;
    });
}

#[test]
fn moved_replica_is_found_at_its_new_address() {
    each_seed(0..2, |seed| async move {
        let (mut sim, leader) = ready(seed, 3).await;
        let moves = if seed % 2 == 0 {
            leader
        } else {
            follower(&sim, &leader)
        };
        let before = voters(&sim, &moves);
        sim.crash(&moves, Crash::Kill);
        sim.move_to(&moves, "elsewhere:8092");
        sim.start(&moves).await;
        sim.wait_until("every replica knows the new address", LONG, |sim| {
            sim.running().iter().all(|name| {
                let members = sim.status(name).members;
                members
                    .iter()
                    .any(|member| member.name == moves && member.address == "elsewhere:8092")
            })
        })
        .await;
        assert_eq!(voters(&sim, &moves), before, "the raft id changed");
        sim.wait_ready(LONG).await;
        assert_writable_everywhere(&sim, seed).await;
    });
}

#[test]
fn all_replicas_can_move_at_once() {
    each_seed(0..1, |seed| async move {
        let (mut sim, _) = ready(seed, 3).await;
        for name in sim.names() {
            sim.crash(&name, Crash::Kill);
            sim.move_to(&name, &format!("new-{name}:8092"));
        }
        // The replicas know the old addresses from their logs, and the new ones from their configuration.
        sim.set_peers(["new-a:8092", "new-b:8092", "new-c:8092"]);
        sim.start_all().await;
        sim.wait_ready(LONG).await;
        assert_writable_everywhere(&sim, seed).await;
    });
}

#[test]
fn removed_replica_does_not_disturb_the_others() {
    each_seed(0..2, |seed| async move {
        let (mut sim, leader) = ready(seed, 3).await;
        let removed = if seed % 2 == 0 {
            leader.clone()
        } else {
            follower(&sim, &leader)
        };
        let other = sim.names().into_iter().find(|name| *name != removed).unwrap();
        let done = change(&sim, &other, remove(&removed)).await.unwrap();
        assert!(done.contains("is removed"), "{done}");
        let remaining: Vec<String> = sim.names().into_iter().filter(|name| *name != removed).collect();
        sim.wait_until("the other replicas have a leader", LONG, |sim| {
            let leader = sim.status(&remaining[0]).leader;
            leader.is_some_and(|leader| leader != removed)
                && remaining.iter().all(|name| voters(sim, name).len() == 2)
        })
        .await;
        let term = sim.status(&remaining[0]).term;
        // The removed replica continues to run and is even restarted.
        sim.advance(Duration::from_secs(10)).await;
        sim.crash(&removed, Crash::Kill);
        sim.start(&removed).await;
        sim.advance(Duration::from_secs(10)).await;
        assert_eq!(
            sim.status(&remaining[0]).term,
            term,
            "the removed replica caused an election"
        );
        assert!(sim.status(&removed).not_ready.is_some());
        assert!(
            remaining
                .iter()
                .all(|name| !voters(&sim, name).contains(&sim.raft_id(&removed)))
        );
        let refused = change(&sim, &remaining[0], remove("unknown")).await.unwrap_err();
        assert!(
            matches!(refused, ClusterError::NoSuchMember { .. }),
            "{refused:?}"
        );
        sim.crash(&removed, Crash::Kill);
        assert_writable_everywhere(&sim, seed).await;
    });
}

#[test]
fn removal_is_reported_to_watchers_once() {
    each_seed(0..3, |seed| async move {
        let (sim, leader) = ready(seed, 3).await;
        let removed = follower(&sim, &leader);
        let before = sim.status(&leader).applied;
        change(&sim, &leader, remove(&removed)).await.unwrap();
        let reported = sim.call(&leader, |engine| {
            Box::pin(async move { ReportedChanges::of(&engine).await })
        });
        let mut remaining = sim.names();
        remaining.retain(|name| *name != removed);
        let without = ClusterChanged::Members {
            voters: remaining,
            learners: Vec::new(),
        };
        // The change has two log entries: in the first one, both sets of voters are active.
        assert_eq!(reported.await.unwrap().members_after(before), [without]);
    });
}

#[test]
fn change_that_would_lose_quorum_is_rejected() {
    each_seed(0..3, |seed| async move {
        let (mut sim, leader) = ready(seed, 3).await;
        let down = follower(&sim, &leader);
        let up = sim
            .names()
            .into_iter()
            .find(|name| *name != down && *name != leader)
            .unwrap();
        sim.crash(&down, Crash::PowerCut);
        // Wait until the leader notices that the replica is down.
        sim.advance(Duration::from_secs(5)).await;
        let before = voters(&sim, &leader);
        let refused = change(&sim, &up, remove(&up)).await.unwrap_err();
        assert!(
            matches!(&refused, ClusterError::Refused { reason } if reason.contains(&down)),
            "{refused:?}"
        );
        let to_silent = ClusterChange::TransferLeader {
            to: Some(down.clone()),
        };
        let refused = change(&sim, &up, to_silent).await.unwrap_err();
        assert!(matches!(refused, ClusterError::Refused { .. }), "{refused:?}");
        assert_eq!(
            (voters(&sim, &leader), voters(&sim, &up)),
            (before.clone(), before)
        );
        // The replica that is down can be removed.
        change(&sim, &up, remove(&down)).await.unwrap();
        sim.wait_until("two voters are left", LONG, |sim| voters(sim, &leader).len() == 2)
            .await;
        assert_writable_everywhere(&sim, seed).await;
    });
}

#[test]
fn cluster_shrinks_to_one_replica() {
    each_seed(0..3, |seed| async move {
        let (mut sim, _) = ready(seed, 5).await;
        for (replicas, gone) in [(3_u32, vec!["d", "e"]), (1, vec!["b", "c"])] {
            let done = change(&sim, "a", ClusterChange::Resize { replicas })
                .await
                .unwrap();
            assert!(gone.iter().all(|name| done.contains(name)), "{done}");
            for name in gone {
                sim.crash(name, Crash::Kill);
            }
            sim.wait_ready(LONG).await;
            assert_eq!(voters(&sim, "a").len(), usize::try_from(replicas).unwrap());
            assert_writable_everywhere(&sim, seed).await;
        }
    });
}

#[test]
fn leadership_transfer_needs_no_election_timeout() {
    each_seed(0..8, |seed| async move {
        let (sim, leader) = ready(seed, 3).await;
        let next = follower(&sim, &leader);
        let at = if seed % 2 == 0 { &leader } else { &next };
        let named = ClusterChange::TransferLeader {
            to: Some(next.clone()),
        };
        let began = super::network::now();
        let done = change(&sim, at, named).await.unwrap();
        assert!(done.contains(&next), "{done}");
        assert!(
            super::network::now() - began < Duration::from_millis(400),
            "the transfer took as long as an election"
        );
        sim.wait_until("all replicas follow the new leader", LONG, |sim| {
            sim.leader().as_ref() == Some(&next)
        })
        .await;
        assert_writable_everywhere(&sim, seed).await;
    });
}

#[test]
fn stopping_leader_transfers_leadership_first() {
    each_seed(0..6, |seed| async move {
        let (mut sim, leader) = ready(seed, 3).await;
        sim.stop(&leader).await;
        // Well before an election timeout.
        sim.wait_until("another replica leads", Duration::from_millis(200), |sim| {
            sim.leader().is_some_and(|next| next != leader)
        })
        .await;
        assert_writable_everywhere(&sim, seed).await;
        sim.start(&leader).await;
        sim.wait_ready(LONG).await;
        assert_writable_everywhere(&sim, seed + 1_000).await;
    });
}

/// Writes a file at each running replica. Unlike [`assert_writable_everywhere`], this does not need the whole log.
pub(super) async fn write_everywhere(sim: &Simulation, round: u64) {
    for name in sim.running() {
        let proposal = crate::tests::support::file(&format!("{name}-{round}"), 1);
        let written = sim.call(&name, |engine| {
            Box::pin(async move { engine.execute(proposal, LONG).await })
        });
        written.await.unwrap().unwrap();
    }
    sim.assert_no_failures();
}

/// Checks that all three replicas take writes and have the same rows.
pub(super) async fn assert_equal_rows(sim: &Simulation) {
    write_everywhere(sim, 100).await;
    let result = change(sim, "a", ClusterChange::Verify).await.unwrap();
    assert!(result.starts_with("a, b, c have equal rows"), "{result}");
}
