//! The connections and settings that all calls share. Other modules add the operations to [`Files`].

use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use zephyrfs_api_client::{Api, Client, Forwarding, NodeClient};
use zephyrfs_cipher::EncryptionKey;
use zephyrfs_runtime::Random;

use super::cluster_keys::KeyCache;
use super::node_list::NodeList;
use super::speeds::Speeds;
use super::speeds::limit::RateLimit;
use super::suspects::Suspects;
use super::visitors::{Refusals, Visitor};
use crate::content::keys::Keys;

/// Default timeout of requests to the coordinator, including retries. A transfer continues after an election.
const TIMEOUT: Duration = Duration::from_secs(60);

type Confirmation = dyn Fn(&str, usize, usize) -> bool + Send + Sync;

/// Stores, reads and deletes files. Calls are independent of each other, and clones share their connections and their measurements of the nodes' speeds.
#[derive(Clone)]
pub struct Files {
    pub(crate) client: Arc<Client>,
    pub(crate) nodes: Arc<NodeClient>,
    pub(crate) random: Random,
    pub(crate) timeout: Duration,
    pub(crate) progress: Arc<dyn Fn(u64, u64) + Send + Sync>,
    pub(crate) confirm: Arc<Confirmation>,
    pub(crate) keys: Keys,
    pub(crate) key_cache: Arc<KeyCache>,
    pub(crate) zone: Option<String>,
    pub(crate) proxied: Option<Proxied>,
    pub(crate) speeds: Speeds,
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
            keys: Keys::default(),
            key_cache: Arc::default(),
            proxied: None,
            speeds: Speeds::default(),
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

    /// Encrypts new files with the first key, and reads files with any of them. Without this, a secure cluster supplies the keys.
    ///
    /// Files without encryption, or with a key of the cluster, are then refused, because any writer could have stored them.
    #[must_use]
    pub fn with_encryption(mut self, keys: Vec<EncryptionKey>) -> Self {
        self.keys.all = keys;
        self
    }

    /// Reads files without encryption, or with a key of the cluster, even [with own keys](Self::with_encryption). Without own keys, stores
    /// files even in a folder whose files all have one.
    #[must_use]
    pub const fn with_unencrypted(mut self, is_allowed: bool) -> Self {
        self.keys.allows_plain = is_allowed;
        self
    }

    /// Chooses if nodes forward uploads to each other, so that a chunk crosses this machine's uplink only once.
    #[must_use]
    pub const fn with_forwarding(mut self, forwarding: Forwarding) -> Self {
        self.speeds.uplink.mode = forwarding;
        self
    }

    /// Limits the transfers with storage nodes to this many bytes per second, but at least 32,000. Later clones share the limit.
    #[must_use]
    pub fn with_rate_limit(mut self, bytes_per_second: Option<u64>) -> Self {
        self.speeds.limit = RateLimit::new(bytes_per_second);
        self
    }

    /// Returns a typed client of the coordinator, without a circuit breaker.
    pub(crate) fn api(&self) -> Api {
        Api::new(Arc::clone(&self.client), self.timeout).with_random(self.random.clone())
    }
}

/// The knowledge that a call of a proxy has beyond its own.
#[derive(Clone, Default)]
pub(crate) struct Proxied {
    pub(crate) node_list: Arc<Mutex<Option<Arc<NodeList>>>>,
    pub(crate) suspects: Arc<Suspects>,
    pub(crate) has_token: bool,
    /// The caller reads only what is public.
    pub(crate) is_public: bool,
    pub(crate) refused_visitors: Arc<Refusals>,
    /// Set if the caller has no credentials of its own.
    pub(crate) visitor: Option<Arc<Visitor>>,
}
