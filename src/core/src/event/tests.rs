//! Tests of the changes that commands cause.

use super::{Change, ChangeKind, ChunkChanged, FileChanged, FileContent, NodeChanged, TaskChanged};
use crate::command::{LocationChange, NodeStateChange};
use crate::id::NodeId;
use crate::row::{ChunkCopy, CopyState, Form, NodeStats, NodeStatus, TaskKind, TaskReason};
use crate::testing::{
    NewFile, TASK_TIME, World, assign, beats, delete, locations, mark_inactive, register, release, set_state,
    unregister,
};
use crate::units::{ByteSize, Millis};

fn node(id: &str, change: NodeChanged) -> Change {
    Change::Node(id.into(), change)
}

fn file(id: &str, change: FileChanged) -> Change {
    Change::File(id.into(), change)
}

fn chunk(id: &str, change: ChunkChanged) -> Change {
    Change::Chunk(id.into(), change)
}

fn replicas<const N: usize>(replicas: [(&str, CopyState); N]) -> Box<[ChunkCopy]> {
    let replica = |(node, state): (&str, CopyState)| ChunkCopy {
        node: NodeId::from(node),
        state,
        form: Form::Whole,
        further: Default::default(),
    };
    replicas.map(replica).into()
}

fn content(name: &str, chunks: usize) -> FileContent {
    FileContent {
        name: name.to_owned(),
        size: ByteSize::new(1_000),
        chunks,
    }
}

#[test]
fn node_changes_are_recorded_for_its_status_but_not_for_heartbeats() {
    use NodeStatus::{Active, Draining, Inactive};

    let mut world = World::with_nodes(["n1"]);
    let status = |from, to| [node("n1", NodeChanged::Status { from, to })];
    assert_eq!(
        world.changes(),
        [node("n1", NodeChanged::Registered { status: Active })]
    );
    world.apply(register("n1")).unwrap();
    assert_eq!(world.changes(), [], "the registration is the same");
    world.apply(mark_inactive(["n1"])).unwrap();
    assert_eq!(world.changes(), status(Active, Inactive));
    world
        .apply(beats([("n1", Millis::new(0), NodeStats::default())]))
        .unwrap();
    assert_eq!(world.changes(), status(Inactive, Active));
    world
        .apply(beats([("n1", Millis::new(0), NodeStats::default())]))
        .unwrap();
    assert_eq!(world.changes(), [], "a heartbeat is no change");
    world.apply(set_state("n1", crate::testing::DRAIN)).unwrap();
    assert_eq!(world.changes(), status(Active, Draining));
    world.apply(set_state("n1", NodeStateChange::Activate)).unwrap();
    assert_eq!(world.changes(), status(Draining, Active));
    world.apply(unregister("n1")).unwrap();
    let reason = "sold".to_owned();
    assert_eq!(
        world.changes(),
        [node("n1", NodeChanged::Unregistered { reason })]
    );
    world.apply(register("n1")).unwrap();
    assert_eq!(
        world.changes(),
        [node("n1", NodeChanged::Registered { status: Active })]
    );
}

#[test]
fn other_changes_of_a_node_are_updates() {
    let mut world = World::with_nodes(["n1"]);
    let crate::Command::RegisterNode(mut moved) = register("n1") else {
        unreachable!("register() builds this command");
    };
    moved.addresses = vec!["elsewhere:9000".to_owned()];
    world.apply(crate::Command::RegisterNode(moved)).unwrap();
    assert_eq!(world.changes(), [node("n1", NodeChanged::Updated)]);
    world.apply(mark_inactive(["n1"])).unwrap();
    // A silent node stays inactive when its drain begins.
    world.apply(set_state("n1", crate::testing::DRAIN)).unwrap();
    assert_eq!(world.changes(), [node("n1", NodeChanged::Updated)]);
}

