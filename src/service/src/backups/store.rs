//! Backups of a location: writing, listing, reading and deleting them.

use std::io::Read;
use std::sync::Arc;

use futures::{StreamExt as _, TryStreamExt as _, stream};
use object_store::path::Path;
use object_store::{Error as AccessError, ObjectMeta, ObjectStore, ObjectStoreExt as _, PutPayload};
use zephyrfs_core::DumpDigest;
use zephyrfs_core::EncodedRows;
use zephyrfs_core::row::Timeline;
use zephyrfs_core::units::{AppliedIndex, Timestamp};
use zephyrfs_runtime::UtcTime;

use super::description::Description;
use super::dump_file::{DumpEntry, DumpReadError, DumpReader, DumpSummary, DumpWriter, WriteError};
use super::error::BackupError;
use super::location::Location;
use super::transfer::{Download, Upload};

/// Extension of dumps, and of their descriptions.
const DUMP: &str = "dump";
const DESCRIPTION: &str = "json";

/// Maximum length of a description, in bytes.
const MAX_DESCRIPTION: u64 = 1 << 16;

/// Number of descriptions that are read at the same time.
const CONCURRENT_READS: usize = 8;

/// A backup of a location.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct StoredBackup {
    /// Name, without an extension.
    pub name: String,
    /// Length of the dump.
    pub bytes: u64,
    /// Time at which the dump was written, by the clock of the location.
    pub modified_at: Timestamp,
    /// Description; `None` if the backup was never verified, or if one of its two files has changed since.
    pub description: Option<Description>,
}

impl StoredBackup {
    /// Returns the time of the backup.
    pub fn created_at(&self) -> Timestamp {
        let described = self.description.as_ref().map(Description::created_at);
        // Copying or damaging a dump changes its modification time.
        described
            .or_else(|| time_in(&self.name))
            .unwrap_or(self.modified_at)
    }
}

/// A complete and verified backup.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct WrittenBackup {
    /// Full name of the dump: a path or a URL.
    pub path: String,
    /// Name of the replica that wrote it.
    pub replica: String,
    /// Length of the dump.
    pub bytes: u64,
    /// Number of rows.
    pub rows: u64,
    /// Digest of the rows.
    pub digest: DumpDigest,
    /// Acknowledged writes may be missing.
    pub is_stale: bool,
}

/// Backups of a location.
pub struct BackupStore {
    location: Location,
    store: Arc<dyn ObjectStore>,
}

/// A backup that is being written.
pub struct NewBackup<'a> {
    backups: &'a BackupStore,
    name: String,
    writer: DumpWriter<Upload>,
}

impl BackupStore {
    /// Opens a location.
    ///
    /// # Errors
    /// [`BackupError`].
    pub fn open(location: &Location) -> Result<Self, BackupError> {
        Ok(Self {
            store: location.open()?,
            location: location.clone(),
        })
    }

    /// Returns all backups, the newest one first.
    ///
    /// # Errors
    /// [`BackupError::Access`].
    pub async fn list(&self) -> Result<Vec<StoredBackup>, BackupError> {
        let listed = self.store.list_with_delimiter(None).await;
        let objects = listed.map_err(|error| self.failed(error))?.objects;
        let dumps = objects
            .into_iter()
            .filter(|object| object.location.extension() == Some(DUMP));
        let described = stream::iter(dumps.map(|dump| self.describe(dump)))
            .buffer_unordered(CONCURRENT_READS)
            .try_collect::<Vec<_>>();
        let mut backups = described.await.map_err(|error| self.failed(error))?;
        backups.sort_by(|a, b| (b.created_at(), &b.name).cmp(&(a.created_at(), &a.name)));
        Ok(backups)
    }

