//! What the handlers share.

use std::collections::HashMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use axum::http::{StatusCode, Uri};
use parking_lot::Mutex;
use percent_encoding::percent_decode_str;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use zephyrfs_runtime::files::descriptor_limit;

use super::access::Gate;
use super::error::ApiError;
use super::trees::Trees;
use crate::chunk_id::ChunkId;
use crate::node::Node;

/// Transfers that use large parts, which saves time. Further ones use small parts instead of waiting, so that slow clients
/// cannot block others. The limit on connections bounds their memory.
const FAST_TRANSFERS: usize = 16;

/// Chunks in all batches together. Each needs memory, and a descriptor beyond those of the connections.
const BATCHED_CHUNKS: usize = 512;

/// Copies that are forwarded at the same time. Each needs two descriptors, and the buffers of a connection.
const FORWARDED_COPIES: usize = 32;

/// Further copies of small chunks, which need little memory. A client has up to 128 such chunks in transit.
const SMALL_FORWARDED_COPIES: usize = 96;

/// Size of a small part in bytes.
pub(super) const SMALL_PART: usize = 16 << 10;

/// What the handlers share.
#[derive(Clone)]
pub(super) struct ApiState {
    pub(super) node: Arc<Node>,
    pub(super) gate: Arc<Gate>,
    pub(super) trees: Arc<Mutex<Trees>>,
    fast_transfers: Arc<Semaphore>,
    batched: Arc<Semaphore>,
    forwarded: Arc<Semaphore>,
    small_forwarded: Arc<Semaphore>,
    /// Bytes that the running uploads of each chunk have received together.
    uploads: Arc<Mutex<HashMap<ChunkId, Arc<AtomicU64>>>>,
}

/// The memory of a transfer.
pub(super) struct Lane {
    /// Size of its parts in bytes.
    pub(super) part: usize,
    _permit: Option<OwnedSemaphorePermit>,
}

/// A running upload.
pub(super) struct Upload<'s> {
    state: &'s ApiState,
    id: ChunkId,
    received: Arc<AtomicU64>,
}

impl ApiState {
    pub(super) fn new(node: Arc<Node>, gate: Gate) -> Self {
        Self {
            node,
            gate: Arc::new(gate),
            fast_transfers: Arc::new(Semaphore::new(FAST_TRANSFERS)),
            trees: Arc::default(),
            uploads: Arc::default(),
            batched: Arc::new(Semaphore::new(BATCHED_CHUNKS.min(descriptor_limit() / 16))),
            forwarded: Arc::new(Semaphore::new(FORWARDED_COPIES.min(descriptor_limit() / 64))),
            small_forwarded: Arc::new(Semaphore::new(
                SMALL_FORWARDED_COPIES.min(descriptor_limit() / 128),
            )),
        }
    }

    /// Returns the memory for the transfer of a chunk of this size.
    pub(super) fn lane(&self, size: Option<u64>, large_part: usize) -> Lane {
        let is_large = size.is_none_or(|size| size > SMALL_PART as u64);
        let permit = is_large
            .then(|| Arc::clone(&self.fast_transfers).try_acquire_owned().ok())
            .flatten();
        Lane {
            part: if permit.is_some() { large_part } else { SMALL_PART },
            _permit: permit,
        }
    }

    /// Returns `None` while other batches have too many chunks.
    pub(super) fn room_for_batch(&self, chunks: u32) -> Option<OwnedSemaphorePermit> {
        Arc::clone(&self.batched).try_acquire_many_owned(chunks).ok()
    }

    /// Returns `None` while the node forwards too many copies.
    pub(super) fn room_for_forwarding(&self, copies: u32, is_small: bool) -> Option<OwnedSemaphorePermit> {
        let take = |room: &Arc<Semaphore>| Arc::clone(room).try_acquire_many_owned(copies).ok();
        let small_room = is_small.then(|| take(&self.small_forwarded)).flatten();
        small_room.or_else(|| take(&self.forwarded))
    }

    /// Rejects a request for another node.
    pub(super) fn check_named_node(&self, uri: &Uri) -> Result<(), ApiError> {
        let named = uri
            .query()
            .and_then(|query| query.split('&').find_map(|pair| pair.strip_prefix("node=")));
        let own = self.node.disks().node_id().unwrap_or_default();
        if named.is_some_and(|named| !percent_decode_str(named).eq(own.bytes())) {
            return Err(ApiError::new(
                StatusCode::MISDIRECTED_REQUEST,
                &format!("this is node {own}; another node advertises its address"),
            ));
        }
        Ok(())
    }

    pub(super) fn begin_upload(&self, id: ChunkId) -> Upload<'_> {
        let received = Arc::clone(self.uploads.lock().entry(id).or_default());
        Upload {
            state: self,
            id,
            received,
        }
    }

    /// Returns the bytes of a chunk that its running uploads have received.
    pub(super) fn received(&self, id: ChunkId) -> u64 {
        self.uploads
            .lock()
            .get(&id)
            .map_or(0, |received| received.load(Ordering::Relaxed))
    }
}

impl Upload<'_> {
    pub(super) fn add(&self, bytes: usize) {
        self.received.fetch_add(bytes as u64, Ordering::Relaxed);
    }
}

impl Drop for Upload<'_> {
    fn drop(&mut self) {
        let mut uploads = self.state.uploads.lock();
        // The count is released under the lock, so that exactly one of two uploads is the last.
        drop(std::mem::take(&mut self.received));
        if uploads
            .get(&self.id)
            .is_some_and(|received| Arc::strong_count(received) == 1)
        {
            uploads.remove(&self.id);
        }
    }
}
