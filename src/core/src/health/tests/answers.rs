use super::{Scene, healthy, in_zone};
use crate::copies::Condition;
use crate::health::Grade::{Bad, Good, Limited, Unknown};
use crate::health::{CanRead, Grade, ProblemKind, Severity};
use crate::placement::Spread;
use crate::repair::ChunkCounts;
use crate::test_nodes::{TestNode, basic_node, store};
use crate::units::ByteSize;

const NO_COUNTS: &str = "unknown: the leader has no current counts";

const ONE_COPY: Spread = Spread([1; Spread::LEVELS]);

fn failing_self_test(id: &str) -> TestNode {
    store(id).with(|row| row.reach.fails_self_test = true)
}

#[track_caller]
fn assert_read(scene: &Scene, grade: Grade, text: &str) {
    let answer = scene.diagnosis().answers.read;
    assert_eq!((answer.grade(), answer.to_string().as_str()), (grade, text));
}

#[track_caller]
fn assert_may_fail(scene: &Scene, grade: Grade, text: &str, tolerance: &[(&str, u8)]) {
    let answer = scene.diagnosis().answers.may_fail;
    assert_eq!((answer.grade(), answer.to_string().as_str()), (grade, text));
    assert_eq!(answer.tolerance(), tolerance);
}

#[track_caller]
fn assert_store(scene: &Scene, grade: Grade, text: &str) {
    let answer = scene.diagnosis().answers.store;
    assert_eq!((answer.grade(), answer.to_string().as_str()), (grade, text));
}

#[test]
fn files_are_readable_only_by_current_counts_without_doubt() {
    let in_doubt = "unknown: the copies on a are in doubt";
    let single_copies = || healthy().spread(ONE_COPY);
    let rows = [
        (healthy(), Good, "yes"),
        (single_copies().node(super::with_https("a")), Unknown, in_doubt),
        (healthy().chunks(Condition::Degraded, 5, 2), Good, "yes"),
        (healthy().with(|scene| scene.count_age_seconds = 30), Good, "yes"),
        (
            healthy().with(|scene| scene.count_age_seconds = 31),
            Unknown,
            NO_COUNTS,
        ),
        (healthy().with(|scene| scene.counts = None), Unknown, NO_COUNTS),
        (
            healthy().with(|scene| scene.is_restoring = true),
            Unknown,
            NO_COUNTS,
        ),
        (
            healthy().chunks(Condition::Lost, 1, 1),
            Bad,
            "no: 1 chunk cannot be read",
        ),
        (
            healthy().chunks(Condition::Unavailable, 2, 1),
            Bad,
            "no: 2 chunks cannot be read",
        ),
        (
            healthy()
                .chunks(Condition::Unavailable, 2, 1)
                .counts(|counts| counts.maybe_readable = 2),
            Unknown,
            "unknown: some chunks are only on faulty disks, which may still serve them",
        ),
        (
            healthy().spread(Spread::NONE),
            Unknown,
            "unknown: some chunks have no confirmed copy, or witnesses conflict",
        ),
        (single_copies().node(store("a").quiet_for(22)), Good, "yes"),
        (single_copies().node(store("a").quiet_for(23)), Unknown, in_doubt),
        (
            single_copies().node(store("a").failed_reads("b", 1)),
            Unknown,
            in_doubt,
        ),
        // The counts may not include the failure yet.
        (single_copies().node(store("a").silent_for(2)), Unknown, in_doubt),
        (single_copies().node(store("a").silent_for(3)), Good, "yes"),
    ];
    for (scene, grade, text) in rows {
        assert_read(&scene, grade, text);
    }
}

