//! Statistics of the whole storage network.

use std::time::Instant;

use zephyrfs_core::engine::At;
use zephyrfs_core::row::NodeStatus;
use zephyrfs_core::units::{AppliedIndex, ByteSize, Timestamp};
use zephyrfs_core::{ReadSet, Totals};

use super::Nodes;
use super::registry::{NodeDetails, longest_uptime_first};
use crate::base::{RequestContext, ServiceError, local_at};

/// Network statistics. Capacity, used bytes and average uptime cover active nodes only.
#[derive(Debug, Clone, Copy, Default, PartialEq)]
pub struct NetworkStats {
    /// All nodes, including unregistered ones.
    pub total_nodes: u64,
    /// Unregistered nodes.
    pub removed_nodes: u64,
    /// Active nodes.
    pub active_nodes: u64,
    /// Total capacity of active nodes.
    pub total_storage_capacity: ByteSize,
    /// Used bytes on active nodes.
    pub total_storage_used: ByteSize,
    /// Registered files.
    pub total_files: u64,
    /// Chunks that belong to at least one file.
    pub total_chunks: u64,
    /// In seconds; 0 without active nodes.
    pub average_node_uptime: f64,
    /// Seconds since the first node registered; 0 if none ever did.
    pub network_uptime_seconds: u64,
}

/// Network statistics with their time.
#[derive(Debug, Clone, Copy, PartialEq)]
pub struct NetworkSummary {
    /// Statistics.
    pub stats: NetworkStats,
    /// Time at which the statistics were computed.
    pub taken_at: Timestamp,
}

/// Network statistics with the active nodes.
#[derive(Debug, Clone, PartialEq)]
pub struct NetworkStatus {
    /// Statistics with their time.
    pub summary: NetworkSummary,
    /// Active nodes, longest uptime first.
    pub active_nodes: Vec<NodeDetails>,
}

impl Nodes {
    /// Returns the network statistics with the active nodes.
    ///
    /// # Errors
    /// [`ServiceError`].
    pub async fn network_status(&self, context: RequestContext) -> Result<At<NetworkStatus>, ServiceError> {
        let At { index, value: nodes } = self.all_nodes(&context).await?;
        let summary = self.summary_of(&nodes, index, context.deadline).await?;
        let active = nodes.into_iter().filter(is_active).collect();
        let value = NetworkStatus {
            summary,
            active_nodes: longest_uptime_first(active, usize::MAX),
        };
        Ok(At { index, value })
    }

    /// Returns the network statistics.
    ///
    /// # Errors
    /// [`ServiceError`].
    pub async fn network_stats(&self, context: RequestContext) -> Result<At<NetworkSummary>, ServiceError> {
        let At { index, value: nodes } = self.all_nodes(&context).await?;
        let value = self.summary_of(&nodes, index, context.deadline).await?;
        Ok(At { index, value })
    }

    async fn summary_of(
        &self,
        nodes: &[NodeDetails],
        index: AppliedIndex,
        deadline: Option<Instant>,
    ) -> Result<NetworkSummary, ServiceError> {
        let totals = self.totals_since(index, deadline).await?;
        let taken_at = self.base.now();
        Ok(NetworkSummary {
            stats: compute_stats(nodes, &totals, taken_at),
            taken_at,
        })
    }

    /// Returns the number of files and chunks, at least as recent as the nodes in the same response.
    async fn totals_since(
        &self,
        index: AppliedIndex,
        deadline: Option<Instant>,
    ) -> Result<Totals, ServiceError> {
        let totals = self.base.engine.totals();
        if totals.index >= index {
            return Ok(totals.value);
        }
        self.base
            .view(
                "the number of files",
                ReadSet::default(),
                local_at(index),
                deadline,
            )
            .await?;
        Ok(self.base.engine.totals().value)
    }
}

fn is_active(node: &NodeDetails) -> bool {
    node.status() == NodeStatus::Active
}

