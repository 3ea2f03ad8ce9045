//! Replicas without a leader answer quickly, and stop accepting heartbeats of storage nodes.

use std::time::Duration;

use zephyrfs_core::engine::{ClusterChange, Consistency, Engine, EngineError, Freshness};
use zephyrfs_core::id::NodeId;

use super::each_seed;
use super::network::now;
use super::simulation::{Crash, Simulation, random_below};
use super::workload::register_nodes;
use crate::tests::support::node;

const LONG: Duration = Duration::from_secs(30);

/// Nodes learn within this time that they have to use another replica.
const NOTICE_TIME: Duration = Duration::from_secs(5);

async fn ready(seed: u64) -> (Simulation, String) {
    let mut sim = Simulation::new(seed, 3);
    sim.start_all().await;
    let leader = sim.wait_ready(LONG).await;
    register_nodes(&sim).await;
    (sim, leader)
}

/// Looks up a node as for a heartbeat.
async fn look_up(sim: &Simulation, name: &str) -> Result<(), EngineError> {
    let found = sim.call(name, |engine| {
        Box::pin(async move { engine.known_nodes(&[NodeId::from("n1")]).await.map(drop) })
    });
    found.await.unwrap()
}

async fn assert_refused(sim: &Simulation, name: &str) {
    sim.advance(NOTICE_TIME).await;
    let found = look_up(sim, name).await;
    assert!(
        matches!(&found, Err(EngineError::Unavailable { reason }) if reason.contains("another replica")),
        "{found:?}"
    );
}

#[test]
fn isolated_replica_accepts_no_heartbeats_until_it_returns() {
    each_seed(0..4, |seed| async move {
        let (sim, leader) = ready(seed).await;
        let isolated = if seed % 2 == 0 {
            leader
        } else {
            sim.names().into_iter().find(|name| *name != leader).unwrap()
        };
        assert_eq!(look_up(&sim, &isolated).await, Ok(()));
        sim.isolate(&isolated);
        assert_refused(&sim, &isolated).await;
        for other in sim.names().into_iter().filter(|name| *name != isolated) {
            assert_eq!(look_up(&sim, &other).await, Ok(()));
        }
        sim.network.restore_all();
        sim.wait_ready(LONG).await;
        assert_eq!(look_up(&sim, &isolated).await, Ok(()));
        sim.assert_no_failures();
    });
}

#[test]
fn replica_that_was_isolated_long_ago_refuses_requests_sooner() {
    const SOON: Duration = Duration::from_secs(2);
    each_seed(0..2, |seed| async move {
        let (sim, leader) = ready(seed).await;
        let isolated = super::membership::follower(&sim, &leader);
        sim.isolate(&isolated);
        sim.advance(NOTICE_TIME * 2).await;

        let started = now();
        let written = sim.call(&isolated, |engine| {
            Box::pin(async move { engine.execute(node("n9"), LONG).await.map(drop) })
        });
        written.await.unwrap().unwrap_err();
        assert!(now() - started < SOON, "write");

        let started = now();
        let read = sim.call(&isolated, |engine| {
            Box::pin(async move { engine.nodes(Freshness::default()).await.map(drop) })
        });
        read.await.unwrap().unwrap_err();
        assert!(now() - started < SOON, "read");
    });
}

#[test]
fn removed_replica_accepts_no_heartbeats() {
    each_seed(0..2, |seed| async move {
        let (sim, leader) = ready(seed).await;
        let removed = sim.names().into_iter().find(|name| *name != leader).unwrap();
        let change = ClusterChange::RemoveMember {
            name: removed.clone(),
        };
        let changed = sim.call(&leader, |engine| {
            Box::pin(async move { engine.change_cluster(change, LONG).await })
        });
        changed.await.unwrap().unwrap();
        assert_refused(&sim, &removed).await;
        assert_eq!(look_up(&sim, &leader).await, Ok(()));
        sim.assert_no_failures();
    });
}

#[test]
fn heartbeats_are_accepted_during_an_election() {
    each_seed(0..6, |seed| async move {
        let (mut sim, leader) = ready(seed).await;
        // The last election is long ago.
        let pause = 3_000 + random_below(sim.random(), 5_000);
        sim.advance(Duration::from_millis(pause)).await;
        sim.crash(&leader, Crash::Kill);
        for _ in 0..100 {
            sim.advance(Duration::from_millis(50)).await;
            for name in sim.running() {
                assert_eq!(look_up(&sim, &name).await, Ok(()), "{name}");
            }
        }
        assert!(sim.leader().is_some(), "no leader after 5 s");
        sim.assert_no_failures();
    });
}

