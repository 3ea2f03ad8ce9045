//! Releases the next page of chunks of a deleted or replaced file.

use serde::{Deserialize, Serialize};

use super::copies::is_stored;
use super::{PAGE, release};
use crate::context::Context;
use crate::effects::{Effects, Mutation};
use crate::id::{FileId, RequestId};
use crate::rejection::Rejection;
use crate::response::Response;
use crate::row::ReleaseRow;
use crate::view::{ReadSet, View};

/// Continues an unfinished release.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReleaseChunks {
    /// Id of the proposal that deleted or replaced the file.
    pub release: RequestId,
    /// File whose new version has to be stored before. `None` if the file was deleted.
    #[serde(default, rename = "file@2")]
    pub file: Option<FileId>,
}

impl ReleaseChunks {
    /// Returns true if the chunks can be released now: the file was deleted, or its new version is stored. `view` contains
    /// the file with all its chunks and their nodes.
    pub fn is_due(release: &ReleaseRow, view: &View, context: &Context) -> bool {
        let waits = |file| release.awaits_upload && !is_stored(file, view, context);
        !view.files.get(&release.file).is_some_and(waits)
    }

    pub(super) fn reads(&self) -> ReadSet {
        ReadSet {
            releases: vec![(self.release, PAGE)],
            file_chunks: self.file.iter().map(|file| (file.clone(), PAGE)).collect(),
            copy_nodes: self.file.is_some(),
            sharers: Some(Vec::new()),
            ..ReadSet::default()
        }
    }

    pub(super) fn decide(&self, view: &View, context: &Context) -> Result<Effects, Rejection> {
        let row = view
            .releases
            .get(&self.release)
            .ok_or(Rejection::ReleaseFinished)?;
        if !Self::is_due(row, view, context) {
            let left = row.next_page(usize::MAX).len() as u64;
            return Ok(Effects::answer(Response::ChunksReleased { left }));
        }
        let mut mutations = Vec::new();
        // The file may have been registered again in the meantime, with some of the same chunks.
        let still_held = view.files.get(&row.file).map_or(&[][..], |file| &file.chunks);
        let page = row.next_page(PAGE);
        release::release_page(&row.file, page, still_held, view, context, &mut mutations);
        let done = row.done as usize + page.len();
        let left = row.chunks.len().saturating_sub(done);
        mutations.push(if left == 0 {
            Mutation::DeleteRelease(self.release)
        } else {
            Mutation::PutRelease(
                self.release,
                ReleaseRow {
                    done: done as u32,
                    awaits_upload: false,
                    ..row.clone()
                },
            )
        });
        Ok(Effects {
            mutations,
            response: Response::ChunksReleased { left: left as u64 },
        })
    }
}

#[cfg(test)]
mod tests {
    use crate::command::{LocationChange, PAGE};
    use crate::id::RequestId;
    use crate::rejection::Rejection;
    use crate::response::Response;
    use crate::testing::{NewFile, World, delete, locations, release};

    /// Builds a file with the chunks `c<from>` up to but excluding `c<to>`.
    fn large(file: &str, from: usize, to: usize) -> NewFile {
        NewFile::new(file, (from..to).map(|number| format!("c{number}"))).on(["n1"])
    }

    /// Returns a state in which a file of two and a half pages was deleted, and the id of the release.
    fn with_deleted_file() -> (World, RequestId) {
        let mut world = World::with_nodes(["n1"]);
        world.apply(large("f", 0, PAGE * 5 / 2)).unwrap();
        world.apply(delete("f")).unwrap();
        let id = world.last_id();
        (world, id)
    }

    fn left(world: &mut World, id: RequestId) -> u64 {
        match world.apply(release(id, None)).unwrap() {
            Response::ChunksReleased { left } => left,
            other => panic!("{other:?}"),
        }
    }

    #[test]
    fn pages_are_released_until_none_is_left() {
        let (mut world, id) = with_deleted_file();
        assert_eq!(left(&mut world, id), PAGE as u64 / 2);
        assert_eq!(left(&mut world, id), 0);
        assert_eq!(world.model().totals().unreferenced_chunks, PAGE as u64 * 5 / 2);
        assert_eq!(world.apply(release(id, None)), Err(Rejection::ReleaseFinished));
    }

    #[test]
    fn last_page_may_have_a_single_chunk() {
        let mut world = World::with_nodes(["n1"]);
        world.apply(large("f", 0, PAGE * 2 + 1)).unwrap();
        world.apply(delete("f")).unwrap();
        let id = world.last_id();
        assert_eq!([left(&mut world, id), left(&mut world, id)], [1, 0]);
        assert_eq!(world.model().totals().unreferenced_chunks, PAGE as u64 * 2 + 1);
    }

    #[test]
    fn chunks_that_the_file_references_again_are_skipped() {
        let (mut world, id) = with_deleted_file();
        world.apply(large("f", PAGE + 10, PAGE + 20)).unwrap();
        while left(&mut world, id) > 0 {}
        let chunk = format!("c{}", PAGE + 15);
        assert_eq!(world.holders(&chunk), (Some("f".to_owned()), 0));
        assert_eq!(world.model().totals().chunks, 10);
    }

    #[test]
    fn chunks_that_another_file_references_pass_to_it() {
        let (mut world, id) = with_deleted_file();
        world.apply(large("g", PAGE - 5, PAGE + 5)).unwrap();
        assert_eq!(world.holders(&format!("c{PAGE}")), (Some("f".to_owned()), 1));
        while left(&mut world, id) > 0 {}
        assert_eq!(world.holders(&format!("c{PAGE}")), (Some("g".to_owned()), 0));
        assert_eq!(world.model().totals().chunks, 10);
    }

    #[test]
    fn two_releases_of_one_file_do_not_affect_each_other() {
        let (mut world, first) = with_deleted_file();
        world.apply(large("f", 0, PAGE * 2)).unwrap();
        world.apply(delete("f")).unwrap();
        let second = world.last_id();
        while left(&mut world, second) > 0 {}
        world.apply(large("f", PAGE, PAGE + 3)).unwrap();
        while left(&mut world, first) > 0 {}
        assert_eq!(world.model().totals().chunks, 3);
        assert_eq!(
            world.model().totals().unreferenced_chunks,
            PAGE as u64 * 5 / 2 - 3
        );
    }

    #[test]
    fn replacing_a_large_file_releases_all_its_old_chunks() {
        let mut world = World::with_nodes(["n1"]);
        world.apply(large("f", 0, PAGE + 2)).unwrap();
        world.apply(large("f", PAGE + 1, PAGE + 3)).unwrap();
        let id = world.last_id();
        let release_next = |world: &mut World| world.apply(release(id, Some("f")));
        let waiting = Ok(Response::ChunksReleased { left: 1 });
        assert_eq!(
            release_next(&mut world),
            waiting,
            "the new version is not stored yet"
        );
        for chunk in [PAGE + 1, PAGE + 2] {
            let chunk = format!("c{chunk}");
            world
                .apply(locations(&chunk, LocationChange::Add, ["n1"]))
                .unwrap();
        }
        assert_eq!(release_next(&mut world), Ok(Response::ChunksReleased { left: 0 }));
        assert_eq!(world.model().totals().chunks, 2);
        assert_eq!(world.model().totals().unreferenced_chunks, PAGE as u64 + 1);
    }
}
