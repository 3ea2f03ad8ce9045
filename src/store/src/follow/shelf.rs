//! The files in the folder `backups` of each disk. The name of each is the label with which it was fetched.

use std::collections::BTreeSet;
use std::io::{self, BufReader};
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use zephyrfs_proto::following::{BackupLabel, MAX_REPORTED, read_links};
use zephyrfs_runtime::clock;
use zephyrfs_runtime::files::{FileSystem, OpenFile, Section};

use super::FollowError;

const FOLDER: &str = "backups";
const SUFFIX: &str = ".backup";
/// There is only one download at a time, so the next one replaces what a failure has left.
const INCOMPLETE: &str = "incomplete";
/// An empty file says that the cluster has gone on without the chain whose last hash is its name.
const OUTDATED: &str = ".outdated";
/// Number of earlier clusters whose last backup is kept. Each restore creates a cluster, and may have been a mistake.
const MAX_EARLIER_CLUSTERS: usize = 8;
/// Interval at which unchanged files are read again.
const CHECK_INTERVAL: Duration = Duration::from_hours(24);
const BUFFER_BYTES: usize = 1 << 20;

/// The backups on the disks, the newest one first.
#[derive(Default, Clone)]
pub(super) struct Shelf(Vec<Stored>);

#[derive(Clone)]
struct Stored {
    /// For a chain, that of its last intact link.
    label: BackupLabel,
    path: PathBuf,
    is_intact: bool,
    is_outdated: bool,
    revision: u64,
    checked: Instant,
}

impl Stored {
    fn outdated_mark(&self) -> PathBuf {
        self.path
            .with_file_name(format!("{:032x}{OUTDATED}", self.label.hash))
    }
}

impl Shelf {
    /// Lists the disks again. Only files that are new, have changed or were not read for long are read.
    pub(super) fn scanned(&self, files: &dyn FileSystem, roots: &[PathBuf]) -> Self {
        let mut found = Vec::new();
        for folder in roots.iter().map(|root| root.join(FOLDER)) {
            // What cannot be listed or read is not reported, so the coordinator sends another backup.
            for name in files.list(&folder).unwrap_or_default() {
                let text = name.to_str().and_then(|name| name.strip_suffix(SUFFIX));
                let Some(label) = text.and_then(BackupLabel::parse) else {
                    continue;
                };
                match self.check(files, folder.join(&name), label) {
                    Ok(stored) => found.push(stored),
                    Err(error) => tracing::debug!(%error, ?name, "Cannot read a backup"),
                }
            }
        }
        Self(found).sorted()
    }

    fn sorted(mut self) -> Self {
        self.0.sort_by(|one, other| other.label.cmp(&one.label));
        self
    }

    fn check(&self, files: &dyn FileSystem, path: PathBuf, named: BackupLabel) -> io::Result<Stored> {
        let revision = files.revision(&path)?;
        let is_current = |known: &&Stored| {
            known.path == path && known.revision == revision && clock::since(known.checked) < CHECK_INTERVAL
        };
        if let Some(known) = self.0.iter().find(is_current) {
            return Ok(known.clone());
        }
        let found = intact_part(files, &path, &named)?;
        if found.is_none() {
            tracing::warn!(file = %path.display(), "A backup of the coordinator is damaged, and no longer counts");
        }
        let mut stored = Stored {
            is_intact: found.is_some(),
            label: found.unwrap_or(named),
            path,
            is_outdated: false,
            revision,
            checked: clock::now(),
        };
        stored.is_outdated = files.size(&stored.outdated_mark()).is_ok();
        Ok(stored)
    }

    fn intact(&self) -> impl Iterator<Item = &Stored> {
        self.0.iter().filter(|stored| stored.is_intact).take(MAX_REPORTED)
    }

    pub(super) fn labels(&self) -> Vec<BackupLabel> {
        self.intact().map(|stored| stored.label.clone()).collect()
    }