fn compute_stats(nodes: &[NodeDetails], totals: &Totals, now: Timestamp) -> NetworkStats {
    let mut stats = NetworkStats {
        total_nodes: nodes.len() as u64,
        removed_nodes: nodes.iter().filter(|node| node.node.is_removed()).count() as u64,
        total_files: totals.files,
        total_chunks: totals.chunks,
        network_uptime_seconds: nodes
            .iter()
            .map(|node| node.node.registered_at)
            .min()
            .map_or(0, |first| now.since(first).get() / 1_000),
        ..NetworkStats::default()
    };
    let mut uptime: u128 = 0;
    for node in nodes.iter().filter(|node| is_active(node)) {
        let reported = node.beat.map(|beat| beat.stats).unwrap_or_default();
        stats.active_nodes += 1;
        stats.total_storage_capacity = stats.total_storage_capacity.plus(node.node.capacity);
        stats.total_storage_used = stats.total_storage_used.plus(reported.storage_used);
        uptime += u128::from(reported.uptime_seconds);
    }
    if stats.active_nodes > 0 {
        stats.average_node_uptime = uptime as f64 / stats.active_nodes as f64;
    }
    stats
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;
    use std::sync::Arc;

    use zephyrfs_core::Totals;
    use zephyrfs_core::id::NodeId;
    use zephyrfs_core::row::{DesiredState, HeartbeatRow, NodeRow, NodeStats, ObservedState};
    use zephyrfs_core::units::{ByteSize, Timestamp};

    use super::{NetworkStats, NodeDetails, compute_stats};

    fn node(
        id: &str,
        desired: DesiredState,
        registered_at: u64,
        used: u64,
        uptime_seconds: u64,
    ) -> NodeDetails {
        NodeDetails {
            id: NodeId::from(id),
            node: Arc::new(NodeRow {
                addresses: Vec::new(),
                capacity: ByteSize::new(1_000),
                capabilities: BTreeMap::new(),
                registered_at: Timestamp::from_millis(registered_at),
                desired,
                observed: ObservedState::Active,
                contact: zephyrfs_core::row::Contact::default(),
                ..NodeRow::default()
            }),
            beat: Some(HeartbeatRow {
                at: Timestamp::EPOCH,
                stats: NodeStats {
                    storage_used: ByteSize::new(used),
                    uptime_seconds,
                    ..NodeStats::default()
                },
            }),
            flapping: None,
        }
    }

    #[test]
    fn capacity_usage_and_uptime_cover_active_nodes_only() {
        let nodes = [
            node("a", DesiredState::InService, 20_000, 10, 100),
            node("b", DesiredState::InService, 10_000, 20, 201),
            node(
                "draining",
                DesiredState::Draining(zephyrfs_core::row::Drain::beginning(
                    Timestamp::EPOCH,
                    zephyrfs_core::Usage::default(),
                    zephyrfs_core::row::AfterDrain::Stay,
                )),
                5_000,
                40,
                1_000_000,
            ),
        ];
        let stats = compute_stats(&nodes, &Totals::default(), Timestamp::from_millis(65_900));
        let expected = NetworkStats {
            total_nodes: 3,
            active_nodes: 2,
            total_storage_capacity: ByteSize::new(2_000),
            total_storage_used: ByteSize::new(30),
            average_node_uptime: 150.5,
            network_uptime_seconds: 60,
            ..NetworkStats::default()
        };
        assert_eq!(stats, expected);
    }

    #[test]
    fn empty_network_has_zero_statistics() {
        let stats = compute_stats(&[], &Totals::default(), Timestamp::from_millis(1));
        assert_eq!(stats, NetworkStats::default());
    }

    #[test]
    fn sums_saturate_at_the_limit_of_the_wire_format() {
        let huge = |id| node(id, DesiredState::InService, 0, u64::MAX, u64::MAX);
        let stats = compute_stats(&[huge("a"), huge("b")], &Totals::default(), Timestamp::EPOCH);
        assert_eq!(stats.total_storage_used.to_wire(), i64::MAX);
        assert!(stats.average_node_uptime.is_finite());
    }
}