    async fn describe(&self, dump: ObjectMeta) -> Result<StoredBackup, AccessError> {
        let file = dump.location.filename().unwrap_or_default();
        let name = file.strip_suffix(DUMP).unwrap_or(file).trim_end_matches('.');
        let description = match self.store.get(&path(name, DESCRIPTION)).await {
            Ok(found) if found.meta.size <= MAX_DESCRIPTION => {
                Description::parse(&found.bytes().await?, dump.size)
            }
            Ok(_) | Err(AccessError::NotFound { .. }) => None,
            Err(error) => return Err(error),
        };
        Ok(StoredBackup {
            name: name.to_owned(),
            bytes: dump.size,
            modified_at: Timestamp::from_millis(
                u64::try_from(dump.last_modified.timestamp_millis()).unwrap_or(0),
            ),
            description,
        })
    }

    /// Deletes a backup.
    ///
    /// # Errors
    /// [`BackupError::Access`].
    pub async fn delete(&self, name: &str) -> Result<(), BackupError> {
        for extension in [DUMP, DESCRIPTION] {
            match self.store.delete(&path(name, extension)).await {
                Ok(()) | Err(AccessError::NotFound { .. }) => {}
                Err(error) => return Err(self.failed(error)),
            }
        }
        Ok(())
    }

    /// Starts to read the dump of a backup. Blocks.
    ///
    /// # Errors
    /// [`DumpReadError`].
    pub fn read(&self, name: &str) -> Result<DumpReader<Box<dyn Read>>, DumpReadError> {
        let file = format!("{name}.{DUMP}");
        let full_name = self.location.full_name(&file);
        let content = Download::begin(&self.location, &file).map_err(|source| DumpReadError::Io {
            name: full_name.clone(),
            source,
        })?;
        DumpReader::begin(Box::new(content), full_name)
    }

    /// Starts a backup.
    ///
    /// # Errors
    /// [`WriteError`].
    pub fn create(&self, now: Timestamp) -> Result<NewBackup<'_>, WriteError> {
        // Other replicas, and clusters that share the location, can start at the same time.
        let name = format!("{}-{:08x}", name_at(now), rand::random::<u32>());
        let file = format!("{name}.{DUMP}");
        let full_name = self.location.full_name(&file);
        let upload = Upload::begin(&self.location, &file).map_err(|source| WriteError::Io {
            name: full_name.clone(),
            source,
        })?;
        Ok(NewBackup {
            backups: self,
            name,
            writer: DumpWriter::begin(upload, full_name)?,
        })
    }

    fn failed(&self, source: AccessError) -> BackupError {
        BackupError::Access {
            location: self.location.to_string(),
            source,
        }
    }
}

impl NewBackup<'_> {
    /// Adds rows, which must be grouped by kind. Blocks.
    ///
    /// # Errors
    /// [`WriteError`].
    pub fn add(&mut self, rows: &EncodedRows) -> Result<(), WriteError> {
        self.writer.add_all(rows)
    }

    /// Adds the history of the state, after the rows. Blocks.
    ///
    /// # Errors
    /// [`WriteError`].
    pub fn add_timeline(&mut self, timeline: Option<&Timeline>) -> Result<(), WriteError> {
        self.writer.add_timeline(timeline)
    }

    /// Completes the backup of the state at `index`, and reads it back. `is_abandoned` ends that early. Blocks.
    ///
    /// # Errors
    /// [`BackupError`]; then there is no backup.
    pub async fn finish(
        self,
        index: AppliedIndex,
        replica: String,
        mut description: Description,
        is_abandoned: impl Fn() -> bool,
    ) -> Result<WrittenBackup, BackupError> {
        let Self {
            backups,
            name,
            writer,
        } = self;
        description.files = writer.totals().files;
        let full_name = backups.location.full_name(&format!("{name}.{DUMP}"));
        let (upload, summary) = writer.finish(index)?;
        upload.finish().map_err(|source| WriteError::Io {
            name: full_name.clone(),
            source,
        })?;
        let DumpSummary {
            rows,
            index,
            digest,
            bytes,
        } = summary;
        description.index = index.get();
        description.rows = rows;
        description.bytes = bytes;
        description.digest = digest.to_string();
        let verified = match verify(backups, &name, &summary, is_abandoned) {
            Ok(()) => backups.put_description(&name, &description).await,
            Err(error) => Err(error),
        };
        if let Err(error) = verified {
            // The caller learns that there is no new backup. Kept files of repeated failures would fill the location.
            if let Err(left) = backups.delete(&name).await {
                tracing::warn!(name, error = %left, "Cannot delete a backup that was not verified");
            }
            return Err(error);
        }
        Ok(WrittenBackup {
            path: full_name,
            replica,
            bytes,
            rows,
            digest,
            is_stale: description.is_stale,
        })
    }
}

