//! Replicas whose rows differ, as after a nondeterministic rule.

use std::time::Duration;

use zephyrfs_core::Mutation;
use zephyrfs_core::engine::{ClusterChange, ClusterError, Engine as _};
use zephyrfs_core::store::RowStore as _;

use super::each_seed;
use super::lost_data::{ready_and_flushed, wait_rejoined};
use super::membership::{assert_writable_everywhere, change, follower};
use super::simulation::Simulation;

const MINUTE: Duration = Duration::from_secs(60);

/// Writes a row that no log entry asks for.
fn diverge(sim: &Simulation, name: &str) {
    let row = Mutation::PutSharer("chunk".into(), name.into(), 0);
    sim.engine(name).store.write().write(&[row]).unwrap();
}

/// Waits for the first comparison. The next full one without a reason is minutes away then.
async fn compared(seed: u64) -> (Simulation, String) {
    let (sim, leader) = ready_and_flushed(seed).await;
    sim.advance(MINUTE / 2).await;
    for name in sim.names() {
        let summary = sim.status(&name).comparison.unwrap().summary;
        assert!(summary.contains("a, b, c have equal rows"), "{summary}");
    }
    (sim, leader)
}

#[test]
fn equal_replicas_pass_a_check_and_need_no_further_scans() {
    each_seed(0..1, |seed| async move {
        let (mut sim, leader) = compared(seed).await;
        let scanned = |sim: &Simulation| sim.engine(&leader).store.digests().latest().rows;
        let (before, other) = (scanned(&sim), follower(&sim, &leader));
        assert_writable_everywhere(&sim, seed).await;
        sim.advance(MINUTE).await;
        assert_eq!(scanned(&sim), before);
        let result = change(&sim, &other, ClusterChange::Verify).await.unwrap();
        assert!(result.starts_with("a, b, c have equal rows"), "{result}");
        sim.stop(&other).await;
        let result = change(&sim, &leader, ClusterChange::Verify).await.unwrap();
        assert!(result.ends_with(&format!("no result from {other}")), "{result}");
    });
}

#[test]
fn replica_that_differs_from_the_majority_stops_within_a_minute_and_is_rebuilt() {
    each_seed(0..3, |seed| async move {
        let (mut sim, leader) = compared(seed).await;
        let victim = if seed == 0 {
            leader
        } else {
            follower(&sim, &leader)
        };
        let old = sim.raft_id(&victim);
        diverge(&sim, &victim);
        if seed == 2 {
            // A restart loses the digest of the writes.
            sim.stop(&victim).await;
            sim.start(&victim).await;
        }
        let reason = sim.expect_failure(&victim, MINUTE).await;
        assert!(reason.contains("different rows from the majority"), "{reason}");
        let vote = sim.safety_checker().vote_of(old);
        sim.start(&victim).await;
        wait_rejoined(&sim, &victim, old, vote).await;
        assert_writable_everywhere(&sim, seed).await;
    });
}

#[test]
fn without_a_majority_no_replica_stops_until_the_missing_one_decides() {
    each_seed(0..1, |seed| async move {
        let (mut sim, leader) = compared(seed).await;
        let absent = follower(&sim, &leader);
        sim.stop(&absent).await;
        let victim = sim.running().into_iter().find(|name| *name != leader).unwrap();
        diverge(&sim, &victim);
        let result = change(&sim, &leader, ClusterChange::Verify).await;
        assert!(
            matches!(&result, Err(ClusterError::Refused { reason }) if reason.contains("no majority")),
            "{result:?}"
        );
        for _ in 0..60 {
            sim.advance(MINUTE / 60).await;
            assert!(sim.running().iter().all(|name| sim.status(name).is_disputed()));
        }
        sim.assert_no_failures();
        sim.start(&absent).await;
        sim.expect_failure(&victim, MINUTE).await;
        sim.wait_until("the dispute is over", MINUTE, |sim| {
            !sim.status(&leader).is_disputed()
        })
        .await;
    });
}

#[test]
fn interrupted_check_does_not_report_a_difference() {
    each_seed(0..2, |seed| async move {
        let (sim, leader) = compared(seed).await;
        for other in sim.names().iter().filter(|name| **name != leader) {
            sim.halt(other);
        }
        let result = sim.call(&leader, |engine| {
            Box::pin(async move {
                let stop = async {
                    if seed == 0 {
                        engine.stop().await.unwrap();
                    }
                };
                futures::join!(engine.change_cluster(ClusterChange::Verify, MINUTE), stop).0
            })
        });
        let result = result.await.unwrap();
        assert!(
            matches!(
                result,
                Err(ClusterError::Unavailable { .. } | ClusterError::UnknownOutcome { .. })
            ),
            "{result:?}"
        );
    });
}
