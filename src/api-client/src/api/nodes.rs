//! Routes for storage nodes.

use std::time::Duration;

use zephyrfs_operations as op;
use zephyrfs_proto::coordinator::NetworkStats;
use zephyrfs_proto::rest::{
    CheckStopResponse, DrainRecord, DrainRequest, List, MaintenanceRequest, NodeRecord, NodeStateResponse,
    Success, UnregisterNodeRequest,
};

use super::{Api, ApiCall, Pages};

impl Api {
    /// Lists all storage nodes.
    pub fn nodes(&self) -> Pages<List<NodeRecord>> {
        self.pages(op::ListNodes)
    }

    /// Lists the storage nodes with a status, such as `draining`.
    pub fn nodes_with_status(&self, status: &str) -> Pages<List<NodeRecord>> {
        self.nodes().with_filter("status", status)
    }

    /// Returns a storage node.
    pub fn node<'r>(&self, id: &'r str) -> ApiCall<'r, NodeRecord> {
        self.call(op::GetNode, [id])
    }

    /// Returns the totals of all storage nodes.
    pub fn network_stats(&self) -> ApiCall<'static, NetworkStats> {
        // Callers do not need the time in the response.
        ApiCall::new(self, Ok(self.request(op::GetNetworkStats, [])))
    }

    /// Checks that all data stays readable if these nodes, and those of a zone, stop together.
    pub fn check_stop(
        &self,
        ids: &[impl AsRef<str>],
        zone: Option<&str>,
    ) -> ApiCall<'static, CheckStopResponse> {
        let mut call = self.call(op::CheckStop, []);
        for id in ids {
            call = call.query("node_ids", id.as_ref());
        }
        call.optional_query("zone", zone)
    }

    /// Starts to move all chunks away from a node. With `force`, it starts even if the other nodes cannot take them.
    pub fn drain<'r>(&self, id: &'r str, force: bool) -> ApiCall<'r, NodeStateResponse> {
        self.call_with(op::DrainNode, [id], &Some(drain_options(force)))
    }

    /// Like [`Self::drain`], and unregisters the node afterwards.
    pub fn decommission<'r>(&self, id: &'r str, force: bool) -> ApiCall<'r, NodeStateResponse> {
        self.call_with(op::DecommissionNode, [id], &Some(drain_options(force)))
    }

    /// Returns the progress of a drain, optionally with up to `chunks` remaining chunks and the reasons why they remain.
    pub fn drain_status<'r>(&self, id: &'r str, chunks: Option<u32>) -> ApiCall<'r, DrainRecord> {
        let chunks = chunks.map(|chunks| chunks.to_string());
        self.call(op::GetDrainStatus, [id])
            .optional_query("chunks", chunks)
    }

    /// Cancels a drain. Chunks that have not moved stay.
    pub fn cancel_drain<'r>(&self, id: &'r str) -> ApiCall<'r, NodeStateResponse> {
        self.call(op::CancelDrain, [id])
    }

    /// Returns a node to service.
    pub fn activate<'r>(&self, id: &'r str) -> ApiCall<'r, NodeStateResponse> {
        self.call(op::ActivateNode, [id])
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
        self.call_with(op::MaintainNode, [id], &body)
    }

    /// Unregisters a node without a drain.
    pub fn unregister_node<'r>(&self, id: &'r str, reason: &str) -> ApiCall<'r, Success> {
        let body = UnregisterNodeRequest {
            reason: Some(reason.to_owned()),
        };
        self.call_with(op::UnregisterNode, [id], &Some(body))
    }
}

fn drain_options(force: bool) -> DrainRequest {
    DrainRequest {
        force: force.then_some(true),
    }
}
