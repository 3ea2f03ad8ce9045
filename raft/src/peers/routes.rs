//! Senders and receivers of messages between replicas. Every message names both, and a replica answers only messages
//! for itself.

use std::collections::HashSet;
use std::sync::Arc;

use openraft::type_config::AsyncRuntime;
use parking_lot::Mutex;
use zephyrfs_proto::peer::Route;

use super::api::PeerError;
use crate::log::LogStore;

/// Creates and checks the routes of messages.
pub(crate) struct Routes<R: AsyncRuntime> {
    log: LogStore<R>,
    /// Senders whose messages were refused. Each is logged once.
    refused: Mutex<HashSet<(String, u64, u64)>>,
}

/// Bounds memory. Further refused senders are not logged.
const MAX_REFUSED: usize = 1_000;

impl<R: AsyncRuntime> Routes<R> {
    pub(crate) fn new(log: LogStore<R>) -> Arc<Self> {
        Arc::new(Self {
            log,
            refused: Mutex::default(),
        })
    }

    /// Creates the route of a message to another replica.
    pub(crate) fn route_to(&self, to: u64) -> Route {
        let identity = self.log.identity();
        Route {
            cluster_id: identity.cluster_id.clone(),
            from: identity.raft_id,
            to,
        }
    }

    /// Checks that a message is for this replica and from its cluster. Returns the sender.
    ///
    /// # Errors
    /// [`PeerError::WrongReceiver`], [`PeerError::Malformed`].
    pub(crate) fn check(&self, route: Option<&Route>) -> Result<u64, PeerError> {
        let route = route.ok_or_else(|| PeerError::Malformed("it has no route".to_owned()))?;
        let identity = self.log.identity();
        let is_ours = !identity.cluster_id.is_empty() && route.cluster_id == identity.cluster_id;
        if is_ours && route.to == identity.raft_id {
            return Ok(route.from);
        }
        let problem = if is_ours {
            format!(
                "the message is for replica {:016x}, but this is {:016x}",
                route.to, identity.raft_id
            )
        } else {
            format!(
                "the message is from cluster {:?}, but this replica belongs to {:?}",
                route.cluster_id, identity.cluster_id
            )
        };
        self.log_once(route, &problem);
        Err(PeerError::WrongReceiver(problem))
    }

    fn log_once(&self, route: &Route, problem: &str) {
        if self.log.identity().cluster_id.is_empty() {
            // This replica is joining and does not know its cluster yet.
            return;
        }
        let mut refused = self.refused.lock();
        let sender = (route.cluster_id.clone(), route.from, route.to);
        if refused.len() < MAX_REFUSED && refused.insert(sender) {
            tracing::warn!(
                from = format!("{:016x}", route.from),
                problem,
                "A message between replicas is refused; further ones of this sender are not logged"
            );
        }
    }
}
