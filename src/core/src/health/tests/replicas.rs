use std::time::Duration;

use crate::encoding::Version;
use crate::engine::{ClusterVersion, EngineStatus, ForeignReplica, Member};
use crate::health::{ReplicaFacts, ReplicaProblem, replica_problems};

/// Returns the status of three healthy replicas after a change.
fn status(change: impl FnOnce(&mut EngineStatus)) -> EngineStatus {
    let member = |name: &str| Member {
        name: name.to_owned(),
        raft_id: 1,
        voter: true,
        address: String::new(),
        healthy: true,
        lag: 0,
        newest_version: None,
        program_version: String::new(),
        settings: "same".to_owned(),
    };
    let mut status = EngineStatus {
        engine: "raft",
        leader: Some("r1".to_owned()),
        failure_tolerance: 1,
        members: ["r1", "r2", "r3"].map(member).into(),
        settings: "same".to_owned(),
        ..EngineStatus::default()
    };
    change(&mut status);
    status
}

fn describe(facts: &ReplicaFacts<'_>) -> Vec<String> {
    let line = |problem: &ReplicaProblem| {
        let severity = problem.severity().as_str();
        format!(
            "{severity} {}: {} | {}",
            problem.kind(),
            problem.summary(),
            problem.advice()
        )
    };
    replica_problems(facts).iter().map(line).collect()
}

#[test]
fn status_of_the_engine_leads_to_exactly_these_problems() {
    let stalled = |millis| status(|status| status.stalled = Some(Duration::from_millis(millis)));
    let postgres_without_leader = |not_ready: Option<&str>| {
        status(|status| {
            status.engine = "postgres";
            status.leader = None;
            status.not_ready = not_ready.map(str::to_owned);
        })
    };
    let foreign = ForeignReplica {
        name: "other".to_owned(),
        address: String::new(),
        cluster_id: String::new(),
    };
    let rows: Vec<(EngineStatus, &[&str])> = vec![
        (status(|_| {}), &[]),
        (
            // Without a leader, the other symptoms add nothing.
            status(|status| {
                status.leader = None;
                status.members[1].healthy = false;
                status.not_ready = Some("no leader".to_owned());
                status.stalled = Some(Duration::from_secs(9));
            }),
            &[
                "critical no_leader: No leader: changes are impossible | This page shows the state that this replica knows, which may be old. Start the missing replicas.",
            ],
        ),
        (
            postgres_without_leader(None),
            &["warning repair_waits: No leader: repair waits | A replica takes over within seconds."],
        ),
        (
            postgres_without_leader(Some("no database")),
            &["critical changes_impossible: Changes are impossible | no database"],
        ),
        (stalled(3_000), &[]),
        (
            stalled(3_001),
            &[
                "critical leader_stalled: The leader has been unable to commit for 3 s | Changes are impossible meanwhile. Check the disk and the network of the leader.",
            ],
        ),
        (
            stalled(3_724_500),
            &[
                "critical leader_stalled: The leader has been unable to commit for 1 h 2 min | Changes are impossible meanwhile. Check the disk and the network of the leader.",
            ],
        ),
        (
            status(|status| status.members[2].healthy = false),
            &[
                "warning replicas_silent: 1 replica does not respond: r3 | 1 more replica can fail without losing the quorum. \
                 Start the missing ones. If one is lost for good, run `coordinator cluster remove NAME`, and add another.",
            ],
        ),
        (
            status(|status| {
                status.members[1].healthy = false;
                status.members[2].healthy = false;
                status.failure_tolerance = 0;
            }),
            &[
                "critical replicas_silent: 2 replicas do not respond: r2, r3 | The next failure of a replica makes changes impossible. \
                 Start the missing ones. If one is lost for good, run `coordinator cluster remove NAME`, and add another.",
            ],
        ),
        (
            status(|status| {
                status.not_ready = Some("it lags".to_owned());
                status.foreign = vec![foreign];
            }),
            &[
                "critical foreign_replicas: Replicas of another cluster answer at the addresses of this one: other | Clients may reach either cluster. Stop the replicas that are not needed, and delete their data so that they join.",
                "warning not_ready: This replica is not ready | it lags",
            ],
        ),
        (
            status(|status| {
                status.version = ClusterVersion {
                    current: Version(14),
                    pending: Some("r2 is older".to_owned()),
                };
            }),
            &["notice old_data_version: Data version 14 is not the newest | r2 is older"],
        ),
        (
            status(|status| {
                status.members[1].settings = "other".to_owned();
                status.members[2].settings.clear();
            }),
            &[
                "notice settings_differ: Different data settings: r2 | Changed settings take effect once all replicas have them. \
                 A shorter retention also needs `coordinator cluster apply-settings`.",
            ],
        ),
        (status(|status| status.settings.clear()), &[]),
    ];
    for (status, expected) in rows {
        let facts = ReplicaFacts {
            status: &status,
            open_addresses: &[],
        };
        assert_eq!(describe(&facts), expected);
    }
}

#[test]
fn open_access_is_a_notice_with_a_short_list() {
    let long = "é".repeat(41);
    let facts = ReplicaFacts {
        status: &status(|_| {}),
        open_addresses: &["z:1", &long, "a:1", "b:1", "c:1"].map(str::to_owned),
    };
    let shortened = "é".repeat(40);
    let open = format!(
        "notice open_access: Open access | Everybody who reaches z:1, {shortened}…, a:1 and 2 more can change data. Turn on TLS and permissions."
    );
    assert_eq!(describe(&facts), [open]);
}
