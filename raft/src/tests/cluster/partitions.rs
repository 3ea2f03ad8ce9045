//! Network partitions: no stale reads, no lost writes, and no unnecessary elections.

use std::time::Duration;

use crate::tests::runtime::SimRuntime;
use openraft::type_config::AsyncRuntime;
use rand::RngExt;
use zephyrfs_core::engine::{Consistency, Engine, EngineError, Freshness};

use super::committed_log::CommittedLog;
use super::each_seed;
use super::simulation::{Crash, Simulation, random_below};
use super::workload::{CallHistory, Client, Operation, WriteResult, register_nodes};
use crate::tests::support::{file, node};

const LONG: Duration = Duration::from_secs(30);

/// Starts three replicas, registers nodes, and returns the leader.
async fn ready(seed: u64) -> (Simulation, String) {
    let mut sim = Simulation::new(seed, 3);
    sim.start_all().await;
    let leader = sim.wait_ready(LONG).await;
    register_nodes(&sim).await;
    (sim, leader)
}

fn others(sim: &Simulation, name: &str) -> Vec<String> {
    sim.names().into_iter().filter(|other| other != name).collect()
}

#[test]
fn isolated_leader_serves_no_stale_reads_and_acknowledges_nothing() {
    each_seed(0..6, |seed| async move {
        let (mut sim, leader) = ready(seed).await;
        let history = CallHistory::default();
        let mut client = Client::new(seed, 1, sim.replicas(), history.clone());
        // Depending on the seed, breaks links in both directions or only in one.
        for other in others(&sim, &leader) {
            if seed % 3 != 1 {
                sim.network.cut(&leader, &other);
            }
            if seed % 3 != 2 {
                sim.network.cut(&other, &leader);
            }
        }
        let old = sim.replicas().find(&leader).unwrap();
        let rest = others(&sim, &leader);
        let mut attempts = Vec::new();
        let mut was_deposed = false;
        let mut newer = None;
        for attempt in 0..60_u32 {
            let pause = sim.random().random_range(10..120);
            sim.advance(Duration::from_millis(pause)).await;
            // Send requests to the isolated leader without waiting for the responses.
            let freshness = Freshness {
                consistency: if attempt % 2 == 0 {
                    Consistency::Linearizable
                } else {
                    Consistency::Leader
                },
                ..Freshness::default()
            };
            let mut reader = Client::new(seed, 1_000 + u64::from(attempt), sim.replicas(), history.clone());
            let (to, name) = (old.clone(), format!("cut-off-{attempt}"));
            attempts.push(SimRuntime::spawn(async move {
                reader.read_at(&to, "shared", freshness).await;
                if attempt % 5 == 0 {
                    reader.write_at(&to, &name, false).await;
                }
            }));
            let elected = rest.iter().find(|name| sim.status(name).leads);
            was_deposed |= elected.is_some();
            if elected.is_some() && newer.is_none() {
                client
                    .write_at(&sim.replicas().find(&rest[0]).unwrap(), "shared", false)
                    .await;
                newer = Some(history.decided());
            }
        }
        assert!(was_deposed, "the other replicas elected no leader");
        assert!(
            newer.is_some_and(|decided| decided > 0),
            "the other replicas applied no write"
        );
        sim.network.restore_all();
        sim.wait_ready(LONG).await;
        for attempt in attempts {
            attempt.await.unwrap();
        }
        sim.assert_no_failures();
        CommittedLog::of_all_replicas(&sim).await.check(&history.calls());
    });
}

#[test]
fn returning_follower_does_not_depose_the_leader() {
    each_seed(0..2, |seed| async move {
        let (mut sim, leader) = ready(seed).await;
        let follower = others(&sim, &leader).remove(0);
        let term = sim.status(&leader).term;
        for turn in 0..3 {
            match (seed + turn) % 3 {
                0 => sim.isolate(&follower),
                1 => sim.network.cut(&leader, &follower),
                _ => {
                    for other in others(&sim, &follower) {
                        sim.network.cut(&follower, &other);
                    }
                }
            }
            let away = 1_000 + random_below(sim.random(), 9_000);
            sim.advance(Duration::from_millis(away)).await;
            let written = sim.call(&leader, move |engine| {
                let command = node(&format!("while-away-{turn}"));
                Box::pin(async move { engine.execute(command, Duration::from_secs(5)).await })
            });
            written.await.unwrap().unwrap();
            sim.network.restore_all();
            sim.wait_ready(Duration::from_secs(5)).await;
            sim.advance(Duration::from_secs(3)).await;
            assert_eq!(sim.leader(), Some(leader.clone()), "the leader changed");
            assert_eq!(sim.status(&leader).term, term, "there was an election");
        }
        sim.assert_no_failures();
        CommittedLog::of_all_replicas(&sim).await;
    });
}

