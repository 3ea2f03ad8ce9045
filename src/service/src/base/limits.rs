//! Limits of requests, so that no input uses an unbounded amount of memory or time.

use std::time::Duration;

use zephyrfs_runtime::section;
use zephyrfs_runtime::settings::default;
use zephyrfs_runtime::settings::kind::{DAY, EIB, GIB, KIB, MONTH, bytes, count, duration, ms};

section! {
    /// Maximum sizes in requests. A request that exceeds one is rejected as a whole.
    pub struct Limits("limits") {
        /// maximum length of a node, file or chunk ID, in bytes
        max_id_length: usize = default("256", count(32, 4096)),
        /// maximum length of a file name, in bytes
        max_name_length: usize = default("4096", count(1, 65_536)),
        /// maximum length of a node address, in bytes
        max_address_length: usize = default("256", count(16, 4096)),
        /// maximum number of addresses of a node
        max_addresses_per_node: usize = default("16", count(1, 1024)),
        /// maximum number of capabilities of a node
        max_capabilities_per_node: usize = default("64", count(0, 1024)),
        /// maximum length of the name and of the value of a capability, in bytes
        max_capability_length: usize = default("256", count(1, 65_536)),
        /// maximum number of chunks of a file
        max_chunks_per_file: usize = default("32768", count(1, 1_048_576)),
        /// maximum size of a chunk, in bytes
        max_chunk_size: u64 = default("1099511627776", bytes(1, EIB)),
        /// minimum size of a chunk that a policy with data shards converts, in bytes
        min_coded_chunk_size: u64 = default("262144", bytes(256, 32 << 20)),
        /// maximum size of a file, in bytes
        max_file_size: u64 = default("1152921504606846976", bytes(1, EIB)),
        /// maximum number of node IDs in a request
        max_node_ids_per_request: usize = default("1000", count(1, 100_000)),
        /// maximum size of a REST request body, in bytes
        max_body_size: usize = default("4194304", bytes(KIB, GIB)),
        /// maximum number of open connections of each API; needs as many file descriptors
        max_connections: usize = default("4096", count(1, 1_048_576)),
        /// timeout of REST requests, and of gRPC requests without a deadline
        request_timeout: Duration = default("30s", duration(ms(10), DAY)),
        /// maximum time to receive the headers of a request
        header_timeout: Duration = default("10s", duration(ms(10), DAY)),
        /// time after which an idle REST connection is closed; keep it above the idle timeout of load balancers, which is up to 600 s
        idle_timeout: Duration = default("620s", duration(ms(1000), DAY)),
        /// time that an idempotency key and its response are kept
        idempotency_ttl: Duration = default("24h", duration(ms(1000), MONTH)),
        /// maximum number of concurrent writes; more are rejected as overloaded
        max_pending_writes: usize = default("4096", count(1, 1_048_576)),
        /// maximum number of concurrent watchers
        max_watchers: usize = default("256", count(0, 65_536)),
    } derived {
        /// Files in one request.
        max_files_per_request: usize = 1_000,
        /// Scheduled mirrors of all folders. The leader reads them all.
        max_mirrors: usize = 5_000,
        /// Items on one page of a list.
        max_page_size: usize = 1_000,
        /// Ids in the filter of one watcher.
        max_ids_per_watch: usize = 100,
        /// Unknown chunks that one inventory may add; the next inventory adds more.
        max_unknown_per_inventory: usize = 100_000,
        /// Bytes in which repair tracks chunks that are not healthy. Passes over all chunks count further ones.
        max_health_bytes: usize = 100 << 20,
        /// Bytes for the records of all storage nodes. Beyond them, new nodes are refused.
        max_node_bytes: Option<usize> = None,
        /// Recent changes that an explanation searches for those of its object.
        max_searched_changes: usize = 100_000,
    }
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
