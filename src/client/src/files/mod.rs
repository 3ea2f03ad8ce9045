//! Stores files on storage nodes and reads them back.

mod attributes;
mod backoff;
mod boundaries;
mod budget;
pub mod chunking;
mod copy;
mod dry_run;
mod folders;
mod get;
mod history;
mod key_usage;
mod keys;
mod listing;
mod names;
mod node_list;
#[doc(hidden)]
pub mod proxy;
mod public;
mod put;
mod report;
mod restore;
mod rules;
mod shortcuts;
mod speeds;
mod spool;
mod suspects;
mod tickets;
mod transfer;
mod window;

use std::sync::Arc;
use std::time::Duration;

use zephyrfs_runtime::Random;

use crate::{Api, Client, ClientError, NodeClient};
pub use copy::CopyOptions;
pub use get::{GetOptions, ReadFiles, StoredFile};
pub use history::Moment;
pub use key_usage::KeyUse;
pub use keys::read_key;
pub use listing::{FolderSummary, ListOptions, Listing};
pub use names::escape;
pub use put::{Exclusions, LocalFiles, PutOptions, RotateOptions, StoreOptions, StoredFiles};
pub use report::{Change, Outcome, Report};
pub use restore::RestoreOptions;
use transfer::Transfer;

/// Largest chunk that can be transferred, in bytes.
pub const MAX_CHUNK: u64 = 1 << 30;

/// Default timeout of requests to the coordinator, including retries. A transfer continues after an election.
const TIMEOUT: Duration = Duration::from_secs(60);

type Confirmation = dyn Fn(&str, usize, usize) -> bool + Send + Sync;

/// Stores, reads and deletes files. Calls are independent of each other, and clones share their connections and their measurements of the nodes' speeds.
#[derive(Clone)]
pub struct Files {
    client: Arc<Client>,
    nodes: Arc<NodeClient>,
    random: Random,
    timeout: Duration,
    progress: Arc<dyn Fn(u64, u64) + Send + Sync>,
    confirm: Arc<Confirmation>,
    keys: keys::Keys,
    zone: Option<String>,
    proxied: Option<proxy::Proxied>,
    speeds: speeds::Speeds,
}

impl Files {
    /// Uses a coordinator and the storage nodes that it lists.
    #[expect(clippy::needless_pass_by_value, reason = "the signature is released")]
    pub fn new(client: Arc<Client>, nodes: NodeClient) -> Self {
        Self {
            client: Arc::new(client.for_transfers()),
            nodes: Arc::new(nodes),
            random: Random::default(),
            timeout: TIMEOUT,
            keys: keys::Keys::default(),
            proxied: None,
            speeds: speeds::Speeds::default(),
            zone: None,
            progress: Arc::new(|_, _| {}),
            confirm: Arc::new(|_, _, _| true),
        }
    }

    /// Draws node choices and idempotency keys from `random`. Two clients must not use the same seed.
    #[must_use]
    pub fn with_random(self, random: Random) -> Self {
        Self { random, ..self }
    }

    /// Prefers to read from working nodes in this zone, and then from those in its region.
    #[must_use]
    pub fn with_zone(self, zone: Option<String>) -> Self {
        Self { zone, ..self }
    }

    /// Limits each request to the coordinator. For storage nodes, see [`NodeClient::with_timeout`].
    #[must_use]
    pub fn with_timeout(self, timeout: Duration) -> Self {
        Self { timeout, ..self }
    }

    /// Calls `progress` with the finished and the total bytes of each transfer.
    #[must_use]
    pub fn with_progress(self, progress: impl Fn(u64, u64) + Send + Sync + 'static) -> Self {
        Self {
            progress: Arc::new(progress),
            ..self
        }
    }

    /// Asks `confirm` before a mirror or a restore deletes most of a folder. It gets the folder, the number of files to delete, and the number of all.
    #[must_use]
    pub fn with_confirmation(
        self,
        confirm: impl Fn(&str, usize, usize) -> bool + Send + Sync + 'static,
    ) -> Self {
        Self {
            confirm: Arc::new(confirm),
            ..self
        }
    }

    /// Returns a typed client of the coordinator, without a circuit breaker.
    fn api(&self) -> Api {
        Api::new(Arc::clone(&self.client), self.timeout).with_random(self.random.clone())
    }

    /// Deletes a file. It can be [restored](Self::restore) for a while.
    ///
    /// # Errors
    /// `NotFound` or the error of a request.
    pub async fn delete(&self, id: &str) -> Result<(), ClientError> {
        match self.api().delete_file(id).optional().await? {
            Some(_) => Ok(()),
            None => Err(no_file(id)),
        }
    }
}

fn no_file(id: &str) -> ClientError {
    ClientError::NotFound(format!("there is no file {id}"))
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use super::{ClientError, Files, GetOptions, LocalFiles, MAX_CHUNK, PutOptions};
    use crate::{Client, ClientFiles, NodeClient};

    #[tokio::test]
    async fn futures_are_send_and_invalid_options_are_rejected() {
        let client = Client::new("http://unused.invalid".parse().unwrap(), "test");
        let nodes = NodeClient::new("test", &ClientFiles::default(), None).unwrap();
        let files = Files::new(Arc::new(client), nodes);
        let _never_run: &dyn Send = &async {
            files
                .put(LocalFiles::find("a".as_ref(), None)?, &PutOptions::default())
                .await?;
            files.get("a", "a".as_ref(), &GetOptions::default()).await?;
            files
                .put_bytes("a", files.get_bytes("a").await?.into(), &PutOptions::default())
                .await?;
            files.restore("a", &super::RestoreOptions::default()).await?;
            files.delete_folder("a", false).await?;
            files.list("a", 1).await?;
            files.delete("a").await
        };
        for (durability, chunk_size) in [(0, None), (1, Some(0)), (1, Some(MAX_CHUNK + 1))] {
            let options = PutOptions {
                durability,
                chunk_size,
            };
            let result = files.put_bytes("a", "x".into(), &options).await;
            assert!(matches!(result, Err(ClientError::Invalid(_))), "{result:?}");
        }
    }
}
