//! Upgrades to a newer data version, while replicas support different versions.

use std::time::Duration;

use crate::tests::runtime::SimRuntime;
use openraft::type_config::AsyncRuntime;
use zephyrfs_core::command::{RecordConnectivity, UpdateCluster};
use zephyrfs_core::encoding::Version;
use zephyrfs_core::id::RequestId;
use zephyrfs_core::row::Fingerprint;
use zephyrfs_core::units::Millis;
use zephyrfs_core::upgrade::UpgradeGate;
use zephyrfs_core::{Command, Engine as _, Idempotency, Proposal};

use super::committed_log::CommittedLog;
use super::each_seed;
use super::simulation::{Crash, Simulation, random_below};
use super::workload::{CallHistory, Client, WriteResult, register_nodes};
use crate::tests::support::node;

const LONG: Duration = Duration::from_secs(40);

/// Delay before the version rises.
const UPGRADE_AFTER: Duration = Duration::from_secs(15);

const CLIENTS: u64 = 3;

/// Starts three replicas whose programs support versions up to `newest`.
async fn start(seed: u64, newest: Version) -> Simulation {
    let mut sim = Simulation::new(seed, 3);
    sim.timing.upgrade_after = UPGRADE_AFTER;
    for name in sim.names() {
        sim.set_newest_version(&name, newest);
    }
    sim.start_all().await;
    sim.wait_ready(LONG).await;
    register_nodes(&sim).await;
    wait_for_version(&sim, newest).await;
    sim
}

async fn wait_for_version(sim: &Simulation, version: Version) {
    let names = sim.running();
    let what = format!("every replica has version {version}");
    sim.wait_until(&what, LONG, |sim| {
        names
            .iter()
            .all(|name| sim.status(name).version.current == version)
    })
    .await;
}

/// Proposes a command at a random replica until the outcome is known.
async fn propose(sim: &mut Simulation, client: &mut Client, number: u128, command: Proposal) -> WriteResult {
    let proposal = Proposal {
        id: RequestId::from_bytes((number | 1 << 100).to_be_bytes()),
        ..command
    };
    loop {
        let replica = sim.replicas().any(sim.random()).unwrap();
        match client.propose(&replica, proposal.clone()).await {
            // The key makes retries safe.
            WriteResult::Unknown(_) => {}
            outcome => return outcome,
        }
    }
}

/// Commands of the newest versions, with the versions that they need.
fn new_commands() -> [(Version, Proposal); 2] {
    let connectivity = Command::RecordConnectivity(RecordConnectivity { reports: Vec::new() });
    let holders = Command::UpdateCluster(UpdateCluster::ChooseHolders(Vec::new()));
    [(Version(17), connectivity), (Version(18), holders)].map(|(version, command)| {
        let key = Idempotency::new(
            format!("new in {version}"),
            Fingerprint::from_bytes([1; 32]),
            Millis::new(u64::MAX),
        );
        (
            version,
            Proposal {
                idempotency: Some(key),
                command,
                ..node("n1")
            },
        )
    })
}

#[test]
fn rolling_upgrade_under_load_raises_the_version_and_loses_no_write() {
    // Each seed takes half a minute.
    each_seed(0..2, |seed| async move {
        let old = Version::OLDEST_SERVED;
        assert!(
            new_commands()
                .iter()
                .any(|(needed, _)| *needed == Version::NEWEST),
            "add a command of the newest version"
        );
        let mut sim = start(seed, old).await;
        let history = CallHistory::default();
        for number in 1..=CLIENTS {
            let client = Client::new(seed, number, sim.replicas(), history.clone());
            drop(SimRuntime::spawn(client.work(Duration::from_secs(50))));
        }
        let mut client = Client::new(seed, CLIENTS + 1, sim.replicas(), history.clone());
        let mut names = sim.names();
        let mut number = 0;
        while !names.is_empty() {
            let next = usize::try_from(random_below(sim.random(), names.len() as u64)).unwrap();
            let name = names.swap_remove(next);
            match random_below(sim.random(), 3) {
                0 => sim.crash(&name, Crash::Kill),
                1 => sim.crash(&name, Crash::PowerCut),
                _ => sim.stop(&name).await,
            }
            let pause = random_below(sim.random(), 1_500);
            sim.advance(Duration::from_millis(pause)).await;
            for running in sim.running() {
                assert_eq!(
                    sim.status(&running).version.current,
                    old,
                    "the version rose too early"
                );
            }
            for (needed, command) in new_commands().into_iter().filter(|(needed, _)| *needed > old) {
                number += 1;
                let outcome = propose(&mut sim, &mut client, number, command).await;
                let expected = format!("needs data version {needed}");
                assert!(
                    matches!(&outcome, WriteResult::Refused(reason) if reason.contains(&expected)),
                    "{outcome:?}"
                );
            }
            sim.set_newest_version(&name, Version::NEWEST);
            sim.start(&name).await;
            sim.wait_ready(LONG).await;
        }
        wait_for_version(&sim, Version::NEWEST).await;
        for (_, command) in new_commands() {
            number += 1;
            let outcome = propose(&mut sim, &mut client, number, command).await;
            assert!(matches!(outcome, WriteResult::Decided(_, Ok(_))), "{outcome:?}");
        }
        // Rows of all versions are read again.
        sim.crash("a", Crash::Kill);
        sim.start("a").await;
        sim.wait_ready(LONG).await;
        sim.advance(Duration::from_secs(50)).await;
        assert!(
            history.decided() > 100,
            "the clients wrote only {} times",
            history.decided()
        );
        CommittedLog::of_all_replicas(&sim).await.check(&history.calls());
        sim.assert_no_failures();
    });
}

