//! Recognizes the unchanged files of a folder without reading them.
//!
//! A *stamp* is a digest of one fact: a file with this size, these times and this inode had this content, when it was cut and
//! encrypted in this way. A file is skipped only if its present metadata and the content that the coordinator lists now give a known
//! stamp. So the cache says nothing about any cluster, and a damaged or outdated one only causes reads.
//!
//! A stamp of another kind says that a folder was a mount point.

use std::collections::{BTreeMap, HashMap, HashSet};
use std::fs::{self, DirBuilder, File, Metadata};
use std::io::{self, Read as _, Write as _};
use std::ops::Bound;
use std::os::unix::fs::{DirBuilderExt as _, MetadataExt as _};
use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use blake3::{Hash, Hasher};
use parking_lot::Mutex;
use tempfile::NamedTempFile;
use zephyrfs_api_client::ClientError;

use super::local_files::LocalFolder;
use super::mirror::{Healthy, content_of};
use crate::content::attributes::Kind;
use crate::content::chunking::ChunkFormat;
use crate::put::content::HashedFile;
use crate::put::source::LocalFile;
use crate::put::writer::Writer;

const STAMP_BYTES: usize = 16;
type Stamp = [u8; STAMP_BYTES];

const EXTENSION: &str = "stamps";

/// Only this many bytes of a cache file are read.
const MAX_CACHE_BYTES: u64 = 1 << 30;

/// A cache file that has not changed for this long is deleted.
const KEEP_FOR: Duration = Duration::from_hours(366 * 24);

/// A file that is younger could change again without getting another time. Kernels advance that clock every 16 ms or sooner.
const MIN_AGE: Duration = Duration::from_millis(100);

/// A write sets the times first, and may then copy its bytes at this rate per second, for at most this long.
const SLOW_WRITE_RATE: f64 = 30e6;
const MAX_WRITE_TIME: Duration = Duration::from_secs(60);

/// FAT, exFAT and SFTP have times in multiples of this many nanoseconds. They also have no ctime of their own.
const COARSE_NANOS: i64 = 10_000_000;

/// The metadata that a change of the content alters. The device is left out, because its number can change with each mount.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct Revision {
    size: u64,
    inode: u64,
    /// Seconds and nanoseconds.
    mtime: (i64, i64),
    ctime: (i64, i64),
}

impl Revision {
    fn of(metadata: &Metadata) -> Self {
        Self {
            size: metadata.len(),
            inode: metadata.ino(),
            mtime: (metadata.mtime(), metadata.mtime_nsec()),
            ctime: (metadata.ctime(), metadata.ctime_nsec()),
        }
    }

    fn at(path: &Path) -> Option<Self> {
        Some(Self::of(&fs::symlink_metadata(path).ok()?))
    }

    /// Returns true if any change after `now` gives the file another revision.
    fn is_settled(self, now: SystemTime) -> bool {
        let (seconds, nanos) = self.ctime;
        let (Ok(seconds), Ok(fraction)) = (u64::try_from(seconds), u32::try_from(nanos)) else {
            return false;
        };
        let changed_at = UNIX_EPOCH.checked_add(Duration::new(seconds, fraction));
        let age = changed_at.and_then(|changed_at| now.duration_since(changed_at).ok());
        let write_time = Duration::from_secs_f64(self.size as f64 / SLOW_WRITE_RATE).min(MAX_WRITE_TIME);
        nanos % COARSE_NANOS != 0 && age.is_some_and(|age| age >= MIN_AGE + write_time)
    }
}

/// The stamps of the folders of one call. All methods but `new` block.
#[derive(Default)]
pub(super) struct Stamps {
    directory: PathBuf,
    /// Describes the options and the user's own key, which decide about the chunks. A key of the cluster is named by the content in each stamp.
    format: String,
    /// By the start of their ids.
    folders: BTreeMap<String, Folder>,
}

struct Folder {
    path: PathBuf,
    /// The stamps that earlier calls have saved.
    known: HashSet<Stamp>,
    /// The stamps that this call has confirmed or made. They replace the known ones.
    current: Mutex<HashSet<Stamp>>,
}

impl Stamps {
    /// Without a cache in the options, the result recognizes and saves nothing.
    pub(super) fn new(writer: &Writer, folders: &[LocalFolder]) -> Self {
        let options = &writer.options;
        let Some(directory) = options.cache.clone() else {
            return Self::default();
        };
        let key_id = writer.own_key().map_or("", |key| key.id());
        let chunk_size = options.chunk_size.unwrap_or(0);
        let empty = |local: &LocalFolder| {
            let mount_points = local.mount_points.iter().map(|id| mount_stamp(id));
            let folder = Folder {
                path: local.path.clone(),
                known: HashSet::new(),
                current: Mutex::new(mount_points.collect()),
            };
            (local.prefix.clone(), folder)
        };
        Self {
            directory,
            format: format!("{chunk_size} {} {key_id}", options.content_defined_chunks),
            folders: folders.iter().map(empty).collect(),
        }
    }

