//! Releases chunks: removes the references of a deleted or replaced file. Shared by several commands.

use std::collections::BTreeSet;
use std::sync::Arc;

use super::PAGE;
use crate::context::Context;
use crate::effects::Mutation;
use crate::id::{ChunkId, FileId, RequestId};
use crate::row::{ChunkRow, FileChunk, FileRow, ReleaseRow};
use crate::view::View;

/// Releases the first page of the chunks that `file` no longer references, and stores the rest as a [`ReleaseRow`].
pub(super) fn begin(
    id: RequestId,
    file: &FileId,
    held: &Arc<[FileChunk]>,
    still_held: &[FileChunk],
    view: &View,
    context: &Context,
    mutations: &mut Vec<Mutation>,
) {
    let page = held.len().min(PAGE);
    release_page(file, &held[..page], still_held, view, context, mutations);
    if held.len() > page {
        let rest = ReleaseRow {
            file: file.clone(),
            chunks: Arc::clone(held),
            done: page as u32,
            awaits_upload: false,
        };
        mutations.push(Mutation::PutRelease(id, rest));
    }
}

/// Releases the chunks that a file no longer references. Chunks that a node has confirmed, and the previous content in
/// `overwritten`, are released after the new version of the file is stored: until then its old version can be restored.
pub(super) fn begin_after_upload(
    id: RequestId,
    (file, known): (&FileId, Option<&FileRow>),
    still_held: &[FileChunk],
    overwritten: Vec<FileChunk>,
    view: &View,
    context: &Context,
    mutations: &mut Vec<Mutation>,
) {
    // A file can contain a chunk several times.
    let mut done: BTreeSet<&ChunkId> = still_held.iter().map(|chunk| &chunk.id).collect();
    let mut later = overwritten;
    let old = known.into_iter().flat_map(|known| known.chunks.iter());
    for (position, chunk) in old.enumerate() {
        if !done.insert(&chunk.id) {
            continue;
        }

        match view.chunks.get(&chunk.id).filter(|_| position < PAGE) {
            Some(row) if !row.was_stored() => release_one(file, &chunk.id, row, view, context, mutations),
            _ => later.push(chunk.clone()),
        }
    }
    if !later.is_empty() {
        let rest = ReleaseRow {
            file: file.clone(),
            chunks: later.into(),
            done: 0,
            awaits_upload: true,
        };
        mutations.push(Mutation::PutRelease(id, rest));
    }
}

/// Releases a page of chunks that `file` referenced, except those that it still references or references again.
pub(super) fn release_page(
    file: &FileId,
    page: &[FileChunk],
    still_held: &[FileChunk],
    view: &View,
    context: &Context,
    mutations: &mut Vec<Mutation>,
) {
    // A file can contain a chunk several times.
    let mut done: BTreeSet<&ChunkId> = still_held.iter().map(|chunk| &chunk.id).collect();
    for FileChunk { id, .. } in page {
        let Some(chunk) = view.chunks.get(id).filter(|_| done.insert(id)) else {
            continue;
        };
        release_one(file, id, chunk, view, context, mutations);
    }
}

fn release_one(
    file: &FileId,
    id: &ChunkId,
    chunk: &ChunkRow,
    view: &View,
    context: &Context,
    mutations: &mut Vec<Mutation>,
) {
    if chunk.home.as_ref() != Some(file) {
        if view.sharers.contains_key(&(id.clone(), file.clone())) {
            mutations.push(Mutation::DeleteSharer(id.clone(), file.clone()));
            let sharers = chunk.sharers.saturating_sub(1);
            mutations.push(Mutation::PutChunk(
                id.clone(),
                ChunkRow {
                    sharers,
                    ..chunk.clone()
                },
            ));
        }
        return;
    }
    if let Some((new_home, index)) = view.first_sharer(id) {
        mutations.push(Mutation::DeleteSharer(id.clone(), new_home.clone()));
        let sharers = chunk.sharers.saturating_sub(1);
        let moved = ChunkRow {
            home: Some(new_home.clone()),
            index,
            sharers,
            ..chunk.clone()
        };
        mutations.push(Mutation::PutChunk(id.clone(), moved));
    } else if chunk.replicas.is_empty() {
        mutations.push(Mutation::DeleteChunk(id.clone()));
    } else {
        let unreferenced = ChunkRow {
            home: None,
            unreferenced_since: Some(context.now),
            ..chunk.clone()
        };
        mutations.push(Mutation::PutChunk(id.clone(), unreferenced));
    }
}

#[cfg(test)]
mod tests {
    use super::PAGE;
    use crate::command::LocationChange;
    use crate::testing::{NewFile, World, delete, locations};

    fn names(count: usize) -> impl Iterator<Item = String> {
        (0..count).map(|number| format!("c{number}"))
    }

    #[test]
    fn releasing_a_sharer_keeps_the_home() {
        let mut world = World::with_nodes(["n1"]);
        for file in ["f", "g", "h"] {
            world.apply(NewFile::new(file, ["a"]).on(["n1"])).unwrap();
        }
        world.apply(delete("h")).unwrap();
        assert_eq!(world.holders("a"), (Some("f".to_owned()), 1));
    }

    #[test]
    fn first_sharer_becomes_the_home_when_the_home_is_released() {
        let mut world = World::with_nodes(["n1"]);
        for file in ["z", "y", "x"] {
            world.apply(NewFile::new(file, ["a"]).on(["n1"])).unwrap();
        }
        world.apply(delete("z")).unwrap();
        assert_eq!(world.holders("a"), (Some("x".to_owned()), 1));
    }

    #[test]
    fn chunk_without_copies_is_deleted_with_its_last_file() {
        let mut world = World::with_nodes(["n1"]);
        world.apply(NewFile::new("f", ["a"]).on(["n1"])).unwrap();
        world
            .apply(locations("a", LocationChange::Remove, ["n1"]))
            .unwrap();
        world.apply(delete("f")).unwrap();
        assert_eq!(world.chunk("a"), None);
    }

    #[test]
    fn first_page_is_released_at_once_and_only_the_rest_is_stored() {
        for (chunks, releases) in [(PAGE, 0), (PAGE + 1, 1)] {
            let mut world = World::with_nodes(["n1"]);
            world.apply(NewFile::new("f", names(chunks)).on(["n1"])).unwrap();
            world.apply(delete("f")).unwrap();
            assert_eq!(world.model().releases().count(), releases, "{chunks}");
            assert_eq!(world.model().totals().unreferenced_chunks, PAGE as u64);
        }
    }
}
