//! Common calls as methods of [`Client`]. [`Api`] has all routes, and takes other timeouts.

use std::sync::Arc;
use std::time::Duration;

use zephyrfs_proto::rest;

use crate::{Api, Client, ClientError};

/// Maximum time of a call, including failover and retries.
const TIMEOUT: Duration = Duration::from_secs(30);

/// Each of these calls takes at most 30 seconds, and fails as [`Client::send`] does. Writes take effect at most once.
impl Client {
    /// Returns a file with its chunks.
    pub async fn file(&self, id: &str) -> Result<rest::GetFileInfoResponse, ClientError> {
        Ok(self.api().file_info(id).await?)
    }

    /// Returns a chunk with its nodes.
    pub async fn chunk(&self, id: &str) -> Result<rest::ChunkDetails, ClientError> {
        Ok(self.api().chunk(id).await?)
    }

    /// Returns a storage node.
    pub async fn node(&self, id: &str) -> Result<rest::NodeRecord, ClientError> {
        Ok(self.api().node(id).await?)
    }

    /// Returns the progress of a drain.
    pub async fn drain_status(&self, id: &str) -> Result<rest::DrainRecord, ClientError> {
        Ok(self.api().drain_status(id, None).await?)
    }

    /// Returns the state of repair.
    pub async fn repair_status(&self) -> Result<rest::RepairRecord, ClientError> {
        Ok(self.api().repair_status().await?)
    }

    /// Returns the deletions that wait for an operator.
    pub async fn deletion_status(&self) -> Result<rest::DeletionRecord, ClientError> {
        Ok(self.api().deletion_status().await?)
    }

    /// Returns the replicas and their leader.
    pub async fn cluster_status(&self) -> Result<rest::ClusterStatus, ClientError> {
        Ok(self.api().cluster_status().await?)
    }

    /// Returns a page of the files whose ids start with `prefix`. The token of the first page is empty.
    pub async fn files(
        &self,
        prefix: &str,
        page_token: &str,
    ) -> Result<rest::List<rest::FileItem>, ClientError> {
        Ok(self.api().files(prefix).single_page(page_token).await?)
    }

    /// Like [`Client::files`], with the health of each file.
    pub async fn check_files(
        &self,
        prefix: &str,
        page_token: &str,
    ) -> Result<rest::List<rest::FileHealth>, ClientError> {
        Ok(self
            .api()
            .check_files(prefix, false)
            .single_page(page_token)
            .await?)
    }

    /// Checks that all data stays readable if these nodes stop together.
    pub async fn check_stop(&self, ids: &[&str]) -> Result<rest::CheckStopResponse, ClientError> {
        Ok(self.api().check_stop(ids, None).await?)
    }

    /// Returns a page of the storage nodes. The token of the first page is empty.
    pub async fn nodes(&self, page_token: &str) -> Result<rest::List<rest::NodeRecord>, ClientError> {
        Ok(self.api().nodes().single_page(page_token).await?)
    }

    /// Registers a file whose chunks the caller uploads itself.
    pub async fn register_file(
        &self,
        file: &rest::RegisterFileRequest,
    ) -> Result<rest::RegisterFileResponse, ClientError> {
        Ok(self.api().register_file(file).await?)
    }

    /// Starts to move all chunks away from a node.
    pub async fn drain(
        &self,
        id: &str,
        options: &rest::DrainRequest,
    ) -> Result<rest::NodeStateResponse, ClientError> {
        Ok(self.api().drain(id, options.force == Some(true)).await?)
    }

    /// Returns a node to service.
    pub async fn activate(&self, id: &str) -> Result<rest::NodeStateResponse, ClientError> {
        Ok(self.api().activate(id).await?)
    }

    fn api(&self) -> Api {
        Api::new(Arc::new(self.share()), TIMEOUT)
    }
}
