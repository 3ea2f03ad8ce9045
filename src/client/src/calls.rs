//! Typed calls of the REST API. [`Client::send`] reaches all other routes, and takes other timeouts.

use std::time::Duration;

use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::json;
use zephyrfs_proto::rest;

use crate::{Client, ClientError, IdempotencyKey, Request, RetrySafety};

/// Maximum time of a call, including failover and retries.
const TIMEOUT: Duration = Duration::from_secs(30);

/// Each of these calls takes at most 30 seconds, and fails as [`Client::send`] does. Writes take effect at most once.
impl Client {
    /// Returns a file with its chunks.
    pub async fn file(&self, id: &str) -> Result<rest::GetFileInfoResponse, ClientError> {
        self.call(Request::get(["files", id])).await
    }

    /// Returns a chunk with its nodes.
    pub async fn chunk(&self, id: &str) -> Result<rest::ChunkDetails, ClientError> {
        self.call(Request::get(["chunks", id])).await
    }

    /// Returns a storage node.
    pub async fn node(&self, id: &str) -> Result<rest::NodeRecord, ClientError> {
        self.call(Request::get(["nodes", id])).await
    }

    /// Returns the progress of a drain.
    pub async fn drain_status(&self, id: &str) -> Result<rest::DrainRecord, ClientError> {
        self.call(Request::get(["nodes", id, "drain"])).await
    }

    /// Returns the state of repair.
    pub async fn repair_status(&self) -> Result<rest::RepairRecord, ClientError> {
        self.call(Request::get(["repair"])).await
    }

    /// Returns the deletions that wait for an operator.
    pub async fn deletion_status(&self) -> Result<rest::DeletionRecord, ClientError> {
        self.call(Request::get(["deletions"])).await
    }

    /// Returns the replicas and their leader.
    pub async fn cluster_status(&self) -> Result<rest::ClusterStatus, ClientError> {
        self.call(Request::get(["cluster"])).await
    }

    /// Returns a page of the files whose ids start with `prefix`. The token of the first page is empty.
    pub async fn files(
        &self,
        prefix: &str,
        page_token: &str,
    ) -> Result<rest::List<rest::FileItem>, ClientError> {
        self.call(
            Request::get(["files"])
                .query("prefix", prefix)
                .query("page_token", page_token),
        )
        .await
    }

    /// Like [`Client::files`], with the health of each file.
    pub async fn check_files(
        &self,
        prefix: &str,
        page_token: &str,
    ) -> Result<rest::List<rest::FileHealth>, ClientError> {
        self.call(
            Request::get(["fsck"])
                .query("prefix", prefix)
                .query("page_token", page_token),
        )
        .await
    }

    /// Checks that all data stays readable if these nodes stop together.
    pub async fn check_stop(&self, ids: &[&str]) -> Result<rest::CheckStopResponse, ClientError> {
        let request = Request::get(["ok-to-stop"]);
        self.call(
            ids.iter()
                .fold(request, |request, id| request.query("node_ids", *id)),
        )
        .await
    }

    /// Returns a page of the storage nodes. The token of the first page is empty.
    pub async fn nodes(&self, page_token: &str) -> Result<rest::List<rest::NodeRecord>, ClientError> {
        self.call(Request::get(["nodes"]).query("page_token", page_token))
            .await
    }

    /// Registers a file whose chunks the caller uploads itself.
    pub async fn register_file(
        &self,
        file: &rest::RegisterFileRequest,
    ) -> Result<rest::RegisterFileResponse, ClientError> {
        self.write(&["files", "register"], file).await
    }

    /// Starts to move all chunks away from a node.
    pub async fn drain(
        &self,
        id: &str,
        options: &rest::DrainRequest,
    ) -> Result<rest::NodeStateResponse, ClientError> {
        self.write(&["nodes", id, "drain"], options).await
    }

    /// Returns a node to service.
    pub async fn activate(&self, id: &str) -> Result<rest::NodeStateResponse, ClientError> {
        self.write(&["nodes", id, "activate"], &json!({})).await
    }

    async fn write<T: DeserializeOwned>(
        &self,
        path: &[&str],
        body: &impl Serialize,
    ) -> Result<T, ClientError> {
        self.call(post(path, body, RetrySafety::Keyed(IdempotencyKey::random()))?)
            .await
    }

    async fn call<T: DeserializeOwned>(&self, request: Request<'_>) -> Result<T, ClientError> {
        self.send(&request, TIMEOUT).await?.read()
    }
}

pub(crate) fn post<'r>(
    path: &[&'r str],
    body: &impl Serialize,
    retry_safety: RetrySafety,
) -> Result<Request<'r>, ClientError> {
    Request::post(path, body, retry_safety).map_err(|error| ClientError::InvalidResponse {
        url: "this request".to_owned(),
        problem: error.to_string(),
    })
}