    pub(super) fn outdated_labels(&self) -> Vec<BackupLabel> {
        let outdated = self.intact().filter(|stored| stored.is_outdated);
        outdated.map(|stored| stored.label.clone()).collect()
    }

    /// Returns a part of a backup. A chain may have grown since it had this label.
    pub(super) fn read_part(
        &self,
        files: &dyn FileSystem,
        label: &str,
        offset: u64,
    ) -> Result<Vec<u8>, FollowError> {
        let label = BackupLabel::parse(label).ok_or(FollowError::WrongContent)?;
        let found = self.intact().find(|stored| stored.label.contains(&label));
        let stored = found.ok_or(FollowError::WrongContent)?;
        let mut part = vec![0; label.part_length(offset)];
        let read = files.open(&stored.path);
        let read = read.and_then(|file| file.read_exact_at(&mut part, offset));
        read.map(|()| part).map_err(FollowError::at(&stored.path))
    }

    /// Returns the length of the link that gives a chain this label.
    pub(super) fn length_of_link(&self, label: &BackupLabel) -> Option<u64> {
        let stored = self.intact().find(|stored| label.contains(&stored.label))?;
        Some(label.bytes - stored.label.bytes)
    }

    /// Appends a link to its chain, and syncs it.
    pub(super) fn extended(
        &self,
        files: &dyn FileSystem,
        label: &BackupLabel,
        link: &[u8],
    ) -> Result<Self, FollowError> {
        let mut shelf = self.clone();
        let mut chains = shelf.0.iter_mut().filter(|stored| stored.is_intact);
        let stored = chains.find(|stored| label.contains(&stored.label));
        let stored = stored.ok_or(FollowError::WrongContent)?;
        if read_links(link, Some(stored.label.clone()), |_| {})
            .ok()
            .flatten()
            .as_ref()
            != Some(label)
        {
            return Err(FollowError::WrongContent);
        }
        let append = || {
            // Another program may have deleted or replaced the file since it was read.
            if files.revision(&stored.path)? != stored.revision {
                return Err(io::Error::other("the file has changed"));
            }
            let file = files.create(&stored.path)?;
            // A crash may have left a part of a link.
            if file.size()? > stored.label.bytes {
                file.set_len(stored.label.bytes)?;
            }
            file.write_all_at(link, stored.label.bytes)?;
            file.sync()?;
            files.revision(&stored.path)
        };
        stored.revision = append().map_err(FollowError::at(&stored.path))?;
        stored.label = label.clone();
        stored.is_outdated = false;
        Ok(shelf.sorted())
    }

    /// Returns true if the newest backup is a chain that a recovery would take for current.
    pub(super) fn seems_current(&self) -> bool {
        let newest = self.intact().next();
        newest.is_some_and(|stored| stored.label.chain.is_some() && !stored.is_outdated)
    }

    /// Records that the cluster goes on without the newest backup.
    pub(super) fn outdated(&self, files: &dyn FileSystem) -> Result<Self, FollowError> {
        let mut shelf = self.clone();
        if let Some(stored) = shelf.0.iter_mut().find(|stored| stored.is_intact) {
            let mark = stored.outdated_mark();
            let folder = stored.path.with_file_name("");
            let write = || {
                self.delete_unused_marks(files, &folder)?;
                files.create(&mark)?;
                files.sync_directory(&folder)
            };
            write().map_err(FollowError::at(&mark))?;
            stored.is_outdated = true;
        }
        Ok(shelf)
    }

    fn delete_unused_marks(&self, files: &dyn FileSystem, folder: &Path) -> io::Result<()> {
        let marks = files.list(folder)?.into_iter();
        let marks = marks.filter(|name| name.to_string_lossy().ends_with(OUTDATED));
        let mut unused = marks
            .map(|name| folder.join(name))
            .filter(|mark| self.0.iter().all(|stored| stored.outdated_mark() != *mark));
        unused.try_for_each(|mark| files.remove(&mark))
    }

