//! Timeouts follow the delays between replicas.

use std::time::Duration;

use zephyrfs_core::engine::{Engine, Freshness};

use super::each_seed;
use super::simulation::{Crash, Simulation};
use crate::DEFAULT_ELECTION;
use crate::tests::support::node;

const LONG: Duration = Duration::from_secs(90);

const fn ms(millis: u64) -> Duration {
    Duration::from_millis(millis)
}

async fn ready(seed: u64, election: (Duration, Duration), round_trip: Duration) -> (Simulation, String) {
    let mut sim = Simulation::new(seed, 3);
    sim.timing.heartbeat = ms(60);
    sim.timing.election = election;
    sim.network.set_round_trip(round_trip);
    sim.start_all().await;
    sim.advance(ms(5_000)).await;
    let leader = sim.wait_ready(LONG).await;
    (sim, leader)
}

async fn assert_serves(sim: &Simulation, name: &str) {
    let served = sim.call(name, |engine| {
        Box::pin(async move {
            engine.execute(node("n1"), LONG).await?;
            engine.nodes(Freshness::default()).await.map(drop)
        })
    });
    assert_eq!(served.await.unwrap(), Ok(()), "{name}");
    assert_eq!(sim.status(name).not_ready, None, "{name}");
}

async fn assert_all_serve_in_one_term(sim: &Simulation, leader: &str) {
    let term = sim.status(leader).term;
    for name in sim.running() {
        assert_serves(sim, &name).await;
        assert_eq!(sim.status(&name).term, term);
    }
    sim.assert_no_failures();
}

async fn wait_for_successor(sim: &Simulation, leader: &str, within: Duration) -> String {
    let successor = |sim: &Simulation| {
        sim.running()
            .into_iter()
            .find(|name| name != leader && sim.status(name).leads)
    };
    sim.wait_until("another replica leads", within, |sim| successor(sim).is_some())
        .await;
    successor(sim).unwrap()
}

#[test]
fn sudden_queue_causes_no_election() {
    each_seed(0..3, |seed| async move {
        let (sim, leader) = ready(seed, DEFAULT_ELECTION, ms(40)).await;
        sim.network.set_round_trip(ms(1_040));
        assert_all_serve_in_one_term(&sim, &leader).await;
    });
}

#[test]
fn cluster_forms_and_fails_over_with_long_round_trips() {
    each_seed(0..2, |seed| async move {
        let (mut sim, leader) = ready(seed, DEFAULT_ELECTION, ms(1_200)).await;
        assert_all_serve_in_one_term(&sim, &leader).await;
        sim.crash(&leader, Crash::PowerCut);
        let successor = wait_for_successor(&sim, &leader, LONG).await;
        sim.start(&leader).await;
        assert_eq!(sim.wait_ready(LONG).await, successor);
        assert_all_serve_in_one_term(&sim, &successor).await;
    });
}

#[test]
fn failover_takes_one_election_timeout() {
    for (election, limit) in [(DEFAULT_ELECTION, ms(700)), ((ms(1_000), ms(2_000)), ms(2_000))] {
        each_seed(0..1, |seed| async move {
            let (mut sim, _) = ready(seed, election, Duration::ZERO).await;
            let mut pauses = Vec::new();
            for _ in 0..7 {
                let leader = sim.wait_ready(LONG).await;
                sim.crash(&leader, Crash::Kill);
                let crashed = super::network::now();
                wait_for_successor(&sim, &leader, LONG).await;
                pauses.push(super::network::now() - crashed);
                sim.start(&leader).await;
                sim.advance(ms(2_000)).await;
            }
            // Votes are sometimes split.
            pauses.sort();
            assert!(pauses[pauses.len() / 2] < limit, "{pauses:?}");
        });
    }
}

#[test]
fn deposed_leader_with_a_longer_lease_neither_reads_nor_writes() {
    each_seed(0..2, |seed| async move {
        let (mut sim, leader) = ready(seed, (ms(30_000), ms(40_000)), Duration::ZERO).await;
        sim.timing.election = DEFAULT_ELECTION;
        for name in sim.names().into_iter().filter(|name| *name != leader) {
            sim.crash(&name, Crash::Kill);
            sim.start(&name).await;
            assert_eq!(sim.wait_ready(LONG).await, leader);
        }
        sim.isolate(&leader);
        let successor = wait_for_successor(&sim, &leader, ms(5_000)).await;
        assert_serves(&sim, &successor).await;
        let refused = sim.call(&leader, |engine| {
            Box::pin(async move {
                engine.nodes(Freshness::default()).await.is_err()
                    && engine.execute(node("n2"), ms(5_000)).await.is_err()
            })
        });
        assert!(refused.await.unwrap());
        sim.assert_no_failures();
    });
}
