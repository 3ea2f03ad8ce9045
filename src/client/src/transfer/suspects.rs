//! Storage nodes that have failed during a call. Others are used instead.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::Instant;
use zephyrfs_api_client::NodeError;

/// Time after which a node gets another chance.
const AVOIDED_FOR: Duration = Duration::from_secs(60);

/// The same after a failure in another call.
const COMMONLY_AVOIDED_FOR: Duration = Duration::from_secs(10);

/// Time after its last success for which a node may be between two addresses, or waiting for its relay.
const RETURN_TIME: Duration = Duration::from_secs(20);

/// Experience with nodes, by id.
#[derive(Debug, Default)]
pub(crate) struct Suspects {
    nodes: Mutex<BTreeMap<String, Experience>>,
    /// The experience of all calls of a proxy. It only changes which nodes are tried first.
    common: Option<Arc<Self>>,
    /// The end of the wait for nodes that have been cut off.
    return_deadline: Mutex<Option<Instant>>,
}

#[derive(Debug)]
struct Experience {
    at: Instant,
    succeeded_at: Option<Instant>,
    /// `None` after a success.
    failure: Option<NodeFailure>,
}

/// The last failure of a node.
#[derive(Debug, Clone)]
pub(crate) struct NodeFailure {
    pub(crate) reason: String,
    /// It cost a whole timeout, so the node is not even a last resort.
    pub(crate) has_hung: bool,
    /// `None` unless the node has asked to try again.
    pub(crate) busy: Option<Busy>,
}

#[derive(Debug, Clone, Copy)]
pub(crate) struct Busy {
    /// Time of the first of the node's consecutive busy answers.
    pub(crate) since: Instant,
    /// The node wants no request before this time.
    pub(crate) until: Instant,
}

impl NodeFailure {
    pub(crate) const fn new(reason: String) -> Self {
        Self {
            reason,
            has_hung: false,
            busy: None,
        }
    }

    /// Returns true while the node's `Retry-After` lasts.
    pub(crate) fn forbids_requests(&self) -> bool {
        self.busy.is_some_and(|busy| Instant::now() < busy.until)
    }
}

impl Suspects {
    pub(crate) fn within(common: Option<Arc<Self>>) -> Self {
        Self {
            common,
            ..Self::default()
        }
    }

    pub(crate) fn clear(&self, node: &str) {
        self.record(node, None);
    }

    pub(crate) fn blame(&self, node: &str, reason: String) {
        self.record(node, Some(NodeFailure::new(reason)));
    }

    /// Records an error, and returns the failure that it stands for.
    pub(crate) fn blame_for(&self, node: &str, error: &NodeError) -> NodeFailure {
        let mut failure = NodeFailure::new(error.to_string());
        failure.has_hung = error.is_stall();
        if error.is_busy() {
            let now = Instant::now();
            let earlier = self.failure(node).and_then(|earlier| earlier.busy);
            failure.busy = Some(Busy {
                since: earlier.map_or(now, |earlier| earlier.since),
                until: now + error.retry_after().unwrap_or_default(),
            });
        }
        self.record(node, Some(failure.clone()));
        failure
    }

    /// Blames a node that others have overtaken, unless it has answered since then.
    pub(crate) fn blame_if_silent(&self, node: &str, since: Instant) {
        if self.nodes.lock().get(node).is_none_or(|known| known.at < since) {
            self.blame(node, format!("{node}: slower than the other nodes"));
        }
    }

    fn record(&self, node: &str, failure: Option<NodeFailure>) {
        if let Some(common) = &self.common {
            // Other calls still use the node as a last resort.
            let shared = failure.clone().map(|failure| NodeFailure::new(failure.reason));
            common.record(node, shared);
        }
        let at = Instant::now();
        let mut nodes = self.nodes.lock();
        let succeeded_at = match failure {
            None => Some(at),
            Some(_) => nodes.get(node).and_then(|earlier| earlier.succeeded_at),
        };
        nodes.insert(
            node.to_owned(),
            Experience {
                at,
                succeeded_at,
                failure,
            },
        );
    }

    /// Notes that the connection to a node has failed, and that its addresses may change at any time.
    pub(crate) fn expect_return(&self, node: &str) {
        let succeeded_at = self.nodes.lock().get(node).and_then(|known| known.succeeded_at);
        let mut until = self.return_deadline.lock();
        *until = (*until).max(succeeded_at.map(|at| at + RETURN_TIME));
    }

    /// Returns true if such a node has worked so recently in this call that it is worth waiting for. That holds for all files,
    /// because the coordinator leaves the node out of their plans while it is unreachable.
    pub(crate) fn may_any_return(&self) -> bool {
        let deadline = *self.return_deadline.lock();
        deadline.is_some_and(|deadline| Instant::now() < deadline)
    }

    /// Returns the last failure of a node, unless it is old or the node has succeeded since.
    pub(crate) fn failure(&self, node: &str) -> Option<NodeFailure> {
        if let Some(own) = self.nodes.lock().get(node) {
            return own.failure_within(AVOIDED_FOR);
        }
        let common = self.common.as_ref()?.nodes.lock();
        common.get(node)?.failure_within(COMMONLY_AVOIDED_FOR)
    }

    /// Returns the nodes that have failed recently in this call.
    pub(crate) fn all(&self) -> Vec<(String, NodeFailure)> {
        let nodes = self.nodes.lock();
        nodes
            .iter()
            .filter_map(|(id, known)| Some((id.clone(), known.failure_within(AVOIDED_FOR)?)))
            .collect()
    }
}

impl Experience {
    fn failure_within(&self, span: Duration) -> Option<NodeFailure> {
        let busy = self.failure.as_ref()?.busy;
        let ended = busy.map_or(self.at, |busy| busy.until);
        if ended.elapsed() < span {
            self.failure.clone()
        } else {
            None
        }
    }
}

#[cfg(test)]
mod tests {
    use super::{RETURN_TIME, Suspects};

    #[tokio::test(start_paused = true)]
    async fn only_a_node_that_has_worked_recently_is_awaited() {
        let suspects = Suspects::default();
        suspects.expect_return("never reached");
        assert!(!suspects.may_any_return());

        suspects.clear("relayed");
        suspects.expect_return("relayed");
        suspects.blame("relayed", "connection refused".to_owned());
        suspects.expect_return("never reached");
        assert!(suspects.may_any_return());

        tokio::time::advance(RETURN_TIME).await;
        suspects.expect_return("relayed");
        assert!(!suspects.may_any_return());
    }
}
