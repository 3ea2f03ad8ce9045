//! The life of a copy across several commands.

use super::{
    AssignVerifications, Command, HeldChunk, LocationChange, RecordInventory, RecordVerifications,
    RegisterNode, ReportOrder, ReviewDisks, RevokeDeletions, TaskRef, UpdateCluster, Verification,
    VerificationPlan,
};
use crate::copies::Condition;
use crate::drains::{Hold, hold};
use crate::id::NodeId;
use crate::row::CopyState::{self, Deleting, Missing, Stored};
use crate::row::capability::{CHUNKS_HTTP, DISK_FAULT, INCARNATION, VERIFIES};
use crate::row::{DiskFault, Form, TaskReason};
use crate::testing::{
    DRAIN, INACTIVE_AFTER, NewFile, TASK_TIME, World, locations, mark_inactive, register, set_state,
};
use crate::units::Millis;
use crate::{ReadSet, Rejection, Response, View};

const NODES: [&str; 3] = ["n1", "n2", "n3"];

fn process(node: &str, incarnation: &str, change: impl FnOnce(&mut RegisterNode)) -> Command {
    let Command::RegisterNode(mut command) = register(node) else {
        unreachable!()
    };
    command.addresses = vec![node.to_owned()];
    command.capabilities = [CHUNKS_HTTP, VERIFIES, INCARNATION]
        .map(|key| (key.to_owned(), incarnation.to_owned()))
        .into();
    change(&mut command);
    Command::RegisterNode(command)
}

/// Three nodes store the chunk `a`. `change` applies to `n3`.
fn world_with(change: impl FnOnce(&mut RegisterNode)) -> World {
    let mut world = World::with_nodes([]);
    for command in [
        process("n1", "1", |_| ()),
        process("n2", "1", |_| ()),
        process("n3", "1", change),
    ] {
        world.apply(command).unwrap();
    }
    world.advance(Millis::new(1));
    world.apply(NewFile::new("f", ["a"]).on(NODES)).unwrap();
    world.apply(locations("a", LocationChange::Add, NODES)).unwrap();
    world
}

fn world() -> World {
    world_with(|_| ())
}

fn states(world: &World) -> Vec<CopyState> {
    world
        .chunk("a")
        .unwrap()
        .replicas
        .iter()
        .map(|replica| replica.state)
        .collect()
}

fn view(world: &World) -> View {
    world.model().view(&ReadSet {
        nodes: NODES.map(NodeId::from).into(),
        ..ReadSet::default()
    })
}

/// Has a node verify the others to give up its copy, and returns its report.
fn verify(world: &mut World, node: &str, good: &[&str], bad: &[&str]) -> Command {
    verify_for(world, node, Some(node), good, bad)
}

fn verify_for(world: &mut World, node: &str, leaving: Option<&str>, good: &[&str], bad: &[&str]) -> Command {
    let plan = VerificationPlan {
        chunk: "a".into(),
        verifier: node.into(),
        leaving: leaving.map(NodeId::from),
        reason: TaskReason::Surplus,
    };
    world
        .apply(Command::AssignVerifications(AssignVerifications {
            plans: vec![plan],
            time: TASK_TIME,
        }))
        .unwrap();
    let (task, ids) = (world.task(node, "a").unwrap(), |nodes: &[&str]| {
        nodes.iter().copied().map(NodeId::from).collect()
    });
    let result = Verification {
        chunk: "a".into(),
        task: task.id,
        deadline: task.deadline.as_unix_seconds(),
        good: ids(good),
        bad: ids(bad),
        unreachable: Vec::new(),
        causes: Vec::new(),
        addresses: Vec::new(),
        refuted: Vec::new(),
        shards: Vec::new(),
    };
    Command::RecordVerifications(RecordVerifications {
        node: node.into(),
        results: vec![result],
        wanted: 2,
        time: TASK_TIME,
    })
}

fn after_verification(mut world: World, good: &[&str], bad: &[&str]) -> World {
    let report = verify(&mut world, "n1", good, bad);
    world.apply(report).unwrap();
    world
}

#[test]
fn own_copy_of_a_verifier_justifies_a_deletion_only_after_another_node_has_reached_it() {
    let mut world = world();
    for (verifier, leaving, expected) in [
        ("n2", Some("n1"), CopyState::Stored),
        ("n3", None, CopyState::Stored),
        ("n2", Some("n1"), CopyState::Deleting),
    ] {
        let report = verify_for(&mut world, verifier, leaving, &["n2", "n3"], &[]);
        world.apply(report).unwrap();
        assert_eq!(states(&world)[0], expected);
    }
}

