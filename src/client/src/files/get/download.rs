//! Reads the chunks of a file from any node that has them. Only verified chunks are written.

use std::collections::BTreeMap;
use std::fs::File;
use std::io::Write as _;
use std::os::unix::fs::FileExt as _;
use std::path::Path;
use std::sync::Arc;

use futures::{StreamExt as _, TryStreamExt as _, stream};
use rand::seq::SliceRandom as _;
use zephyrfs_proto::coordinator::{ChunkDetails, FileRecord};
use zephyrfs_runtime::panics::blocking;

use super::Downloads;
use super::content::{Chunk, Content};
use super::destination::{Destination, Target};
use super::partial::cannot_write;
use crate::TransferError;
use crate::files::transfer::{Node, Nodes};
use crate::{MAX_CHUNK, NodeError, Request};

/// Chunks of one file that are read at the same time. Memory is limited separately.
const CHUNKS: usize = 16;

/// Attempts with a new list of nodes, while a chunk is moved or a node returns.
const ATTEMPTS: u32 = 3;

/// Maximum number of nodes that are asked for a chunk although the coordinator does not list them.
const MAX_UNLISTED: usize = 64;

impl Downloads {
    /// Writes a file.
    pub(super) async fn read(
        &self,
        file: FileRecord,
        mut destination: Destination,
    ) -> Result<(), TransferError> {
        destination.may_replace |= self.options.overwrite;
        let (path, may_replace) = (destination.path(), destination.may_replace);
        let content = Arc::new(Content::of(file, self.options.opaque_id)?);
        let shared = Arc::clone(&content);
        match blocking(move || destination.open(&shared)).await?? {
            Target::Unchanged(file) => {
                self.transfer.advance(content.size);
                blocking(move || content.check_id(&file)).await?
            }
            Target::Occupied => Err(TransferError::Exists(path)),
            Target::Stream(file) => self.write_in_order(&content, file, &path).await,
            Target::Partial(partial) => {
                if let Err(error) = self.fill(&content, &partial.file, &path).await {
                    // After a local error, the disk may be full.
                    if !matches!(error, TransferError::Io { .. } | TransferError::Aborted) {
                        partial.keep();
                    }
                    return Err(error);
                }
                blocking(move || {
                    content.check_id(&partial.file)?;
                    partial
                        .finish(may_replace)
                        .map_err(|error| cannot_write(&path, error))
                })
                .await?
            }
        }
    }

    /// Writes the chunks that a file does not have yet, in any order.
    async fn fill(&self, content: &Arc<Content>, file: &File, path: &Path) -> Result<(), TransferError> {
        let failed = |error| cannot_write(path, error);
        let file = &Arc::new(file.try_clone().map_err(failed)?);
        let resumed = file.metadata().map_err(failed)?.len();
        let chunks = stream::iter(0..content.chunks.len()).map(Ok);
        chunks
            .try_for_each_concurrent(CHUNKS, |at| async move {
                let chunk = &content.chunks[at];
                let (content, existing, offset) = (Arc::clone(content), Arc::clone(file), chunk.offset);
                if offset >= resumed || !blocking(move || content.chunks[at].is_in(&existing)).await? {
                    let _memory = self.transfer.reserve(chunk.size).await?;
                    let (bytes, file) = (self.fetch(chunk).await?, Arc::clone(file));
                    blocking(move || file.write_all_at(&bytes, offset))
                        .await?
                        .map_err(failed)?;
                }
                self.transfer.advance(chunk.size);
                Ok(())
            })
            .await
    }

    /// Passes the chunks to `write` in order. The last one is held back unless the whole content is right.
    pub(super) async fn read_in_order<W: Future<Output = Result<(), TransferError>>>(
        &self,
        content: &Content,
        mut write: impl FnMut(Vec<u8>) -> W,
    ) -> Result<(), TransferError> {
        let largest = content.chunks.iter().map(|chunk| chunk.size).fold(1, u64::max);
        let ahead = ((MAX_CHUNK / 2 / largest) as usize).clamp(1, CHUNKS);
        let mut chunks = stream::iter(&content.chunks)
            .map(|chunk| self.fetch(chunk))
            .buffered(ahead)
            .boxed();
        let (mut check, mut left) = (content.id_check(), content.size);
        while let Some(bytes) = chunks.try_next().await? {
            check.update(&bytes);
            left -= bytes.len() as u64;
            if left == 0 {
                check.finish()?;
            }
            self.transfer.advance(bytes.len() as u64);
            write(bytes).await?;
        }
        check.finish()
    }

