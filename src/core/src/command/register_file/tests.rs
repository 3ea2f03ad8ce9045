use crate::command::{Command, LocationChange, RegisterFile, Repeat};
use crate::id::{ChunkId, ContentHash, NodeId, RequestId};
use crate::rejection::Rejection;
use crate::response::Response;
use crate::row::CopyState;
use crate::testing::{
    NewFile, World, delete, locations, mark_inactive, register, release, set_state, unregister,
};
use crate::units::{ByteSize, Millis};

fn placed(response: Response) -> Vec<Vec<String>> {
    let Response::FileRegistered { placements, .. } = response else {
        panic!("{response:?}");
    };
    let text = |nodes: Vec<NodeId>| nodes.into_iter().map(String::from).collect();
    placements
        .into_iter()
        .map(|placement| text(placement.nodes))
        .collect()
}

/// Registers a file whose chunk id has different content.
fn other_content(file: &str, chunk: &str) -> NewFile {
    NewFile::new(file, [chunk])
        .on(["n1", "n2", "n3"])
        .with(|file| file.chunks[0].hash = ContentHash::from("other"))
}

#[test]
fn new_file_gets_its_placements_and_is_visible_at_once() {
    let mut world = World::with_nodes(["n1", "n2", "n3"]);
    let response = world
        .apply(NewFile::new("f", ["a", "b"]).on(["n2", "n1", "n3"]))
        .unwrap();
    assert_eq!(placed(response), [["n2", "n1", "n3"], ["n2", "n1", "n3"]]);
    assert_eq!(world.replicas("b"), ["n2", "n1", "n3"]);
    assert_eq!(world.chunk("b").unwrap().index, 1);
    assert_eq!(world.file("f").unwrap().created_at, world.now());
    assert_eq!(world.model().totals().chunks, 2);
}

#[test]
fn nodes_that_are_no_longer_active_are_skipped() {
    let mut world = World::with_nodes(["silent", "draining", "gone", "n1", "n2"]);
    world.apply(mark_inactive(["silent"])).unwrap();
    world.apply(set_state("draining", crate::testing::DRAIN)).unwrap();
    world.apply(unregister("gone")).unwrap();
    let file = NewFile::new("f", ["a"]).on(["silent", "draining", "gone", "never", "n1", "n2"]);
    assert_eq!(placed(world.apply(file).unwrap()), [["n1", "n2"]]);
}

#[test]
fn chunk_gets_only_the_target_number_of_distinct_nodes() {
    let mut world = World::with_nodes(["n1", "n2", "n3", "n4"]);
    let file = NewFile::new("f", ["a"])
        .on(["n1", "n1", "n2", "n3", "n4"])
        .with(|file| file.chunks[0].targets.insert(0, 99));
    assert_eq!(placed(world.apply(file).unwrap()), [["n1", "n2", "n3"]]);
}

#[test]
fn file_is_rejected_if_a_chunk_has_no_node() {
    let mut world = World::with_nodes(["n1"]);
    let no_room = world.apply(NewFile::new("f", ["a"])).unwrap_err();
    assert_eq!(
        no_room,
        Rejection::NoRoom {
            chunk: "a".into(),
            size: ByteSize::new(100)
        }
    );
    let stale = world.apply(NewFile::new("f", ["a"]).on(["never"])).unwrap_err();
    assert_eq!(stale, Rejection::PlacementStale { chunk: "a".into() });
    assert_eq!(world.file("f"), None);
}

#[test]
fn known_chunk_on_silent_nodes_needs_an_active_node() {
    let mut world = World::with_nodes(["n1", "n2"]);
    world.apply(NewFile::new("f", ["a"]).on(["n1"])).unwrap();
    world.apply(mark_inactive(["n1"])).unwrap();
    let refused = world.apply(NewFile::new("g", ["a"])).unwrap_err();
    assert!(matches!(refused, Rejection::NoRoom { .. }), "{refused:?}");
    let placed = placed(world.apply(NewFile::new("g", ["a"]).on(["n2"])).unwrap());
    assert_eq!(placed, [["n2"]], "clients get no silent nodes");
    assert_eq!(
        world.replicas("a"),
        ["n1", "n2"],
        "the silent node may return with its copy"
    );
}

