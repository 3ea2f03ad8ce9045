//! Leaves out the content that was purged after a backup. Its chunks become unknown ones, which only an operator can delete.

use std::collections::{BTreeMap, BTreeSet};
use std::iter::successors;

use super::files::digest;
use super::{Grants, Revocations};
use crate::id::{ChunkId, FileId, RequestId, Stage};
use crate::row::{AppliedPolicies, ChunkRow, Fate, FileRow, Policies, Row};
use crate::units::{ByteSize, Timestamp};

/// A file is followed through at most this many moves. That also ends a circle of moves within one millisecond.
const MAX_MOVES: usize = 1_000;

/// The versions of a state, including the current ones. Names and contents are digests, which take far less memory.
#[derive(Debug, Clone, Default)]
pub(super) struct Versions {
    uploaded: BTreeSet<Version>,
    /// For each name and content, since when its newest version was current.
    contents: BTreeMap<(u64, u64), Timestamp>,
    /// The earlier name, the time and the new name of each move.
    moves: BTreeSet<(u64, Timestamp, u64)>,
    /// The identities of the purged ones.
    traces: BTreeSet<Identity>,
}

/// The name of a version, and since when it was current. Its trace keeps both.
type Identity = (u64, Timestamp);

/// The identity of a version, and its content.
type Version = (Identity, u64);

fn name_of(id: &FileId) -> u64 {
    digest(id.parts().0, b"")
}

fn version_of(id: &FileId, row: &FileRow) -> Version {
    ((name_of(id), row.current_since()), digest(row.hash.as_str(), b""))
}

impl Versions {
    pub(super) fn add(&mut self, id: &FileId, row: &FileRow) {
        if id.stage() == Stage::Upload || row.is_marker() {
            return;
        }
        let (identity @ (name, since), content) = version_of(id, row);
        if let Some(from) = &row.provenance.moved_from {
            self.moves.insert((name_of(&from.id), from.at, name));
        }
        if row.provenance.fate == Fate::Purged {
            self.traces.insert(identity);
            return;
        }
        let newest = self.contents.entry((name, content)).or_default();
        *newest = since.max(*newest);
        // A registered file also leaves a trace when it merely expires.
        if row.is_uploaded() {
            self.uploaded.insert((identity, content));
        }
    }

    /// Follows the file of a version through its moves, and returns the start of its newest version with the same content.
    fn newest_with_content(&self, (identity, content): Version) -> Option<Timestamp> {
        let next_name = |&(name, since): &Identity| {
            let &(from, at, to) = self.moves.range((name, since, 0)..).next()?;
            (from == name).then_some((to, at))
        };
        successors(Some(identity), next_name)
            .take(MAX_MOVES)
            .filter_map(|(name, _)| self.contents.get(&(name, content)).copied())
            .max()
    }
}

/// The changes to the rows of a backup.
#[derive(Debug, Clone, Default)]
pub(super) struct Purges {
    versions: BTreeSet<Version>,
    /// The time of the backup.
    at: Timestamp,
    files: BTreeMap<FileId, FileRow>,
    chunks: BTreeMap<ChunkId, ReleasedChunk>,
}

/// A chunk of purged files.
#[derive(Debug, Clone, Default)]
struct ReleasedChunk {
    /// The policies of each of these files.
    policies: Vec<AppliedPolicies>,
    needs_home: bool,
    /// The first sharer that stays, with its index, if the chunk needs a home.
    heir: Option<(FileId, u32)>,
    /// Number of the sharers that stay, including the heir.
    sharers: u32,
}

impl Purges {
    /// Returns a row of the backup without the purged content; `None` if nothing is left of it.
    pub(super) fn apply(&self, row: Row) -> Option<Row> {
        match row {
            Row::File(id, file) if self.files.contains_key(&id) => Some(self.trace_of(id, &file)),
            Row::Chunk(id, chunk) => match self.chunks.get(&id) {
                Some(released) => Some(Row::Chunk(id, released.apply(chunk, self.at)?)),
                None => Some(Row::Chunk(id, chunk)),
            },
            Row::Sharer(chunk, file, index) => {
                let has_ended = self.chunks.get(&chunk).is_some_and(|released| {
                    let is_heir = released.heir.as_ref().is_some_and(|(heir, _)| *heir == file);
                    is_heir || self.files.contains_key(&file)
                });
                (!has_ended).then_some(Row::Sharer(chunk, file, index))
            }
            row => Some(row),
        }
    }