    /// Writes to a pipe or device.
    async fn write_in_order(&self, content: &Content, file: File, path: &Path) -> Result<(), TransferError> {
        let file = Arc::new(file);
        let write = |bytes: Vec<u8>| {
            let file = Arc::clone(&file);
            let written = blocking(move || (&*file).write_all(&bytes));
            async move { written.await?.map_err(|error| cannot_write(path, error)) }
        };
        self.read_in_order(content, write).await?;
        // A block device reports write errors only now. Pipes and most other devices cannot be synced.
        let is_disk = file
            .metadata()
            .is_ok_and(|found| std::os::unix::fs::FileTypeExt::is_block_device(&found.file_type()));
        if is_disk {
            blocking(move || file.sync_all())
                .await?
                .map_err(|error| cannot_write(path, error))?;
        }
        Ok(())
    }

    /// Returns the verified content of a chunk.
    async fn fetch(&self, chunk: &Chunk) -> Result<Vec<u8>, TransferError> {
        let mut failures = BTreeMap::new();
        let (mut nodes, mut holders) = (self.transfer.nodes().await?, chunk.info.stored_at_nodes.clone());
        for attempt in 1..=ATTEMPTS {
            if attempt > 1 {
                nodes = self.transfer.current_nodes().await?;
                // The chunk is unknown if its file was just deleted or replaced. Nodes still have it.
                let current = self
                    .transfer
                    .look_up::<ChunkDetails>(&Request::get(["chunks", &chunk.info.chunk_id]))
                    .await?;
                holders = current.map_or(holders, |current| current.stored_at_nodes);
            }
            for node in self.sources(&nodes, &holders, attempt == ATTEMPTS) {
                match self.fetch_from(node, chunk).await? {
                    Ok(bytes) => return Ok(bytes),
                    Err(reason) if holders.contains(&node.id) => {
                        drop(failures.insert(node.id.clone(), reason))
                    }
                    Err(_) => {}
                }
            }
        }
        Err(TransferError::ChunkUnavailable {
            chunk_id: chunk.info.chunk_id.clone(),
            index: chunk.info.index.unsigned_abs().into(),
            failures: failures.into_values().collect(),
        })
    }

    /// Returns the nodes to ask, the most promising first. Unlisted nodes may have copies that do not count, for example on
    /// a read-only disk or after a drain.
    fn sources<'n>(&self, nodes: &'n Nodes, holders: &[String], with_unlisted: bool) -> Vec<&'n Node> {
        let unreachable = self.unreachable.lock();
        let mut sources: Vec<&Node> = holders.iter().filter_map(|id| nodes.find(id)).collect();
        if with_unlisted {
            sources.extend(
                nodes
                    .all()
                    .filter(|node| !holders.contains(&node.id) && !unreachable.contains(&node.id)),
            );
        }
        self.transfer.files.random.draw(|rng| sources.shuffle(rng));
        sources.sort_by_key(|node| {
            (
                !holders.contains(&node.id),
                unreachable.contains(&node.id),
                !node.is_active,
            )
        });
        sources.truncate(holders.len() + MAX_UNLISTED);
        sources
    }

    /// Reads a chunk from one node. The inner error says why another one is needed.
    async fn fetch_from(&self, node: &Node, chunk: &Chunk) -> Result<Result<Vec<u8>, String>, TransferError> {
        let (size, hash) = (chunk.size as usize, chunk.hash);
        let damaged = format!("{}: the content is damaged", node.address);
        let mut download = match self
            .transfer
            .files
            .nodes
            .get(&node.address, &chunk.info.chunk_id)
            .await
        {
            Ok(download) => download,
            Err(error) => {
                if matches!(error, NodeError::Unreachable { .. }) {
                    self.unreachable.lock().insert(node.id.clone());
                }
                return Ok(Err(error.to_string()));
            }
        };
        self.unreachable.lock().remove(&node.id);
        let mut bytes = Vec::with_capacity(size);
        loop {
            match download.next().await {
                Ok(Some(part)) if bytes.len() + part.len() <= size => bytes.extend_from_slice(&part),
                Ok(None) if bytes.len() == size => break,
                Ok(_) => return Ok(Err(damaged)),
                Err(error) => return Ok(Err(error.to_string())),
            }
        }
        Ok(blocking(move || (blake3::hash(&bytes) == hash).then_some(bytes).ok_or(damaged)).await?)
    }
}
