//! Looks up a file for reading.

use std::sync::Arc;
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use tokio::sync::OwnedSemaphorePermit;
use zephyrfs_client::Request;
use zephyrfs_client::relay::Layout;
use zephyrfs_proto::coordinator::{FileRecord, GetFileInfoResponse};

use super::{DIGESTS, Digests, Files};
use crate::failure::{Code, Result};

/// A file with more chunks is large.
const MANY_CHUNKS: usize = 64;

/// Descriptions of large files are used again for this time. The nodes in them grow stale.
const MAX_AGE: Duration = Duration::from_secs(60);

#[derive(Clone, Copy)]
pub(crate) enum Revision<'r> {
    Current,
    Version(&'r str),
    Upload(&'r str),
}

/// One version of a file that this gateway can read.
pub(crate) struct Object {
    /// Without its chunks.
    pub(crate) record: FileRecord,
    pub(crate) layout: Layout,
    pub(crate) digests: Digests,
    memory: Option<OwnedSemaphorePermit>,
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

impl Files {
    pub(crate) async fn open(&self, id: &str, revision: Revision<'_>) -> Result<Arc<Object>> {
        let earlier = |name, value: &str| Request::get(["file-version"]).query("id", id).query(name, value);
        match revision {
            Revision::Version(version) => return self.load(earlier("version", version)).await,
            Revision::Upload(upload) => return self.load(earlier("upload_id", upload)).await,
            Revision::Current => {}
        }
        // The summary shows that the file is unchanged, and that this caller may see it.
        if let Some(known) = self.gateway.large_files.find(id)
            && let Some(now) = self.summary(id).await?
            && now.file_hash == known.record.file_hash
            && now.written_at == known.record.written_at
        {
            return Ok(known);
        }
        let asked_at = chrono::Utc::now().timestamp();
        let object = self.load(Request::get(["files", id])).await?;
        // New metadata within the same second would go unnoticed.
        if object.memory.is_some() && object.record.written_at + 2 < asked_at {
            self.gateway
                .large_files
                .0
                .lock()
                .push((Instant::now(), Arc::clone(&object)));
        }
        Ok(object)
    }

    async fn load(&self, request: Request<'_>) -> Result<Arc<Object>> {
        let mut record = self
            .ask::<GetFileInfoResponse>(request)
            .await?
            .file_info
            .ok_or_else(|| Code::InternalError.with("the coordinator sent no file"))?;
        if record
            .attributes
            .as_ref()
            .is_some_and(|attributes| attributes.kind == "link")
        {
            return Code::NoSuchKey.fail("this is a symbolic link; `coordinator file get` reads it");
        }
        let chunks = std::mem::take(&mut record.chunks);
        let reserve = || self.gateway.budgets.chunks(chunks.len());
        let memory = (chunks.len() > MANY_CHUNKS)
            .then(|| {
                reserve().or_else(|_| {
                    self.gateway.large_files.0.lock().clear();
                    reserve()
                })
            })
            .transpose()?;
        Ok(Arc::new(Object {
            layout: self.caller.layout(FileRecord {
                chunks,
                ..record.clone()
            })?,
            digests: self.digests(
                record.metadata.get(DIGESTS).map_or("", String::as_str),
                &record.file_hash,
                record.file_size,
            ),
            record,
            memory,
        }))
    }
}
