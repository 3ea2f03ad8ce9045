use super::{ComposeFile, Source};
use crate::command::{ApplyPolicies, Author, ChangePolicy, Command, LocationChange};
use crate::id::FileId;
use crate::row::Fate;
use crate::testing::{NewFile, World, locations};
use crate::units::{ByteSize, Millis};
use crate::{Rejection, Response};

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
