//! Looks up a file for reading.

use std::sync::Arc;
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use tokio::sync::OwnedSemaphorePermit;
use zephyrfs_client::api::FileVersion;
use zephyrfs_client::proxy::Layout;
use zephyrfs_client::{ClientError, EncryptionKey, Moment};
use zephyrfs_proto::coordinator::{FileRecord, GetFileInfoResponse};
use zephyrfs_runtime::UtcTime;

use super::{CallerFiles, Digests};
use crate::failure::{Code, Result};

/// A file with more chunks is large.
const MANY_CHUNKS: usize = 64;

/// Descriptions of large files are used again for this time. The nodes in them grow stale.
const MAX_AGE: Duration = Duration::from_secs(60);

#[derive(Clone, Copy)]
pub(crate) enum Revision<'r> {
    Current,
    Version(&'r str),
    At(&'r Moment),
    Upload(&'r str),
}

impl<'r> Revision<'r> {
    /// Returns the version with this name. That of the current file is empty.
    pub(crate) const fn named(version: &'r str) -> Self {
        if version.is_empty() {
            Self::Current
        } else {
            Self::Version(version)
        }
    }
}

/// One version of a file that this gateway can read.
pub(crate) struct Object {
    /// Without its chunks.
    pub(crate) record: FileRecord,
    pub(crate) layout: Arc<Layout>,
    pub(crate) digests: Digests,
    /// The name with which it was opened as an earlier version; otherwise empty.
    pub(crate) version: String,
    /// The budget for the list of chunks. Only a large file needs one.
    memory: Option<OwnedSemaphorePermit>,
}

impl Object {
    pub(crate) fn is_encrypted(&self) -> bool {
        self.layout.key().is_some()
    }

    /// Returns true if its key is the gateway's own. For policies, a file under a key of the cluster counts as plain.
    pub(crate) fn has_own_key(&self) -> bool {
        self.own_key().is_some()
    }

    pub(super) fn own_key(&self) -> Option<&EncryptionKey> {
        self.layout.key().filter(|key| !key.is_of_cluster())
    }
}

/// Clients read large files in thousands of ranges. Each would otherwise load the list of all chunks.
#[derive(Default)]
pub(crate) struct LargeFiles(Mutex<Vec<(Instant, Arc<Object>)>>);

impl LargeFiles {
    fn find(&self, id: &str) -> Option<Arc<Object>> {
        let mut known = self.0.lock();
        known.retain(|(since, _)| since.elapsed() < MAX_AGE);
        known
            .iter()
            .rfind(|(_, object)| object.record.file_id == id)
            .map(|(_, object)| Arc::clone(object))
    }
}

impl CallerFiles {
    pub(crate) async fn open(&self, id: &str, revision: Revision<'_>) -> Result<Arc<Object>> {
        let api = self.api();
        let lookup = match revision {
            Revision::Current => return self.open_current(id).await,
            Revision::Version(version) => {
                api.file_version(id, FileVersion::At(&Moment::Version(version.to_owned())))
            }
            Revision::At(moment) => api.file_version(id, FileVersion::At(moment)),
            Revision::Upload(upload) => api.file_version(id, FileVersion::Upload(upload)),
        };
        let mut object = self.load(lookup).await?;
        if let Revision::Version(version) = revision {
            version.clone_into(&mut object.version);
        }
        Ok(Arc::new(object))
    }

    async fn open_current(&self, id: &str) -> Result<Arc<Object>> {
        // Such a reader cannot ask for the summary below, and must not fill the cache of users.
        if self.is_public() {
            return self
                .load(Box::pin(self.caller.look_up_to_read(id)))
                .await
                .map(Arc::new);
        }
        let large_files = &self.gateway.large_files;
        // The summary shows that the file is unchanged, and that this caller may see it.
        if let Some(known) = large_files.find(id)
            && let Some(now) = self.summary(id).await?
            && now.file_hash == known.record.file_hash
            && now.written_at == known.record.written_at
            && now.object_version == known.record.object_version
        {
            return Ok(known);
        }
        let asked_at = UtcTime::now().as_seconds();
        let object = if self.wants_content {
            self.load(Box::pin(self.caller.look_up_to_read(id))).await?
        } else {
            self.load(self.api().file_info(id)).await?
        };
        let object = Arc::new(object);
        // New metadata within the same second would go unnoticed.
        let is_settled = object.record.written_at + 2 < asked_at;
        if object.memory.is_some() && is_settled {
            large_files.0.lock().push((Instant::now(), Arc::clone(&object)));
        }
        Ok(object)
    }

    async fn load(
        &self,
        lookup: impl IntoFuture<Output = Result<GetFileInfoResponse, ClientError>>,
    ) -> Result<Object> {
        let Some(record) = self.look_up(lookup).await?.file_info else {
            return Code::InternalError.fail("the coordinator sent no file");
        };
        self.check_record(record).await
    }

    /// Checks that a file can be read.
    pub(crate) async fn object_of(&self, record: FileRecord) -> Result<Arc<Object>> {
        self.check_record(record).await.map(Arc::new)
    }

    async fn check_record(&self, mut record: FileRecord) -> Result<Object> {
        if record
            .attributes
            .as_ref()
            .is_some_and(|attributes| attributes.kind == "link")
        {
            return Code::NoSuchKey.fail("this is a symbolic link; `coordinator file get` reads it");
        }
        let chunks = std::mem::take(&mut record.chunks);
        let memory = self.reserve_chunks(chunks.len())?;
        let with_chunks = FileRecord {
            chunks,
            ..record.clone()
        };
        let layout = self.layout_of(with_chunks).await?;
        Ok(Object {
            digests: Digests::of_record(&record, layout.key()),
            layout: Arc::new(layout),
            record,
            version: String::new(),
            memory,
        })
    }

    /// Reserves memory for the description of a large file. Cached descriptions give way if that is necessary.
    fn reserve_chunks(&self, count: usize) -> Result<Option<OwnedSemaphorePermit>> {
        if count <= MANY_CHUNKS {
            return Ok(None);
        }
        let budgets = self.budgets();
        let reserved = budgets.chunks(count);
        if reserved.is_ok() || self.is_public() {
            return reserved.map(Some);
        }
        self.gateway.large_files.0.lock().clear();
        budgets.chunks(count).map(Some)
    }
}
