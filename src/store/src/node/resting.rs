//! Keeps audits from waking resting disks. The coordinator decides which audits may be spared, and makes up for them.

use std::time::Duration;

use futures::future::try_join_all;
use tokio::time::timeout;
use zephyrfs_agent::Storage as _;
use zephyrfs_api_client::{NodeClient, NodeError};
use zephyrfs_proto::task::{Source, Task};

use super::Node;
use super::verification::reader;
use crate::traffic::Flow;

/// After this time, the usual audit finds out why a node does not answer.
const ANSWER_TIME: Duration = Duration::from_secs(5);

impl Node {
    /// Returns true if any disk rests. Only the disks could tell which of them has a chunk.
    pub(crate) fn is_resting(&self) -> bool {
        let mut directories = self.disks.directories().iter();
        directories.any(|directory| directory.is_resting())
    }

    /// Returns true if an audit would wake a disk, and all its sources have answered over a new connection.
    pub(super) async fn spares_audit(&self, task: &Task) -> bool {
        if !task.spares_rest {
            return false;
        }
        let mut questions = Vec::new();
        for source in &task.sources {
            // Many routers do not let a node reach its own address. A task without other sources tests just that.
            if source.node_id != self.id() || task.sources.len() == 1 {
                questions.push(self.ask_whether_resting(source, task));
            }
        }
        match timeout(ANSWER_TIME, try_join_all(questions)).await {
            Ok(Ok(answers)) => answers.contains(&true) || self.is_resting(),
            failure => {
                tracing::debug!(
                    ?failure,
                    chunk_id = task.chunk_id,
                    "Cannot ask whether a node rests"
                );
                false
            }
        }
    }

    async fn ask_whether_resting(&self, source: &Source, task: &Task) -> Result<bool, NodeError> {
        let nodes = reader(self, source, task).await?;
        self.traffic.note_requests(1, Flow::default());
        let chunk = NodeClient::on_node(&task.chunk_id, &source.node_id);
        nodes.is_resting(&source.address, &chunk).await
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use axum::Router;
    use axum::http::{Request, Response, Uri};
    use futures::future::{BoxFuture, pending};
    use tonic::body::Body;
    use tonic::codegen::Service as _;
    use zephyrfs_agent::{Links, SharedLinks};
    use zephyrfs_api_client::{Transport, TransportError};
    use zephyrfs_proto::task::{Source, Task, VERIFY};
    use zephyrfs_testkit::disks::Machine;

    use super::Node;
    use crate::api::{Gate, router};
    use crate::args::Access;
    use crate::metrics::Metrics;
    use crate::readiness::Readiness;
    use crate::tests::{NoNetwork, id_of, start, store};

    /// The holder's routes. The host `silent` never answers.
    #[derive(Debug)]
    struct Holder(Router);

    impl Transport for Holder {
        fn send(&self, request: Request<Body>) -> BoxFuture<'static, Result<Response<Body>, TransportError>> {
            if request.uri().host() == Some("silent") {
                return Box::pin(pending());
            }
            let mut routes = self.0.clone();
            Box::pin(async move { Ok(routes.call(request).await.unwrap().map(Body::new)) })
        }
    }

    fn node(rests: bool, network: Arc<dyn Transport>) -> Arc<Node> {
        let disks = start(&Machine::new(1));
        store(&disks, b"hello");
        let directory = &disks.directories()[0];
        directory.take_use();
        directory.set_resting(rests);
        let links = Links::over(&[Uri::from_static("http://coordinator")], network).unwrap();
        let metrics = Metrics::new().unwrap();
        Node::new(disks, SharedLinks::new(links), metrics, crate::Limits::default()).0
    }

    #[tokio::test(start_paused = true)]
    async fn audit_is_spared_only_if_it_may_be_and_a_disk_rests_and_all_sources_answer() {
        // Whether the task allows it, the witness rests and the holder rests; the holder's host; the result.
        for (spares_rest, witness_rests, holder_rests, host, expected) in [
            (true, false, true, "holder", true),
            (true, true, false, "holder", true),
            (true, false, false, "holder", false),
            (false, true, true, "holder", false),
            (true, true, true, "silent", false),
        ] {
            let holder = node(holder_rests, Arc::new(NoNetwork));
            let gate = Gate::new(Access::Everybody, Arc::clone(&holder));
            let readiness = Arc::new(Readiness::new(Arc::clone(&holder), 1));
            let routes = router(Arc::clone(&holder), gate, readiness);
            let witness = node(witness_rests, Arc::new(Holder(routes)));
            let task = Task {
                id: "task".to_owned(),
                kind: VERIFY.to_owned(),
                chunk_id: id_of(b"hello").to_string(),
                hash: String::new(),
                size: 5,
                sources: vec![Source {
                    node_id: holder.disks.node_id().unwrap().to_owned(),
                    address: format!("http://{host}"),
                    shard: String::new(),
                }],
                deadline: 0,
                is_audit: true,
                spares_rest,
                shard: String::new(),
            };
            assert_eq!(witness.spares_audit(&task).await, expected, "{task:?}");
            for node in [holder, witness] {
                assert!(!node.disks.directories()[0].take_use());
            }
        }
    }
}