impl BackupStore {
    async fn put_description(&self, name: &str, description: &Description) -> Result<(), BackupError> {
        let json = PutPayload::from(serde_json::to_vec(description)?);
        let stored = self.store.put(&path(name, DESCRIPTION), json).await;
        stored.map(drop).map_err(|error| self.failed(error))
    }
}

/// Reads a new backup completely, and compares it with what was written.
fn verify(
    backups: &BackupStore,
    name: &str,
    written: &DumpSummary,
    is_abandoned: impl Fn() -> bool,
) -> Result<(), BackupError> {
    let mut reader = backups.read(name)?;
    loop {
        match reader.next()? {
            DumpEntry::Row(_) if is_abandoned() => return Err(BackupError::Abandoned),
            DumpEntry::Row(_) => {}
            DumpEntry::End(read) if read == *written => return Ok(()),
            DumpEntry::End(_) => {
                return Err(BackupError::Changed {
                    name: name.to_owned(),
                });
            }
        }
    }
}

fn path(name: &str, extension: &str) -> Path {
    Path::from(format!("{name}.{extension}"))
}

/// Formats a name such as `coordinator-20260131T120501250Z`.
fn name_at(now: Timestamp) -> String {
    let time = UtcTime::from_millis(now.as_millis());
    // RFC 3339 has no years of five digits.
    let mut text = if time.is_in_range() {
        time.rfc3339_millis()
    } else {
        now.as_millis().to_string()
    };
    text.retain(|character| character.is_ascii_alphanumeric());
    format!("coordinator-{text}")
}

/// Parses the time of a name that begins like those of [`name_at`].
fn time_in(name: &str) -> Option<Timestamp> {
    let mut text = name
        .strip_prefix("coordinator-")?
        .get(..19)
        .filter(|text| text.is_ascii())?
        .to_owned();
    for (position, separator) in [(15, '.'), (13, ':'), (11, ':'), (6, '-'), (4, '-')] {
        text.insert(position, separator);
    }
    let time = UtcTime::parse_rfc3339(&text)?;
    Some(Timestamp::from_millis(time.as_millis().try_into().ok()?))
}

#[cfg(test)]
mod tests {
    use zephyrfs_core::units::Timestamp;

    use super::{StoredBackup, name_at};

    #[test]
    fn backup_without_a_description_has_the_time_in_its_name() {
        for (name, time) in [
            ("coordinator-20260131T120501250Z-0a1b2c3d", 1_769_861_101_250),
            ("coordinator-20261331T120501250Z", 7),
            ("coordinator-before-the-upgräde-to-2", 7),
            ("old", 7),
        ] {
            let backup = StoredBackup {
                name: name.to_owned(),
                bytes: 0,
                modified_at: Timestamp::from_millis(7),
                description: None,
            };
            assert_eq!(backup.created_at().as_millis(), time, "{name}");
        }
    }

    #[test]
    fn name_contains_the_time() {
        let name = name_at(Timestamp::from_millis(1_769_861_101_250));
        assert_eq!(name, "coordinator-20260131T120501250Z");
        let name = name_at(Timestamp::from_millis(u64::from(u32::MAX) * 100_000));
        assert_eq!(name, "coordinator-429496729500000");
    }
}
