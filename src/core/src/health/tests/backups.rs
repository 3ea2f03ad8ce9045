//! The backup that would survive the loss of all replicas.

use super::{Scene, healthy};
use crate::health::{BackupFacts, ProblemKind, Severity};
use crate::node_backups::Schedule;
use crate::row::capability::FOLLOWS;
use crate::test_nodes::{TestNode, seconds_ago, store};
use crate::units::{Millis, Timestamp};

fn with_node_backups() -> Scene {
    let schedule = Schedule {
        interval: Millis::from_seconds(300),
        wanted_at: Timestamp::EPOCH,
        key: 1,
    };
    healthy().with(|scene| scene.backups.on_nodes = Some(schedule))
}

fn holder(id: &str, age: u64, compared: u64) -> TestNode {
    let [created_at, current_at] = [age, compared].map(|seconds| seconds_ago(seconds).as_millis());
    store(id)
        .capability(FOLLOWS, "1")
        .capability("known-replicas", "")
        .capability("known-cas", "")
        .capability("certificate-ca", "")
        .capability("kept-backup", &format!("{created_at} {current_at} 100 1"))
}

#[test]
fn only_backups_on_active_nodes_or_outside_the_replicas_count() {
    let on = with_node_backups;
    let cases = [
        (
            healthy(),
            "none is known to survive the loss of all replicas; set backup.recovery_key_file",
            None,
        ),
        (
            on().node(holder("a", 5, 5).silent_for(100)),
            "no active storage node has one yet",
            Some("no_surviving_backup"),
        ),
        (
            on().node(holder("a", 5, 5).draining())
                .with(|scene| scene.backups.on_nodes.as_mut().unwrap().key = 2)
                // The key was replaced with this start, so the node is not late yet.
                .with(|scene| scene.cluster.supervised_since = seconds_ago(60)),
            "no active storage node has one yet",
            Some("no_surviving_backup"),
        ),
        (
            on().node(holder("a", 60, 60)).node(holder("b", 65, 65)),
            "1 min old, on a, b",
            None,
        ),
        (
            on().node(holder("a", 60, 60)).with(|scene| {
                scene.backups.are_nodes_beside_replica = true;
                scene.backups.are_copied_elsewhere = false;
            }),
            "1 min old, on a",
            Some("no_surviving_backup"),
        ),
        (
            on().node(holder("a", 60, 60)).node(holder("b", 3_600, 3_600)),
            "1 min old, on a",
            Some("backups_failing"),
        ),
        (
            on().node(holder("a", 3_600, 5)),
            "1 h old, on a; it was still complete 5 s ago",
            None,
        ),
        (
            on().node(holder("a", 3_600, 5))
                .node(holder("b", 3_600, 50))
                .with(|scene| scene.backups.changed_at = Some(seconds_ago(20))),
            "up to date, on a",
            None,
        ),
        (
            on().with(|scene| scene.backups.last_external = Some(seconds_ago(7))),
            "7 s old, in backup.location",
            None,
        ),
    ];
    for (scene, answer, problem) in cases {
        let diagnosis = scene.diagnosis();
        assert_eq!(diagnosis.answers.backup.to_string(), answer);
        let mut kinds = diagnosis.problems.iter().map(|problem| problem.kind.as_str());
        assert_eq!(kinds.find(|kind| kind.contains("backup")), problem, "{answer}");
    }
}

#[test]
fn cluster_with_uploaded_files_has_a_warning_until_a_backup_would_survive() {
    let plain = || healthy().with(|scene| scene.backups = BackupFacts::default());
    let of_previous_server = || {
        let mut node = store("a");
        node.row.capabilities.clear();
        node
    };
    for (name, scene, is_warned) in [
        ("default", plain(), true),
        (
            "PostgreSQL",
            plain().with(|scene| scene.backups.has_external_database = true),
            true,
        ),
        ("no files", plain().counts(|counts| counts.chunks = 0), false),
        ("no uploads", plain().only_nodes([of_previous_server()]), false),
        (
            "bucket",
            plain().with(|scene| scene.backups.last_external = Some(seconds_ago(1))),
            false,
        ),
        (
            "copied",
            plain().with(|scene| scene.backups.are_copied_elsewhere = true),
            false,
        ),
    ] {
        let problems = scene.diagnosis().problems;
        let found = problems
            .iter()
            .find(|problem| problem.kind == ProblemKind::NoSurvivingBackup);
        let severity = found.map(|problem| problem.kind.severity());
        assert_eq!(severity, is_warned.then_some(Severity::Warning), "{name}");
    }
}
