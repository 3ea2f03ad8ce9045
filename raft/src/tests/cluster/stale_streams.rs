//! Streams of log entries that outlive their leader's term.

use std::time::Duration;

use openraft::type_config::AsyncRuntime;
use zephyrfs_core::engine::{ClusterChange, Engine, Freshness};

use super::committed_log::CommittedLog;
use super::each_seed;
use super::membership::{follower, ready};
use super::simulation::{Simulation, random_below};
use super::workload::{CallHistory, Client, WriteResult};
use crate::tests::runtime::{Preemption, SimRuntime};

const LONG: Duration = Duration::from_secs(30);

/// Long enough for the followers to store an entry, and too short for any timeout.
const ROUND_TRIP: Duration = Duration::from_millis(70);

/// Starts writes at a replica, and does not wait for them.
fn start_writes(sim: &Simulation, seed: u64, at: &str, count: u64, history: &CallHistory) {
    for number in 0..count {
        let replica = sim.replicas().find(at).unwrap();
        let mut client = Client::new(seed, 10 + number, sim.replicas(), history.clone());
        drop(SimRuntime::spawn(async move {
            client.write_at(&replica, "file", false).await
        }));
    }
}

async fn heal_and_check(sim: &Simulation, history: &CallHistory) {
    sim.network.restore_all();
    // Until all calls have ended.
    sim.advance(Duration::from_secs(5)).await;
    sim.assert_no_failures();
    sim.wait_ready(LONG).await;
    CommittedLog::of_all_replicas(sim).await.check(&history.calls());
}

#[test]
fn late_replies_confirm_no_read_at_a_deposed_leader() {
    each_seed(0..8, |seed| async move {
        let (mut sim, deposed) = ready(seed, 3).await;
        sim.advance(Duration::from_secs(1)).await;
        let history = CallHistory::default();
        sim.network.hold_replies(&deposed);
        let writes = 1 + random_below(sim.random(), 3);
        start_writes(&sim, seed, &deposed, writes, &history);
        sim.advance(ROUND_TRIP).await;
        sim.isolate(&deposed);

        let other = follower(&sim, &deposed);
        sim.wait_until("another replica leads", LONG, |sim| {
            sim.status(&other).leader.is_some_and(|leader| leader != deposed)
        })
        .await;
        let mut client = Client::new(seed, 1, sim.replicas(), history.clone());
        let at_other = sim.replicas().find(&other).unwrap();
        let written = client.write_at(&at_other, "file", false).await;
        assert!(matches!(written, WriteResult::Decided(..)), "{written:?}");

        let at_deposed = sim.replicas().find(&deposed).unwrap();
        let read =
            SimRuntime::spawn(async move { client.read_at(&at_deposed, "file", Freshness::default()).await });
        sim.advance(ROUND_TRIP).await;
        let applied = sim.status(&deposed).applied;
        sim.network.release_replies(&deposed);
        let read = read.await.unwrap();
        assert!(
            sim.status(&deposed).applied > applied,
            "the late replies committed nothing"
        );
        assert!(read.is_none(), "a deposed leader answered a read: {read:?}");
        heal_and_check(&sim, &history).await;
    });
}

/// The thread that builds a request is preempted. Meanwhile another leader replaces the request's entry, and the first one is elected
/// again and commits. If the request then takes the new commit index, a follower that has heard of neither applies the replaced entry.
#[test]
fn preempted_stream_makes_no_follower_apply_a_replaced_entry() {
    /// More than the points that a stream passes for one request.
    const POINTS: u64 = 10;
    const CUT_OFF: Duration = Duration::from_secs(3);
    const CATCHING_UP: Duration = Duration::from_secs(2);
    const PREEMPTED: Duration = Duration::from_secs(6);

    each_seed(0..POINTS, |seed| async move {
        let (sim, deposed) = ready(seed, 5).await;
        sim.advance(Duration::from_secs(1)).await;
        let unaware = follower(&sim, &deposed);
        let mut majority = sim.names();
        majority.retain(|name| *name != deposed && *name != unaware);
        for minority in [&deposed, &unaware] {
            for other in &majority {
                sim.network.cut(minority, other);
                sim.network.cut(other, minority);
            }
        }
        // Only the streams that are open go on, so it learns of no new term.
        sim.network.block(&unaware, &deposed);
        sim.network.block(&deposed, &unaware);
        let in_majority = sim.replicas().find(&majority[0]).unwrap();
        let network = sim.network.clone();
        let returning = deposed.clone();
        let elected_again = SimRuntime::spawn(async move {
            SimRuntime::sleep(CUT_OFF).await;
            for other in &majority {
                network.restore(&returning, other);
                network.restore(other, &returning);
            }
            SimRuntime::sleep(CATCHING_UP).await;
            let transfer = ClusterChange::TransferLeader { to: Some(returning) };
            let transferred = in_majority
                .call(|engine| Box::pin(async move { engine.change_cluster(transfer, LONG).await }));
            transferred.await.unwrap().unwrap()
        });
        let preemption = Preemption::new(seed % POINTS, PREEMPTED);
        sim.network.preempt_entries(&deposed, &unaware, &preemption);
        let history = CallHistory::default();
        start_writes(&sim, seed, &deposed, 1, &history);
        let applied = sim.status(&unaware).applied;

        sim.advance(PREEMPTED + Duration::from_secs(1)).await;
        assert_eq!(
            elected_again.await.unwrap(),
            format!("{deposed} is the leader now")
        );
        assert!(
            seed % POINTS > 0 || preemption.has_happened(),
            "the stream was never preempted"
        );
        assert!(sim.status(&deposed).applied > applied, "nothing was committed");
        assert_eq!(
            sim.status(&unaware).applied,
            applied,
            "a replaced entry was applied"
        );
        heal_and_check(&sim, &history).await;
    });
}