#[test]
fn commands_sent_to_a_lost_leader_are_applied_once() {
    each_seed(0..16, |seed| async move {
        let (mut sim, leader) = ready(seed).await;
        let history = CallHistory::default();
        let rest = others(&sim, &leader);
        let mut writing = Vec::new();
        for number in 0..40 {
            let mut client = Client::new(seed, number + 1, sim.replicas(), history.clone());
            let to = sim
                .replicas()
                .find(&rest[usize::try_from(number % 2).unwrap()])
                .unwrap();
            writing.push(SimRuntime::spawn(async move {
                client.write_at(&to, &format!("own-{number}"), false).await;
            }));
        }
        let pause = random_below(sim.random(), 12_000);
        sim.advance(Duration::from_micros(pause)).await;
        sim.crash(
            &leader,
            if seed % 2 == 0 {
                Crash::Kill
            } else {
                Crash::PowerCut
            },
        );
        for write in writing {
            write.await.unwrap();
        }
        for call in history.calls() {
            let Operation::Write { outcome, .. } = &call.operation else {
                continue;
            };
            assert!(
                matches!(outcome, WriteResult::Decided(_, Ok(_))),
                "the next leader did not return the result: {call:?}"
            );
        }
        assert_eq!(history.decided(), 40);
        sim.start(&leader).await;
        sim.wait_ready(LONG).await;
        sim.assert_no_failures();
        CommittedLog::of_all_replicas(&sim).await.check(&history.calls());
    });
}

#[test]
fn only_local_reads_succeed_without_quorum() {
    each_seed(0..3, |seed| async move {
        let (mut sim, leader) = ready(seed).await;
        let rest = others(&sim, &leader);
        let survivor = if seed == 0 {
            leader.clone()
        } else {
            rest[0].clone()
        };
        CommittedLog::of_all_replicas(&sim).await;
        for name in sim.names() {
            if name != survivor {
                sim.crash(&name, Crash::PowerCut);
            }
        }
        sim.advance(Duration::from_secs(5)).await;
        let written = sim.call(&survivor, |engine| {
            Box::pin(async move { engine.execute(file("f", 1), Duration::from_secs(4)).await })
        });
        let error = written.await.unwrap().unwrap_err();
        assert!(
            matches!(
                error,
                EngineError::Unavailable { .. } | EngineError::UnknownOutcome { .. }
            ),
            "{error:?}"
        );
        let read = |consistency| {
            let freshness = Freshness {
                consistency,
                ..Freshness::default()
            };
            sim.call(&survivor, move |engine| {
                Box::pin(async move { engine.nodes(freshness).await })
            })
        };
        assert_eq!(read(Consistency::Local).await.unwrap().unwrap().value.len(), 3);
        for consistency in [Consistency::Linearizable, Consistency::Leader] {
            let error = read(consistency).await.unwrap().unwrap_err();
            assert!(matches!(error, EngineError::Unavailable { .. }), "{error:?}");
        }
        let status = sim.status(&survivor);
        assert!(status.not_ready.is_some(), "{status:?}");
        sim.start_all().await;
        sim.wait_ready(LONG).await;
        sim.assert_no_failures();
    });
}

#[test]
fn write_that_times_out_unsent_is_never_applied() {
    each_seed(0..4, |seed| async move {
        let mut sim = Simulation::new(seed, 3);
        sim.start_all().await;
        let leader = sim.wait_ready(LONG).await;
        // This replica has not forwarded any command yet, so it has no connection to the leader.
        let follower = others(&sim, &leader).remove(0);
        let members = sim.status(&leader).applied;
        sim.network.cut(&follower, &leader);
        sim.network.cut(&leader, &follower);
        let write = sim.call(&follower, |engine| {
            Box::pin(async move { engine.execute(node("late"), Duration::from_millis(100)).await })
        });
        let result = write.await.unwrap();
        assert!(
            matches!(result, Err(EngineError::Unavailable { .. })),
            "{result:?}"
        );
        sim.network.restore_all();
        sim.advance(Duration::from_secs(3)).await;
        assert_eq!(sim.status(&leader).applied, members, "the write was applied");
        CommittedLog::of_all_replicas(&sim).await;
    });
}