    /// Reads the saved stamps.
    pub(super) fn load(&mut self) {
        let mut folders = std::mem::take(&mut self.folders);
        for (prefix, folder) in &mut folders {
            match self
                .cache_file(prefix, folder)
                .and_then(|path| read_stamps(&path))
            {
                Ok(known) => folder.known = known,
                Err(error) => tracing::debug!(%error, prefix, "Cannot read the cache; all files are read"),
            }
        }
        self.folders = folders;
    }

    /// Returns true if a file is known to have the stored content and attributes.
    pub(super) fn is_unchanged(&self, file: &LocalFile, healthy: &HashMap<String, Healthy>) -> bool {
        let Some((id, folder)) = self.folder_of(file) else {
            return false;
        };
        let Some(stored) = healthy.get(id) else {
            return false;
        };
        // The attempt to read the file reports the error.
        let Ok(metadata) = fs::symlink_metadata(&file.path) else {
            return false;
        };
        let attributes = Kind::File.attributes(&metadata, String::new());
        let stamp = self.stamp(id, Revision::of(&metadata), stored.content);
        if stored.needs_write(Some(&attributes)) || !folder.known.contains(&stamp) {
            return false;
        }
        folder.current.lock().insert(stamp);
        true
    }

    /// Returns true if an earlier call has seen a mount point with this id, and keeps that fact for the next one.
    pub(super) fn recall_mount_point(&self, id: &str) -> bool {
        let stamp = mount_stamp(id);
        let folder = self
            .folder_around(id)
            .filter(|folder| folder.known.contains(&stamp));
        if let Some(folder) = folder {
            folder.current.lock().insert(stamp);
        }
        folder.is_some()
    }

    /// Hashes a file, and stamps it unless a change could go unnoticed.
    pub(super) fn read(&self, file: LocalFile, format: ChunkFormat<'_>) -> Result<HashedFile, ClientError> {
        let Some((_, folder)) = self.folder_of(&file) else {
            return HashedFile::read(file, format);
        };
        let now = SystemTime::now();
        let before = Revision::at(&file.path).filter(|revision| revision.is_settled(now));
        let hashed = HashedFile::read(file, format)?;
        if let Some(revision) = before
            && Revision::at(&hashed.path) == before
        {
            let stamp = self.stamp(&hashed.id, revision, content_of(&hashed));
            folder.current.lock().insert(stamp);
        }
        Ok(hashed)
    }

    /// Replaces the saved stamps. Returns a notice if that fails.
    pub(super) fn save(&self) -> Option<String> {
        let error = self.save_changed().err()?;
        Some(format!(
            "cannot write to {}: {error}; the next run will read all files again, unless XDG_CACHE_HOME names a writable folder",
            self.directory.display()
        ))
    }

    fn save_changed(&self) -> io::Result<()> {
        let mut has_saved = false;
        for (prefix, folder) in &self.folders {
            let current = folder.current.lock();
            if *current == folder.known {
                continue;
            }
            DirBuilder::new()
                .recursive(true)
                .mode(0o700)
                .create(&self.directory)?;
            let content: Vec<u8> = current.iter().flatten().copied().collect();
            // Of two calls at the same time, the later one wins. The stamps of both are true.
            let mut file = NamedTempFile::new_in(&self.directory)?;
            file.write_all(&content)?;
            file.persist(self.cache_file(prefix, folder)?)?;
            has_saved = true;
        }
        if has_saved && let Err(error) = self.delete_old_files() {
            tracing::debug!(%error, "Cannot delete old cache files");
        }
        Ok(())
    }

    fn delete_old_files(&self) -> io::Result<()> {
        for entry in fs::read_dir(&self.directory)? {
            let entry = entry?;
            let age = entry.metadata()?.modified()?.elapsed().unwrap_or_default();
            if is_cache_file(&entry.path()) && age > KEEP_FOR {
                fs::remove_file(entry.path())?;
            }
        }
        Ok(())
    }

    /// Returns the id and the folder of a file that can have a stamp.
    fn folder_of<'f>(&self, file: &'f LocalFile) -> Option<(&'f str, &Folder)> {
        // A mirror of the home directory includes the cache, whose own stamp would change it with each run.
        if file.kind() != Kind::File || is_cache_file(&file.path) {
            return None;
        }
        let id = file.id.as_deref()?;
        Some((id, self.folder_around(id)?))
    }

    fn folder_around(&self, id: &str) -> Option<&Folder> {
        let up_to_id = (Bound::Unbounded, Bound::Included(id));
        let (prefix, folder) = self.folders.range::<str, _>(up_to_id).next_back()?;
        id.starts_with(prefix.as_str()).then_some(folder)
    }

    fn cache_file(&self, prefix: &str, folder: &Folder) -> io::Result<PathBuf> {
        let local = std::path::absolute(&folder.path)?;
        let mut name = Hasher::new();
        name.update(format!("{} {prefix}\0", self.format).as_bytes());
        // A slash at the end makes no difference.
        for component in local.components() {
            name.update(component.as_os_str().as_encoded_bytes());
            name.update(b"/");
        }
        let name = name.finalize().to_hex();
        Ok(self.directory.join(format!("{}.{EXTENSION}", &name[..32])))
    }

    fn stamp(&self, id: &str, revision: Revision, content: Hash) -> Stamp {
        let mut digest = Hasher::new();
        digest.update(content.as_bytes());
        digest.update(&revision.size.to_le_bytes());
        digest.update(&revision.inode.to_le_bytes());
        for (seconds, nanos) in [revision.mtime, revision.ctime] {
            digest.update(&seconds.to_le_bytes());
            digest.update(&nanos.to_le_bytes());
        }
        digest.update(self.format.as_bytes());
        digest.update(b"\0");
        digest.update(id.as_bytes());
        let mut stamp = Stamp::default();
        digest.finalize_xof().fill(&mut stamp);
        stamp
    }
}

