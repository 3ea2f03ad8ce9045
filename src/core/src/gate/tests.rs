use super::check;
use crate::command::LocationChange::{Add, Remove};
use crate::command::{
    Author, Command, ComposeFile, DeleteFile, DiscardFiles, Lifetimes, RegisterFile, Source, TrimCopies,
    TrimPlan, UpdateCluster,
};
use crate::effects::Mutation;
use crate::encoding::Version;
use crate::id::{FileId, Stage};
use crate::row::capability::{CHUNKS_HTTP, INCARNATION, VERIFIES};
use crate::row::{CopyState, DataSettings, FileRow, TaskReason};
use crate::testing::{NewFile, TASK_TIME, World, delete_copies, locations, register};
use crate::units::{AppliedIndex, ByteSize, Millis, Timestamp};
use crate::{Context, ReadSet, Rejection, Response};

const HASH: &str = "9f86d081884c7d659a2feaa0c55ad015a3bf4f1b2b0b822cd15d6c15b0f00a08";
const KEEP: Millis = Millis::from_seconds(5);

fn file(id: &str, chunk: &str) -> NewFile {
    NewFile::new(id, [chunk])
        .on(["n1", "n2"])
        .with(|file| file.keep_for = KEEP)
}

/// Returns a state in which the file `f` has this chunk on two nodes.
fn world_with(chunk: &str) -> World {
    let mut world = World::with_nodes(["n1", "n2"]);
    world.supervise();
    let settings = DataSettings {
        gc_grace: KEEP,
        ..DataSettings::default()
    };
    update(&mut world, UpdateCluster::ChangeSettings(settings));
    world.apply(file("f", chunk)).unwrap();
    world.apply(locations(chunk, Add, ["n1", "n2"])).unwrap();
    world.advance(Millis::new(1));
    world
}

fn update(world: &mut World, update: UpdateCluster) {
    world.apply(Command::UpdateCluster(update)).unwrap();
}

fn versions_of(world: &World, file: &str) -> Vec<(FileId, FileRow)> {
    let mut files = world.model().files().clone();
    files.retain(|id, _| id.stage() == Stage::Deleted && id.parts().0 == file);
    files.into_iter().collect()
}

fn delete(file: &str, keep_for: Millis) -> Command {
    Command::DeleteFile(DeleteFile {
        file: file.into(),
        keep_for,
    })
}

fn wait(world: &mut World, seconds: u64) {
    for _ in 0..seconds {
        world.advance(Millis::from_seconds(1));
        world.supervise();
    }
}

#[test]
fn registration_that_changes_only_the_hash_or_the_size_leaves_a_version() {
    let changes: [fn(&mut RegisterFile); 2] = [
        |file| file.hash = "other".into(),
        |file| file.size = ByteSize::new(1),
    ];
    for change in changes {
        for (version, kept) in [(Version(16), 0), (Version::GATE, 1)] {
            let mut world = world_with(HASH);
            world.set_version(version);
            world.apply(file("f", HASH).with(change)).unwrap();
            assert_eq!(versions_of(&world, "f").len(), kept, "version {version}");
        }
    }
}

#[test]
fn registration_that_reuses_the_chunk_id_of_another_file_leaves_a_version() {
    let mut world = world_with(HASH);
    world.apply(file("scratch", "piece")).unwrap();
    world.apply(delete("scratch", Millis::new(0))).unwrap();
    let reuse = file("f", "piece").with(|file| file.chunks[0].hash = "other".into());
    world.apply(reuse).unwrap();
    assert_eq!(versions_of(&world, "f")[0].1.chunks[0].id, HASH.into());
}

#[test]
fn only_a_chunk_that_is_not_named_by_its_content_can_be_overwritten() {
    let overwrite = |chunk| file("f", chunk).with(|file| file.chunks[0].hash = "other".into());
    let refused = world_with(HASH).apply(overwrite(HASH));
    assert!(
        matches!(refused, Err(Rejection::ChunkConflict { .. })),
        "{refused:?}"
    );

    let mut world = world_with("f-0");
    world.apply(overwrite("f-0")).unwrap();
    assert_eq!(versions_of(&world, "f"), []);
}

#[test]
fn twin_that_is_moved_onto_a_file_cannot_make_it_unreadable() {
    for (size, versions) in [(100, 0), (1, 1)] {
        let mut world = world_with(HASH);
        let twin = file("twin", HASH).with(|file| {
            file.author = Author::Limited;
            file.chunks[0].size = ByteSize::new(size);
        });
        world.apply(twin).unwrap();
        let composition = ComposeFile::new(vec![Source::new("twin".into())], "f".into(), KEEP);
        world.apply(Command::ComposeFile(composition)).unwrap();
        let kept = versions_of(&world, "f");
        assert_eq!(kept.len(), versions);
        let original = kept.into_iter().map(|(_, row)| row).next().or(world.file("f"));
        let provenance = original.unwrap().provenance;
        assert!(!provenance.is_unproven && provenance.sizes.is_empty());
    }
}