#[test]
fn at_the_limit_a_new_replica_replaces_one_on_an_unregistered_node() {
    let mut world = World::with_nodes(["n1", "n2", "n3"]);
    let two = |id, nodes| NewFile::new(id, ["a"]).on(nodes).with(|file| file.max_copies = 2);
    world.apply(two("f", ["n1", "n2"])).unwrap();
    world.apply(unregister("n1")).unwrap();
    world.apply(two("g", ["n3", "n3"])).unwrap();
    assert_eq!(world.replicas("a"), ["n2", "n3"]);

    world.apply(mark_inactive(["n2"])).unwrap();
    world.apply(crate::testing::register("n1")).unwrap();
    world.apply(two("h", ["n1", "n1"])).unwrap();
    assert_eq!(world.replicas("a"), ["n2", "n3"], "n3 is available");
    world.apply(mark_inactive(["n3"])).unwrap();
    world.apply(two("i", ["n1", "n1"])).unwrap();
    assert_eq!(
        world.replicas("a"),
        ["n2", "n3", "n1"],
        "no other node is available"
    );
}

#[test]
fn registering_the_same_file_again_returns_its_placements() {
    let mut world = World::with_nodes(["n1", "n2", "n3", "n4"]);
    world
        .apply(NewFile::new("f", ["a"]).on(["n1", "n2", "n3"]))
        .unwrap();
    let registered_at = world.now();
    world.advance(Millis::new(5));
    let again = NewFile::new("f", ["a"])
        .on(["n4"])
        .with(|file| file.name = "new name".to_owned());
    assert_eq!(placed(world.apply(again).unwrap()), [["n1", "n2", "n3"]]);
    let file = world.file("f").unwrap();
    assert_eq!((file.name.as_str(), file.created_at), ("new name", registered_at));

    world.apply(mark_inactive(["n2"])).unwrap();
    let again = world.apply(NewFile::new("f", ["a"])).unwrap();
    assert_eq!(placed(again), [["n1", "n3"]]);
}

#[test]
fn registering_the_same_file_again_replaces_nodes_that_are_all_gone() {
    let mut world = World::with_nodes(["n1", "n2", "n3"]);
    world.apply(NewFile::new("f", ["a"]).on(["n1", "n2"])).unwrap();
    let first = world.file("f").unwrap().created_at;
    world.advance(Millis::new(5));
    for node in ["n1", "n2"] {
        world.apply(unregister(node)).unwrap();
    }
    let nowhere = world.apply(NewFile::new("f", ["a"]).on(["n1"])).unwrap();
    assert_eq!(placed(nowhere), [[""; 0]]);
    let again = world.apply(NewFile::new("f", ["a"]).on(["n3"])).unwrap();
    assert_eq!(placed(again), [["n3"]]);
    assert_eq!(world.file("f").unwrap().created_at, first);
}

#[test]
fn replacing_a_file_releases_chunks_that_only_the_old_version_referenced() {
    let mut world = World::with_nodes(["n1"]);
    world
        .apply(NewFile::new("f", ["a", "b", "c"]).on(["n1"]))
        .unwrap();
    world.advance(Millis::new(7));
    world.apply(NewFile::new("f", ["c", "d"]).on(["n1"])).unwrap();
    let old = world.chunk("a").unwrap();
    assert_eq!(
        (old.home, old.unreferenced_since),
        (None, Some(world.now())),
        "no node has confirmed it"
    );
    assert_eq!(
        world.chunk("c").unwrap().index,
        0,
        "its index in its home changed"
    );
    assert_eq!(world.file("f").unwrap().created_at, world.now());
    assert_eq!(world.model().totals().unreferenced_chunks, 2);
}

#[test]
fn changed_chunk_indexes_are_changed_content() {
    let mut world = World::with_nodes(["n1"]);
    let file = || NewFile::new("f", ["a"]).on(["n1"]);
    world.apply(file()).unwrap();
    world.apply(file().with(|file| file.chunks[0].index = 4)).unwrap();
    assert_eq!(world.file("f").unwrap().chunks[0].index, 4);
    assert_eq!(world.chunk("a").unwrap().index, 4);
}

#[test]
fn shared_chunk_keeps_its_home_and_counts_its_sharers() {
    let mut world = World::with_nodes(["n1"]);
    for file in ["f", "g", "h"] {
        world.apply(NewFile::new(file, ["a"]).on(["n1"])).unwrap();
    }
    assert_eq!(world.holders("a"), (Some("f".to_owned()), 2));
    world.apply(NewFile::new("g", ["b", "a"]).on(["n1"])).unwrap();
    assert_eq!(
        world.holders("a"),
        (Some("f".to_owned()), 2),
        "registering the file again does not count it twice"
    );
    world.apply(delete("f")).unwrap();
    assert_eq!(world.holders("a"), (Some("g".to_owned()), 1));
    assert_eq!(
        world.chunk("a").unwrap().index,
        1,
        "the index is that in the new home"
    );
}

