//! Obtains the verified content of a chunk in memory, from whole copies or from shards, wherever they are.

use std::future::ready;
use std::sync::Arc;
use std::time::Duration;

use axum::http::StatusCode;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tonic::Code;
use zephyrfs_agent::Storage as _;
use zephyrfs_api_client::shards::{BoundedBody, READER_DELAY, ShardOffer, ShardPart, assemble};
use zephyrfs_api_client::{NodeClient, NodeError, Visit};
use zephyrfs_coding::{Fingerprinter, MAX_CHUNK, Shard};
use zephyrfs_proto::coordinator as wire;
use zephyrfs_proto::task::{Source, Task};
use zephyrfs_runtime::panics::blocking;

use super::verification::{open, reader};
use super::{ChunkError, Node};
use crate::chunk_id::ChunkId;
use crate::copy_name::CopyName;
use crate::disk::ChunkReader;
use crate::traffic::{Allowance, MeteredDownload};

/// Bytes of chunks that are worked on at the same time. Each needs up to three times its size.
const MEMORY: u32 = 12 << 20;

/// Minimum time for which a task waits for a slow node. No client waits, and a further shard costs its node's traffic.
const TASK_DELAY: Duration = Duration::from_secs(1);

/// Limits the chunks in memory.
#[derive(Debug)]
pub(super) struct Memory(Arc<Semaphore>);

impl Default for Memory {
    fn default() -> Self {
        Self(Arc::new(Semaphore::new(MEMORY as usize)))
    }
}

impl Memory {
    /// Waits for room. A chunk that is larger than all of it is worked on alone.
    pub(super) async fn reserve(&self, chunk_size: u64) -> Result<OwnedSemaphorePermit, ChunkError> {
        if chunk_size > MAX_CHUNK {
            return Err(ChunkError::NoSource("it is too large for shards".to_owned()));
        }
        let bytes = u32::try_from(chunk_size).unwrap_or(MEMORY).min(MEMORY);
        let reserved = Arc::clone(&self.0).acquire_many_owned(bytes).await;
        reserved.map_err(|_closed| ChunkError::Expired)
    }
}

/// Returns the shard to read from a source; `None` for the whole chunk.
pub(super) fn shard_of(source: &Source) -> Option<Shard> {
    source.shard.parse().ok()
}

/// Returns the sources with a shard.
pub(super) fn with_shards(sources: &[Source]) -> Vec<(&Source, Shard)> {
    sources
        .iter()
        .filter_map(|source| Some((source, shard_of(source)?)))
        .collect()
}

/// A shard, or its fingerprint, as it arrives.
pub(super) enum ShardBody {
    Local(Vec<u8>),
    Remote(Box<MeteredDownload>),
}

impl ShardBody {
    /// Returns the `host:port` at which a node with several addresses was reached.
    pub(super) fn reached_at(&self) -> String {
        match self {
            Self::Local(_) => String::new(),
            Self::Remote(download) => download.reached_at().unwrap_or_default().to_owned(),
        }
    }

    pub(super) async fn read(self, body: BoundedBody) -> Result<Vec<u8>, NodeError> {
        match self {
            Self::Local(bytes) => Ok(bytes),
            Self::Remote(download) => read_bounded(*download, body).await,
        }
    }
}

async fn read_bounded(mut download: MeteredDownload, mut body: BoundedBody) -> Result<Vec<u8>, NodeError> {
    while let Some(part) = download.next().await?
        && body.add(&part)
    {}
    Ok(body.finish())
}

/// Reads a whole file and checks it, so it blocks. With a seed, it returns only the fingerprint.
pub(crate) fn read_checked(mut reader: ChunkReader, part: ShardPart) -> std::io::Result<Vec<u8>> {
    if !matches!(part, ShardPart::Bytes) {
        reader.forget_cached()?;
    }
    if let ShardPart::Fingerprint(seed) = part {
        let mut fingerprinter = Fingerprinter::new(seed.to_string().as_bytes());
        reader.verify_with(|part| fingerprinter.update(part))?;
        return Ok(fingerprinter.finish());
    }
    let mut body = BoundedBody::new(reader.size());
    reader.verify_with(|part| _ = body.add(part))?;
    Ok(body.finish())
}

