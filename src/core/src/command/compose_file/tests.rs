use super::{ComposeFile, Source};
use crate::command::{
    ApplyPolicies, Author, BeginUpload, ChangePolicy, Command, DiscardFiles, Lifetimes, LocationChange,
};
use crate::encoding::Version;
use crate::id::{FileId, Stage};
use crate::retention::Retention;
use crate::row::{Attributes, Fate, Metadata};
use crate::testing::{NewFile, World, delete, locations};
use crate::units::{ByteSize, Millis};
use crate::{ReadSet, Rejection, Response};

fn world_with(file: NewFile) -> World {
    let mut world = World::with_nodes(["n1"]);
    world.apply(file.on(["n1"])).unwrap();
    world.apply(locations("c", LocationChange::Add, ["n1"])).unwrap();
    world
}

fn compose(
    world: &mut World,
    sources: &[&str],
    target: &str,
    removes_sources: bool,
) -> Result<Response, Rejection> {
    let sources = sources.iter().map(|id| Source {
        is_proven: true,
        ..Source::new((*id).into())
    });
    world.apply(Command::ComposeFile(ComposeFile {
        removes_sources,
        copies: 1,
        ..ComposeFile::new(sources.collect(), target.into(), Millis::new(1_000))
    }))
}

#[test]
fn move_needs_room_only_in_another_quota() {
    let mut world = world_with(NewFile::new("a/m", ["c"]));
    for prefix in ["a/", "/b/"] {
        let (prefix, quota) = (prefix.to_owned(), Some(Some(ByteSize::new(1))));
        world
            .apply(Command::ChangePolicy(ChangePolicy {
                prefix: prefix.clone(),
                quota,
                ..ChangePolicy::default()
            }))
            .unwrap();
        world
            .apply(Command::ApplyPolicies(ApplyPolicies {
                files: vec!["a/m".into()],
                finished: Some((prefix, world.last_id())),
            }))
            .unwrap();
    }
    for (target, moves) in [("a/n", false), ("/a/n", false), ("b/m", true), ("/b/m", true)] {
        let refused = compose(&mut world, &["a/m"], target, moves);
        assert!(
            matches!(refused, Err(Rejection::QuotaExceeded { .. })),
            "{target}: {refused:?}"
        );
    }
    for (source, target) in [("a/m", "a/a"), ("a/a", "a/z"), ("a/z", "a/z")] {
        compose(&mut world, &[source], target, true).unwrap();
    }
    let files: Vec<_> = world
        .model()
        .files()
        .iter()
        .map(|(id, row)| (id.parts().0, row.provenance.fate))
        .collect();
    assert_eq!(
        files,
        [("a/z", Fate::Removed), ("a/a", Fate::Moved), ("a/m", Fate::Moved)]
    );
}

#[test]
fn no_detour_proves_content_or_carries_an_owner_along() {
    let mut world = world_with(
        NewFile::new("f", ["c"])
            .with(|file| (file.author, file.owner) = (Author::Limited, Some("n1".into()))),
    );
    let part = FileId::from("d/g").part("1");
    compose(&mut world, &["f", "f"], part.as_str(), false).unwrap();
    compose(&mut world, &[part.as_str()], "d/g", true).unwrap();
    let joined = world.file("d/g").unwrap();
    assert!(joined.provenance.is_unproven && joined.hash.as_str().starts_with("chunks-"));
    assert_eq!(
        (joined.owner, joined.name.as_str(), joined.chunks.len()),
        (None, "g", 2)
    );
    assert!(matches!(
        compose(&mut world, &["f"], part.as_str(), true),
        Err(Rejection::CannotCompose { .. })
    ));
}

/// A write of the one content that the file `f` ever has.
#[derive(Default)]
struct Write {
    /// Mode and time, as from a local file.
    local: Option<(u32, i64)>,
    /// Metadata of the upload, as from the command line; see [`metadata`].
    uploaded: &'static str,
    /// Metadata of the composition, as from a gateway.
    composed: &'static str,
    merges: bool,
}

/// Reads words such as `type=text/html owner=ana`.
fn metadata(text: &str) -> Option<Box<Metadata>> {
    let mut metadata = None::<Box<Metadata>>;
    for (name, value) in text.split(' ').filter_map(|word| word.split_once('=')) {
        let metadata = metadata.get_or_insert_default();
        if name == "type" {
            value.clone_into(&mut metadata.content_type);
        } else {
            metadata.values.insert(name.to_owned(), value.to_owned());
        }
    }
    metadata
}

