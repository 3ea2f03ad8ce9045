//! Limits of requests, so that no input uses an unbounded amount of memory or time.

/// Maximum sizes in requests. A request that exceeds one is rejected as a whole.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Limits {
    /// Bytes of an id, a hash or an idempotency key.
    pub max_id_length: usize,
    /// Bytes of a file name, or of a reason.
    pub max_name_length: usize,
    /// Bytes of one address.
    pub max_address_length: usize,
    /// Addresses of one node.
    pub max_addresses_per_node: usize,
    /// Capabilities of one node.
    pub max_capabilities_per_node: usize,
    /// Bytes of a capability's key or value.
    pub max_capability_length: usize,
    /// Chunks of one file.
    pub max_chunks_per_file: usize,
    /// Files in one request.
    pub max_files_per_request: usize,
    /// Bytes of one chunk.
    pub max_chunk_size: u64,
    /// Bytes of one file.
    pub max_file_size: u64,
    /// Node ids in one request.
    pub max_node_ids_per_request: usize,
    /// Items on one page of a list.
    pub max_page_size: usize,
    /// Writes that wait for the engine at the same time.
    pub max_pending_writes: usize,
    /// Concurrent watchers.
    pub max_watchers: usize,
    /// Ids in the filter of one watcher.
    pub max_ids_per_watch: usize,
    /// Unknown chunks that one inventory may add; the next inventory adds more.
    pub max_unknown_per_inventory: usize,
    /// Bytes in which repair tracks chunks that are not healthy. Passes over all chunks count further ones.
    pub max_health_bytes: usize,
    /// Bytes for the records of all storage nodes. Beyond them, new nodes are refused.
    pub max_node_bytes: Option<usize>,
    /// Recent changes that an explanation searches for those of its object.
    pub max_searched_changes: usize,
}

/// Bytes of the id of an uploaded file. An entry of a PostgreSQL index holds little more.
const MAX_PATH_LENGTH: usize = 2_048;

impl Limits {
    /// Returns the limits for the ids of files that may have been uploaded. These are paths, so they can be longer than others.
    #[must_use]
    pub fn for_files(&self) -> Self {
        Self {
            max_id_length: self.max_id_length.max(MAX_PATH_LENGTH),
            ..self.clone()
        }
    }

    /// Bytes of the idempotency key of a request with several files. The key of each file also contains its position.
    pub const fn max_batch_key_length(&self) -> usize {
        let last_position = self.max_files_per_request.saturating_sub(1);
        let digits = match last_position.checked_ilog10() {
            Some(log) => log as usize + 1,
            None => 1,
        };
        self.max_id_length.saturating_sub(digits + 1)
    }
}

impl Default for Limits {
    fn default() -> Self {
        Self {
            max_id_length: 256,
            max_name_length: 4_096,
            max_address_length: 256,
            max_addresses_per_node: 16,
            max_capabilities_per_node: 64,
            max_capability_length: 256,
            max_chunks_per_file: 32_768,
            max_files_per_request: 1_000,
            max_chunk_size: 1 << 40,
            max_file_size: 1 << 60,
            max_node_ids_per_request: 1_000,
            max_page_size: 1_000,
            max_pending_writes: 4_096,
            max_watchers: 256,
            max_ids_per_watch: 100,
            max_unknown_per_inventory: 100_000,
            max_health_bytes: 100 << 20,
            max_node_bytes: None,
            max_searched_changes: 100_000,
        }
    }
}