impl Node {
    /// Returns the checked content of one of this node's files; `None` if it is missing or damaged.
    async fn read_own(&self, name: CopyName, part: ShardPart) -> Result<Option<Vec<u8>>, ChunkError> {
        match self.open(name, move |reader| read_checked(reader, part)).await? {
            Some(Err(error)) => {
                tracing::debug!(%error, %name, "Cannot read this node's file");
                self.suspect(name.chunk);
                Ok(None)
            }
            read => Ok(read.and_then(Result::ok)),
        }
    }

    fn offer(&self, source: &Source, shard: Shard) -> ShardOffer {
        ShardOffer {
            shard,
            distance: u8::from(source.node_id != self.id()),
            expected: None,
        }
    }

    /// Opens a shard of a chunk with this size. Many routers do not let a node reach itself, so it reads its own from the disk.
    pub(super) async fn open_shard(
        &self,
        (id, size): (ChunkId, u64),
        (source, shard): (&Source, Shard),
        part: ShardPart,
        client: impl Future<Output = Result<NodeClient, NodeError>>,
    ) -> Result<ShardBody, NodeError> {
        let address = source.address.clone();
        if source.node_id == self.id() {
            return match self.read_own(CopyName::of_shard(id, shard), part).await {
                Ok(Some(bytes)) => Ok(ShardBody::Local(bytes)),
                Ok(None) => Err(NodeError::refused(
                    &address,
                    StatusCode::NOT_FOUND,
                    "this node does not have the shard",
                )),
                Err(error) => Err(NodeError::unreachable(&address, error.to_string())),
            };
        }
        let chunk = NodeClient::on_node(&id.to_string(), &source.node_id);
        let download = client
            .await?
            .get_shard(&address, (&chunk, size), shard, part)
            .await?;
        Ok(ShardBody::Remote(Box::new(
            self.traffic.meter(download, &address),
        )))
    }

    /// Returns the verified content of a task's chunk: that of this node's whole copy, of another one, or of the shards. Adds the
    /// sources that have failed to `report`.
    pub(super) async fn obtain(
        &self,
        id: ChunkId,
        task: &Task,
        report: &mut wire::Verification,
    ) -> Result<Vec<u8>, ChunkError> {
        let own = self.on_disks(move |disks| disks.read(id)).await?;
        if let Ok(Some(_)) = own
            && let Some(content) = self.read_own(id.into(), ShardPart::Bytes).await?
        {
            return Ok(content);
        }
        let mut failures = Vec::new();
        for source in task
            .sources
            .iter()
            .filter(|source| shard_of(source).is_none() && source.node_id != self.id())
        {
            self.traffic.wait_for_download().await;
            self.traffic.require(Allowance::Available)?;
            match self.download_whole(id, source, task).await? {
                Ok(Some(content)) => return Ok(content),
                Ok(None) => {
                    report.bad.push(source.node_id.clone());
                    failures.push(format!("{}: the content is damaged", source.address));
                }
                Err(error) => failures.push(note_failure(report, source, &error)),
            }
        }
        let decoded = self.decode_for(id, task, report, &mut failures).await?;
        decoded.ok_or_else(|| ChunkError::NoSource(failures.join("; ")))
    }

    /// Downloads a whole copy. The inner result is `None` if the content is wrong.
    pub(super) async fn download_whole(
        &self,
        id: ChunkId,
        source: &Source,
        task: &Task,
    ) -> Result<Result<Option<Vec<u8>>, NodeError>, ChunkError> {
        let downloaded =
            async { read_bounded(open(self, source, task).await?, BoundedBody::new(task.size)).await };
        Ok(match downloaded.await {
            Ok(content) => {
                Ok(blocking(move || id.is_hash(&blake3::hash(&content)).then_some(content)).await?)
            }
            Err(error) => Err(error),
        })
    }