/// Files without an owner count as uploaded, because those from before data version 17 have no mark.
#[test]
fn owner_that_claims_an_uploaded_file_does_not_shorten_its_history() {
    let mut world = world_with(HASH);
    let claim = file("f", HASH).with(|file| file.owner = Some("n1".into()));
    world.apply(claim).unwrap();
    let claimed = world.file("f").unwrap();
    assert!(claimed.owner.is_some() && claimed.is_uploaded());
}

#[test]
fn command_that_forgets_to_ask_is_rejected() {
    let mut world = world_with(HASH);
    world.apply(file("f", "second")).unwrap();
    world.apply(locations("second", Add, ["n1"])).unwrap();
    let (version, row) = versions_of(&world, "f").remove(0);
    let view = world.model().view(&ReadSet {
        file_chunks: vec![("f".into(), 1), (version.clone(), 1)],
        cluster: true,
        ..ReadSet::default()
    });
    let context = Context {
        index: AppliedIndex::new(1),
        now: world.now(),
        version: Version::GATE,
    };
    world.apply(trim(HASH)).unwrap();
    let deletion = world.task("n1", HASH).unwrap();
    let purge = Command::DiscardFiles(DiscardFiles {
        files: Vec::new(),
        lifetimes: None,
    });
    for mutation in [
        Mutation::DeleteFile("f".into()),
        Mutation::PutFile("f".into(), row.clone()),
        Mutation::DeleteFile(version.clone()),
        Mutation::PutFile(version.clone(), row.purged()),
        Mutation::PutTask("n1".into(), HASH.into(), deletion),
    ] {
        for command in [register("n1"), delete("f", KEEP)] {
            let checked = check(&command, std::slice::from_ref(&mutation), &view, &context);
            assert!(
                matches!(checked, Err(Rejection::Protected { .. })),
                "{mutation:?}"
            );
        }
    }
    check(&purge, &[Mutation::DeleteFile(version)], &view, &context).unwrap();
}

fn trim(chunk: &str) -> Command {
    Command::TrimCopies(TrimCopies {
        copies: vec![TrimPlan {
            chunk: chunk.into(),
            node: "n1".into(),
            reason: TaskReason::Surplus,
        }],
        wanted: 1,
        not_after: Timestamp::from_millis(u64::MAX),
        time: TASK_TIME,
    })
}

#[test]
fn surplus_copy_stays_until_the_hold_ends() {
    let mut world = world_with(HASH);
    update(&mut world, UpdateCluster::Hold);
    assert_eq!(
        world.apply(trim(HASH)),
        Ok(Response::CopiesTrimmed { trimmed: 0 })
    );
    let until = world.now();
    update(&mut world, UpdateCluster::KeepUnknown { until });
    assert_eq!(
        world.apply(trim(HASH)),
        Ok(Response::CopiesTrimmed { trimmed: 1 })
    );
}

/// The version that expires last was deleted before the backup, but another file had the chunk at that time.
#[test]
fn garbage_waits_for_a_backup_without_any_of_its_files() {
    let mut world = world_with(HASH);
    world.apply(file("g", HASH)).unwrap();
    world.apply(delete("f", KEEP)).unwrap();
    wait(&mut world, 10);
    let backed_up = |world: &mut World| {
        let now = world.now();
        update(world, UpdateCluster::BackedUp(Some(now)));
    };
    backed_up(&mut world);
    world.apply(delete("g", Millis::new(0))).unwrap();
    wait(&mut world, 10);
    let expiry = DiscardFiles {
        files: vec![versions_of(&world, "f").remove(0).0],
        lifetimes: Some(Lifetimes {
            deleted: KEEP,
            upload: KEEP,
        }),
    };
    world.apply(Command::DiscardFiles(expiry)).unwrap();
    assert!(!world.chunk(HASH).unwrap().is_referenced());
    wait(&mut world, 1);
    let collect = |world: &mut World| {
        world
            .apply(delete_copies(&[HASH], world.now().minus(KEEP)))
            .unwrap();
        world.task("n1", HASH).is_some()
    };
    assert!(!collect(&mut world));
    backed_up(&mut world);
    assert!(collect(&mut world));
}

#[test]
fn removal_in_the_name_of_a_store_only_asks_for_its_inventory() {
    let mut world = world_with(HASH);
    let Command::RegisterNode(mut store) = register("store") else {
        unreachable!()
    };
    store.capabilities = [CHUNKS_HTTP, VERIFIES, INCARNATION]
        .map(|name| (name.to_owned(), "1".to_owned()))
        .into();
    world.apply(Command::RegisterNode(store)).unwrap();
    world.apply(locations(HASH, Add, ["store"])).unwrap();
    world.apply(locations(HASH, Remove, ["n1", "store"])).unwrap();
    assert_eq!(world.replicas(HASH), ["n2", "store"]);
    let state = world.chunk(HASH).unwrap().state_on(&"store".into());
    assert_eq!(state, Some(CopyState::Stored));
    assert!(world.node("store").disk.needs_inventory);
}