    fn trace_of(&self, id: FileId, file: &FileRow) -> Row {
        let mut trace = file.purged();
        if id.is_current() {
            trace.policies.counted_in.clear();
            return Row::File(id.deleted(self.at, RequestId::from_bytes([0; 16])), trace);
        }
        trace.provenance.history_bytes = file.provenance.history_bytes.and(Some(ByteSize::ZERO));
        Row::File(id, trace)
    }
}

impl ReleasedChunk {
    fn apply(&self, mut chunk: ChunkRow, at: Timestamp) -> Option<ChunkRow> {
        for applied in &self.policies {
            chunk.count_policies(applied, -1);
        }
        chunk.sharers = self.sharers;
        if let Some((home, index)) = &self.heir {
            chunk.home = Some(home.clone());
            chunk.index = *index;
            chunk.sharers -= 1;
        } else if self.needs_home {
            chunk.home = None;
            chunk.unreferenced_since = Some(at);
        }
        (chunk.is_referenced() || !chunk.replicas.is_empty()).then_some(chunk)
    }
}

impl Revocations {
    pub(super) fn learn_purges(&mut self, backup: &Grants, other: &Grants) {
        self.purges.at = backup.complete_until();
        for &identity in &other.versions.traces {
            let earlier = backup
                .versions
                .uploaded
                .range((identity, 0)..=(identity, u64::MAX));
            // A file lives on if only its history was purged, as after a move. It then needs its newest row in the backup.
            let gone = earlier.filter(|&&version| {
                let ((_, since), _) = version;
                let lives_on = other.versions.newest_with_content(version).is_some();
                !lives_on || backup.versions.newest_with_content(version) > Some(since)
            });
            self.purges.versions.extend(gone);
        }
    }

    /// Returns true if the backup has purged content. After the last [`Self::learn`], its rows must then go to [`Self::prepare_purges`].
    pub fn has_purges(&self) -> bool {
        !self.purges.versions.is_empty()
    }

    /// Notes what depends on the purged content. It needs the rows of the backup in the order of their kinds.
    pub fn prepare_purges(&mut self, row: Row) {
        let purges = &mut self.purges;
        match row {
            Row::File(id, file)
                if id.stage() != Stage::Upload && purges.versions.contains(&version_of(&id, &file)) =>
            {
                for chunk in file.distinct_chunks() {
                    let released = purges.chunks.entry(chunk.id.clone()).or_default();
                    released.policies.push(file.policies.clone());
                }
                self.withheld.remove(&id);
                purges.files.insert(id, file);
            }
            Row::Chunk(id, chunk) => {
                if let Some(released) = purges.chunks.get_mut(&id) {
                    released.needs_home = chunk.home.is_some_and(|home| purges.files.contains_key(&home));
                }
            }
            Row::Sharer(chunk, file, index) if !purges.files.contains_key(&file) => {
                if let Some(released) = purges.chunks.get_mut(&chunk) {
                    released.sharers += 1;
                    if released.needs_home && released.heir.as_ref().is_none_or(|(heir, _)| file < *heir) {
                        released.heir = Some((file, index));
                    }
                }
            }
            Row::Policy(prefix, policy) => {
                let policy = self.policies.remove(&prefix).unwrap_or(policy);
                let mut counters = Policies([(prefix, policy)].into());
                for file in purges.files.values() {
                    counters.count(&file.policies, file.size, -1);
                    counters.count_history(file, -1);
                }
                self.policies.extend(counters.0);
            }
            _ => {}
        }
    }

    /// Returns the files and versions of the backup that were purged later. Only their traces return.
    pub fn purged_files(&self) -> impl Iterator<Item = &FileId> {
        self.purges.files.keys()
    }
}

#[cfg(test)]
mod tests {
    use super::super::{Grants, Revocations};
    use crate::command::{
        ChangePolicy, Command, ComposeFile, DeleteFile, DiscardFiles, LocationChange, Source,
    };
    use crate::model::invariants;
    use crate::row::{Fate, Row};
    use crate::testing::{NewFile, World, locations};
    use crate::units::Millis;

    fn grants(world: &World) -> Grants {
        let mut grants = Grants::default();
        grants.lineage.cluster_id = "a".to_owned();
        world.model().rows().into_iter().for_each(|row| grants.add(row));
        grants
    }

    fn put(world: &mut World, id: &str, chunks: &[&str]) {
        let file = NewFile::new(id, chunks).with(|file| file.hash = chunks.concat().into());
        world.apply(file.on(["n1"])).unwrap();
        for chunk in chunks {
            world
                .apply(locations(chunk, LocationChange::Add, ["n1"]))
                .unwrap();
        }
        world.advance(Millis::new(1));
    }

