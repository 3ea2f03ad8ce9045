use super::EncryptInPlace;
use crate::command::{
    ApplyPolicies, BeginUpload, ChangePolicy, Command, ComposeFile, LocationChange, Source,
};
use crate::id::{FileId, Stage};
use crate::row::{FileRow, Metadata};
use crate::testing::{NewFile, World, locations};
use crate::units::{ByteSize, Millis};
use crate::{Rejection, Response};

const SEAL: &str = "enc1-k0123456789abcdef-00";
const KEEP: Millis = Millis::from_seconds(1_000);

fn chunk_id(content: &str) -> String {
    blake3::hash(content.as_bytes()).to_string()
}

fn store(world: &mut World, content: &str) {
    let report = locations(&chunk_id(content), LocationChange::Add, ["n1"]);
    world.apply(report).unwrap();
}

/// Uploads 100 plain bytes to the file `d/f`.
fn put(world: &mut World, content: &str) {
    world.advance(Millis::new(1));
    let upload = FileId::from("d/f").staged(Stage::Upload, "0");
    let file = NewFile::new(upload.as_str(), [chunk_id(content)]).with(|file| file.size = ByteSize::new(100));
    world.apply(beginning(file, None)).unwrap();
    store(world, content);
    commit(world, upload, "d/f".into());
}

fn beginning(file: NewFile, metadata: Option<Metadata>) -> Command {
    let Command::RegisterFile(registration) = file.on(["n1"]).into() else {
        unreachable!()
    };
    Command::BeginUpload(BeginUpload {
        registration,
        attributes: None,
        avoid: Vec::new(),
        copies: 1,
        metadata: metadata.map(Box::new),
    })
}

fn commit(world: &mut World, upload: FileId, target: FileId) {
    let composition = ComposeFile {
        removes_sources: true,
        copies: 1,
        ..ComposeFile::new(vec![Source::new(upload)], target, KEEP)
    };
    world.apply(Command::ComposeFile(composition)).unwrap();
}

/// Begins an upload of encrypted content.
fn begin(world: &mut World, upload: &FileId, content: &str, size: u64) -> Result<Response, Rejection> {
    let file = NewFile::new(upload.as_str(), [chunk_id(content)]).with(|file| {
        file.size = ByteSize::new(size);
        file.hash = SEAL.into();
        file.chunks[0].size = ByteSize::new(size + 16);
    });
    let metadata = Metadata {
        values: [(Metadata::DIGESTS.to_owned(), "sealed".to_owned())].into(),
        ..Metadata::default()
    };
    world.apply(beginning(file, Some(metadata)))
}

/// Stores a part, and returns the command that gives it to the target as that is now.
fn prepare(world: &mut World, target: &FileId, content: &str, size: u64) -> Command {
    world.advance(Millis::new(1));
    let (upload, part) = (target.public().in_place_upload("1"), target.public().part("p"));
    begin(world, &upload, content, size).unwrap();
    store(world, content);
    commit(world, upload, part.clone());
    let row = world.file(target.as_str()).unwrap();
    Command::EncryptInPlace(EncryptInPlace {
        target: target.clone(),
        content_id: row.content_id(),
        digests: row.digests().to_owned(),
        hash: row.hash,
        part,
    })
}

fn world_with_version() -> World {
    let mut world = World::with_nodes(["n1"]);
    // A commit needs a second copy by default, unless a policy asks for fewer.
    set_policy(&mut world, |change| change.copies = Some(Some(1)));
    put(&mut world, "old");
    put(&mut world, "new");
    world
}

fn set_policy(world: &mut World, set: impl FnOnce(&mut ChangePolicy)) {
    let mut change = ChangePolicy {
        prefix: "d/".to_owned(),
        ..ChangePolicy::default()
    };
    set(&mut change);
    world.apply(Command::ChangePolicy(change)).unwrap();
    let pass = ApplyPolicies {
        files: world.model().files().keys().cloned().collect(),
        finished: Some(("d/".to_owned(), world.last_id())),
    };
    world.apply(Command::ApplyPolicies(pass)).unwrap();
}

#[test]
fn file_and_version_keep_their_history_and_release_their_plain_chunks_despite_the_policy() {
    let mut world = world_with_version();
    set_policy(&mut world, |change| {
        change.quota = Some(Some(ByteSize::new(1)));
        change.requires_encryption = Some(Some(true));
    });
    let ordinary = FileId::from("d/f").staged(Stage::Upload, "1");
    assert!(begin(&mut world, &ordinary, "other", 200).is_err());

    let before = world.model().files().clone();
    assert_eq!(before.len(), 2);
    for id in before.keys() {
        let command = prepare(&mut world, id, id.as_str(), 100);
        world.apply(command).unwrap();
    }
    let after = world.model().files().clone();
    assert!(after.keys().eq(before.keys()));
    for (old, new) in before.values().zip(after.into_values()) {
        assert_eq!((new.hash.as_str(), new.digests()), (SEAL, "sealed"));
        assert_eq!(new.attributes_id(), old.attributes_id());
        let rest = FileRow {
            hash: old.hash.clone(),
            chunks: old.chunks.clone(),
            metadata: None,
            ..new
        };
        assert_eq!(rest, *old);
    }
    for content in ["old", "new"] {
        assert!(!world.chunk(&chunk_id(content)).unwrap().is_referenced());
    }
}

#[test]
fn concurrent_write_is_kept() {
    let mut world = world_with_version();
    let command = prepare(&mut world, &"d/f".into(), "sealed", 100);
    put(&mut world, "newest");
    assert!(matches!(world.apply(command), Err(Rejection::FileChanged { .. })));
}

#[test]
fn content_of_another_size_is_refused() {
    let mut world = world_with_version();
    let command = prepare(&mut world, &"d/f".into(), "sealed", 99);
    assert!(matches!(
        world.apply(command),
        Err(Rejection::CannotCompose { .. })
    ));
}

#[test]
fn file_that_a_node_has_registered_is_refused() {
    let mut world = World::with_nodes(["n1"]);
    let file = NewFile::new("f", [chunk_id("plain")]).with(|file| {
        file.size = ByteSize::new(100);
        file.owner = Some("n1".into());
    });
    world.apply(file.on(["n1"])).unwrap();
    let command = prepare(&mut world, &"f".into(), "sealed", 100);
    assert!(matches!(
        world.apply(command),
        Err(Rejection::CannotCompose { .. })
    ));
}