#[test]
fn changes_cover_the_whole_life_of_a_file_and_its_chunks() {
    use CopyState::{Assigned, Stored};

    let mut world = World::with_nodes(["n1", "n2"]);
    world
        .apply(NewFile::new("f", ["a", "b"]).on(["n1", "n2"]))
        .unwrap();
    let created = |id| {
        let created = ChunkChanged::Created {
            file: Some("f".into()),
            size: ByteSize::new(100),
            replicas: replicas([("n1", Assigned), ("n2", Assigned)]),
        };
        chunk(id, created)
    };
    assert_eq!(
        world.changes(),
        [
            file("f", FileChanged::Registered(content("f.bin", 2))),
            created("a"),
            created("b")
        ]
    );
    world.apply(locations("a", LocationChange::Add, ["n2"])).unwrap();
    let now = replicas([("n1", Assigned), ("n2", Stored)]);
    assert_eq!(
        world.changes(),
        [chunk("a", ChunkChanged::Replicas { replicas: now })]
    );
    world.apply(locations("a", LocationChange::Add, ["n2"])).unwrap();
    assert_eq!(world.changes(), [], "the copy was already stored");
    let named = |name: &str| {
        NewFile::new("f", ["a", "b"])
            .on(["n1", "n2"])
            .with(|file| name.clone_into(&mut file.name))
    };
    world.apply(named("new")).unwrap();
    let name = "new".to_owned();
    assert_eq!(world.changes(), [file("f", FileChanged::Updated { name })]);
    world.apply(named("new")).unwrap();
    assert_eq!(world.changes(), [], "the file is unchanged");
    world
        .apply(
            NewFile::new("f", ["b"])
                .on(["n1", "n2"])
                .with(|file| file.hash = "other".into()),
        )
        .unwrap();
    assert_eq!(
        world.changes(),
        [file("f", FileChanged::Replaced(content("f.bin", 1)))],
        "the new version is not stored yet"
    );
    let replaced = world.last_id();
    world.apply(locations("b", LocationChange::Add, ["n1"])).unwrap();
    world.apply(release(replaced, Some("f"))).unwrap();
    assert_eq!(world.changes(), [chunk("a", ChunkChanged::Released)]);
    world.apply(NewFile::new("g", ["a"]).on(["n1", "n2"])).unwrap();
    assert_eq!(
        world.changes(),
        [
            file("g", FileChanged::Registered(content("g.bin", 1))),
            chunk("a", ChunkChanged::Held { file: "g".into() })
        ]
    );
    world.apply(delete("g")).unwrap();
    assert_eq!(
        world.changes(),
        [
            file("g", FileChanged::Deleted),
            chunk("a", ChunkChanged::Released)
        ]
    );
    for node in ["n1", "n2"] {
        world
            .apply(locations("a", LocationChange::Remove, [node]))
            .unwrap();
    }
    assert_eq!(world.changes(), [chunk("a", ChunkChanged::Deleted)]);
    world.apply(delete("g")).unwrap_err();
    assert_eq!(world.changes(), [], "a rejected command changes nothing");
}

#[test]
fn task_changes_are_recorded_when_it_is_created_and_when_it_ends() {
    use CopyState::{Fetching, Stored};

    let mut world = World::with_nodes(["n1", "n2"]);
    world.apply(NewFile::new("f", ["a"]).on(["n1"])).unwrap();
    world.apply(locations("a", LocationChange::Add, ["n1"])).unwrap();
    world.apply(assign("a", "n2")).unwrap();
    let task = world.task("n2", "a").unwrap();
    let task_change = |change| Change::Task("n2".into(), "a".into(), change);
    let (id, kind) = (task.id, TaskKind::Replicate);
    assert_eq!(
        world.changes(),
        [
            chunk(
                "a",
                ChunkChanged::Replicas {
                    replicas: replicas([("n1", Stored), ("n2", Fetching)])
                }
            ),
            task_change(TaskChanged::Made {
                id,
                kind,
                reason: TaskReason::UnderTarget,
                deadline: world.now().plus(TASK_TIME),
            })
        ]
    );
    world.apply(locations("a", LocationChange::Add, ["n2"])).unwrap();
    let replicas = replicas([("n1", Stored), ("n2", Stored)]);
    assert_eq!(
        world.changes(),
        [
            chunk("a", ChunkChanged::Replicas { replicas }),
            task_change(TaskChanged::Ended { id, kind })
        ]
    );
}

#[test]
fn change_kinds_are_in_the_order_of_a_group() {
    assert!(ChangeKind::ALL.is_sorted());
    let words = ChangeKind::ALL.map(ChangeKind::as_str);
    assert_eq!(words, ["cluster", "node", "file", "chunk", "task"]);
}
