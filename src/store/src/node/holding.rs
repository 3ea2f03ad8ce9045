//! What the node has of one chunk, and how it tells the coordinator.

use std::collections::BTreeMap;

use zephyrfs_coding::{MAX_CHUNK, Shard, Trailer};
use zephyrfs_proto::coordinator as wire;

use super::{ChunkError, Node};
use crate::chunk_id::ChunkId;
use crate::copy_name::CopyName;
use crate::disk::{DiskError, Finding, StoredChunk};
use crate::disks::Disks;

/// The good files of a chunk. There is at least one.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Holding {
    pub(super) id: ChunkId,
    /// Size of the whole chunk.
    pub(super) size: u64,
    pub(super) is_whole: bool,
    /// There are several if a disk was away, or was rescued from another node. The coordinator chooses the one that counts.
    pub(super) shards: Vec<Shard>,
}

impl Holding {
    pub(super) const fn whole(id: ChunkId, size: u64) -> Self {
        Self {
            id,
            size,
            is_whole: true,
            shards: Vec::new(),
        }
    }

    /// Returns the holding of files in the order of their names, each with the size of its chunk.
    fn of(files: impl IntoIterator<Item = (CopyName, u64)>) -> Option<Self> {
        let mut files = files.into_iter();
        let (first, size) = files.next()?;
        let others = files.filter_map(|(name, _)| name.shard);
        Some(Self {
            id: first.chunk,
            size,
            is_whole: first.shard.is_none(),
            shards: first.shard.into_iter().chain(others).collect(),
        })
    }

    /// Returns the names of the files.
    pub(super) fn names(&self) -> Vec<CopyName> {
        let whole = self.is_whole.then(|| self.id.into());
        let shards = self
            .shards
            .iter()
            .map(|shard| CopyName::of_shard(self.id, *shard));
        whole.into_iter().chain(shards).collect()
    }

    pub(super) fn into_wire(self) -> wire::HeldChunk {
        let mut shards = self.shards.iter().map(Shard::to_string);
        wire::HeldChunk {
            chunk_id: self.id.to_string(),
            hash: if self.is_whole {
                self.id.to_string()
            } else {
                String::new()
            },
            size: i64::try_from(self.size).unwrap_or(i64::MAX),
            shard: shards.next().unwrap_or_default(),
            is_new_shard: false,
            further_shards: shards.collect(),
            shard_bytes: None,
        }
    }
}

/// Returns the chunks in a scan. Without a whole copy, the size is only an upper bound: the exact one is inside of a shard's file.
pub(super) fn chunks_in(files: &[StoredChunk]) -> Vec<wire::HeldChunk> {
    if files.iter().all(|file| file.id.shard.is_none()) {
        return files
            .iter()
            .map(|file| Holding::whole(file.id.chunk, file.size).into_wire())
            .collect();
    }
    let mut by_chunk = BTreeMap::<ChunkId, (BTreeMap<CopyName, u64>, Option<u64>)>::new();
    for &StoredChunk { id, size } in files {
        let (sizes, shard_bytes) = by_chunk.entry(id.chunk).or_default();
        let Some(shard) = id.shard else {
            sizes.insert(id, size);
            continue;
        };
        let length = size.saturating_sub(Trailer::LENGTH as u64);
        // The coordinator would refuse the whole inventory for one file that has grown beyond its limit.
        sizes.insert(id, length.saturating_mul(shard.data().into()).min(MAX_CHUNK));
        *shard_bytes = Some(length.saturating_add(shard_bytes.unwrap_or_default()));
    }
    let to_wire = |(sizes, shard_bytes): (BTreeMap<CopyName, u64>, Option<u64>)| {
        Some(wire::HeldChunk {
            shard_bytes: shard_bytes.map(|bytes| i64::try_from(bytes).unwrap_or(i64::MAX)),
            ..Holding::of(sizes)?.into_wire()
        })
    };
    by_chunk.into_values().filter_map(to_wire).collect()
}

/// The result of reading all files of a chunk.
#[derive(Debug, Clone)]
pub(super) struct Inspection {
    pub(super) holding: Option<Holding>,
    /// A file has just stopped counting, and the coordinator knows what is left.
    pub(super) has_lost_file: bool,
}

impl Node {
    /// Reads all files of a chunk, and reports it if one is damaged. The caller has the lock.
    pub(super) async fn inspect(&self, id: ChunkId) -> Result<Inspection, ChunkError> {
        let files = self.on_disks(move |disks| verify_all(disks, id)).await??;
        if files
            .iter()
            .any(|(_, findings)| findings.contains(&Finding::Damaged))
        {
            self.damage.send_replace(());
            self.metrics.damaged.inc();
        }
        let best = || {
            files
                .iter()
                .filter_map(|(name, findings)| Some((*name, *findings.iter().max()?)))
        };
        let holding = Holding::of(best().filter_map(|(name, finding)| match finding {
            Finding::Good { size } => Some((name, size)),
            Finding::Absent | Finding::Damaged => None,
        }));
        let has_lost_file = best().any(|(_, finding)| finding == Finding::Damaged);
        if has_lost_file {
            self.report_reduction(id, holding.clone()).await?;
        }
        Ok(Inspection {
            holding,
            has_lost_file,
        })
    }

    /// Waits until the coordinator has recorded what the node has.
    pub(super) async fn report(&self, holding: Holding) -> Result<(), ChunkError> {
        let confirmed = self.confirmations.confirm(holding.into_wire()).await;
        self.recorded(confirmed, ChunkError::Unrecorded)
    }

    /// Tells the coordinator what is left of a chunk after a file has gone. Repeating it is harmless.
    pub(super) async fn report_reduction(
        &self,
        id: ChunkId,
        left: Option<Holding>,
    ) -> Result<(), ChunkError> {
        let reported = match left {
            Some(left) => self.confirmations.reduced(left.into_wire()).await,
            None => self.confirmations.removed(id.to_string()).await,
        };
        self.recorded(reported, ChunkError::Unanswered)
    }
}

/// Returns the names that the files of a chunk may have, in their order.
pub(super) fn names_of(disks: &Disks, id: ChunkId) -> Result<Vec<CopyName>, DiskError> {
    Ok([id.into()].into_iter().chain(disks.shards_of(id)?).collect())
}

fn verify_all(disks: &Disks, id: ChunkId) -> Result<Vec<(CopyName, Vec<Finding>)>, DiskError> {
    let verify = |name| Ok((name, disks.verify(name)?));
    names_of(disks, id)?.into_iter().map(verify).collect()
}

/// Reads the exact sizes of chunks of which the node has only a shard. A shard that cannot be opened keeps its upper bound.
pub(super) fn with_exact_sizes(disks: &Disks, mut chunks: Vec<wire::HeldChunk>) -> Vec<wire::HeldChunk> {
    for chunk in chunks.iter_mut().filter(|chunk| chunk.hash.is_empty()) {
        let Ok(name) = format!("{}.{}", chunk.chunk_id, chunk.shard).parse::<CopyName>() else {
            continue;
        };
        match disks.read(name) {
            Ok(Some(reader)) => chunk.size = i64::try_from(reader.chunk_size()).unwrap_or(chunk.size),
            failure => tracing::debug!(?failure, %name, "Cannot read the size of a shard's chunk"),
        }
    }
    chunks
}