#[test]
fn chunk_id_with_different_content_conflicts_while_another_file_references_it() {
    let mut world = World::with_nodes(["n1", "n2", "n3"]);
    world.apply(NewFile::new("f", ["a"]).on(["n1"])).unwrap();
    let conflict = world.apply(other_content("g", "a")).unwrap_err();
    assert_eq!(
        conflict.to_string(),
        "chunk a already exists with hash a, not other; a chunk id must always refer to the same content"
    );
    world.apply(NewFile::new("g", ["a"]).on(["n1"])).unwrap();
    world.apply(other_content("f", "a")).unwrap_err();
    world.apply(delete("g")).unwrap();
    world.apply(locations("a", LocationChange::Add, ["n1"])).unwrap();

    world.apply(other_content("f", "a")).unwrap();
    let replaced = world.chunk("a").unwrap();
    assert_eq!(replaced.hash, ContentHash::from("other"));
    let stored = |state| state == CopyState::Stored;
    assert!(
        !replaced.replicas.iter().any(|replica| stored(replica.state)),
        "all stored copies had the old content"
    );
}

/// Returns a state in which `f` has the chunk `a`, stored on `n1`, `n2` and `n3`, and all nodes are active.
fn with_stored_file<const N: usize>(nodes: [&str; N]) -> World {
    let mut world = World::with_nodes(nodes);
    world
        .apply(NewFile::new("f", ["a"]).on(["n1", "n2", "n3"]))
        .unwrap();
    world
        .apply(locations("a", LocationChange::Add, ["n1", "n2", "n3"]))
        .unwrap();
    world.advance(Millis::new(1));
    world
}

fn new_content<const N: usize>(nodes: [&str; N]) -> NewFile {
    NewFile::new("f", ["a"])
        .on(nodes)
        .with(|file| file.chunks[0].hash = ContentHash::from("other"))
}

/// Returns the states of the copies of the previous content of `a`.
fn previous_copies(world: &World) -> Vec<(String, CopyState)> {
    let previous = world.chunk(ChunkId::from("a").previous().as_str());
    let copies = previous.into_iter().flat_map(|chunk| chunk.replicas);
    copies
        .map(|replica| (replica.node.into(), replica.state))
        .collect()
}

fn chunks_left(world: &mut World, id: RequestId) -> u64 {
    match world.apply(release(id, Some("f"))).unwrap() {
        Response::ChunksReleased { left } => left,
        other => panic!("{other:?}"),
    }
}

#[test]
fn old_content_of_a_chunk_is_kept_on_other_nodes_until_the_new_one_is_stored() {
    let mut world = with_stored_file(["n1", "n2", "n3", "n4", "n5", "n6"]);
    let placements = placed(world.apply(new_content(["n1", "n4", "n2", "n5", "n6"])).unwrap());
    let replaced = world.last_id();
    assert_eq!(placements, [["n4", "n5", "n6"]]);
    let stored = ["n1", "n2", "n3"].map(|node| (node.to_owned(), CopyState::Stored));
    assert_eq!(previous_copies(&world), stored);
    assert_eq!(
        chunks_left(&mut world, replaced),
        1,
        "the new content is not uploaded"
    );
    world.apply(locations("a", LocationChange::Add, ["n4"])).unwrap();
    assert_eq!(chunks_left(&mut world, replaced), 0);
    assert_eq!(previous_copies(&world), stored, "the grace period begins");
    let previous = world.chunk(ChunkId::from("a").previous().as_str()).unwrap();
    assert_eq!(previous.unreferenced_since, Some(world.now()));
}

#[test]
fn registering_the_old_content_again_restores_it() {
    let mut world = with_stored_file(["n1", "n2", "n3", "n4"]);
    world.apply(new_content(["n4", "n1"])).unwrap();
    let placements = placed(world.apply(NewFile::new("f", ["a"]).on(["n4"])).unwrap());
    let restored = world.last_id();
    assert_eq!(placements, [["n1", "n2", "n3"]]);
    assert_eq!(world.chunk("a").unwrap().hash, ContentHash::from("a"));
    let copies = world.chunk("a").unwrap().replicas;
    assert!(copies.iter().all(|replica| replica.state == CopyState::Stored));
    assert_eq!(
        world.apply(release(restored, Some("f"))),
        Err(Rejection::ReleaseFinished)
    );
}

