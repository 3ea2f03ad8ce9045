//! Scans of the chunks of single nodes. They take turns, so a large node does not delay a small one.

use std::collections::{BTreeMap, VecDeque};

use crate::engine::ScanCursor;
use crate::id::NodeId;
use crate::units::Timestamp;

/// Running and requested scans with one priority.
#[derive(Debug, Default)]
pub(super) struct NodeScans {
    running: VecDeque<NodeScan>,
    /// Earliest start of the next scan of each node. A running scan is not restarted, or it might never end.
    requested: BTreeMap<NodeId, Timestamp>,
}

/// A running scan of the chunks of a node.
#[derive(Debug, Clone)]
pub struct NodeScan {
    /// Id of the node.
    pub node: NodeId,
    /// Start of the next page.
    pub cursor: Option<ScanCursor>,
    /// Start of the scan.
    pub began: Timestamp,
}

impl NodeScans {
    pub(super) fn request(&mut self, node: &NodeId, at: Timestamp) {
        let start = self.requested.entry(node.clone()).or_insert(at);
        *start = at.min(*start);
    }

    pub(super) fn is_requested(&self, node: &NodeId) -> bool {
        self.requested.contains_key(node)
    }

    /// Starts the scans that are due.
    pub(super) fn start(&mut self, now: Timestamp) {
        let running = self.running.iter();
        let postponed: Vec<_> = running
            .filter_map(|scan| self.requested.remove_entry(&scan.node))
            .collect();
        self.requested.retain(|node, at| {
            if *at <= now {
                self.running.push_back(NodeScan {
                    node: node.clone(),
                    cursor: None,
                    began: now,
                });
            }
            now < *at
        });
        self.requested.extend(postponed);
    }

    /// Returns the scan that reads the next page.
    pub(super) fn current(&self) -> Option<&NodeScan> {
        self.running.front()
    }

    /// Moves on after a completed page.
    pub(super) fn advance(&mut self, cursor: Option<ScanCursor>) {
        if let Some(scan) = self.running.pop_front()
            && cursor.is_some()
        {
            self.running.push_back(NodeScan { cursor, ..scan });
        }
    }
}
