//! The files in the folder `backups` of each disk. The name of each is its label.

use std::collections::BTreeSet;
use std::fs::{self, File};
use std::io::{self, Write as _};
use std::os::unix::fs::FileExt as _;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant, SystemTime};

use zephyrfs_proto::following::{BackupLabel, MAX_REPORTED};
use zephyrfs_runtime::clock;
use zephyrfs_runtime::files::Space;

use super::FollowError;

const FOLDER: &str = "backups";
const SUFFIX: &str = ".backup";
/// There is only one download at a time, so the next one replaces what a failure has left.
const INCOMPLETE: &str = "incomplete";
/// Number of earlier clusters whose last backup is kept. Each restore creates a cluster, and may have been a mistake.
const MAX_EARLIER_CLUSTERS: usize = 8;
/// Interval at which unchanged files are read again.
const CHECK_INTERVAL: Duration = Duration::from_hours(24);

/// The backups on the disks, the newest one first.
#[derive(Default)]
pub(super) struct Shelf(Vec<Stored>);

#[derive(Clone)]
struct Stored {
    label: BackupLabel,
    path: PathBuf,
    is_intact: bool,
    modified: SystemTime,
    checked: Instant,
}

impl Shelf {
    /// Lists the disks again. Only files that are new, have changed or were not read for long are read.
    pub(super) fn scanned(&self, roots: &[PathBuf]) -> Self {
        let mut found = Vec::new();
        // What cannot be listed or read is not reported, so the coordinator sends another backup.
        for entry in roots
            .iter()
            .flat_map(|root| fs::read_dir(root.join(FOLDER)))
            .flatten()
            .flatten()
        {
            let name = entry.file_name();
            let Some(label) = name
                .to_str()
                .and_then(|name| BackupLabel::parse(name.strip_suffix(SUFFIX)?))
            else {
                continue;
            };
            match self.check(entry.path(), label) {
                Ok(stored) => found.push(stored),
                Err(error) => tracing::debug!(%error, ?name, "Cannot read a backup"),
            }
        }
        found.sort_by(|one, other| other.label.cmp(&one.label));
        Self(found)
    }

    fn check(&self, path: PathBuf, label: BackupLabel) -> io::Result<Stored> {
        let modified = path.metadata()?.modified()?;
        let is_current = |known: &&Stored| {
            known.path == path && known.modified == modified && clock::since(known.checked) < CHECK_INTERVAL
        };
        if let Some(known) = self.0.iter().find(is_current) {
            return Ok(known.clone());
        }
        let is_intact = matches_label(&path, &label)?;
        if !is_intact {
            tracing::warn!(file = %path.display(), "A backup of the coordinator is damaged, and no longer counts");
        }
        Ok(Stored {
            label,
            path,
            is_intact,
            modified,
            checked: clock::now(),
        })
    }

    fn intact(&self) -> impl Iterator<Item = &Stored> {
        self.0.iter().filter(|stored| stored.is_intact)
    }

    pub(super) fn labels(&self) -> Vec<String> {
        self.intact()
            .take(MAX_REPORTED)
            .map(|stored| stored.label.to_string())
            .collect()
    }

    pub(super) fn read_part(&self, label: &str, offset: u64) -> Result<Vec<u8>, FollowError> {
        let found = self.intact().find(|stored| stored.label.to_string() == label);
        let stored = found.ok_or(FollowError::WrongContent)?;
        let mut part = vec![0; stored.label.part_length(offset)];
        let read = File::open(&stored.path).and_then(|file| file.read_exact_at(&mut part, offset));
        read.map(|()| part).map_err(FollowError::at(&stored.path))
    }

    /// Keeps a new backup, and besides it the newest one of each cluster. Deletes nothing unless the new one was read back.
    pub(super) fn delete_displaced_by(&self, new: &BackupLabel) -> Result<(), FollowError> {
        if !self.intact().any(|stored| stored.label == *new) {
            return Err(FollowError::WrongContent);
        }
        let mut clusters = BTreeSet::new();
        for stored in self.0.iter().filter(|stored| stored.label != *new) {
            let is_kept = stored.is_intact
                && clusters.len() <= MAX_EARLIER_CLUSTERS
                && clusters.insert(stored.label.cluster);
            if !is_kept {
                fs::remove_file(&stored.path).map_err(FollowError::at(&stored.path))?;
            }
        }
        Ok(())
    }
}

fn matches_label(path: &Path, label: &BackupLabel) -> io::Result<bool> {
    let hash = blake3::Hasher::new().update_reader(File::open(path)?)?.finalize();
    Ok(BackupLabel::shorten(hash.as_bytes()) == label.hash)
}

/// A backup that is being written.
pub(super) struct NewBackup {
    label: BackupLabel,
    root: PathBuf,
    path: PathBuf,
    file: File,
}

impl NewBackup {
    /// Creates the file on the first disk that has space for it.
    pub(super) fn begin(roots: &[PathBuf], label: BackupLabel) -> Result<Self, FollowError> {
        let mut failure = FollowError::NoSpace(label.bytes);
        for root in roots {
            let path = root.join(FOLDER).join(INCOMPLETE);
            let create = || {
                fs::create_dir_all(root.join(FOLDER))?;
                Ok((File::create(&path)?, Space::of(root)?))
            };
            match create() {
                Ok((file, space)) if space.available > label.bytes => {
                    return Ok(Self {
                        label,
                        root: root.clone(),
                        path,
                        file,
                    });
                }
                Ok(_) => {}
                Err(source) => failure = FollowError::File { path, source },
            }
        }
        Err(failure)
    }

    pub(super) fn append(mut self, part: &[u8]) -> Result<Self, FollowError> {
        self.file.write_all(part).map_err(FollowError::at(&self.path))?;
        Ok(self)
    }

    /// Checks the content, and stores it durably under its label.
    pub(super) fn finish(self) -> Result<(), FollowError> {
        if !matches_label(&self.path, &self.label).map_err(FollowError::at(&self.path))? {
            return Err(FollowError::WrongContent);
        }
        let folder = self.root.join(FOLDER);
        let store = || {
            self.file.sync_all()?;
            fs::rename(&self.path, folder.join(format!("{}{SUFFIX}", self.label)))?;
            File::open(&folder)?.sync_all()?;
            File::open(&self.root)?.sync_all()
        };
        store().map_err(FollowError::at(&folder))
    }
}

#[cfg(test)]
mod tests {
    use std::path::PathBuf;

    use zephyrfs_proto::following::BackupLabel;

    use super::{FollowError, NewBackup, Shelf};

    fn store(roots: &[PathBuf], created_at_ms: u64, cluster: u64, content: &[u8]) -> Result<(), FollowError> {
        let hash = BackupLabel::shorten(blake3::hash(b"right").as_bytes());
        let label = BackupLabel {
            created_at_ms,
            cluster,
            holders: 3,
            bytes: 5,
            hash,
            content: 0,
            tag: 0,
        };
        NewBackup::begin(roots, label.clone())?
            .append(content)?
            .finish()?;
        Shelf::default().scanned(roots).delete_displaced_by(&label)
    }

    fn times(roots: &[PathBuf]) -> Vec<u64> {
        Shelf::default()
            .scanned(roots)
            .intact()
            .map(|stored| stored.label.created_at_ms)
            .collect()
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

        std::fs::write(&Shelf::default().scanned(&roots).0[0].path, "rotten").unwrap();
        assert_eq!(times(&roots), [4, 2]);
        store(&roots, 7, 2, b"right").unwrap();
        assert_eq!(times(&roots), [7, 4, 2]);
    }
}
