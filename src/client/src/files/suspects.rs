//! Storage nodes that have failed during a call. Others are used instead.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::Instant;

use crate::NodeError;

/// Time after which a node gets another chance.
const AVOIDED_FOR: Duration = Duration::from_secs(60);

/// The same after a failure in another call.
const COMMONLY_AVOIDED_FOR: Duration = Duration::from_secs(10);

/// Experience with nodes, by id.
#[derive(Debug, Default)]
pub(super) struct Suspects {
    nodes: Mutex<BTreeMap<String, Experience>>,
    /// The experience of all calls of a relay. It only changes which nodes are tried first.
    common: Option<Arc<Self>>,
}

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
    pub(super) fn within(common: Option<Arc<Self>>) -> Self {
        Self {
            common,
            ..Self::default()
        }
    }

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
        if self.nodes.lock().get(node).is_none_or(|known| known.at < since) {
            self.blame(node, format!("{node}: slower than the other nodes"));
        }
    }

    fn record(&self, node: &str, failure: Option<Failure>) {
        if let Some(common) = &self.common {
            common.record(
                node,
                failure.clone().map(|failure| Failure {
                    has_hung: false,
                    ..failure
                }),
            );
        }
        self.nodes.lock().insert(
            node.to_owned(),
            Experience {
                at: Instant::now(),
                failure,
            },
        );
    }

    pub(super) fn failure(&self, node: &str) -> Option<Failure> {
        match self.nodes.lock().get(node) {
            Some(known) => known.failure_within(AVOIDED_FOR),
            None => self
                .common
                .as_ref()?
                .nodes
                .lock()
                .get(node)?
                .failure_within(COMMONLY_AVOIDED_FOR),
        }
    }

    pub(super) fn all(&self) -> Vec<(String, Failure)> {
        let nodes = self.nodes.lock();
        nodes
            .iter()
            .filter_map(|(id, known)| Some((id.clone(), known.failure_within(AVOIDED_FOR)?)))
            .collect()
    }
}

impl Experience {
    fn failure_within(&self, span: Duration) -> Option<Failure> {
        self.failure.clone().filter(|_| self.at.elapsed() < span)
    }
}