/// A report of the first process of `n1`.
fn report(world: &mut World, sequence: u64, last_removal: u64) -> Result<Response, Rejection> {
    let (row, is_removal) = (world.chunk("a").unwrap(), sequence == last_removal);
    world.apply(Command::RecordInventory(RecordInventory {
        node: "n1".into(),
        held: Vec::from_iter((!is_removal).then(|| HeldChunk {
            chunk: "a".into(),
            hash: row.hash,
            size: row.size,
            form: Form::Whole,
            is_new_shard: false,
            further: Default::default(),
        })),
        removed: Vec::from_iter(is_removal.then(|| "a".into())),
        missing: Vec::new(),
        quarantine: TASK_TIME,
        max_copies: 10,
        is_verified: false,
        vouched: Default::default(),
        order: Some(ReportOrder {
            incarnation: "1".to_owned(),
            sequence,
            last_removal,
        }),
    }))
}

#[test]
fn audit_leaves_a_restarted_node_time_for_its_inventory() {
    for (seconds, state) in [(1, Stored), (300, CopyState::Missing)] {
        let mut world = world();
        world.apply(process("n3", "1", |_| ())).unwrap();
        world.advance(Millis::from_seconds(seconds));
        let world = after_verification(world, &["n2"], &["n3"]);
        assert_eq!(states(&world), [Stored, Stored, state]);
        assert_eq!(world.node("n3").disk.needs_inventory, state != Stored);
    }
}

#[test]
fn copy_is_deleted_only_if_enough_others_were_read() {
    assert_eq!(
        states(&after_verification(world(), &["n2", "n3"], &[])),
        [Deleting, Stored, Stored]
    );
    assert_eq!(
        states(&after_verification(world(), &["n1", "n2", "n2"], &[])),
        [Stored; 3]
    );
    assert_eq!(
        states(&after_verification(world(), &["n2"], &["n3"])),
        [Stored, Stored, Missing]
    );
}

#[test]
fn nodes_that_verified_each_other_do_not_both_delete() {
    let mut world = world();
    for report in [
        verify(&mut world, "n1", &["n2", "n3"], &[]),
        verify(&mut world, "n2", &["n1", "n3"], &[]),
    ] {
        world.apply(report).unwrap();
    }
    assert_eq!(states(&world), [Deleting, Stored, Stored]);
}

#[test]
fn late_verification_deletes_nothing() {
    let mut world = world();
    let report = verify(&mut world, "n1", &["n2", "n3"], &[]);
    world.advance(TASK_TIME.times(2));
    world.apply(report).unwrap();
    assert_eq!(states(&world), [Stored; 3]);
}

#[test]
fn copy_that_another_cluster_may_need_is_kept_and_replaces_no_other() {
    for (leaving, others) in [("n1", ["n2", "n3"]), ("n3", ["n1", "n2"])] {
        let mut world = world_with(|node| node.is_foreign = true);
        let row = world.chunk("a").unwrap();
        let inventory = RecordInventory {
            node: "n3".into(),
            held: vec![HeldChunk {
                chunk: "a".into(),
                hash: row.hash,
                size: row.size,
                form: Form::Whole,
                is_new_shard: false,
                further: Default::default(),
            }],
            removed: Vec::new(),
            missing: Vec::new(),
            quarantine: TASK_TIME,
            max_copies: 10,
            is_verified: false,
            vouched: Default::default(),
            order: None,
        };
        world.apply(Command::RecordInventory(inventory)).unwrap();
        for (trusted, state) in [(vec![], Stored), (vec!["n3".into()], Deleting)] {
            let review = ReviewDisks {
                trusted,
                compared: vec![("n3".into(), world.now())],
                by_inventory: true,
                ..ReviewDisks::default()
            };
            world.apply(Command::ReviewDisks(review)).unwrap();
            assert!(world.node("n3").proves_copy(row.created_at));
            let report = verify(&mut world, leaving, &others, &[]);
            world.apply(report).unwrap();
            let found = world.chunk("a").unwrap().state_on(&leaving.into());
            assert_eq!(found, Some(state), "{leaving}");
        }
    }
}

#[test]
fn nodes_at_one_address_count_once() {
    for address in ["http://N2/", "n1"] {
        let world = world_with(|node| node.addresses = vec![address.to_owned()]);
        assert_eq!(
            states(&after_verification(world, &["n2", "n3"], &[])),
            [Stored; 3],
            "{address}"
        );
    }
}