impl Write {
    fn apply(self, world: &mut World) {
        world.advance(Millis::new(1));
        let upload = FileId::from("f").staged(Stage::Upload, "1");
        let file = NewFile::new(upload.as_str(), ["c"]).with(|file| file.size = ByteSize::new(100));
        let Command::RegisterFile(registration) = file.on(["n1"]).into() else {
            unreachable!()
        };
        let attributes = self.local.map(|(mode, seconds)| Attributes {
            mode,
            modified: (seconds, 0),
            ..Attributes::default()
        });
        let begin = BeginUpload {
            registration,
            attributes,
            avoid: Vec::new(),
            copies: 0,
            metadata: metadata(self.uploaded),
        };
        world.apply(Command::BeginUpload(begin)).unwrap();
        world.apply(locations("c", LocationChange::Add, ["n1"])).unwrap();
        let commit = ComposeFile {
            removes_sources: true,
            copies: 1,
            metadata: metadata(self.composed).map(Some),
            merges_metadata: self.merges,
            ..ComposeFile::new(vec![Source::new(upload)], "f".into(), Millis::new(1_000))
        };
        world.apply(Command::ComposeFile(commit)).unwrap();
    }
}

fn local(mode: u32, seconds: i64, uploaded: &'static str) -> Write {
    Write {
        local: Some((mode, seconds)),
        uploaded,
        ..Write::default()
    }
}

fn versions(world: &World) -> Vec<FileId> {
    let ids = world.model().files().keys();
    ids.filter(|id| id.stage() == Stage::Deleted).cloned().collect()
}

#[test]
fn equal_content_keeps_what_its_writer_leaves_out_and_each_change_is_a_version() {
    let mut world = World::with_nodes(["n1"]);
    let piped = |uploaded| Write {
        uploaded,
        ..Write::default()
    };
    let s3 = |composed| Write {
        composed,
        ..Write::default()
    };
    let http = |composed| Write {
        merges: true,
        ..s3(composed)
    };
    let steps = [
        (
            local(0o600, 5, "type=a owner=ana"),
            (0o600, 5),
            "type=a owner=ana",
            0,
        ),
        (local(0o600, 5, ""), (0o600, 5), "type=a owner=ana", 0),
        (local(0o777, 5, ""), (0o777, 5), "type=a owner=ana", 1),
        (http("digests=1"), (0o777, 5), "type=a owner=ana digests=1", 1),
        (piped("type=b"), (0o777, 5), "type=b owner=ana digests=1", 2),
        (piped("team=x"), (0o777, 5), "type=b team=x digests=1", 3),
        (s3("digests=2 s3.parts=1"), (0o777, 5), "digests=2 s3.parts=1", 4),
        (http("digests=3"), (0o777, 5), "digests=3", 4),
        (s3("digests=3 mtime=7"), (0o777, 7), "digests=3 mtime=7", 5),
        (local(0o777, 7, ""), (0o777, 7), "digests=3 mtime=7", 5),
        (local(0o777, 9, ""), (0o777, 9), "digests=3", 6),
    ];
    for (step, (write, mode_and_time, expected, count)) in steps.into_iter().enumerate() {
        write.apply(&mut world);
        let file = world.file("f").unwrap();
        let attributes = file.attributes.unwrap();
        assert_eq!(
            (attributes.mode, attributes.modified.0),
            mode_and_time,
            "step {step}"
        );
        assert_eq!(file.metadata, metadata(expected), "step {step}");
        assert_eq!(versions(&world).len(), count, "step {step}");
    }
    assert_eq!(world.holders("c"), (Some("f".to_owned()), 6));
}

#[test]
fn older_data_version_replaces_attributes_in_place() {
    let mut world = World::with_nodes(["n1"]);
    world.set_version(Version(15));
    local(0o600, 5, "type=a").apply(&mut world);
    local(0o777, 5, "").apply(&mut world);
    assert_eq!(world.file("f").unwrap().metadata, None);
    assert_eq!(versions(&world), []);
}

#[test]
fn expired_attributes_leave_a_gap_only_in_their_own_file() {
    let mut world = World::with_nodes(["n1"]);
    world.supervise();
    let start = world.now();
    local(0o600, 5, "").apply(&mut world);
    local(0o777, 5, "").apply(&mut world);
    let changed_at = world.now();
    world.advance(Millis::new(10));
    world.supervise();
    let lifetimes = Lifetimes {
        deleted: Millis::new(1),
        upload: Millis::new(1),
    };
    let expiry = DiscardFiles {
        files: versions(&world),
        lifetimes: Some(lifetimes),
    };
    world.apply(Command::DiscardFiles(expiry)).unwrap();
    assert_eq!(versions(&world), []);

    let file = world.file("f").unwrap();
    assert!(file.named_since() < changed_at && file.current_since() == changed_at);
    let rules = world.model().view(&ReadSet {
        cluster: true,
        ..ReadSet::default()
    });
    assert_eq!(
        Retention::new(&rules, lifetimes).history_start("g", world.now()),
        start
    );
}

