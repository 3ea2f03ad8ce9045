//! Place of backups.

use std::os::unix::fs::{MetadataExt as _, PermissionsExt as _};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::{fmt, fs, io};

use object_store::local::LocalFileSystem;
use object_store::prefix::PrefixStore;
use object_store::{ObjectStore, path};
use serde::Deserialize;
use zephyrfs_runtime::files::Space;

use super::bucket;
use super::error::BackupError;
use super::leftovers::{PREFIX, delete_leftovers};

const S3: &str = "s3://";

/// Place of backups.
#[derive(Debug, Clone, PartialEq, Eq, Deserialize)]
#[serde(try_from = "String")]
pub enum Location {
    /// Directory.
    Directory(PathBuf),
    /// Bucket of an S3-compatible server, and the folder in it.
    Bucket {
        /// Name of the bucket.
        name: String,
        /// Folder; empty for none.
        folder: String,
    },
}

impl Location {
    /// Parses a directory, or `s3://BUCKET/FOLDER`. Returns `None` for other URLs.
    pub fn parse(text: &str) -> Option<Self> {
        let Some(rest) = text.strip_prefix(S3) else {
            // With a missing slash, the backups would stay on this machine.
            let is_url = text.contains("://") || text.to_ascii_lowercase().starts_with("s3:");
            return (!is_url).then(|| Self::Directory(PathBuf::from(text)));
        };
        let (name, folder) = rest.split_once('/').unwrap_or((rest, ""));
        let is_name = |character: char| character.is_ascii_alphanumeric() || "-._".contains(character);
        let folder = folder.trim_matches('/');
        let is_valid = !name.is_empty() && name.chars().all(is_name) && path::Path::parse(folder).is_ok();
        is_valid.then(|| Self::Bucket {
            name: name.to_owned(),
            folder: folder.to_owned(),
        })
    }

    /// Returns the location with a relative directory placed below `base`.
    #[must_use]
    pub fn below(self, base: &Path) -> Self {
        match self {
            Self::Directory(path) => Self::Directory(base.join(path)),
            Self::Bucket { .. } => self,
        }
    }

    /// Returns the folder that programs before 0.10 used instead of this one, if it differs: they escaped unusual characters.
    pub fn escaped(&self) -> Option<Self> {
        let Self::Bucket { name, folder } = self else {
            return None;
        };
        let escaped = path::Path::from(folder.as_str()).to_string();
        (escaped != *folder).then(|| Self::Bucket {
            name: name.clone(),
            folder: escaped,
        })
    }

    /// Returns the full name of a file.
    pub(super) fn full_name(&self, file: &str) -> String {
        match self {
            Self::Directory(path) => path.join(file).display().to_string(),
            Self::Bucket { .. } => format!("{self}/{file}"),
        }
    }

    /// Prepares the place for new backups: creates a directory, and deletes what killed processes have left there. Only the
    /// server does this, so that the directory belongs to its user.
    ///
    /// # Errors
    /// [`BackupError::Directory`].
    pub fn prepare(&self) -> Result<(), BackupError> {
        let Self::Directory(path) = self else {
            return Ok(());
        };
        let prepared = fs::create_dir_all(path).and_then(|()| delete_leftovers(path));
        prepared.map_err(|source| unusable(path, source))
    }

    /// Checks that a directory has room for this many bytes, and for the reserve of a replica.
    pub(crate) fn check_space(&self, bytes: u64) -> Result<(), BackupError> {
        let Self::Directory(path) = self else {
            return Ok(());
        };
        if spare_space(path)? < bytes.max(1) {
            return Err(unusable(path, io::ErrorKind::StorageFull.into()));
        }
        Ok(())
    }