#[test]
fn tolerance_is_the_narrowest_spread_without_the_doubted_nodes() {
    let zones = |third| healthy().only_nodes([in_zone("a", "x"), in_zone("b", "y"), in_zone("c", third)]);
    let without_content = healthy().with(|scene| {
        scene.counts = Some(ChunkCounts {
            ..ChunkCounts::default()
        });
    });
    let rows: [(_, _, _, &[_]); 11] = [
        (healthy(), Good, "any 2 nodes", &[("node", 2)]),
        (without_content, Good, "anything: no file has content", &[]),
        (
            zones("z").spread(Spread([1, 3, 3, 3, 3])),
            Good,
            "any 2 nodes, or any 2 zones",
            &[("node", 2), ("zone", 2)],
        ),
        (
            zones("x").counts(|counts| counts.poorly_spread = 1),
            Limited,
            "any 2 nodes, but not a whole zone",
            &[("node", 2), ("zone", 0)],
        ),
        (
            healthy().node(store("a").quiet_for(30)),
            Limited,
            "any 1 node",
            &[("node", 1)],
        ),
        (
            healthy()
                .node(store("a").quiet_for(30))
                .node(store("b").quiet_for(30)),
            Limited,
            "nothing for certain: some copies may be out of reach",
            &[("node", 0)],
        ),
        (
            healthy().spread(ONE_COPY).chunks(Condition::Degraded, 1, 1),
            Limited,
            "nothing: some files have only one copy",
            &[("node", 0)],
        ),
        (
            healthy().spread(ONE_COPY),
            Good,
            "nothing: some files have only one copy",
            &[("node", 0)],
        ),
        (
            healthy().with(|scene| scene.counts = None),
            Unknown,
            "unknown",
            &[],
        ),
        (healthy().spread(Spread::NONE), Unknown, "unknown", &[]),
        (
            healthy().chunks(Condition::Lost, 1, 1),
            Bad,
            "nothing",
            &[("node", 0)],
        ),
    ];
    for (scene, grade, text, tolerance) in rows {
        assert_may_fail(&scene, grade, text, tolerance);
    }
}

#[test]
fn answer_about_uploads_follows_placement() {
    let disputed = |id, witness| store(id).unreadable_for(&[witness]).condemned(true);
    let new = |id| store(id).empty().with(|row| row.reach = row.reach.untested());
    let full_zone = [
        in_zone("a", "x"),
        in_zone("b", "x"),
        in_zone("c", "y"),
        in_zone("d", "z").filled(99),
    ];
    let rows = [
        (healthy(), Good, "yes: 106.7 GiB with 3 copies"),
        (
            healthy().with(|scene| scene.policy_copies = [1, 3, 5].into()),
            Limited,
            "yes: 106.7 GiB with 3 copies; 320.0 GiB with 1 copy; 80.0 GiB with only 4 of 5 copies",
        ),
        (
            healthy().fill_levels([10, 10]),
            Limited,
            "yes: 80.0 GiB with only 2 of 3 copies",
        ),
        (
            healthy().fill_levels([87; 4]),
            Limited,
            "yes: only 4.0 GiB with 3 copies",
        ),
        (
            healthy().fill_levels([10, 10, 99]),
            Bad,
            "no: space on 2 nodes, but an upload needs 3",
        ),
        (
            healthy()
                .fill_levels([10, 10, 99])
                .with(|scene| scene.policy_copies = [4].into()),
            Bad,
            "no: space on 2 nodes, but an upload needs 3; only 2 of 4 copies fit",
        ),
        (
            healthy().only_nodes(full_zone),
            Limited,
            "yes: 3 copies fit only in too few failure domains",
        ),
        (
            healthy().fill_levels([10, 99, 99]),
            Bad,
            "no: space on 1 node, but an upload needs 3",
        ),
        (
            healthy().fill_levels([10]),
            Bad,
            "no: 1 node in service, but an upload needs 2",
        ),
        // Clients of such nodes take whatever nodes a file gets.
        (
            healthy().only_nodes([basic_node("a")]),
            Limited,
            "yes: 80.0 GiB with only 1 of 3 copies",
        ),
        (
            healthy().only_nodes([store("a"), basic_node("b"), basic_node("c")]),
            Bad,
            "no: 1 node in service, but an upload needs 2",
        ),
        (
            healthy().only_nodes([disputed("a", "b"), disputed("b", "a")]),
            Unknown,
            "unknown: the nodes cannot read from each other",
        ),
        (
            healthy().only_nodes(["a", "b", "c"].map(new)),
            Unknown,
            "unknown: 90.0 GiB with 3 copies, if clients can reach the new nodes",
        ),
        (healthy().only_nodes([]), Bad, "no: no storage node is registered"),
        (
            healthy().only_nodes([store("a").removed()]),
            Bad,
            "no: no storage node is registered",
        ),
        (
            healthy().with(|scene| scene.database_problem = Some("read-only")),
            Bad,
            "no: the database takes no writes",
        ),
        (
            healthy().full_replica("leader", true),
            Bad,
            "no: the coordinator's disk is nearly full",
        ),
    ];
    for (scene, grade, text) in rows {
        assert_store(&scene, grade, text);
    }
}