    /// Keeps a new backup, and besides it the newest one of each cluster. Deletes nothing unless the new one was read back.
    pub(super) fn with(&self, files: &dyn FileSystem, new: CheckedBackup) -> Result<Self, FollowError> {
        let new = new.store(files)?;
        let mut clusters = BTreeSet::new();
        let mut kept = Vec::new();
        for stored in self.0.iter().filter(|stored| stored.path != new.path) {
            let is_kept = stored.is_intact
                && !stored.label.is_of_same_file(&new.label)
                && clusters.len() <= MAX_EARLIER_CLUSTERS
                && clusters.insert(stored.label.cluster);
            if is_kept {
                kept.push(stored.clone());
            } else {
                files
                    .remove(&stored.path)
                    .map_err(FollowError::at(&stored.path))?;
            }
        }
        kept.push(new);
        Ok(Self(kept).sorted())
    }
}

/// Reads a backup. Returns the label of the part that is intact, unless that is less than the one with which it was fetched.
fn intact_part(files: &dyn FileSystem, path: &Path, named: &BackupLabel) -> io::Result<Option<BackupLabel>> {
    let file = files.open(path)?;
    let length = file.size()?;
    let content = BufReader::with_capacity(BUFFER_BYTES, Section::new(file, 0..length));
    if named.chain.is_some() {
        return Ok(read_links(content, None, |_| {})?.filter(|last| last.contains(named)));
    }
    let hash = blake3::Hasher::new().update_reader(content)?.finalize();
    Ok((BackupLabel::shorten(hash.as_bytes()) == named.hash).then(|| named.clone()))
}

/// A backup that is being written.
pub(super) struct NewBackup {
    label: BackupLabel,
    root: PathBuf,
    path: PathBuf,
    file: Box<dyn OpenFile>,
    written: u64,
}

/// A new backup that was synced and read back.
pub(super) struct CheckedBackup(NewBackup);

impl NewBackup {
    /// Creates the file on the first disk that has space for it.
    pub(super) fn begin(
        files: &dyn FileSystem,
        roots: &[PathBuf],
        label: BackupLabel,
    ) -> Result<Self, FollowError> {
        let mut failure = FollowError::NoSpace(label.bytes);
        for root in roots {
            let path = root.join(FOLDER).join(INCOMPLETE);
            let create = || {
                files.create_directory(&root.join(FOLDER))?;
                let file = files.create(&path)?;
                file.set_len(0)?;
                Ok((file, files.space(root)?))
            };
            match create() {
                Ok((file, space)) if space.available > label.bytes => {
                    return Ok(Self {
                        label,
                        root: root.clone(),
                        path,
                        file,
                        written: 0,
                    });
                }
                Ok(_) => {}
                Err(source) => failure = FollowError::File { path, source },
            }
        }
        Err(failure)
    }

    pub(super) fn append(mut self, part: &[u8]) -> Result<Self, FollowError> {
        let written = self.file.write_all_at(part, self.written);
        written.map_err(FollowError::at(&self.path))?;
        self.written += part.len() as u64;
        Ok(self)
    }

    pub(super) fn finish(self, files: &dyn FileSystem) -> Result<CheckedBackup, FollowError> {
        let synced = self.file.sync();
        let found = synced.and_then(|()| intact_part(files, &self.path, &self.label));
        if found.map_err(FollowError::at(&self.path))?.as_ref() != Some(&self.label) {
            return Err(FollowError::WrongContent);
        }
        Ok(CheckedBackup(self))
    }
}

impl CheckedBackup {
    fn store(self, files: &dyn FileSystem) -> Result<Stored, FollowError> {
        let NewBackup {
            label, root, path, ..
        } = self.0;
        let folder = root.join(FOLDER);
        let target = folder.join(format!("{label}{SUFFIX}"));
        let store = || {
            files.rename(&path, &target)?;
            files.sync_directory(&folder)?;
            files.sync_directory(&root)?;
            files.revision(&target)
        };
        Ok(Stored {
            revision: store().map_err(FollowError::at(&folder))?,
            label,
            path: target,
            is_intact: true,
            is_outdated: false,
            checked: clock::now(),
        })
    }
}