    fn delete(world: &mut World, id: &str) {
        let deletion = DeleteFile {
            file: id.into(),
            keep_for: Millis::from_seconds(60),
        };
        world.apply(Command::DeleteFile(deletion)).unwrap();
    }

    fn rename(world: &mut World, from: &str, to: &str) {
        let source = Source {
            is_proven: true,
            ..Source::new(from.into())
        };
        let rename = ComposeFile {
            removes_sources: true,
            copies: 1,
            ..ComposeFile::new(vec![source], to.into(), Millis::from_seconds(60))
        };
        world.apply(Command::ComposeFile(rename)).unwrap();
        world.advance(Millis::new(1));
    }

    /// Takes a backup, makes changes, and purges all history. Returns the rows that a restore of the backup gives.
    fn restore_after_purge(mut world: World, changes: impl FnOnce(&mut World)) -> Vec<Row> {
        let rows = world.model().rows();
        let backup = grants(&world);
        changes(&mut world);
        for file in world.model().files().clone().into_keys() {
            let purge = DiscardFiles {
                files: vec![file],
                lifetimes: None,
            };
            world.apply(Command::DiscardFiles(purge)).unwrap();
        }
        let mut revocations = Revocations::default();
        revocations.learn(&backup, &grants(&world));
        rows.iter()
            .for_each(|row| revocations.prepare_purges(row.clone()));
        let kept = rows.into_iter().filter_map(|row| revocations.apply(row));
        let restored: Vec<_> = kept.chain(revocations.added_rows()).collect();
        invariants::check(&restored).unwrap();
        restored
    }

    fn files_with_content(rows: &[Row]) -> Vec<&str> {
        let files = rows.iter().filter_map(|row| match row {
            Row::File(id, file) if file.provenance.fate != Fate::Purged => Some(id.as_str()),
            _ => None,
        });
        files.collect()
    }

    #[test]
    fn purged_content_stays_away_unless_its_file_was_only_moved() {
        let mut world = World::with_nodes(["n1"]);
        world.supervise();
        let policy = ChangePolicy {
            prefix: "d/".to_owned(),
            copies: Some(Some(4)),
            ..ChangePolicy::default()
        };
        world.apply(Command::ChangePolicy(policy)).unwrap();
        put(&mut world, "d/current", &["own", "shared"]);
        put(&mut world, "d/kept", &["shared", "kept"]);
        put(&mut world, "d/moved", &["moved"]);
        put(&mut world, "d/version", &["old", "kept"]);
        delete(&mut world, "d/version");

        let restored = restore_after_purge(world, |world| {
            rename(world, "d/moved", "between");
            rename(world, "between", "elsewhere");
            delete(world, "d/current");
        });

        let mut released = Vec::new();
        for row in &restored {
            match row {
                Row::Chunk(id, chunk) if !chunk.is_referenced() => released.push(id.as_str()),
                Row::Policy(_, policy) => assert_eq!(policy.files, 2),
                _ => {}
            }
        }
        assert_eq!(files_with_content(&restored), ["d/kept", "d/moved"]);
        assert_eq!(released, ["old", "own"]);
    }

    #[test]
    fn equal_file_does_not_bring_a_purged_one_back() {
        let mut world = World::with_nodes(["n1"]);
        world.supervise();
        // The original once had the name of a later copy.
        put(&mut world, "copy", &["secret"]);
        rename(&mut world, "copy", "original");
        for name in ["copy", "moved copy", "replaced"] {
            put(&mut world, name, &["secret"]);
        }
        put(&mut world, "wrong place", &["letter"]);

        let restored = restore_after_purge(world, |world| {
            rename(world, "moved copy", "bin");
            for name in ["copy", "bin", "replaced", "wrong place"] {
                delete(world, name);
            }
            world.advance(Millis::new(1));
            put(world, "replaced", &["other"]);
            put(world, "right place", &["letter"]);
        });

        assert_eq!(files_with_content(&restored), ["original"]);
    }

    #[test]
    fn file_returns_if_it_has_the_purged_content_again() {
        let mut world = World::with_nodes(["n1"]);
        world.supervise();
        put(&mut world, "file", &["content"]);
        let restored = restore_after_purge(world, |world| {
            delete(world, "file");
            world.advance(Millis::new(1));
            put(world, "file", &["content"]);
        });
        assert_eq!(files_with_content(&restored), ["file"]);
    }
}
