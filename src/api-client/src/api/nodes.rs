//! Routes for storage nodes.

use std::time::Duration;

use serde_json::{Value, json};
use zephyrfs_proto::coordinator::NetworkStats;
use zephyrfs_proto::rest::{
    CheckStopResponse, DrainRecord, List, MaintenanceRequest, NodeRecord, NodeStateResponse, Success,
    UnregisterNodeRequest,
};

use super::{Api, ApiCall, Pages};
use crate::Request;

impl Api {
    /// Lists all storage nodes.
    pub fn nodes(&self) -> Pages<List<NodeRecord>> {
        Pages::new(self, Request::get(["nodes"]))
    }

    /// Lists the storage nodes with a status, such as `draining`.
    pub fn nodes_with_status(&self, status: &str) -> Pages<List<NodeRecord>> {
        self.nodes().with_filter("status", status)
    }

    /// Returns a storage node.
    pub fn node<'r>(&self, id: &'r str) -> ApiCall<'r, NodeRecord> {
        self.get(&["nodes", id])
    }

    /// Returns the totals of all storage nodes.
    pub fn network_stats(&self) -> ApiCall<'static, NetworkStats> {
        self.get(&["network", "stats"])
    }

    /// Checks that all data stays readable if these nodes, and those of a zone, stop together.
    pub fn check_stop(
        &self,
        ids: &[impl AsRef<str>],
        zone: Option<&str>,
    ) -> ApiCall<'static, CheckStopResponse> {
        let mut request = Request::get(["ok-to-stop"]);
        for id in ids {
            request = request.query("node_ids", id.as_ref());
        }
        self.call(request.optional_query("zone", zone))
    }

    /// Starts to move all chunks away from a node. With `force`, it starts even if the other nodes cannot take them.
    pub fn drain<'r>(&self, id: &'r str, force: bool) -> ApiCall<'r, NodeStateResponse> {
        self.post(&["nodes", id, "drain"], &drain_options(force), self.new_key())
    }

    /// Like [`Self::drain`], and unregisters the node afterwards.
    pub fn decommission<'r>(&self, id: &'r str, force: bool) -> ApiCall<'r, NodeStateResponse> {
        self.post(
            &["nodes", id, "decommission"],
            &drain_options(force),
            self.new_key(),
        )
    }

    /// Returns the progress of a drain, optionally with up to `chunks` remaining chunks and the reasons why they remain.
    pub fn drain_status<'r>(&self, id: &'r str, chunks: Option<u32>) -> ApiCall<'r, DrainRecord> {
        let chunks = chunks.map(|chunks| chunks.to_string());
        self.call(Request::get(["nodes", id, "drain"]).optional_query("chunks", chunks))
    }

    /// Cancels a drain. Chunks that have not moved stay.
    pub fn cancel_drain<'r>(&self, id: &'r str) -> ApiCall<'r, NodeStateResponse> {
        self.post(&["nodes", id, "cancel-drain"], &json!({}), self.new_key())
    }

    /// Returns a node to service.
    pub fn activate<'r>(&self, id: &'r str) -> ApiCall<'r, NodeStateResponse> {
        self.post(&["nodes", id, "activate"], &json!({}), self.new_key())
    }

    /// Keeps repair from replacing a node's chunks for some time, in whole seconds.
    pub fn announce_maintenance<'r>(
        &self,
        id: &'r str,
        duration: Duration,
    ) -> ApiCall<'r, NodeStateResponse> {
        let body = MaintenanceRequest {
            span: format!("{}s", duration.as_secs()),
        };
        self.post(&["nodes", id, "maintenance"], &body, self.new_key())
    }

    /// Unregisters a node without a drain.
    pub fn unregister_node<'r>(&self, id: &'r str, reason: &str) -> ApiCall<'r, Success> {
        let body = UnregisterNodeRequest {
            reason: Some(reason.to_owned()),
        };
        self.post(&["nodes", id, "unregister"], &body, self.new_key())
    }
}

fn drain_options(force: bool) -> Value {
    if force { json!({"force": true}) } else { json!({}) }
}