#[test]
fn old_program_on_one_replica_holds_the_version_back_and_cannot_join_later() {
    each_seed(0..4, |seed| async move {
        let mut sim = start(seed, Version::OLDEST_SERVED).await;
        for name in ["a", "b"] {
            sim.stop(name).await;
            sim.set_newest_version(name, Version::NEWEST);
            sim.start(name).await;
            sim.wait_ready(LONG).await;
        }
        sim.advance(UPGRADE_AFTER * 2).await;
        let version = sim.status("a").version;
        assert_eq!(version.current, Version::OLDEST_SERVED);
        let pending = version.pending.unwrap();
        assert!(pending.contains("start the new program on c too"), "{pending}");

        // The version does not rise while a replica is down: it could return with the old program.
        sim.stop("c").await;
        sim.advance(UPGRADE_AFTER * 4).await;
        assert_eq!(sim.status("a").version.current, Version::OLDEST_SERVED);

        sim.set_newest_version("c", Version::NEWEST);
        sim.start("c").await;
        wait_for_version(&sim, Version::NEWEST).await;

        sim.crash("c", Crash::PowerCut);
        sim.wipe("c");
        sim.set_newest_version("c", Version::OLDEST_SERVED);
        sim.start("c").await;
        sim.wait_until("the old program is refused", LONG, |sim| {
            let reason = sim.status("c").not_ready;
            reason.is_some_and(|reason| reason.contains("c supports only data version 17"))
        })
        .await;
        register_nodes(&sim).await;
        sim.assert_no_failures();
    });
}

#[test]
fn new_cluster_has_the_newest_version_before_its_first_command() {
    each_seed(0..4, |seed| async move {
        let mut sim = Simulation::new(seed, 3);
        sim.timing.upgrade_after = Duration::from_hours(1);
        sim.timing.upgrade_gate = UpgradeGate::closed();
        sim.start_all().await;
        sim.wait_ready(LONG).await;
        for name in sim.names() {
            assert_eq!(sim.status(&name).version.current, Version::NEWEST);
        }
        sim.assert_no_failures();
    });
}

#[test]
fn outdated_cluster_names_its_old_replica_and_serves_as_soon_as_that_is_upgraded() {
    each_seed(0..4, |seed| async move {
        let mut sim = Simulation::new(seed, 3);
        sim.timing.upgrade_after = Duration::from_hours(1);
        sim.set_newest_version("c", Version(16));
        sim.start_all().await;
        let message = "a release before 0.20 runs on c;";
        sim.wait_until("the old replica is named", LONG, |sim| {
            let reason = sim.status("a").not_ready;
            reason.is_some_and(|reason| reason.contains(message))
        })
        .await;
        let refused = sim.call("a", |engine| {
            Box::pin(async move {
                let write = engine.execute(node("n1"), LONG).await.err();
                let heartbeat = engine.known_nodes(&["n1".into()]).await.err();
                [write, heartbeat]
            })
        });
        for error in refused.await.unwrap() {
            let error = error.unwrap().to_string();
            assert!(error.contains(message), "{error}");
        }

        sim.stop("c").await;
        sim.set_newest_version("c", Version::NEWEST);
        sim.start("c").await;
        sim.wait_ready(LONG).await;
        assert_eq!(sim.status("a").version.current, Version::NEWEST);
        register_nodes(&sim).await;
        sim.assert_no_failures();
    });
}