    /// Returns the room beyond the reserve of a replica, if this is an existing directory on the same disk as `other`.
    pub(super) fn spare_space_beside(&self, other: &Path) -> Result<Option<u64>, BackupError> {
        let Self::Directory(path) = self else {
            return Ok(None);
        };
        let own = match fs::metadata(path) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
            found => found.map_err(|source| unusable(path, source))?,
        };
        let others = fs::metadata(other).map_err(|source| unusable(other, source))?;
        (own.dev() == others.dev()).then(|| spare_space(path)).transpose()
    }

    /// Returns true if this is a directory that the process may not create or write.
    pub(super) fn is_read_only(&self) -> bool {
        let Self::Directory(path) = self else {
            return false;
        };
        let probe = fs::create_dir_all(path).and_then(|()| tempfile::tempfile_in(path));
        probe.is_err_and(|error| {
            matches!(
                error.kind(),
                io::ErrorKind::ReadOnlyFilesystem | io::ErrorKind::PermissionDenied
            )
        })
    }

    /// Returns true if backups certainly leave this machine. Another local disk is lost with it, and a container's own files sooner.
    pub(crate) fn is_external(&self) -> Result<bool, BackupError> {
        /// The types of NFS, CIFS, SMB2 and Ceph, from statfs(2).
        const NETWORK: [i128; 4] = [0x6969, 0xff53_4d42, 0xfe53_4d42, 0x00c3_6400];
        let Self::Directory(path) = self else {
            return Ok(true);
        };
        let found = rustix::fs::statfs(path).map_err(|error| unusable(path, error.into()))?;
        Ok(NETWORK.contains(&found.f_type.into()))
    }

    /// Lets the group of a directory read it, and all complete backups in it.
    pub(crate) fn let_group_read(&self) -> Result<(), BackupError> {
        let Self::Directory(path) = self else {
            return Ok(());
        };
        let allow = |path: &Path, found: &fs::Metadata, bits: u32| {
            if found.mode() & bits == bits {
                return Ok(());
            }
            fs::set_permissions(path, fs::Permissions::from_mode(found.mode() | bits))
        };
        let share = || {
            for entry in fs::read_dir(path)? {
                let entry = entry?;
                let name = entry.file_name().to_string_lossy().into_owned();
                if name.starts_with(PREFIX)
                    && [".dump", ".json"].iter().any(|end| name.ends_with(end))
                    && entry.file_type()?.is_file()
                {
                    allow(&entry.path(), &entry.metadata()?, 0o040)?;
                }
            }
            allow(path, &path.metadata()?, 0o050)
        };
        share().map_err(|source| unusable(path, source))
    }

    /// Checks the environment variables of a bucket, without connecting to it.
    ///
    /// # Errors
    /// [`BackupError::Variable`]. Other problems are logged: a server can run without backups.
    pub fn check_settings(&self) -> Result<(), BackupError> {
        if let Self::Bucket { .. } = self {
            match self.open() {
                Ok(_) => {}
                Err(error @ BackupError::Variable { .. }) => return Err(error),
                Err(error) => tracing::error!(%error, "Backups will fail"),
            }
        }
        Ok(())
    }

    /// Opens the place.
    pub(super) fn open(&self) -> Result<Arc<dyn ObjectStore>, BackupError> {
        let failed = |source: object_store::Error| BackupError::Access {
            location: self.to_string(),
            source,
        };
        match self {
            Self::Directory(path) => {
                fs::metadata(path).map_err(|source| unusable(path, source))?;
                let store = LocalFileSystem::new_with_prefix(path).map_err(failed)?;
                Ok(Arc::new(store.with_fsync(true)))
            }
            Self::Bucket { name, folder } => {
                let folder = path::Path::parse(folder).map_err(|error| failed(error.into()))?;
                let store = bucket::open(name, self.to_string())?;
                Ok(Arc::new(PrefixStore::new(store, folder)))
            }
        }
    }
}

fn spare_space(path: &Path) -> Result<u64, BackupError> {
    let space = Space::of(path).map_err(|source| unusable(path, source))?;
    let reserve = (space.total / 10).clamp(64 << 20, 2 << 30);
    Ok(space.available.saturating_sub(reserve))
}

fn unusable(path: &Path, source: io::Error) -> BackupError {
    BackupError::Directory {
        path: path.to_owned(),
        source,
    }
}

impl TryFrom<String> for Location {
    type Error = String;

    fn try_from(text: String) -> Result<Self, String> {
        Self::parse(&text).ok_or_else(|| format!("{text} is not a backup location"))
    }
}

impl fmt::Display for Location {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Directory(path) => path.display().fmt(f),
            Self::Bucket { name, folder } if folder.is_empty() => write!(f, "{S3}{name}"),
            Self::Bucket { name, folder } => write!(f, "{S3}{name}/{folder}"),
        }
    }
}

#[cfg(test)]
mod tests {
    use std::path::{Path, PathBuf};

    use super::Location;

    #[test]
    fn directories_and_buckets_are_parsed() {
        let directory = |path: &str| Some(Location::Directory(PathBuf::from(path)));
        let bucket = |name: &str, folder: &str| {
            Some(Location::Bucket {
                name: name.to_owned(),
                folder: folder.to_owned(),
            })
        };
        for (text, expected) in [
            ("backups", directory("backups")),
            ("/mnt/backups", directory("/mnt/backups")),
            ("s3://bucket", bucket("bucket", "")),
            ("s3://bucket/", bucket("bucket", "")),
            ("s3://my.bucket-1/a/b/", bucket("my.bucket-1", "a/b")),
            ("s3://", None),
            ("s3:/bucket", None),
            ("s3:///a", None),
            ("s3://bu cket", None),
            ("s3://bucket/a//b", None),
            ("gs://bucket", None),
            ("https://host/bucket", None),
        ] {
            assert_eq!(Location::parse(text), expected, "{text}");
        }
    }

    #[test]
    fn only_unusual_folders_had_another_name() {
        let escaped = |text| {
            Location::parse(text)
                .unwrap()
                .escaped()
                .map(|old| old.to_string())
        };
        assert_eq!(
            escaped("s3://b/münchen/a~1").unwrap(),
            "s3://b/m%C3%BCnchen/a%7E1"
        );
        assert_eq!((escaped("s3://b/a/b c"), escaped("münchen")), (None, None));
    }

    #[test]
    fn relative_directory_is_below_the_data_directory() {
        let below = |text: &str| {
            Location::parse(text)
                .unwrap()
                .below(Path::new("/data"))
                .full_name("x")
        };
        assert_eq!(below("backups"), "/data/backups/x");
        assert_eq!(below("/mnt"), "/mnt/x");
        assert_eq!(below("s3://b"), "s3://b/x");
        assert_eq!(below("s3://b/c"), "s3://b/c/x");
    }
}