#[test]
fn purged_version_keeps_its_interval_but_no_content_and_cannot_return() {
    let mut world = World::with_nodes(["n1"]);
    local(0o600, 5, "secret=1").apply(&mut world);
    let written_at = world.now();
    local(0o777, 5, "").apply(&mut world);
    let files = versions(&world);
    let version = files[0].clone();
    let purge = DiscardFiles {
        files,
        lifetimes: None,
    };
    world.apply(Command::DiscardFiles(purge)).unwrap();

    let trace = world.file(version.as_str()).unwrap();
    assert_eq!(trace.current_since(), written_at);
    assert!(trace.chunks.is_empty() && trace.metadata.is_none() && trace.hash.as_str().is_empty());
    assert_eq!(world.holders("c"), (Some("f".to_owned()), 0));
    let restored = compose(&mut world, &[version.as_str()], "f", false);
    assert_eq!(restored, Err(Rejection::VersionNotFound { file: "f".into() }));
}

#[test]
fn move_records_the_earlier_name_from_data_version_17_on() {
    for (version, expected) in [(Version(16), None), (Version::RENAMES, Some("a"))] {
        let mut world = World::with_nodes(["n1"]);
        world.set_version(version);
        world.apply(NewFile::new("a", ["c"]).on(["n1"])).unwrap();
        world.apply(locations("c", LocationChange::Add, ["n1"])).unwrap();
        compose(&mut world, &["a"], "b", true).unwrap();
        compose(&mut world, &["b"], "copy", false).unwrap();
        // Equal content continues the version.
        compose(&mut world, &["copy"], "b", false).unwrap();
        let earlier = |id| world.file(id).unwrap().provenance.moved_from.map(|from| from.id);
        assert_eq!(earlier("b"), expected.map(FileId::from));
        assert_eq!(earlier("copy"), None);
    }
}

#[test]
fn move_with_new_content_links_both_names() {
    let mut world = world_with(NewFile::new("a/f", ["c"]));
    world.set_version(Version::RENAMES);
    let part = FileId::from("b/f").part("1");
    compose(&mut world, &["a/f"], part.as_str(), false).unwrap();
    let moving = |source: &FileId, hash: Option<&str>| {
        let origin = Source {
            hash: hash.map(Into::into),
            ..Source::new("a/f".into())
        };
        Command::ComposeFile(ComposeFile {
            removes_sources: true,
            copies: 1,
            origin: Some(Box::new(origin)),
            ..ComposeFile::new(
                vec![Source::new(source.clone())],
                "b/f".into(),
                Millis::new(1_000),
            )
        })
    };
    let changed = world.apply(moving(&part, Some("other")));
    assert!(
        matches!(changed, Err(Rejection::FileChanged { .. })),
        "{changed:?}"
    );
    let no_upload = world.apply(moving(&"a/f".into(), None));
    assert!(
        matches!(no_upload, Err(Rejection::CannotCompose { .. })),
        "{no_upload:?}"
    );

    world.apply(moving(&part, None)).unwrap();
    assert!(world.file("a/f").is_none());
    let from = world.file("b/f").unwrap().provenance.moved_from.unwrap();
    assert_eq!(from.id, FileId::from("a/f"));
    let left = world.file(versions(&world)[0].as_str()).unwrap().provenance;
    assert_eq!((left.fate, left.moved_to), (Fate::Moved, Some("b/f".into())));
}

#[test]
fn move_with_new_content_never_releases_a_chunk_that_a_third_file_has() {
    // The target is the home of the chunk, and the moved file is its first sharer.
    let mut world = world_with(NewFile::new("b/f", ["c"]));
    world.set_version(Version::RENAMES);
    for file in ["a/f", "third"] {
        world.apply(NewFile::new(file, ["c"]).on(["n1"])).unwrap();
    }
    world.apply(NewFile::new("new", ["d"]).on(["n1"])).unwrap();
    world.apply(locations("d", LocationChange::Add, ["n1"])).unwrap();
    let part = FileId::from("b/f").part("1");
    compose(&mut world, &["new"], part.as_str(), false).unwrap();
    let moving = Command::ComposeFile(ComposeFile {
        removes_sources: true,
        copies: 1,
        origin: Some(Box::new(Source::new("a/f".into()))),
        ..ComposeFile::new(vec![Source::new(part)], "b/f".into(), Millis::new(0))
    });

    let refused = world.apply(moving.clone());
    assert!(
        matches!(refused, Err(Rejection::CannotCompose { .. })),
        "{refused:?}"
    );
    world.apply(delete("b/f")).unwrap();
    world.apply(moving).unwrap();
    assert_eq!(world.chunk("c").unwrap().home, Some("third".into()));
}
