//! Storage nodes that have failed during a call. Others are used instead.

use std::collections::BTreeMap;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::Instant;

use crate::NodeError;

/// Time after which a node gets another chance.
const AVOIDED_FOR: Duration = Duration::from_secs(60);

/// Experience with nodes, by id.
#[derive(Debug, Default)]
pub(super) struct Suspects(Mutex<BTreeMap<String, Experience>>);

#[derive(Debug)]
struct Experience {
    at: Instant,
    /// `None` after a success.
    failure: Option<Failure>,
}

/// The last failure of a node.
#[derive(Debug, Clone)]
pub(super) struct Failure {
    pub(super) reason: String,
    /// It cost a whole timeout, so the node is not even a last resort.
    pub(super) has_hung: bool,
}

impl Suspects {
    pub(super) fn clear(&self, node: &str) {
        self.record(node, None);
    }

    pub(super) fn blame(&self, node: &str, reason: String) {
        self.record(
            node,
            Some(Failure {
                reason,
                has_hung: false,
            }),
        );
    }

    pub(super) fn blame_for(&self, node: &str, error: &NodeError) {
        let (reason, has_hung) = (error.to_string(), error.is_stall());
        self.record(node, Some(Failure { reason, has_hung }));
    }

    /// Blames a node that others have overtaken, unless it has answered since then.
    pub(super) fn blame_if_silent(&self, node: &str, since: Instant) {
        if self.0.lock().get(node).is_none_or(|known| known.at < since) {
            self.blame(node, format!("{node}: slower than the other nodes"));
        }
    }

    fn record(&self, node: &str, failure: Option<Failure>) {
        self.0.lock().insert(
            node.to_owned(),
            Experience {
                at: Instant::now(),
                failure,
            },
        );
    }

    pub(super) fn failure(&self, node: &str) -> Option<Failure> {
        self.0.lock().get(node)?.recent_failure()
    }

    pub(super) fn all(&self) -> Vec<(String, Failure)> {
        let nodes = self.0.lock();
        nodes
            .iter()
            .filter_map(|(id, known)| Some((id.clone(), known.recent_failure()?)))
            .collect()
    }
}

impl Experience {
    fn recent_failure(&self) -> Option<Failure> {
        self.failure.clone().filter(|_| self.at.elapsed() < AVOIDED_FOR)
    }
}
