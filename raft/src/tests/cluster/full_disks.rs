//! Replicas that answer, but cannot store what the leader sends.

use std::time::Duration;

use super::each_seed;
use super::membership::{assert_equal_rows, follower, write_everywhere};
use super::simulation::Simulation;
use super::workload::register_nodes;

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
        sim.engine(&full).disk.set_available(available);
        sim.advance(Duration::from_secs(5)).await;
        let reason = sim.status(&full).not_ready.unwrap();
        assert!(reason.contains(&format!("no space for {needed}")), "{reason}");
        for name in sim.names() {
            assert_eq!(sim.status(&name).failure_tolerance, 0, "{name}");
        }
        sim.engine(&full).disk.set_available(1_000);
        sim.wait_ready(LONG).await;
        sim.wait_until("it counts again", LONG, |sim| {
            sim.status(&leader).failure_tolerance == 1
        })
        .await;
        assert_equal_rows(&sim).await;
    });
}
