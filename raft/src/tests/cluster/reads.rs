//! Concurrent reads that share a round see all writes acknowledged before they started.

use std::time::Duration;

use crate::tests::runtime::SimRuntime;
use openraft::type_config::AsyncRuntime;
use zephyrfs_core::engine::Freshness;

use super::committed_log::CommittedLog;
use super::each_seed;
use super::network::now;
use super::simulation::Simulation;
use super::workload::{CallHistory, Client, register_nodes};

const READERS: u64 = 12;

/// Time during which clients write and read.
const WORK: Duration = Duration::from_millis(600);

#[test]
fn reads_sharing_a_round_see_all_earlier_writes() {
    each_seed(0..4, |seed| async move {
        let mut sim = Simulation::new(seed, 3);
        sim.start_all().await;
        let leader = sim.wait_ready(Duration::from_secs(30)).await;
        register_nodes(&sim).await;
        let history = CallHistory::default();
        let until = now() + WORK;
        let at_leader = sim.replicas().find(&leader).unwrap();
        let mut writer = Client::new(seed, 1, sim.replicas(), history.clone());
        let writing = SimRuntime::spawn(async move {
            while now() < until {
                writer.write_at(&at_leader, "shared", false).await;
            }
        });
        let elsewhere = sim.names().into_iter().find(|name| *name != leader).unwrap();
        for number in 0..READERS {
            let replica = sim.replicas().find(&elsewhere).unwrap();
            let mut reader = Client::new(seed, 2 + number, sim.replicas(), history.clone());
            drop(SimRuntime::spawn(async move {
                while now() < until {
                    reader.read_at(&replica, "shared", Freshness::default()).await;
                    SimRuntime::sleep(Duration::from_micros(70 * (number + 1))).await;
                }
            }));
        }
        writing.await.unwrap();
        sim.advance(Duration::from_secs(1)).await;
        assert!(history.decided() > 30, "too few writes succeeded");
        CommittedLog::of_all_replicas(&sim).await.check(&history.calls());
        sim.assert_no_failures();
    });
}
