//! The memory for the records of storage nodes. Each replica holds all of them, also those of unregistered nodes.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicUsize, Ordering};

use zephyrfs_core::NodeMap;
use zephyrfs_core::copies::NodeLookup as _;
use zephyrfs_core::id::NodeId;
use zephyrfs_core::units::ByteSize;

use super::node_map::CachedNodes;
use crate::base::ServiceError;

/// Approximate memory of a node without its texts, including its share of indexes and node maps.
const NODE_BYTES: usize = 1 << 10;

/// Approximate memory of a text without its content.
const TEXT_BYTES: usize = 64;

/// A known node must be able to return, for example with a disk fault or a longer address. So growth up to this size, which is
/// less than any new node, may exceed the limit by a quarter.
const ALLOWED_GROWTH: usize = 512;

/// Returns the approximate memory of a node with these properties.
pub(crate) fn node_bytes(
    id: &NodeId,
    addresses: &[String],
    capabilities: &BTreeMap<String, String>,
) -> usize {
    let texts = addresses
        .iter()
        .chain(capabilities.keys())
        .chain(capabilities.values());
    NODE_BYTES + id.as_str().len() + texts.map(|text| TEXT_BYTES + text.len()).sum::<usize>()
}

/// Memory of the nodes in a node map, and of those that were admitted since it was built.
pub(crate) struct NodeMemory(AtomicUsize);

impl NodeMemory {
    pub(crate) fn of(node_map: &NodeMap) -> Self {
        let nodes = node_map.nodes();
        let bytes =
            nodes.map(|node| node_bytes(node.id, &node.row.addresses, &node.row.listed_capabilities()));
        Self(AtomicUsize::new(bytes.sum()))
    }
}

/// Counts a registration that needs `bytes`, or refuses it if all nodes together would exceed `limit`.
pub(crate) fn admit(
    cached: &CachedNodes,
    id: &NodeId,
    bytes: usize,
    limit: usize,
) -> Result<(), ServiceError> {
    let before = cached.map.node(id).map_or(0, |row| {
        node_bytes(id, &row.addresses, &row.listed_capabilities())
    });
    let growth = bytes.saturating_sub(before);
    let allowed = match growth {
        0 => return Ok(()),
        1..=ALLOWED_GROWTH => limit.saturating_add(limit / 4),
        _ => limit,
    };
    let add = |used: usize| used.checked_add(growth).filter(|used| *used <= allowed);
    let used = &cached.memory().0;
    match used.fetch_update(Ordering::Relaxed, Ordering::Relaxed, add) {
        Ok(_) => Ok(()),
        Err(_) => Err(ServiceError::Overloaded {
            reason: format!(
                "the records of storage nodes, including unregistered ones, fill their {} of memory; \
                 raise the memory limit of the coordinator (health.memory_limit, or that of its container) to register {id}",
                ByteSize::new(limit as u64)
            ),
        }),
    }
}