#[cfg(test)]
mod tests {
    use std::path::PathBuf;

    use zephyrfs_proto::following::{BackupLabel, Chain, LINK_HEADER_BYTES, link_hash};

    use super::{FollowError, NewBackup, Shelf};
    use crate::disk::LocalFileSystem;

    fn scan(roots: &[PathBuf]) -> Shelf {
        Shelf::default().scanned(&LocalFileSystem::default(), roots)
    }

    fn fetch(roots: &[PathBuf], label: BackupLabel, content: &[u8]) -> Result<Shelf, FollowError> {
        let files = LocalFileSystem::default();
        let new = NewBackup::begin(&files, roots, label)?.append(content)?;
        scan(roots).with(&files, new.finish(&files)?)
    }

    fn store(roots: &[PathBuf], created_at_ms: u64, cluster: u64, content: &[u8]) -> Result<(), FollowError> {
        let label = BackupLabel {
            created_at_ms,
            cluster,
            bytes: 5,
            hash: BackupLabel::shorten(blake3::hash(b"right").as_bytes()),
            ..BackupLabel::default()
        };
        fetch(roots, label, content).map(drop)
    }

    fn times(roots: &[PathBuf]) -> Vec<u64> {
        Vec::from_iter(scan(roots).labels().iter().map(|label| label.created_at_ms))
    }

    fn link_after(last: &BackupLabel, content: &[u8]) -> (BackupLabel, Vec<u8>) {
        let label = BackupLabel {
            created_at_ms: last.created_at_ms + 1,
            bytes: last.bytes + (LINK_HEADER_BYTES + content.len()) as u64,
            hash: link_hash(last.hash, &blake3::hash(content)),
            chain: Some(Chain::default()),
            ..*last
        };
        let link = [&label.to_header()[..], content].concat();
        (label, link)
    }

    #[test]
    fn two_intact_backups_and_the_last_one_of_an_earlier_cluster_are_kept() {
        let disk = tempfile::tempdir().unwrap();
        let roots = [disk.path().to_owned()];
        for (time, cluster) in [(1, 1), (2, 1), (3, 2), (4, 2), (5, 2)] {
            store(&roots, time, cluster, b"right").unwrap();
        }
        store(&roots, 6, 2, b"wrong").unwrap_err();
        assert_eq!(times(&roots), [5, 4, 2]);

        std::fs::write(&scan(&roots).0[0].path, "rotten").unwrap();
        assert_eq!(times(&roots), [4, 2]);
        store(&roots, 7, 2, b"right").unwrap();
        assert_eq!(times(&roots), [7, 4, 2]);
    }

    #[test]
    fn chain_continues_after_a_torn_append_and_is_outdated_only_until_it_grows() {
        let disk = tempfile::tempdir().unwrap();
        let files = LocalFileSystem::default();
        let roots = [disk.path().to_owned()];
        let (base, content) = link_after(&BackupLabel::default(), b"base");
        let shelf = fetch(&roots, base.clone(), &content).unwrap();
        let (torn, link) = link_after(&base, &[1; 500]);
        let path = shelf.extended(&files, &torn, &link).unwrap().0[0].path.clone();
        let file = std::fs::File::options().write(true).open(&path).unwrap();
        file.set_len(torn.bytes - 1).unwrap();

        scan(&roots).outdated(&files).unwrap();
        assert_eq!(scan(&roots).outdated_labels(), std::slice::from_ref(&base));
        let (unrelated, link) = link_after(&torn, b"later");
        assert!(scan(&roots).extended(&files, &unrelated, &link).is_err());
        let (next, link) = link_after(&base, b"short");
        scan(&roots).extended(&files, &next, &link).unwrap();
        assert_eq!(path.metadata().unwrap().len(), next.bytes);
        assert_eq!(scan(&roots).labels(), [next]);
        assert!(scan(&roots).seems_current());
    }
}