#[test]
fn one_copy_of_the_old_content_is_not_overwritten_if_there_are_other_nodes() {
    let mut world = with_stored_file(["n1", "n2", "n3"]);
    let placements = placed(world.apply(new_content(["n1", "n2", "n3"])).unwrap());
    assert_eq!(placements, [["n1", "n2"]]);
    let mut alone = World::with_nodes(["n1"]);
    alone.apply(NewFile::new("f", ["a"]).on(["n1"])).unwrap();
    alone.apply(locations("a", LocationChange::Add, ["n1"])).unwrap();
    assert_eq!(placed(alone.apply(new_content(["n1"])).unwrap()), [["n1"]]);
}

#[test]
fn copy_of_the_old_content_that_is_spared_is_not_in_doubt() {
    let mut world = with_stored_file(["n1", "n2", "n3"]);
    world.advance(Millis::new(1));
    world.apply(register("n3")).unwrap();
    assert_eq!(
        placed(world.apply(new_content(["n1", "n2", "n3"])).unwrap()),
        [["n1", "n3"]]
    );
}

#[test]
fn late_confirmation_of_the_old_content_does_not_count_as_the_new_one() {
    let mut world = World::with_nodes(["n1", "n2", "n3"]);
    world
        .apply(NewFile::new("f", ["a"]).on(["n1", "n2", "n3"]))
        .unwrap();
    world.apply(new_content(["n1", "n2", "n3"])).unwrap();
    world
        .apply(locations("a", LocationChange::Add, ["n1", "n2", "n3"]))
        .unwrap();
    let current = world.chunk("a").unwrap().replicas;
    assert!(
        current.iter().all(|replica| replica.state == CopyState::Assigned),
        "{current:?}"
    );
    let stored = ["n1", "n2", "n3"].map(|node| (node.to_owned(), CopyState::Stored));
    assert_eq!(previous_copies(&world), stored);
}

#[test]
fn node_that_confirmed_the_old_content_confirms_the_new_one_next() {
    let mut world = with_stored_file(["n1", "n2", "n3"]);
    world.apply(new_content(["n1", "n2", "n3"])).unwrap();
    world.apply(locations("a", LocationChange::Add, ["n1"])).unwrap();
    let state = |world: &World| world.chunk("a").unwrap().copy_on(&"n1".into()).unwrap().state;
    assert_eq!(state(&world), CopyState::Stored);
    assert_eq!(
        previous_copies(&world).len(),
        2,
        "the new copy has replaced the old one"
    );
    world.apply(crate::testing::register("n2")).unwrap();
    world.apply(locations("a", LocationChange::Add, ["n2"])).unwrap();
    assert_eq!(
        previous_copies(&world).len(),
        2,
        "after a restart it may have reported the old one again"
    );
}

#[test]
fn hashes_in_capitals_are_the_same_content() {
    let mut world = with_stored_file(["n1", "n2", "n3"]);
    let capitals = NewFile::new("f", ["a"])
        .on(["n1"])
        .with(|file| file.chunks[0].hash = ContentHash::from("A"));
    world.apply(capitals).unwrap();
    assert_eq!(world.replicas("a"), ["n1", "n2", "n3"]);
    assert_eq!(previous_copies(&world), []);
}

#[test]
fn owner_of_a_lost_file_gets_nodes_to_upload_it_again() {
    let mut world = with_stored_file(["n1", "n2", "n3", "n4"]);
    world.apply(mark_inactive(["n1", "n2", "n3"])).unwrap();
    let again = NewFile::new("f", ["a"])
        .on(["n4"])
        .with(|file| file.max_copies = 3);
    assert_eq!(placed(world.apply(again).unwrap()), [["n4"]]);
}

#[test]
fn unreferenced_chunk_can_be_referenced_again() {
    let mut world = World::with_nodes(["n1", "n2"]);
    world.apply(NewFile::new("f", ["a"]).on(["n1"])).unwrap();
    world.apply(locations("a", LocationChange::Add, ["n1"])).unwrap();
    world.apply(delete("f")).unwrap();
    world
        .apply(NewFile::new("g", ["a"]).on(["n2"]).with(|file| file.wanted = 1))
        .unwrap();
    let chunk = world.chunk("a").unwrap();
    assert_eq!((chunk.home, chunk.unreferenced_since), (Some("g".into()), None));
    assert_eq!(world.replicas("a"), ["n1"], "the existing copy is enough");
}