#[test]
fn verifiable_copy_is_not_given_up_for_a_claimed_one() {
    let world = world_with(|node| node.capabilities.clear());
    assert_eq!(
        states(&after_verification(world, &["n2", "n3"], &[])),
        [Stored; 3]
    );
}

#[test]
fn revoked_deletion_holds_a_drain_until_the_node_reports() {
    let mut world = after_verification(world(), &["n2", "n3"], &[]);
    world.apply(set_state("n1", DRAIN)).unwrap();
    let tasks = vec![TaskRef {
        node: "n1".into(),
        chunk: "a".into(),
        id: world.task("n1", "a").unwrap().id,
    }];
    world
        .apply(Command::RevokeDeletions(RevokeDeletions {
            tasks,
            needs_inventory: true,
        }))
        .unwrap();
    assert!(world.node("n1").disk.needs_inventory);
    assert_eq!(
        hold(&world.chunk("a").unwrap(), &"n1".into(), &view(&world), None, 2),
        Some(Hold::Missing)
    );
    report(&mut world, 1, 0).unwrap();
    assert_eq!(states(&world), [Stored; 3]);
}

#[test]
fn copy_on_a_faulty_disk_holds_a_drain_while_the_node_is_to_fetch_it_again() {
    let mut world = world_with(|node| {
        drop(
            node.capabilities
                .insert(DISK_FAULT.to_owned(), DiskFault::ReadOnly.as_str().to_owned()),
        )
    });
    let nodes = view(&world);
    world
        .apply(locations("a", LocationChange::Remove, ["n2", "n3"]))
        .unwrap();
    let mut chunk = world.chunk("a").unwrap();
    for (node, expected) in [("n2", None), ("n3", Some(Hold::Missing))] {
        chunk.set_state(&node.into(), CopyState::Fetching);
        assert_eq!(hold(&chunk, &node.into(), &nodes, None, 2), expected);
    }
}

#[test]
fn old_news_does_not_override_newer_news() {
    let (mut world, outdated) = (world(), Err(Rejection::OutdatedReport { node: "n1".into() }));
    report(&mut world, 2, 2).unwrap();
    assert_eq!(
        (report(&mut world, 1, 0), states(&world).len()),
        (outdated.clone(), 2)
    );
    report(&mut world, 4, 3).unwrap();
    assert_eq!((report(&mut world, 3, 3), states(&world).len()), (outdated, 3));
}

#[test]
fn newer_process_has_the_id_until_it_falls_silent() {
    let (mut world, older) = (world(), process("n1", "1", |node| node.resumes = true));
    world.apply(process("n1", "2", |_| ())).unwrap();
    assert_eq!(
        report(&mut world, 1, 1),
        Err(Rejection::NodeInUse { node: "n1".into() })
    );
    assert_eq!(world.apply(older.clone()), Ok(Response::NodeInUse));
    assert!(world.node("n1").disk.shared_at.is_some());
    world.advance(INACTIVE_AFTER);
    world.apply(older).unwrap();
    report(&mut world, 1, 1).unwrap();
}

#[test]
fn chunk_remembers_that_it_was_stored() {
    let mut world = world();
    let condition = |world: &World, id| Condition::of(&world.chunk(id).unwrap(), &view(world), 3);
    assert_eq!(condition(&world, "a"), Condition::Healthy);
    world.advance(INACTIVE_AFTER);
    for (command, expected) in [
        (
            locations("a", LocationChange::Remove, ["n1", "n2"]),
            Condition::Degraded,
        ),
        (mark_inactive(["n3"]), Condition::Unavailable),
        (locations("a", LocationChange::Remove, ["n3"]), Condition::Lost),
        (NewFile::new("g", ["a", "b"]).on(["n1"]).into(), Condition::Lost),
        (locations("a", LocationChange::Add, ["n1"]), Condition::Degraded),
    ] {
        world.apply(command).unwrap();
        assert_eq!(condition(&world, "a"), expected);
    }
    assert_eq!(condition(&world, "b"), Condition::Unconfirmed);
}