#[test]
fn requests_without_a_quorum_are_answered_within_five_seconds() {
    each_seed(0..4, |seed| async move {
        let (mut sim, leader) = ready(seed).await;
        // Sometimes the leader survives.
        let mut names = sim.names();
        names.sort_by_key(|name| (*name == leader) == (seed % 2 == 0));
        let survivor = names.remove(0);
        for name in names {
            sim.crash(&name, Crash::Kill);
        }
        for round in 0..3 {
            let started = now();
            let written = sim.call(&survivor, |engine| {
                Box::pin(async move { engine.execute(node("n9"), LONG * 2).await.map(drop) })
            });
            let written = written.await.unwrap();
            assert!(
                matches!(
                    written,
                    Err(EngineError::Unavailable { .. } | EngineError::UnknownOutcome { .. })
                ),
                "{written:?}"
            );
            assert!(now() - started < NOTICE_TIME, "write {round}");
            let started = now();
            let read = sim.call(&survivor, |engine| {
                Box::pin(async move { engine.nodes(Freshness::default()).await.map(drop) })
            });
            let read = read.await.unwrap();
            assert!(matches!(read, Err(EngineError::Unavailable { .. })), "{read:?}");
            assert!(now() - started < NOTICE_TIME, "read {round}");
        }
        sim.assert_no_failures();
    });
}

#[test]
fn replica_that_cannot_reach_the_leader_is_not_ready_and_accepts_no_heartbeats() {
    each_seed(0..4, |seed| async move {
        let (mut sim, leader) = ready(seed).await;
        let blocked = sim.names().into_iter().find(|name| *name != leader).unwrap();
        sim.network.block(&blocked, &leader);
        // Existing connections are not affected.
        sim.crash(&blocked, Crash::Kill);
        sim.start(&blocked).await;
        let reason = "requests do not reach the leader";
        sim.wait_until("the replica is not ready", LONG, |sim| {
            let not_ready = sim.status(&blocked).not_ready;
            not_ready.is_some_and(|shown| shown.contains(reason))
        })
        .await;
        assert_eq!(sim.status(&leader).leader, Some(leader.clone()));
        assert_refused(&sim, &blocked).await;
        sim.network.restore_all();
        sim.wait_ready(LONG).await;
        assert_eq!(look_up(&sim, &blocked).await, Ok(()));
    });
}

#[test]
fn follower_of_a_leader_without_a_quorum_answers_quickly_and_is_not_ready() {
    each_seed(0..2, |seed| async move {
        let (mut sim, leader) = super::membership::ready(seed, 5).await;
        let mut others = sim.names();
        others.retain(|name| *name != leader);
        let survivor = others.remove(0);
        for name in others {
            sim.crash(&name, Crash::Kill);
        }
        sim.advance(NOTICE_TIME).await;
        let started = now();
        let written = sim.call(&survivor, |engine| {
            Box::pin(async move { engine.execute(node("n9"), LONG).await.map(drop) })
        });
        written.await.unwrap().unwrap_err();
        assert!(now() - started < NOTICE_TIME);
        assert!(sim.status(&survivor).not_ready.is_some());
        look_up(&sim, &survivor).await.unwrap_err();
    });
}

#[test]
fn follower_that_gets_no_entries_refuses_reads_quickly() {
    each_seed(0..4, |seed| async move {
        let (sim, leader) = ready(seed).await;
        let follower = super::membership::follower(&sim, &leader);
        sim.network.block(&leader, &follower);
        // The block affects only new connections, so let the existing ones time out.
        sim.isolate(&follower);
        sim.advance(LONG).await;
        for name in sim.names() {
            sim.network.restore(&name, &follower);
            sim.network.restore(&follower, &name);
        }
        sim.advance(LONG).await;
        let written = sim.call(&leader, |engine| {
            Box::pin(async move { engine.execute(node("n9"), LONG).await })
        });
        let local = Freshness {
            consistency: Consistency::Local,
            ..Freshness::default()
        };
        let after_write = Freshness {
            at_least: Some(written.await.unwrap().unwrap().index),
            ..local
        };
        let read = |freshness| {
            sim.call(&follower, move |engine| {
                Box::pin(async move { engine.nodes(freshness).await.map(drop) })
            })
        };
        let started = now();
        let refused = read(Freshness::default()).await.unwrap();
        assert!(
            matches!(refused, Err(EngineError::Unavailable { .. })),
            "{refused:?}"
        );
        let unconfirmed = read(after_write).await.unwrap();
        assert!(
            matches!(unconfirmed, Err(EngineError::TimedOut { .. })),
            "{unconfirmed:?}"
        );
        assert!(now() - started < Duration::from_secs(2));
        assert_eq!(read(local).await.unwrap(), Ok(()));
        sim.network.restore_all();
        sim.wait_ready(LONG).await;
        assert_eq!(read(after_write).await.unwrap(), Ok(()));
        sim.assert_no_failures();
    });
}