fn mount_stamp(id: &str) -> Stamp {
    let mut stamp = Stamp::default();
    let mut digest = Hasher::new_derive_key("zephyrfs mount point");
    digest.update(id.as_bytes()).finalize_xof().fill(&mut stamp);
    stamp
}

fn is_cache_file(path: &Path) -> bool {
    path.extension().is_some_and(|extension| extension == EXTENSION)
}

fn read_stamps(path: &Path) -> io::Result<HashSet<Stamp>> {
    // Opening a pipe would block.
    if !fs::metadata(path)?.is_file() {
        return Err(io::ErrorKind::InvalidData.into());
    }
    let mut content = Vec::new();
    File::open(path)?
        .take(MAX_CACHE_BYTES)
        .read_to_end(&mut content)?;
    let (stamps, _torn) = content.as_chunks::<STAMP_BYTES>();
    Ok(stamps.iter().copied().collect())
}

#[cfg(test)]
mod tests {
    use super::super::unmounted::MountPoints;
    use super::{Duration, Folder, Hash, HashSet, Mutex, Revision, Stamps, UNIX_EPOCH, mount_stamp};

    const FILE: Revision = Revision {
        size: 10,
        inode: 7,
        mtime: (500, 1),
        ctime: (1_000, 1),
    };

    #[test]
    fn file_gets_no_stamp_while_a_change_could_keep_its_times() {
        // Size, nanoseconds of the ctime, milliseconds since 1970, and the result.
        for (size, nanos, now, expected) in [
            (10, 1, 1_000_200, true),
            (10, 1, 1_000_010, false),
            (10, 1, 900_000, false),
            (300_000_000, 1, 1_005_000, false),
            (u64::MAX, 1, 1_061_000, true),
            (10, 0, 9_000_000, false),
            (10, 30_000_000, 9_000_000, false),
        ] {
            let ctime = (1_000, nanos);
            let revision = Revision { size, ctime, ..FILE };
            let is_settled = revision.is_settled(UNIX_EPOCH + Duration::from_millis(now));
            assert_eq!(is_settled, expected, "{revision:?} at {now}");
        }
    }

    #[test]
    fn each_fact_changes_the_stamp() {
        let stamps = Stamps::default();
        let content = Hash::from([1; 32]);
        let stamp = stamps.stamp("a", FILE, content);
        for other in [
            Revision { size: 11, ..FILE },
            Revision { inode: 8, ..FILE },
            Revision {
                mtime: (500, 2),
                ..FILE
            },
            Revision {
                ctime: (1_000, 2),
                ..FILE
            },
        ] {
            assert_ne!(stamps.stamp("a", other, content), stamp, "{other:?}");
        }
        assert_ne!(stamps.stamp("b", FILE, content), stamp);
        assert_ne!(stamps.stamp("a", FILE, Hash::from([2; 32])), stamp);
        let with_key = Stamps {
            format: "key".to_owned(),
            ..Stamps::default()
        };
        assert_ne!(with_key.stamp("a", FILE, content), stamp);
    }

    #[test]
    fn vanished_mount_point_is_remembered_on_each_night() {
        let cache = tempfile::tempdir().unwrap();
        let night = |current: HashSet<_>| {
            let folder = Folder {
                path: "d".into(),
                known: HashSet::new(),
                current: Mutex::new(current),
            };
            let mut stamps = Stamps {
                directory: cache.path().to_owned(),
                format: String::new(),
                folders: [("d/".to_owned(), folder)].into(),
            };
            stamps.load();
            stamps
        };
        assert_eq!(night([mount_stamp("d/usb/")].into()).save(), None);
        let local_ids = ["d/", "d/file"].into();
        for _ in 0..2 {
            let stamps = night(HashSet::new());
            let mount_points = MountPoints::new(&local_ids, &stamps);
            assert_eq!(mount_points.around("d/usb/a"), Some("d/usb/"));
            assert_eq!(mount_points.around("d/deleted/a"), None);
            assert_eq!(stamps.save(), None);
        }
    }
}