#[test]
fn duplicate_chunk_or_index_is_rejected() {
    let mut world = World::with_nodes(["n1"]);
    let duplicate = Rejection::DuplicateChunk { chunk: "a".into() };
    let twice = NewFile::new("f", ["a", "b", "a"]).on(["n1"]);
    assert_eq!(world.apply(twice), Err(duplicate.clone()));
    let same_index = NewFile::new("f", ["b", "a"])
        .on(["n1"])
        .with(|file| file.chunks[1].index = 0);
    assert_eq!(world.apply(same_index), Err(duplicate));
}

#[test]
fn file_contains_a_chunk_several_times() {
    let mut world = World::with_nodes(["n1"]);
    let repeat = |chunk, index| Repeat { chunk, index };
    let zeros = |id: &str, repeats: Vec<Repeat>| {
        let file = NewFile::new(id, ["zero", "end"]).on(["n1"]);
        file.with(|file| {
            file.chunks[1].index = 3;
            file.repeats = repeats.clone();
        })
    };
    let repeats = vec![repeat(0, 1), repeat(0, 2), repeat(1, 4)];
    let response = world.apply(zeros("f", repeats.clone())).unwrap();
    assert_eq!(placed(response), [["n1"], ["n1"]]);
    let listed = |world: &World, id| -> Vec<(String, u32)> {
        let file = world.file(id).unwrap();
        let chunks = file.chunks.iter();
        chunks.map(|chunk| (chunk.id.to_string(), chunk.index)).collect()
    };
    let expected = [("zero", 0), ("zero", 1), ("zero", 2), ("end", 3), ("end", 4)];
    assert_eq!(
        listed(&world, "f"),
        expected.map(|(id, index)| (id.to_owned(), index))
    );
    assert_eq!(world.chunk("zero").unwrap().index, 0);
    world.apply(zeros("g", repeats)).unwrap();
    assert_eq!(world.holders("zero"), (Some("f".to_owned()), 1));
    world.apply(delete("f")).unwrap();
    assert_eq!(world.holders("zero"), (Some("g".to_owned()), 0));
    world.apply(delete("g")).unwrap();
    assert!(!world.chunk("zero").unwrap().is_referenced());

    for invalid in [repeat(1, 3), repeat(1, 0)] {
        let refused = world.apply(zeros("h", vec![invalid]));
        assert_eq!(refused, Err(Rejection::DuplicateChunk { chunk: "end".into() }));
    }
}

#[test]
fn same_hash_with_another_size_is_the_same_chunk() {
    let mut world = World::with_nodes(["n1"]);
    world.apply(NewFile::new("f", ["a"]).on(["n1"])).unwrap();
    let with_size = |size| {
        NewFile::new("g", ["a"])
            .on(["n1"])
            .with(|file| file.chunks[0].size = ByteSize::new(size))
    };
    world.apply(with_size(7)).unwrap();
    assert_eq!(world.holders("a"), (Some("f".to_owned()), 1));
    assert_eq!(world.chunk("a").unwrap().size, ByteSize::new(100));
    let other = NewFile::new("h", ["a"])
        .on(["n1"])
        .with(|file| file.chunks[0].hash = "other".into());
    assert!(matches!(world.apply(other), Err(Rejection::ChunkConflict { .. })));
}

#[test]
fn file_without_chunks_needs_no_node() {
    let mut world = World::with_nodes([]);
    let response = world.apply(NewFile::new::<&str>("f", [])).unwrap();
    assert_eq!(placed(response), Vec::<Vec<String>>::new());
    assert!(world.file("f").is_some());
}

#[test]
fn file_is_only_replaced_if_it_is_the_expected_version() {
    let mut world = World::with_nodes(["n1"]);
    let version = |hash: &str, replaces: Option<&str>| {
        let Command::RegisterFile(command) = NewFile::new("f", ["a"]).on(["n1"]).into() else {
            panic!("not a registration");
        };
        Command::RegisterFile(RegisterFile {
            hash: hash.into(),
            replaces: replaces.map(Into::into),
            ..command
        })
    };
    let refused = |hash: Option<&str>| {
        Err(Rejection::FileChanged {
            file: "f".into(),
            hash: hash.map(Into::into),
        })
    };
    assert_eq!(world.apply(version("1", Some("0"))), refused(None));
    assert!(world.apply(version("1", Some(""))).is_ok());
    assert_eq!(world.apply(version("2", Some(""))), refused(Some("1")));
    assert!(world.apply(version("2", Some("1"))).is_ok());
    assert!(
        world.apply(version("2", Some("1"))).is_ok(),
        "a repeated request succeeds"
    );
    assert_eq!(world.apply(version("3", Some("1"))), refused(Some("2")));
    assert!(world.apply(version("3", None)).is_ok());
}
