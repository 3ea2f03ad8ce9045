//! What the node has of one chunk, and how it tells the coordinator.

use std::collections::BTreeMap;

use zephyrfs_coding::{Shard, Trailer};
use zephyrfs_proto::coordinator as wire;

use super::{ChunkError, Node};
use crate::chunk_id::ChunkId;
use crate::copy_name::CopyName;
use crate::disk::{DiskError, Finding, StoredChunk};
use crate::disks::Disks;

/// The good files of a chunk. There is at least one.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Holding {
    pub(super) id: ChunkId,
    /// Size of the whole chunk.
    pub(super) size: u64,
    pub(super) is_whole: bool,
    /// There are several only if a disk was away. Then the first one counts.
    pub(super) shard: Option<Shard>,
}

impl Holding {
    pub(super) const fn whole(id: ChunkId, size: u64) -> Self {
        Self {
            id,
            size,
            is_whole: true,
            shard: None,
        }
    }

    /// Returns the holding of files in the order of their names, each with the size of its chunk.
    fn of(files: impl IntoIterator<Item = (CopyName, u64)>) -> Option<Self> {
        let mut files = files.into_iter();
        let (first, size) = files.next()?;
        Some(Self {
            id: first.chunk,
            size,
            is_whole: first.shard.is_none(),
            shard: first.shard.or_else(|| files.next()?.0.shard),
        })
    }

    /// Returns the holdings in a scan. For a shard alone, the size is only an upper bound: the exact one is inside of its file.
    pub(super) fn of_scan(files: &[StoredChunk]) -> Vec<Self> {
        if files.iter().all(|file| file.id.shard.is_none()) {
            return files
                .iter()
                .map(|file| Self::whole(file.id.chunk, file.size))
                .collect();
        }
        let mut by_chunk = BTreeMap::<_, BTreeMap<_, _>>::new();
        for &StoredChunk { id, size } in files {
            let of_shard = |shard: Shard| {
                size.saturating_sub(Trailer::LENGTH as u64)
                    .saturating_mul(shard.data().into())
            };
            by_chunk
                .entry(id.chunk)
                .or_default()
                .insert(id, id.shard.map_or(size, of_shard));
        }
        by_chunk.into_values().filter_map(Self::of).collect()
    }

    /// Returns the names of the files.
    pub(super) fn names(self) -> impl Iterator<Item = CopyName> {
        let whole = self.is_whole.then(|| self.id.into());
        whole
            .into_iter()
            .chain(self.shard.map(|shard| CopyName::of_shard(self.id, shard)))
    }

    pub(super) fn to_wire(self) -> wire::HeldChunk {
        wire::HeldChunk {
            chunk_id: self.id.to_string(),
            hash: if self.is_whole {
                self.id.to_string()
            } else {
                String::new()
            },
            size: i64::try_from(self.size).unwrap_or(i64::MAX),
            shard: self.shard.map(|shard| shard.to_string()).unwrap_or_default(),
            is_new_shard: false,
        }
    }
}

/// The result of reading all files of a chunk.
#[derive(Debug, Clone, Copy)]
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
            self.report_reduction(id, holding).await?;
        }
        Ok(Inspection {
            holding,
            has_lost_file,
        })
    }

    /// Waits until the coordinator has recorded what the node has.
    pub(super) async fn report(&self, holding: Holding) -> Result<(), ChunkError> {
        let confirmed = self.confirmations.confirm(holding.to_wire()).await;
        self.recorded(confirmed, ChunkError::Unrecorded)
    }

    /// Tells the coordinator what is left of a chunk after a file has gone. Repeating it is harmless.
    pub(super) async fn report_reduction(
        &self,
        id: ChunkId,
        left: Option<Holding>,
    ) -> Result<(), ChunkError> {
        let reported = match left {
            Some(left) => self.confirmations.reduced(left.to_wire()).await,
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
