//! Changes the form in which the node has a chunk. It always has the new file, durably, before it deletes an old one.

use zephyrfs_coding::{Piece, Shard, Trailer, encode};
use zephyrfs_proto::coordinator as wire;
use zephyrfs_runtime::panics::blocking;

use super::holding::Holding;
use super::{ChunkError, Node};
use crate::chunk_id::ChunkId;
use crate::copy_name::CopyName;
use crate::disk::{DiskError, Finding};

impl Node {
    /// Makes a shard from the verified content of a chunk, stores it and reports it. A whole copy stays.
    pub(super) async fn store_shard(
        &self,
        id: ChunkId,
        shard: Shard,
        content: Vec<u8>,
    ) -> Result<(), ChunkError> {
        let size = content.len() as u64;
        let encoding = blocking(move || {
            let bytes = encode(&content, shard)?;
            let trailer = Trailer::of(id.hash(), size, shard, &bytes);
            let piece = Piece { shard, bytes };
            // Faulty memory could otherwise leave a false shard with a valid checksum, which this node would never find.
            let is_repeatable = piece.is_shard_of(&content)?;
            let found = blake3::hash(&content);
            if !is_repeatable || !id.is_hash(&found) {
                tracing::error!(chunk_id = %id, "Two encodings of a chunk differ; test this machine's memory");
                return Err(DiskError::WrongContent { chunk: id, found }.into());
            }
            Ok::<_, ChunkError>((piece.bytes, trailer))
        });
        let name = CopyName::of_shard(id, shard);
        let (bytes, trailer) = encoding.await??;
        let existing = self.on_disks(move |disks| disks.shards_of(id)).await??;
        let has_other = existing.iter().any(|other| *other != name);
        let _permit = if has_other {
            Some(self.process.permit_deletion().await)
        } else {
            None
        };
        let _lock = self.locks.lock(id).await;
        let before = self.inspect(id).await?.holding;
        // The coordinator's state may be older than this disk. The shard may be needed, and the new one may exist elsewhere.
        let is_whole = before.as_ref().is_some_and(|before| before.is_whole);
        let mut shards = Vec::new();
        if let Some(only_shards) = before.filter(|_| !is_whole) {
            if !only_shards.shards.contains(&shard) {
                return self.report(only_shards).await;
            }
            shards = only_shards.shards;
        }
        shards.retain(|other| *other != shard);
        shards.insert(0, shard);
        let storing = self.on_disks(move |disks| {
            let mut new = disks.begin(name, Some((bytes.len() + Trailer::LENGTH) as u64))?;
            new.write(&bytes)?;
            new.write(&trailer.to_bytes())?;
            new.finish(name)
        });
        storing.await??;
        let holding = Holding {
            id,
            size,
            is_whole,
            shards,
        };
        let held = wire::HeldChunk {
            is_new_shard: true,
            ..holding.into_wire()
        };
        // Only a whole copy makes the other shards obsolete. Otherwise, that takes a verification and a cut.
        let reported = if has_other && is_whole && self.delete_shards(id, Some(shard)).await? {
            self.confirmations.reduced(held).await
        } else {
            self.confirmations.confirm(held).await
        };
        self.recorded(reported, ChunkError::Unrecorded)
    }

    /// Deletes the shards of a chunk if the node has a good whole copy, and reports that. Returns false if it has no such pair.
    pub(super) async fn keep_only_whole(&self, id: ChunkId) -> Result<bool, ChunkError> {
        if self.shard_of(id).await?.is_none() {
            return Ok(false);
        }
        let _permit = self.process.permit_deletion().await;
        let _lock = self.locks.lock(id).await;
        let Some(holding) = self.inspect(id).await?.holding.filter(|holding| holding.is_whole) else {
            return Ok(false);
        };
        self.on_disks(move |disks| disks.sync(id)).await??;
        self.delete_shards(id, None).await?;
        self.report_reduction(id, Some(Holding::whole(id, holding.size)))
            .await?;
        Ok(true)
    }

    /// Checks that a shard is good and durable, before a cut relies on it. Returns what the cut will leave. The caller has the lock.
    pub(super) async fn secure_shard(&self, id: ChunkId, shard: Shard) -> Result<Holding, ChunkError> {
        let name = CopyName::of_shard(id, shard);
        let securing = self.on_disks(move |disks| {
            let best = disks.verify(name)?.into_iter().max();
            disks.sync(name).map(|()| best)
        });
        match securing.await?? {
            Some(Finding::Good { size }) => Ok(Holding {
                id,
                size,
                is_whole: false,
                shards: vec![shard],
            }),
            Some(Finding::Absent | Finding::Damaged) | None => {
                self.needs_inventory.notify_one();
                Err(ChunkError::NoShard)
            }
        }
    }

    /// Returns a shard of a chunk that has a file here, without reading it.
    pub(crate) async fn shard_of(&self, id: ChunkId) -> Result<Option<Shard>, ChunkError> {
        Ok(self.shards_of(id).await?.first().copied())
    }

    /// Returns all such shards.
    pub(super) async fn shards_of(&self, id: ChunkId) -> Result<Vec<Shard>, ChunkError> {
        if !self.disks.may_have_shards() {
            return Ok(Vec::new());
        }
        let names = self.on_disks(move |disks| disks.shards_of(id)).await??;
        Ok(names.iter().filter_map(|name| name.shard).collect())
    }

    /// Deletes the shards of a chunk but one. Returns true if there were any. The caller has the lock.
    async fn delete_shards(&self, id: ChunkId, kept: Option<Shard>) -> Result<bool, ChunkError> {
        let deleting = self.on_disks(move |disks| {
            let mut others = disks.shards_of(id)?.into_iter().filter(|name| name.shard != kept);
            others.try_fold(false, |any, name| Ok::<_, DiskError>(disks.delete(name)? || any))
        });
        Ok(deleting.await??)
    }
}
