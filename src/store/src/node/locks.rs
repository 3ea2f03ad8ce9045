//! Locks for chunks. Storing and deleting the same chunk must not overlap.

use tokio::sync::{Mutex, MutexGuard};

use crate::chunk_id::ChunkId;

/// A fixed number of locks, so that they need no bookkeeping. Sharing one only costs time.
const COUNT: usize = 4_096;

/// Locks by the hash of the chunk.
pub(super) struct ChunkLocks(Vec<Mutex<()>>);

impl Default for ChunkLocks {
    fn default() -> Self {
        Self((0..COUNT).map(|_| Mutex::default()).collect())
    }
}

impl ChunkLocks {
    pub(super) async fn lock(&self, id: ChunkId) -> MutexGuard<'_, ()> {
        self.0[usize::from(id.position()) % COUNT].lock().await
    }
}
