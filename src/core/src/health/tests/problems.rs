use std::collections::BTreeSet;

use super::{Scene, healthy};
use crate::copies::Condition;
use crate::directory::ListedReplica;
use crate::health::{KeyFacts, ProblemKind, is_nearly_full};
use crate::repair::{PendingWork, TaskClass};
use crate::row::{Announcement, DiskEvidence};
use crate::test_nodes::{NOW, TestNode, basic_node, seconds_ago, store, volunteer};
use crate::units::ByteSize;

/// Facts, and all their problems as `kind, count: summary`.
pub(super) struct Row {
    scene: Scene,
    expected: Vec<&'static str>,
}

pub(super) fn row<const N: usize>(scene: Scene, expected: [&'static str; N]) -> Row {
    Row {
        scene,
        expected: expected.into(),
    }
}

fn degraded_for(seconds: u64, class: TaskClass) -> Scene {
    let work = PendingWork {
        chunks: 5,
        bytes: ByteSize::ZERO,
        oldest: Some(seconds_ago(seconds)),
    };
    let scene = healthy().chunks(Condition::Degraded, 5, 2);
    scene.counts(|counts| counts.waiting = [(class, work)].into())
}

fn faulty(id: &str) -> TestNode {
    let mut node = store(id).capability("disk-fault", "missing");
    node.beat.stats.storage_available = ByteSize::ZERO;
    node
}

fn rows_of_files() -> Vec<Row> {
    let degraded = "files_degraded, 5: Chunks of files have too few copies: 5 in at least 2 files";
    let unknown = "health_unknown, 1: The health of the files is not known yet";
    let lost = "files_lost, 3: Chunks of files are lost: 3 in at least 1 file";
    vec![
        row(healthy(), []),
        row(healthy().chunks(Condition::Lost, 3, 1), [lost]),
        row(
            healthy().chunks(Condition::Unavailable, 2, 0),
            ["files_unavailable, 2: Chunks of files cannot be read: 2"],
        ),
        row(
            healthy().chunks(Condition::Unconfirmed, 4, 0),
            ["files_unconfirmed, 4: Chunks of files have no confirmed copy: 4"],
        ),
        row(
            healthy().counts(|counts| counts.conversions_awaiting_traffic = 4),
            ["conversions_await_traffic, 4: The conversion of chunks waits for monthly traffic: 4"],
        ),
        row(
            healthy().counts(|counts| counts.conversions_awaiting_sleepers = 4),
            ["conversions_await_sleepers, 4: The conversion of chunks waits for nodes that are asleep: 4"],
        ),
        row(degraded_for(899, TaskClass::LastCopy), [degraded]),
        row(degraded_for(900, TaskClass::Trim), [degraded]),
        row(
            degraded_for(900, TaskClass::LastCopy),
            ["under_replicated, 5: Chunks stay under-replicated: 5 in at least 2 files"],
        ),
        row(
            healthy().counts(|counts| counts.lacking_room = 3),
            ["repair_lacks_room, 3: Coded chunks lack shards, and their repair waits for room: 3"],
        ),
        row(
            healthy().counts(|counts| counts.poorly_spread = 7),
            ["poorly_spread, 7: Chunks have their copies in too few failure domains: 7"],
        ),
        row(healthy().with(|scene| scene.counts = None), [unknown]),
        row(
            degraded_for(1, TaskClass::LastCopy)
                .chunks(Condition::Lost, 3, 1)
                .with(|scene| scene.count_age_seconds = 31),
            [lost, unknown, degraded],
        ),
    ]
}

fn rows_of_the_cluster() -> Vec<Row> {
    vec![
        // Heartbeats cannot be recorded, so their age says nothing.
        row(
            healthy()
                .node(store("a").quiet_for(40))
                .with(|scene| scene.database_problem = Some("it is read-only")),
            ["database_refuses_writes, 1: The database takes no writes: it is read-only"],
        ),
        row(
            healthy().with(|scene| scene.replicas_differ = true),
            ["replicas_differ, 1: The replicas have different data, and no majority agrees"],
        ),
        row(
            healthy().with(|scene| scene.cluster.repair.is_paused = true),
            ["repair_paused, 1: Repair is paused"],
        ),
        row(
            healthy().with(|scene| scene.unknown_chunks = 9),
            ["unknown_chunks, 9: Unknown chunks wait for a decision: 9"],
        ),
        row(
            healthy().with(|scene| scene.backups.are_failing = true),
            ["backups_failing, 1: Scheduled backups fail"],
        ),
        row(
            healthy().with(|scene| {
                scene.backups.are_failing = true;
                scene.backups.held_chunks = 7;
            }),
            [
                "backups_failing, 1: Scheduled backups fail",
                "space_held_for_backup, 7: Chunks of deleted files hold space until a backup succeeds: 7",
            ],
        ),
        row(
            healthy().with(|scene| scene.backups.block_upgrade = true),
            ["no_upgrade_backup, 1: The upgrade of the data version waits, because its backup fails"],
        ),
        row(
            healthy().with(|scene| scene.is_ahead_of_clock = true),
            ["time_ahead, 1: The time of the cluster is ahead of the coordinator's clock"],
        ),
        row(
            healthy().with(|scene| scene.wide_prefixes = vec!["policy ana*".to_owned()]),
            ["wide_prefixes, 1: Prefixes also cover files beside the folder of their name: policy ana*"],
        ),
        row(
            healthy()
                .node(store("a").capability("certificate-expiry", "in 2 days"))
                .node(store("b").capability("certificate-expiry", "in 2 days").drained())
                .with(|scene| scene.expiring_certificates = vec!["the CA".to_owned()]),
            ["certificates_expire, 2: Certificates expire soon, or have expired: node a (in 2 days), the CA"],
        ),
    ]
}

fn rows_of_nodes() -> Vec<Row> {
    let with = |node| healthy().node(node);
    let in_doubt = "nodes_in_doubt, 1: Storage nodes have just stopped, miss heartbeats, owe an inventory or have failed a read: a";
    let unreachable = "nodes_unreachable, 1: Copies on storage nodes fail verification: a";
    let blocked_drain = |wanted| {
        with(store("a").draining()).counts(|counts| counts.draining_by_wanted = [(wanted, 1)].into())
    };
    let mass_failure = ["e", "f", "g", "h", "i", "j"].map(|id| store(id).silent_for(100));
    vec![
        row(
            with(store("a").silent_for(100)),
            ["nodes_dead, 1: Storage nodes are inactive: a"],
        ),
        row(with(store("a").removed()), []),
        row(
            with(store("a").capability("host", "a").capability("ticket-sizes", "1")),
            [
                "nodes_too_old, 1: Storage nodes are refused, because their `store` is older than the previous release: a",
            ],
        ),
        row(
            with(super::with_https("a")),
            [
                "nodes_without_tickets, 1: Storage nodes are too old to check tickets, so their copies cannot be read: a",
            ],
        ),
        row(with(super::with_https("a").capability("tickets", "1")), []),
        row(with(super::with_https("a").drained()), []),
        row(
            with(super::with_https("a")).with(|scene| scene.is_secure = false),
            [],
        ),
        row(with(faulty("a").drained().silent_for(100)), []),
        row(
            mass_failure.into_iter().fold(healthy(), Scene::node),
            [
                "repair_stopped, 6: Repair is stopped, because many nodes failed together: e, f, g, h, i and 1 more",
                "nodes_dead, 6: Storage nodes are inactive: e, f, g, h, i and 1 more",
            ],
        ),
        row(with(store("a").quiet_for(23)), [in_doubt]),
        row(with(basic_node("a").quiet_for(23)), []),
        row(with(store("a").failed_reads("b", 1)), [in_doubt]),
        row(
            with(store("a").disk(|disk| disk.needs_inventory = true)),
            [in_doubt],
        ),
        row(
            with(store("a").disk(|disk| disk.evidence = DiskEvidence::Missing)),
            [in_doubt],
        ),
        row(
            with(store("a").unreadable_for(&["b", "c", "d"]).condemned(false)),
            [unreachable],
        ),
        row(
            with(
                store("a")
                    .capability("host", "nas")
                    .with(|row| row.addresses = vec!["http://127.0.0.1:9000".to_owned()]),
            ),
            [
                "nodes_on_loopback, 1: Storage nodes listen only on loopback, so nodes on other machines cannot reach them: a",
            ],
        ),
        row(
            with(volunteer("a", "203.0.113.1", &[("203.0.113.1", "failed")])),
            ["nodes_local, 1: Storage nodes may be out of reach for clients outside their networks: a"],
        ),
        row(
            with(store("a").unreadable_for(&["b"]).condemned(true)),
            [
                unreachable,
                "links_broken, 1: Storage nodes cannot read from others: b cannot read from a (the connection fails)",
            ],
        ),
        row(
            with(store("a").unreadable_for(&["d"]).read_by("c"))
                .node(store("b").unreadable_for(&["d"]).read_by("c")),
            [
                "links_broken, 2: Storage nodes cannot read from others: d cannot read from a, b (the connection fails)",
            ],
        ),
        row(
            with(store("a").with(|row| row.reach = row.reach.sharing(true, NOW))),
            ["shared_address, 1: Storage nodes advertise the address of another node: a"],
        ),
        row(
            with(store("a").disk(|disk| disk.shared_at = Some(NOW))),
            ["shared_id, 1: Several processes use one node id: a"],
        ),
        row(
            with(faulty("a")),
            [
                "disk_fault, 1: Storage nodes have a failed, hung or read-only disk, or chunks that are damaged or that they lack permission to read: a",
            ],
        ),
        row(
            with(store("a").disk(|disk| disk.evidence = DiskEvidence::Lost)),
            ["disk_lost, 1: Storage nodes have lost their chunks: a"],
        ),
        row(
            with(store("a").disk(|disk| disk.foreign_since = Some(NOW))),
            ["foreign_nodes, 1: Storage nodes come from another cluster: a"],
        ),
        row(
            with(store("a").disk(|disk| disk.evidence = DiskEvidence::Restored)),
            ["state_restored, 1: The state was restored, and nodes have not sent an inventory since: a"],
        ),
        row(blocked_drain(3), []),
        row(
            blocked_drain(4),
            ["drains_blocked, 1: Too few nodes can take the chunks of draining nodes: a"],
        ),
    ]
}

fn rows_of_uploads() -> Vec<Row> {
    vec![
        row(healthy().only_nodes([]), []),
        row(healthy().fill_levels([10, 10, 10, 99]), []),
        row(
            healthy().fill_levels([10, 99, 99]),
            ["nodes_full, 2: Too few storage nodes have space for new files: no space on b, c"],
        ),
        row(
            healthy().only_nodes([store("a"), faulty("b"), store("c")]),
            [
                "disk_fault, 1: Storage nodes have a failed, hung or read-only disk, or chunks that are damaged or that they lack permission to read: b",
                "too_few_nodes, 1: New files get too few copies: 80.0 GiB with only 2 of 3 copies",
            ],
        ),
        row(
            healthy().only_nodes([store("a"), faulty("b")]),
            [
                "disk_fault, 1: Storage nodes have a failed, hung or read-only disk, or chunks that are damaged or that they lack permission to read: b",
                "uploads_fail, 1: New files cannot be stored: no working disk on b",
            ],
        ),
        row(
            healthy().fill_levels([10]),
            ["uploads_fail, 1: New files cannot be stored: 1 node in service, but an upload needs 2"],
        ),
        row(
            healthy().full_replica("follower", false),
            ["replica_disk_full, 1: Replicas of the coordinator have a nearly full disk: follower"],
        ),
        row(
            healthy().fill_levels([87; 4]),
            ["space_low, 1: Space for new files is running out: only 4.0 GiB with 3 copies"],
        ),
        row(
            healthy().with(|scene| scene.policy_copies = [5].into()),
            ["too_few_nodes, 1: New files get too few copies: 80.0 GiB with only 4 of 5 copies"],
        ),
    ]
}

/// Lists two replicas with these node CAs and recovery keys.
fn with_replicas(keys: [(&str, &str); 2]) -> Scene {
    let list = |(name, (node_ca, recovery_key)): (&str, (&str, &str))| ListedReplica {
        name: name.to_owned(),
        id: name.to_owned(),
        addresses: Vec::new(),
        is_healthy: true,
        announced: Announcement {
            node_cas: vec![node_ca.to_owned()],
            recovery_key: Some(recovery_key.to_owned()),
            ..Announcement::default()
        },
    };
    healthy().with(|scene| {
        scene.directory.replicas = ["r1", "r2"].into_iter().zip(keys).map(list).collect();
        scene.backups.last_external = Some(NOW);
    })
}

fn rows_of_the_directory() -> Vec<Row> {
    let equal = || with_replicas([("x", "k"); 2]);
    vec![
        row(equal(), []),
        row(
            equal().with(|scene| scene.backups.is_key_unconfirmed = true),
            [
                "kit_unconfirmed, 1: No one has shown that they have a copy of the kit or key that brings the files back",
            ],
        ),
        row(
            equal().with(|scene| {
                scene.backups.unconfirmed = Some(crate::health::Unconfirmed {
                    after: Some(crate::units::Timestamp::EPOCH),
                    counts: crate::changed_rows::ChangeCounts {
                        revocations: 2,
                        policies: 1,
                        ..Default::default()
                    },
                });
            }),
            [
                "changes_only_here, 1: Changes exist only on this server, because no storage node has confirmed them: \
                 all since 1970-01-01T00:00:00Z (2 revocations, 1 policy change)",
            ],
        ),
        row(
            equal().with(|scene| scene.backups = crate::health::BackupFacts::default()),
            ["no_surviving_backup, 1: No backup would survive the loss of all replicas"],
        ),
        row(
            equal().node(store("a").capability("joined-by-invitation", "1")),
            [
                "nodes_behind, 1: Storage nodes have not learned the current replicas or CAs: a (its release cannot learn)",
            ],
        ),
        row(
            with_replicas([("x", "k"), ("y", "l")]),
            [
                "node_ca_differs, 1: Replicas have another node CA than the cluster, and are not ready: r2",
                "recovery_keys_differ, 1: The replicas have different recovery keys: r1 has k, r2 has l",
            ],
        ),
        row(
            healthy().with(|scene| {
                scene.cluster.is_on_hold = true;
                scene.later_nodes = vec!["a".into(), "new".into()];
            }),
            [
                "nodes_not_in_backup, 1: Storage nodes have joined after the recovered backup, and have no access: new",
                "deletions_on_hold, 1: The cluster was recovered, so trimming, expiry and garbage collection wait",
            ],
        ),
        row(
            healthy()
                .node(
                    store("a")
                        .capability("follows-cluster", "1")
                        .capability("known-replicas", "")
                        .capability("known-cas", "")
                        .capability("certificate-ca", "")
                        .capability("newer-backup-of", "255"),
                )
                .with(|scene| scene.cluster.is_on_hold = true),
            [
                "newer_backup, 1: Storage nodes have a newer backup than the recovered one: a (--cluster 00000000000000ff)",
                "deletions_on_hold, 1: The cluster was recovered, so trimming, expiry and garbage collection wait",
            ],
        ),
    ]
}

fn rows_of_terms() -> Vec<Row> {
    let with = |node| healthy().node(node);
    let laptop = || store("a").capability("away-for", "3600");
    let mut returning = store("a").with(|row| row.terms.long_absences = 3);
    returning.row.contact.since = seconds_ago(100);
    vec![
        row(with(laptop()), []),
        row(
            ["a", "b", "c", "d"].into_iter().fold(healthy(), |scene, id| {
                scene.node(store(id).capability("away-for", "3600"))
            }),
            [
                "uploads_fail_during_sleep, 4: New files cannot be stored while these storage nodes sleep: a, b, c, d",
                "all_nodes_sleep, 4: All storage nodes may sleep, so files can be unreadable at times: a, b, c, d",
            ],
        ),
        row(
            with(laptop().silent_for(3_599)),
            ["nodes_asleep, 1: Storage nodes are asleep or paused, as announced: a"],
        ),
        row(
            with(laptop().silent_for(3_600)),
            ["nodes_dead, 1: Storage nodes are inactive: a"],
        ),
        row(
            with(store("a").capability("traffic", "reserve")),
            ["nodes_in_reserve, 1: Storage nodes keep the rest of their monthly traffic for last copies: a"],
        ),
        row(
            with(store("a").capability("traffic", "exhausted")),
            [
                "nodes_out_of_traffic, 1: Storage nodes have used up their monthly traffic, and refuse reads: a",
            ],
        ),
        row(
            with(returning),
            ["nodes_keep_returning, 1: Storage nodes keep returning from long absences: a"],
        ),
    ]
}

fn rows_of_history() -> Vec<Row> {
    let versions = |condition| {
        healthy().counts(|counts| {
            counts.history_chunks.insert(condition, 3);
            counts.versions.insert(condition, 2);
        })
    };
    let folders = vec![("ana/".to_owned(), ByteSize::new(2_048))];
    let with_history = healthy().with(|scene| {
        scene.history.bytes = ByteSize::new(2_048);
        scene.history.largest.clone_from(&folders);
    });
    vec![
        row(
            versions(Condition::Lost),
            ["versions_lost, 3: Chunks of earlier versions are lost: 3 in at least 2 earlier versions"],
        ),
        row(
            versions(Condition::Unavailable),
            [
                "versions_unavailable, 3: Chunks of earlier versions cannot be read: 3 in at least 2 earlier versions",
            ],
        ),
        row(
            versions(Condition::Degraded).chunks(Condition::Degraded, 4, 1),
            [
                "files_degraded, 4: Chunks of files have too few copies: 4 in at least 1 file and 2 earlier versions",
            ],
        ),
        row(
            healthy().with(|scene| {
                scene.plain.left.files = 2;
                scene.plain.left.file_bytes = ByteSize::new(2_048);
                scene.plain.left.versions = 1;
                scene.plain.permitted.files = 1;
            }),
            [
                "plain_content, 3: Storage nodes can read content that is not encrypted yet: 2 files (2.0 KiB) and 1 earlier version (0 B)",
                "plain_content_permitted, 1: Storage nodes can read content whose policy makes encryption optional: 1 file (0 B)",
            ],
        ),
        row(with_history.clone(), []),
        row(
            with_history.clone().fill_levels([87; 4]),
            [
                "space_low, 1: Space for new files is running out: only 4.0 GiB with 3 copies",
                "history_takes_space, 1: Earlier versions take space that new files need: ana/ (2.0 KiB)",
            ],
        ),
        row(
            with_history.with(|scene| scene.history.is_shared_budget_full = true),
            [
                "shared_history_full, 1: The folders without a quota have nearly used up their history budget: ana/ (2.0 KiB)",
            ],
        ),
        row(
            healthy().with(|scene| scene.history.full_budgets = folders),
            ["history_budget_full, 1: Folders have nearly used up their history budget: ana/ (2.0 KiB)"],
        ),
    ]
}

fn rows_of_keys() -> Vec<Row> {
    let with = |keys| healthy().with(|scene| scene.keys = keys);
    let encrypting = |locked: &[&str]| {
        with(KeyFacts::Encrypting {
            locked: locked.iter().map(ToString::to_string).collect(),
            recovery_keys: vec!["0a".to_owned()],
        })
    };
    vec![
        row(
            with(KeyFacts::NoRecoveryKey),
            ["no_recovery_key, 1: Storage nodes can read new files, because the cluster has no recovery key"],
        ),
        row(
            with(KeyFacts::Waiting),
            [
                "encryption_waits, 1: Storage nodes can read new files, because a cluster with public folders does not encrypt by itself",
            ],
        ),
        row(encrypting(&[]), []),
        row(
            encrypting(&["r2"]),
            [
                "keys_locked, 1: Replicas cannot open the master secret, so they serve no encrypted files: r2 (it needs the recovery key 0a)",
            ],
        ),
    ]
}

fn all_rows() -> impl Iterator<Item = Row> {
    let tables = [
        rows_of_files(),
        rows_of_the_cluster(),
        rows_of_nodes(),
        rows_of_terms(),
        rows_of_uploads(),
        rows_of_history(),
        rows_of_the_directory(),
        rows_of_keys(),
        super::forecast::rows(),
    ];
    tables.into_iter().flatten()
}

#[test]
fn facts_lead_to_exactly_these_problems_in_this_order() {
    for Row { scene, expected } in all_rows() {
        let problems = scene.diagnosis().problems;
        let described: Vec<String> = problems
            .iter()
            .map(|problem| {
                format!(
                    "{}, {}: {}",
                    problem.kind.as_str(),
                    problem.count,
                    problem.summary()
                )
            })
            .collect();
        assert_eq!(described, expected);
    }
}

#[test]
fn each_kind_of_problem_has_a_row() {
    let problems = all_rows().flat_map(|row| row.scene.diagnosis().problems);
    let kinds: BTreeSet<ProblemKind> = problems.map(|problem| problem.kind).collect();
    assert_eq!(Vec::from_iter(kinds), ProblemKind::ALL);
}

#[test]
fn order_of_the_kinds_is_that_of_their_severities() {
    assert!(ProblemKind::ALL.is_sorted_by_key(|kind| kind.severity()));
}

#[test]
fn registered_node_is_nearly_full_from_ninety_percent() {
    let using = |used, capacity| {
        let mut node = store("a");
        node.beat.stats.storage_used = ByteSize::new(used);
        node.row.capacity = ByteSize::new(capacity);
        node
    };
    for (node, expected) in [
        (using(899, 1_000), false),
        (using(900, 1_000), true),
        (using(u64::MAX, u64::MAX), true),
        (using(900, 1_000).silent_for(100), true),
        (using(900, 1_000).removed(), false),
        (using(900, 0), false),
    ] {
        assert_eq!(is_nearly_full(&node.row, Some(&node.beat)), expected, "{node:?}");
        assert!(!is_nearly_full(&node.row, None));
    }
}
