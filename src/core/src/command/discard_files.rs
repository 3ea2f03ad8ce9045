//! Ends uploads, deleted versions, and files that have expired.

use serde::{Deserialize, Serialize};

use super::draft::Draft;
use super::withdraw_version::withdraw;
use crate::context::Context;
use crate::effects::Effects;
use crate::gate::locks::is_locked;
use crate::id::{FileId, RequestId, Stage};
use crate::rejection::Rejection;
use crate::response::Response;
use crate::retention::{Lifetimes, Retention, forget, idle_since};
use crate::row::{Fate, FileChunk};

use crate::view::{ReadSet, View};

/// Deletes uploads and deleted versions for good, unless they are locked. Current files are only deleted if they have expired, and
/// can be restored. Likewise, a listed version that has expired is only withdrawn.
///
/// The grace period of their chunks counts from the deletion, or from the last renewal of the upload. So keeping them costs no
/// additional time, and a state that was restored since then takes the chunks for unknown.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct DiscardFiles {
    /// Files in any stage.
    pub files: Vec<FileId>,
    /// Skips the files that have not expired. `None` discards them at once; a version then leaves a [trace](Fate::Purged).
    pub lifetimes: Option<Lifetimes>,
}

impl DiscardFiles {
    pub(super) fn reads(&self) -> ReadSet {
        ReadSet {
            file_chunks: self.files.iter().map(|file| (file.clone(), usize::MAX)).collect(),
            sharers: Some(self.files.clone()),
            policies: true,
            cluster: true,
            copy_nodes: self.files.iter().any(FileId::is_current),
            ..ReadSet::default()
        }
    }

    pub(super) fn decide(
        &self,
        proposal: RequestId,
        view: &View,
        context: &Context,
    ) -> Result<Effects, Rejection> {
        let (mut draft, mut files) = (Draft::new(view, context), 0);
        for id in &self.files {
            let Some(row) = draft.view.files.get(id) else {
                continue;
            };
            let is_due = match self.lifetimes {
                Some(lifetimes) => Retention::new(view, lifetimes).is_due(id, row, context.now),
                None => !id.is_current() && !is_locked(row, view, context),
            };
            // Only the first sharer is loaded, so the next home is unknown once another file has left the chunk.
            let lacks_heir = |FileChunk { id: chunk, .. }: &FileChunk| {
                draft.view.chunks.get(chunk).is_some_and(|row| {
                    row.home.as_ref() == Some(id) && row.sharers > 0 && view.chunks.get(chunk) != Some(row)
                })
            };
            if !is_due || row.chunks.iter().any(lacks_heir) {
                continue;
            }
            let since = idle_since(id, row);
            let ended_at = id.deleted_at().unwrap_or(since);
            match (id.stage(), self.lifetimes) {
                (Stage::Deleted, lifetimes) if row.is_marker() || row.is_listed() && lifetimes.is_some() => {
                    withdraw(id, &mut draft, context.now);
                }
                (Stage::Current, Some(lifetimes)) => {
                    let uploaded = view.cluster.as_ref().and_then(|cluster| cluster.keep_uploaded);
                    let keep_for = lifetimes.deleted.max(uploaded.unwrap_or_default());
                    draft.retire(proposal, id, keep_for, Fate::Removed);
                }
                // Forgetting a registered file's version would cut the longer history of uploaded files short.
                // The link to an earlier name outlasts its version too.
                (Stage::Deleted, Some(lifetimes))
                    if Retention::new(view, lifetimes).end(id, &row.purged()) > Some(context.now) =>
                {
                    let version = row.clone();
                    if version.is_uploaded() && version.provenance.fate != Fate::Updated {
                        forget(&mut draft.view, id.parts().0, ended_at);
                    }
                    draft.put_file(id, version.purged());
                    draft.release(id, &version, since);
                }
                (Stage::Deleted, Some(_)) if context.records_history() => {
                    // The next version reveals this gap, so the history of other files need not end here.
                    if row.provenance.fate != Fate::Updated {
                        forget(&mut draft.view, id.parts().0, ended_at);
                    }
                    draft.delete_file(id, since);
                }
                (Stage::Deleted, None) if context.records_attributes() => {
                    let version = row.clone();
                    draft.put_file(id, version.purged());
                    draft.release(id, &version, since);
                }
                _ => draft.delete_file(id, since),
            }
            files += 1;
        }
        draft.finish(Response::FilesDiscarded { files })
    }
}

#[cfg(test)]
mod tests {
    use super::{DiscardFiles, Lifetimes};
    use crate::command::{Command, DeleteFile, LocationChange};
    use crate::testing::{NewFile, World, locations};
    use crate::units::Millis;

    const GRACE: Millis = Millis::new(30_000);

    fn world_with_deleted_file() -> World {
        let mut world = World::with_nodes(["n1"]);
        world.supervise();
        world.advance(Millis::new(1));
        world.apply(NewFile::new("f", ["a"]).on(["n1"])).unwrap();
        world.apply(locations("a", LocationChange::Add, ["n1"])).unwrap();
        world
            .apply(Command::DeleteFile(DeleteFile {
                file: "f".into(),
                keep_for: GRACE,
            }))
            .unwrap();
        world
    }

    /// Returns the seconds until the version expires, while the leader supervises.
    fn seconds_until_expiry(world: &mut World) -> usize {
        let lifetimes = Some(Lifetimes {
            deleted: GRACE,
            upload: GRACE,
        });
        let has_expired = |_: &usize| {
            world.advance(Millis::new(1_000));
            world.supervise();
            let files = world.model().files().keys().cloned().collect();
            world
                .apply(Command::DiscardFiles(DiscardFiles { files, lifetimes }))
                .unwrap();
            world.model().files().is_empty()
        };
        (1..100).find(has_expired).unwrap()
    }

    #[test]
    fn keeping_a_version_does_not_delay_the_deletion_of_its_chunks() {
        let mut world = world_with_deleted_file();
        let deleted_at = world.model().now();
        assert!(world.chunk("a").unwrap().is_referenced());
        assert_eq!(seconds_until_expiry(&mut world), 30);
        assert_eq!(world.chunk("a").unwrap().unreferenced_since, Some(deleted_at));
    }

    #[test]
    fn version_outlasts_downtime_or_a_jump_of_the_clock() {
        let mut world = world_with_deleted_file();
        world.advance(Millis::from_seconds(86_400));
        assert!(seconds_until_expiry(&mut world) >= 30);
    }
}