#[test]
fn room_is_zero_for_more_copies_than_nodes() {
    let scene = healthy().with(|scene| scene.policy_copies = [4, 5].into());
    let room = scene.diagnosis().answers.room;
    assert_eq!(Vec::from_iter(room.keys().copied()), [3, 4, 5]);
    assert_eq!(room[&4].get().div_euclid(1 << 20), 80 << 10);
    assert_eq!(room[&5], ByteSize::ZERO);
}

#[test]
fn only_node_qualifies_a_yes_but_not_a_no() {
    let alone = |node| {
        let scene = healthy().only_nodes([node]).spread(ONE_COPY);
        scene.with(|scene| scene.replication_factor = 1)
    };
    let unwitnessed = alone(store("a"));
    assert_read(
        &unwitnessed,
        Good,
        "yes, if clients can reach a; no other node can test that",
    );
    assert_store(
        &unwitnessed,
        Good,
        "yes: 80.0 GiB with 1 copy and --durability 1, if clients can reach a; no other node can test that",
    );
    assert_read(&unwitnessed.with(|scene| scene.counts = None), Unknown, NO_COUNTS);

    let failing = alone(failing_self_test("a"));
    let text = "unknown: a cannot read from its own address, a:9000; check its --advertise and firewall";
    assert_read(&failing, Unknown, text);
    assert_store(&failing, Unknown, text);
    assert_read(
        &failing.chunks(Condition::Lost, 1, 1),
        Bad,
        "no: 1 chunk cannot be read",
    );

    // With witnesses, the node's own test does not matter.
    assert_read(&healthy().node(failing_self_test("a")), Good, "yes");
}

#[test]
fn lost_or_unavailable_data_is_never_called_healthy() {
    let circumstances: [fn(Scene) -> Scene; 8] = [
        |scene| scene.with(|scene| scene.count_age_seconds = 86_400),
        |scene| scene.with(|scene| scene.is_restoring = true),
        |scene| scene.with(|scene| scene.database_problem = Some("read-only")),
        |scene| scene.with(|scene| scene.cluster.repair.is_paused = true),
        |scene| scene.counts(|counts| counts.by_spread = Default::default()),
        |scene| scene.counts(|counts| counts.maybe_readable = counts.without_source),
        |scene| scene.only_nodes([store("a")]),
        |scene| scene.node(failing_self_test("a")),
    ];
    let damages = [
        (Condition::Lost, ProblemKind::FilesLost),
        (Condition::Unavailable, ProblemKind::FilesUnavailable),
    ];
    for (condition, kind) in damages {
        for combination in 0..1_u32 << circumstances.len() {
            let mut scene = healthy().chunks(condition, 1, 0);
            for (bit, apply) in circumstances.iter().enumerate() {
                if combination & (1 << bit) != 0 {
                    scene = apply(scene);
                }
            }
            let diagnosis = scene.diagnosis();
            let answers = &diagnosis.answers;
            assert_ne!(answers.read.finding, CanRead::Yes, "{diagnosis:?}");
            assert!(answers.read.grade() >= Unknown, "{diagnosis:?}");
            assert!(answers.may_fail.grade() >= Unknown, "{diagnosis:?}");
            assert!(
                answers.may_fail.tolerance().iter().all(|(_, count)| *count == 0),
                "{diagnosis:?}"
            );
            assert_eq!(diagnosis.problems[0].kind, kind);
            assert_eq!(kind.severity(), Severity::Critical);
        }
    }
}

#[test]
fn loss_that_the_counts_do_not_show_yet_is_not_called_healthy() {
    let failures: [fn(TestNode) -> TestNode; 5] = [
        |node| node.quiet_for(30),
        |node| node.silent_for(1),
        |node| node.failed_reads("d", 1),
        |node| node.disk(|disk| disk.needs_inventory = true),
        |node| node.disk(|disk| *disk = disk.restarted(crate::test_nodes::NOW, 10)),
    ];
    for fail in failures {
        let failed = ["a", "b", "c"].map(store).map(fail);
        let scene = failed.into_iter().fold(healthy(), Scene::node);
        assert_read(&scene, Unknown, "unknown: the copies on a, b, c are in doubt");
        assert_may_fail(&scene, Unknown, "unknown", &[]);
    }
}
