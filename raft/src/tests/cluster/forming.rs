//! Replicas form exactly one cluster, even if they crash meanwhile.

use std::time::Duration;

use super::each_seed;
use super::simulation::{Crash, Simulation, random_below};

const LONG: Duration = Duration::from_secs(30);

/// Starts all replicas in random order with random pauses.
async fn start_in_any_order(sim: &mut Simulation) {
    let mut names = sim.names();
    while !names.is_empty() {
        let next = random_below(sim.random(), names.len() as u64);
        let name = names.remove(usize::try_from(next).unwrap());
        let pause = random_below(sim.random(), 3_000);
        sim.advance(Duration::from_millis(pause)).await;
        if !sim.is_running(&name) {
            sim.start(&name).await;
        }
    }
}

/// Checks that all replicas are voters of the same cluster, and that no other cluster ever had a leader.
async fn assert_one_cluster(sim: &Simulation, size: usize) {
    sim.wait_ready(LONG).await;
    let names = sim.names();
    let statuses: Vec<_> = names.iter().map(|name| sim.status(name)).collect();
    for status in &statuses {
        assert_eq!(status.cluster_id, statuses[0].cluster_id);
        assert_eq!(status.members.iter().filter(|member| member.voter).count(), size);
    }
    assert_eq!(
        sim.safety_checker().clusters().len(),
        1,
        "several clusters had leaders"
    );
    sim.assert_no_failures();
}

#[test]
fn replicas_started_in_any_order_form_one_cluster() {
    each_seed(0..12, |seed| async move {
        let size = if seed % 4 == 3 { 5 } else { 3 };
        let mut sim = Simulation::new(seed, size);
        start_in_any_order(&mut sim).await;
        assert_one_cluster(&sim, size).await;
    });
}

#[test]
fn no_cluster_forms_while_a_replica_is_missing() {
    each_seed(0..3, |seed| async move {
        let mut sim = Simulation::new(seed, 3);
        let missing = sim.names().remove(usize::try_from(seed % 3).unwrap());
        for name in sim.names() {
            if name != missing {
                sim.start(&name).await;
            }
        }
        sim.advance(Duration::from_secs(20)).await;
        for name in sim.running() {
            let status = sim.status(&name);
            assert!(
                status.cluster_id.is_empty() && status.members.is_empty(),
                "{status:?}"
            );
            let reason = status.not_ready.unwrap();
            assert!(reason.contains(&missing), "{reason}");
        }
        sim.start(&missing).await;
        assert_one_cluster(&sim, 3).await;
    });
}

#[test]
fn later_replica_does_not_form_a_cluster_without_the_first() {
    each_seed(0..3, |seed| async move {
        let mut sim = Simulation::with_shared_name(seed, 1);
        for name in ["coordinator-0", "coordinator-1"] {
            sim.add(name);
        }
        sim.start("coordinator-1").await;
        sim.advance(Duration::from_secs(20)).await;
        let status = sim.status("coordinator-1");
        assert!(status.cluster_id.is_empty(), "{status:?}");
        assert!(status.not_ready.unwrap().contains("CLUSTER_REPLICAS"));
        // The first replica forms the cluster and the later one joins it.
        sim.crash("coordinator-1", Crash::Kill);
        sim.start("coordinator-0").await;
        sim.wait_ready(LONG).await;
        sim.start("coordinator-1").await;
        assert_one_cluster(&sim, 2).await;
    });
}

#[test]
fn partitioned_replicas_form_no_cluster() {
    each_seed(0..2, |seed| async move {
        let mut sim = Simulation::new(seed, 5);
        let one_way = seed % 2 == 0;
        for from in ["a", "b", "c"] {
            for to in ["d", "e"] {
                sim.network.cut(from, to);
                if !one_way {
                    sim.network.cut(to, from);
                }
            }
        }
        start_in_any_order(&mut sim).await;
        sim.advance(Duration::from_secs(15)).await;
        assert!(
            sim.safety_checker().clusters().is_empty(),
            "a minority or majority formed a cluster alone"
        );
        sim.network.restore_all();
        assert_one_cluster(&sim, 5).await;
    });
}

#[test]
fn crashes_while_forming_never_lead_to_two_clusters() {
    each_seed(0..16, |seed| async move {
        let mut sim = Simulation::new(seed, 3);
        sim.start_all().await;
        // Forming takes about a second. The first replica by name forms the cluster. Other replicas may crash instead
        // or as well.
        for crash in 0..=random_below(sim.random(), 3) {
            let pause = random_below(sim.random(), if crash == 0 { 1_200_000 } else { 400_000 });
            sim.advance(Duration::from_micros(pause)).await;
            let victim = if random_below(sim.random(), 4) == 0 {
                "b"
            } else {
                "a"
            };
            let kind = if random_below(sim.random(), 4) == 0 {
                Crash::Kill
            } else {
                Crash::PowerCut
            };
            sim.crash(victim, kind);
            let pause = random_below(sim.random(), 2_000);
            sim.advance(Duration::from_millis(pause)).await;
            sim.start(victim).await;
        }
        assert_one_cluster(&sim, 3).await;
    });
}

#[test]
fn replicas_without_hairpin_nat_form_restart_and_replace_a_disk() {
    each_seed(0..2, |seed| async move {
        let mut sim = Simulation::new(seed, 3);
        for name in sim.names() {
            sim.network.cut(&name, &name);
        }
        start_in_any_order(&mut sim).await;
        assert_one_cluster(&sim, 3).await;
        let old_id = sim.raft_id("a");
        for name in sim.names() {
            sim.crash(&name, Crash::Kill);
        }
        sim.wipe("a");
        sim.start("a").await;
        sim.advance(LONG).await;
        assert_eq!(sim.status("a").cluster_id, "");
        sim.start_all().await;
        sim.wait_until("the old identity is replaced", LONG, |sim| {
            sim.names().iter().all(|name| {
                sim.status(name)
                    .members
                    .iter()
                    .all(|member| member.raft_id != old_id)
            }) && sim.status("a").not_ready.is_none()
        })
        .await;
        assert_one_cluster(&sim, 3).await;
    });
}

#[test]
fn silent_ip_address_is_ignored_only_if_it_is_the_replicas_own() {
    each_seed(0..1, |seed| async move {
        let own = "203.0.113.1:8092";
        let other = "203.0.113.2:8092";
        let mut sim = Simulation::new(seed, 1);
        sim.set_peers(["replicas:8092"]);
        sim.network.set_name("replicas:8092", &[own, other]);
        sim.start("a").await;
        for advertised in [&[own, other][..], &[own]] {
            sim.network.set_name("a:8092", advertised);
            sim.advance(LONG).await;
            assert_eq!(sim.status("a").cluster_id, "");
        }
        sim.network.set_name("replicas:8092", &[own]);
        assert_one_cluster(&sim, 1).await;
    });
}
