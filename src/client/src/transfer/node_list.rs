//! The storage nodes that a transfer knows.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use futures::TryStreamExt as _;
use tokio::time::Instant;
use zephyrfs_api_client::ClientError;
use zephyrfs_proto::capability::{CHUNKS_HTTP, REGION, UPLOAD_RATE, ZONE};
use zephyrfs_proto::rest::NodeRecord;

use super::Transfer;

/// Minimum time between two requests for the list of nodes.
const REFRESH_INTERVAL: Duration = Duration::from_secs(2);

/// A storage node that serves chunks over HTTP.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct ListedNode {
    pub(crate) id: String,
    /// Its first address. The others of a joined node come with each ticket.
    pub(crate) address: String,
    /// Only active nodes get new chunks. Others may still serve theirs.
    pub(crate) is_active: bool,
    pub(crate) distance: Distance,
    /// It is behind the client's own router.
    pub(crate) is_neighbour: bool,
    /// The client probably reaches it only through a relay.
    pub(crate) is_relayed: bool,
    /// Its owner's limit on what it sends to this client, in bytes per second.
    pub(crate) declared_rate: Option<u64>,
}

/// The smallest area that a node shares with the client, the nearest first.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Distance {
    Zone,
    Region,
    Far,
}

/// The nodes that the coordinator has listed at one time.
#[derive(Debug)]
pub(crate) struct NodeList {
    by_id: BTreeMap<String, ListedNode>,
    read_at: Instant,
}

impl NodeList {
    /// `zone` is that of the client. Its region is that of the nodes in this zone.
    pub(crate) fn new(mut records: Vec<NodeRecord>, zone: Option<&str>) -> Self {
        records.retain(|node| node.capabilities.contains_key(CHUNKS_HTTP) && !node.addresses.is_empty());
        let is_in_zone =
            |node: &NodeRecord| zone.is_some() && node.capabilities.get(ZONE).map(String::as_str) == zone;
        let near_regions: BTreeSet<String> = records
            .iter()
            .filter(|node| is_in_zone(node))
            .filter_map(|node| node.capabilities.get(REGION).cloned())
            .collect();

        let mut by_id = BTreeMap::new();
        for record in records {
            let region = record.capabilities.get(REGION);
            let distance = if is_in_zone(&record) {
                Distance::Zone
            } else if region.is_some_and(|region| near_regions.contains(region)) {
                Distance::Region
            } else {
                Distance::Far
            };
            let is_neighbour = record.is_neighbour == Some(true);
            // The limit is for the owner's line, which a neighbour does not use.
            let declared_rate = record.capabilities.get(UPLOAD_RATE).filter(|_| !is_neighbour);
            let node = ListedNode {
                declared_rate: declared_rate.and_then(|rate| rate.parse().ok()),
                id: record.node_id.clone(),
                address: record.addresses.into_iter().next().unwrap_or_default(),
                is_active: record.status == "active",
                distance,
                is_neighbour,
                is_relayed: record.is_relayed == Some(true),
            };
            by_id.insert(record.node_id, node);
        }
        Self {
            by_id,
            read_at: Instant::now(),
        }
    }

    pub(crate) fn find(&self, id: &str) -> Option<&ListedNode> {
        self.by_id.get(id)
    }

    pub(crate) fn all(&self) -> impl Iterator<Item = &ListedNode> {
        self.by_id.values()
    }

    fn is_fresh(&self) -> bool {
        self.read_at.elapsed() < REFRESH_INTERVAL
    }
}

impl Transfer {
    /// Keeps the nodes that have come with the lookup of a file.
    pub(crate) fn keep_some_nodes(&self, records: Vec<NodeRecord>) {
        let zone = self.files.zone.as_deref();
        let list = NodeList::new(records, zone);
        // Only a node in the client's zone shows which of the others are in its region.
        if zone.is_none() || list.all().any(|node| node.distance == Distance::Zone) {
            self.some_nodes.get_or_init(|| Arc::new(list));
        }
    }

    /// Returns the nodes that have come with the lookup of a file, if they include these ids and no better list is known.
    pub(crate) fn kept_nodes(&self, ids: &[String]) -> Option<Arc<NodeList>> {
        let has_complete_list = self.node_list.try_lock().is_ok_and(|list| list.is_some());
        let list = self.some_nodes.get().filter(|_| !has_complete_list)?;
        ids.iter()
            .all(|id| list.find(id).is_some())
            .then(|| Arc::clone(list))
    }

    /// Returns the storage nodes. The list may be as old as the transfer.
    pub(crate) async fn nodes(&self) -> Result<Arc<NodeList>, ClientError> {
        let mut known = self.node_list.lock().await;
        if let Some(list) = &*known {
            return Ok(Arc::clone(list));
        }
        if let Some(proxied) = &self.files.proxied
            && let Some(list) = &*proxied.node_list.lock()
            && list.is_fresh()
        {
            return Ok(Arc::clone(list));
        }
        let list = self.read_nodes().await?;
        Ok(Arc::clone(known.insert(list)))
    }

    /// Returns a recent list of the storage nodes, because some of the known ones have failed.
    pub(crate) async fn current_nodes(&self) -> Result<Arc<NodeList>, ClientError> {
        let mut known = self.node_list.lock().await;
        if let Some(list) = &*known
            && list.is_fresh()
        {
            return Ok(Arc::clone(list));
        }
        let list = self.read_nodes().await?;
        Ok(Arc::clone(known.insert(list)))
    }

    async fn read_nodes(&self) -> Result<Arc<NodeList>, ClientError> {
        let records = self.api.nodes().items().try_collect().await?;
        let list = Arc::new(NodeList::new(records, self.files.zone.as_deref()));
        if let Some(proxied) = &self.files.proxied {
            *proxied.node_list.lock() = Some(Arc::clone(&list));
        }
        Ok(list)
    }
}