#[test]
fn chunk_is_not_lost_before_a_returned_disk_is_listed() {
    let mut world = world_with(|node| {
        node.capabilities
            .insert(DISK_FAULT.to_owned(), "missing".to_owned());
    });
    world
        .apply(locations("a", LocationChange::Remove, ["n1", "n2"]))
        .unwrap();
    let loss = Command::RecordInventory(RecordInventory {
        node: "n3".into(),
        held: Vec::new(),
        removed: Vec::new(),
        missing: vec!["a".into()],
        quarantine: TASK_TIME,
        max_copies: 10,
        is_verified: false,
        vouched: Default::default(),
        order: None,
    });
    let inventory = Command::ReviewDisks(ReviewDisks {
        compared: vec![("n3".into(), world.now())],
        by_inventory: true,
        ..ReviewDisks::default()
    });
    for (command, expected) in [
        (loss, Condition::Unavailable),
        (process("n3", "1", |_| ()), Condition::Unavailable),
        (inventory, Condition::Lost),
        (
            Command::ReviewDisks(ReviewDisks {
                to_list: vec!["n3".into()],
                ..ReviewDisks::default()
            }),
            Condition::Unavailable,
        ),
    ] {
        world.apply(command).unwrap();
        assert_eq!(
            Condition::of(&world.chunk("a").unwrap(), &view(&world), 3),
            expected
        );
    }
}

#[test]
fn chunk_is_not_lost_while_a_surplus_copy_may_be_put_back() {
    let world = world_with(|node| node.capabilities.clear());
    for (deleting, expected) in [("n1", Condition::Unavailable), ("n3", Condition::Lost)] {
        let mut chunk = world.chunk("a").unwrap();
        chunk.is_lost = true;
        chunk.replicas.clear();
        chunk.set_state(&deleting.into(), Deleting);
        assert_eq!(Condition::of(&chunk, &view(&world), 1), expected);
    }
}

#[test]
fn registration_does_not_make_a_lost_disk_healthy() {
    let mut world = world();
    let loss = Command::ReviewDisks(ReviewDisks {
        emptied: vec!["n3".into()],
        ..ReviewDisks::default()
    });
    for command in [loss, process("n3", "1", |_| ())] {
        world.advance(Millis::new(1));
        world.apply(command).unwrap();
        assert_eq!(
            Condition::of(&world.chunk("a").unwrap(), &view(&world), 3),
            Condition::Degraded
        );
    }
}

#[test]
fn state_recognizes_a_time_from_a_lost_future() {
    let mut world = world();
    world.supervise();
    let (before, seen) = (world.now(), world.now().plus(Millis::from_seconds(4)));
    world.advance(INACTIVE_AFTER);
    world.supervise();
    assert_eq!(
        [before, seen, world.now()].map(|time| world.cluster().unwrap().never_had(time)),
        [false, true, false]
    );
    for is_news in [true, false] {
        world
            .apply(Command::UpdateCluster(UpdateCluster::RolledBack { seen }))
            .unwrap();
        assert_eq!(world.cluster().unwrap().was_restored, is_news);
        world
            .apply(Command::UpdateCluster(UpdateCluster::FinishRestoration))
            .unwrap();
    }
}

#[test]
fn late_registration_changes_nothing() {
    let numbered = |number: &str| {
        process("n1", "1", |node| {
            drop(
                node.capabilities
                    .insert("registration".to_owned(), number.to_owned()),
            )
        })
    };
    let mut world = world();
    world.apply(numbered("2")).unwrap();
    let before = world.node("n1");
    world.advance(TASK_TIME);
    for (number, is_late) in [("1", true), ("2", true), ("3", false)] {
        world.apply(numbered(number)).unwrap();
        assert_eq!(world.node("n1") == before, is_late);
    }
}

#[test]
fn assigned_copy_from_an_earlier_version_may_be_a_lost_one() {
    let mut world = world();
    world
        .apply(Command::UpdateCluster(UpdateCluster::FinishRestoration))
        .unwrap();
    for chunk in ["older", "newer"] {
        world.apply(NewFile::new(chunk, [chunk]).on(["n1"])).unwrap();
        world.advance(TASK_TIME);
        world.supervise();
    }
    world
        .apply(Command::RecordInventory(RecordInventory {
            node: "n1".into(),
            held: Vec::new(),
            removed: Vec::new(),
            missing: vec!["older".into(), "newer".into()],
            quarantine: TASK_TIME,
            max_copies: 10,
            is_verified: false,
            vouched: Default::default(),
            order: None,
        }))
        .unwrap();
    assert_eq!(
        ["older", "newer"].map(|id| Condition::of(&world.chunk(id).unwrap(), &view(&world), 1)),
        [Condition::Lost, Condition::Unconfirmed]
    );
}
