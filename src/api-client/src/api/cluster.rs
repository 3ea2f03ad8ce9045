//! Routes for the replicas of the coordinator.
//!
//! Changes of the membership take no idempotency key, so they are not retried once they may have taken effect.

use std::time::Duration;

use zephyrfs_operations as op;
use zephyrfs_proto::rest::{
    BackupResponse, ClusterStatus, ConfirmKitRequest, ResizeRequest, Success, TransferLeaderRequest,
    WholeNumber,
};

use super::{Api, ApiCall, explain_unknown_route};
use crate::stale::Staleness;
use crate::{ClientError, Request, Stream};

/// Time for retries of a request that may run for an hour. It is enough for an election or a restart. Other causes, such as a
/// full disk or wrong credentials, need a person.
const RETRY_TIME: Duration = Duration::from_secs(30);

/// The changes that [`Api::watch`] reports. An empty list allows everything.
#[derive(Debug, Clone, Copy, Default)]
pub struct WatchQuery<'q> {
    /// Start after this index instead of now.
    pub after: Option<u64>,
    /// Kinds of items, such as `node`.
    pub kinds: &'q [String],
    /// Ids of items.
    pub ids: &'q [String],
}

impl Api {
    /// Returns the replicas and their leader. If a replica is not ready or knows no leader, the other endpoints are asked
    /// too, and the most current status is returned.
    pub fn cluster_status(&self) -> ApiCall<'static, ClusterStatus> {
        self.call(op::GetClusterStatus, [])
            .map_request(|request| Request {
                staleness: Staleness::of_cluster_status,
                ..request
            })
    }

    /// Transfers leadership to a replica, by default the most up-to-date one.
    pub fn transfer_leader(&self, to: Option<&str>) -> ApiCall<'static, Success> {
        let body = TransferLeaderRequest {
            to: to.map(str::to_owned),
        };
        self.call_with(op::TransferLeader, [], &Some(body))
    }

    /// Removes a replica that will not return.
    pub fn remove_member<'r>(&self, name: &'r str) -> ApiCall<'r, Success> {
        self.call(op::RemoveMember, [name])
    }

    /// Changes the number of voting replicas.
    pub fn resize_cluster(&self, replicas: u16) -> ApiCall<'static, Success> {
        let body = ResizeRequest {
            replicas: WholeNumber(replicas.into()),
        };
        self.call_with(op::ResizeCluster, [], &body)
    }

    /// Applies the responding replica's settings that control how data is kept. `force` confirms a shorter retention.
    pub fn apply_settings(&self, force: bool) -> ApiCall<'static, Success> {
        self.call(op::ApplySettings, []).flag("force", force)
    }

    /// Compares the rows of all replicas. This needs a long timeout.
    pub fn verify_cluster(&self) -> ApiCall<'static, Success> {
        self.call(op::VerifyCluster, []).retry_for(RETRY_TIME)
    }

    /// Makes the responding replica write a backup. This needs a long timeout.
    pub fn create_backup(&self) -> ApiCall<'static, BackupResponse> {
        self.call(op::BackupDatabase, []).retry_for(RETRY_TIME)
    }

    /// Records that the operator has a copy of the keys with these ids.
    pub fn confirm_kit(&self, ids: &ConfirmKitRequest) -> ApiCall<'static, Success> {
        self.call_with(op::ConfirmKit, [], ids)
    }

    /// Opens a stream of changes, as [`Client::open`](crate::Client::open) does.
    pub async fn watch(&self, query: &WatchQuery<'_>) -> Result<Stream, ClientError> {
        let after = query.after.map(|after| after.to_string());
        let mut request = self.request(op::Watch, []).optional_query("after", after);
        if !query.kinds.is_empty() {
            request = request.query("kinds", query.kinds.join(","));
        }
        for id in query.ids {
            request = request.query("id", id);
        }
        let opened = self.client.open(&request, self.timeout).await;
        opened.map_err(explain_unknown_route)
    }
}