    /// Returns the content of a task's chunk from the shards among its sources; `None` if they do not yield it.
    pub(super) async fn decode_for(
        &self,
        id: ChunkId,
        task: &Task,
        report: &mut wire::Verification,
        failures: &mut Vec<String>,
    ) -> Result<Option<Vec<u8>>, ChunkError> {
        let mut sources = with_shards(&task.sources);
        if sources.is_empty() {
            return Ok(None);
        }
        sources.sort_by_key(|(source, _)| source.node_id != self.id());
        self.traffic.wait_for_download().await;
        self.traffic.require(Allowance::Available)?;
        let offers: Vec<_> = sources
            .iter()
            .map(|(source, shard)| self.offer(source, *shard))
            .collect();
        let open = |at: usize, buffer: BoundedBody| {
            let (source, shard) = sources[at];
            async move {
                let body = self.open_shard(
                    (id, task.size),
                    (source, shard),
                    ShardPart::Bytes,
                    reader(self, source, task),
                );
                Ok(Box::pin(body).await?.read(buffer))
            }
        };
        let assembly = assemble((id.hash(), task.size), &offers, TASK_DELAY, open).await?;
        let failed = assembly.failed.iter().map(|(at, error)| (sources[*at].0, error));
        failures.extend(failed.map(|(source, error)| note_failure(report, source, error)));
        for source in assembly.refuted.iter().map(|at| sources[*at].0) {
            tracing::warn!(chunk_id = %id, node_id = source.node_id, "A node has sent a false shard");
            // A report names nodes, so it can only refute the shard that counts, which is listed first.
            let first = task.sources.iter().find(|other| other.node_id == source.node_id);
            if first == Some(source) {
                report.bad.push(source.node_id.clone());
                report.refuted.push(source.node_id.clone());
            }
        }
        if assembly.content.is_none() && failures.is_empty() {
            failures.push("the shards do not yield it".to_owned());
        }
        Ok(assembly.content)
    }

    /// Prepares to assemble a chunk for a client that has shown this ticket. The result yields the content, and the memory for it.
    ///
    /// # Errors
    /// `NoSource` if the coordinator does not permit it.
    pub(crate) async fn prepare_assembly(
        self: Arc<Self>,
        (id, size): (ChunkId, u64),
        ticket: &str,
        visit: Option<Visit>,
    ) -> Result<impl Future<Output = Result<(Vec<u8>, OwnedSemaphorePermit), ChunkError>> + use<>, ChunkError>
    {
        self.traffic.require(Allowance::Available)?;
        let readers = self
            .links()
            .shard_readers(&id.to_string(), &self.id(), ticket)
            .await;
        let mut readers = readers.map_err(|error| match error.code() {
            Code::Unavailable | Code::DeadlineExceeded => ChunkError::Unanswered(error.message().to_owned()),
            _ => ChunkError::NoSource(error.message().to_owned()),
        })?;
        readers.retain(|(source, _)| shard_of(source).is_some());
        readers.sort_by_cached_key(|(source, _)| (source.node_id != self.id(), shard_of(source)));
        Ok(async move {
            let memory = self.assembly_memory.reserve(size).await?;
            let offers: Vec<_> = readers
                .iter()
                .filter_map(|(source, _)| Some(self.offer(source, shard_of(source)?)))
                .collect();
            let open = |at: usize, buffer: BoundedBody| {
                let (source, client) = &readers[at];
                let shard = offers[at].shard;
                let body = self.open_shard(
                    (id, size),
                    (source, shard),
                    ShardPart::Bytes,
                    ready(Ok(client.clone().for_visit(visit))),
                );
                async move { Ok::<_, NodeError>(Box::pin(body).await?.read(buffer)) }
            };
            let assembly = assemble((id.hash(), size), &offers, READER_DELAY, open).await?;
            let failures: Vec<_> = assembly
                .failed
                .iter()
                .map(|(_, error)| error.to_string())
                .collect();
            let content = assembly
                .content
                .ok_or_else(|| ChunkError::NoSource(failures.join("; ")))?;
            Ok((content, memory))
        })
    }
}

/// Adds a source that could not be reached to a report, and returns the text of its error.
pub(super) fn note_failure(report: &mut wire::Verification, source: &Source, error: &NodeError) -> String {
    if let NodeError::Unreachable { .. } = error {
        report.unreachable.push(source.node_id.clone());
        report.causes.push(error.cause_name().to_owned());
    }
    error.to_string()
}
