//! Heartbeat streams, which carry the heartbeats of many nodes.

use std::time::Duration;

use futures::FutureExt as _;
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Code, Request, Status, Streaming};
use zephyrfs_coordinator::service::{NodeRegistration, Repair};
use zephyrfs_proto::capability::{CHUNKS_HTTP, INCARNATION, TRAFFIC};
use zephyrfs_proto::coordinator as wire;
use zephyrfs_proto::coordinator::connectivity::Allowance;
use zephyrfs_proto::coordinator::coordinator_service_client::CoordinatorServiceClient;
use zephyrfs_proto::coordinator::heartbeat_result::Outcome;

use crate::harness::requests::{self, file, node_request, plain};
use crate::harness::scripted_engine::Script;
use crate::harness::{Replica, TIMEOUT};

/// Client side of a heartbeat stream.
struct Stream {
    windows: mpsc::Sender<wire::HeartbeatWindow>,
    acks: Streaming<wire::HeartbeatWindowAck>,
}

impl Stream {
    async fn open(replica: &Replica) -> Self {
        Self::open_with(replica, |_| {}).await.unwrap()
    }

    async fn open_with(
        replica: &Replica,
        change: impl FnOnce(&mut Request<ReceiverStream<wire::HeartbeatWindow>>),
    ) -> Result<Self, Status> {
        Self::open_at(replica.grpc(), change).await
    }

    async fn open_at(
        mut client: CoordinatorServiceClient<tonic::transport::Channel>,
        change: impl FnOnce(&mut Request<ReceiverStream<wire::HeartbeatWindow>>),
    ) -> Result<Self, Status> {
        let (windows, to_send) = mpsc::channel(1);
        let mut request = Request::new(ReceiverStream::new(to_send));
        change(&mut request);
        let acks = client.heartbeat_stream(request).await?.into_inner();
        Ok(Self { windows, acks })
    }

    async fn send(&self, sequence: u64, beats: Vec<wire::NodeHeartbeatRequest>) {
        let window = wire::HeartbeatWindow { sequence, beats };
        self.windows.send(window).await.unwrap();
    }

    /// Returns the next acknowledgement, `None` at the end, or the final error.
    async fn next(&mut self) -> Result<Option<wire::HeartbeatWindowAck>, Status> {
        let next = tokio::time::timeout(TIMEOUT, self.acks.message()).await;
        next.expect("the replica must answer")
    }

    async fn ack(&mut self) -> wire::HeartbeatWindowAck {
        self.next().await.unwrap().expect("an acknowledgement")
    }

    async fn beat(&mut self, beats: Vec<wire::NodeHeartbeatRequest>) -> Vec<wire::HeartbeatResult> {
        self.send(1, beats).await;
        self.ack().await.results
    }
}

fn beat(id: &str, uptime_seconds: i64) -> wire::NodeHeartbeatRequest {
    let stats = wire::NodeStats {
        uptime_seconds,
        ..wire::NodeStats::default()
    };
    wire::NodeHeartbeatRequest {
        node_id: id.to_owned(),
        stats: Some(stats),
        connectivity: None,
    }
}

async fn node(replica: &Replica, id: &str) -> wire::NodeRecord {
    let request = node_request(id);
    let reply = replica.grpc().get_node(request).await.unwrap();
    reply.into_inner().node.expect("the node must be registered")
}

async fn uptime(replica: &Replica, id: &str) -> i64 {
    node(replica, id).await.stats.unwrap_or_default().uptime_seconds
}

#[tokio::test(flavor = "multi_thread")]
async fn windows_are_acknowledged_in_order() {
    let replica = Replica::start().await;
    let ids: Vec<_> = (0..20).map(|number| format!("n{number}")).collect();
    replica
        .register_nodes(&ids.iter().map(String::as_str).collect::<Vec<_>>())
        .await;
    let mut stream = Stream::open(&replica).await;
    let sequences = [7, 3, 3, u64::MAX, 0, 1, 2, 4];
    let sending = async {
        for (sequence, round) in sequences.into_iter().zip(1..) {
            let beats = ids.iter().map(|id| beat(id, round)).collect();
            stream.send(sequence, beats).await;
        }
    };
    sending.await;
    for sequence in sequences {
        let ack = stream.ack().await;
        assert_eq!((ack.sequence, ack.results.as_slice()), (sequence, &[][..]));
        assert!(ack.applied_index >= 20);
    }
    for id in &ids {
        assert_eq!(uptime(&replica, id).await, 8);
    }
    // The client closes its side after all windows were acknowledged.
    drop(stream.windows);
    assert!(stream.acks.message().await.unwrap().is_none());
}

#[tokio::test(flavor = "multi_thread")]
async fn rejected_heartbeats_are_named_and_others_count() {
    let replica = Replica::start().await;
    replica.register_nodes(&["a", "b", "gone"]).await;
    let removal = wire::UnregisterNodeRequest {
        node_id: "gone".to_owned(),
        reason: String::new(),
    };
    replica.grpc().unregister_node(removal).await.unwrap();
    let mut stream = Stream::open(&replica).await;
    let not_a_number = wire::NodeStats {
        cpu_usage: f64::NAN,
        ..wire::NodeStats::default()
    };
    let malformed = wire::NodeHeartbeatRequest {
        node_id: "b".to_owned(),
        stats: Some(not_a_number),
        connectivity: None,
    };
    let beats = vec![
        beat("gone", 5),
        malformed,
        beat("ghost", 5),
        beat("a", 5),
        beat("", 5),
    ];
    let results = stream.beat(beats).await;
    let outcomes: Vec<_> = results
        .iter()
        .map(|result| (result.position, result.node_id.as_str(), result.outcome()))
        .collect();
    let expected = [
        (0, "gone", Outcome::Register),
        (1, "b", Outcome::Malformed),
        (2, "ghost", Outcome::Register),
        (4, "", Outcome::Malformed),
    ];
    assert_eq!(outcomes, expected);
    assert!(results[1].message.starts_with("stats.cpu_usage: "), "{results:?}");
    assert_eq!(results[2].message, "node ghost is not registered");
    assert_eq!(uptime(&replica, "a").await, 5);
    // The stream stays usable, also for the node that registers now.
    replica.register_nodes(&["ghost"]).await;
    assert_eq!(stream.beat(vec![beat("ghost", 6)]).await, []);
    assert_eq!(uptime(&replica, "ghost").await, 6);
}

#[tokio::test(flavor = "multi_thread")]
async fn inactive_node_is_active_after_acknowledgement() {
    let replica = Replica::start().await;
    replica.register_nodes(&["a", "b", "c"]).await;
    for id in ["a", "b", "c"] {
        replica.expire(id).await;
        assert_eq!(node(&replica, id).await.status, "inactive");
    }
    // Otherwise a heartbeat that waits for a moment would be older than the registration.
    replica.advance_clock(Duration::from_secs(10));
    let mut stream = Stream::open(&replica).await;
    assert_eq!(stream.beat(vec![beat("a", 1), beat("b", 1)]).await, []);
    for (id, status) in [("a", "active"), ("b", "active"), ("c", "inactive")] {
        assert_eq!(node(&replica, id).await.status, status);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn stream_returns_same_tasks_as_unary_heartbeats() {
    let replica = Replica::start().await;
    let service = &replica.service;
    replica.register_nodes(&["a"]).await;
    replica.add_file(file("f", &["x", "y"])).await;
    for chunk in ["x", "y"] {
        replica.store(chunk, &["a"]).await;
    }
    replica.register_nodes(&["b", "c"]).await;
    let mut repair = Repair::default();
    for _ in 0..2 {
        service.repair.repair(&mut repair, Duration::ZERO).await.unwrap();
    }
    let mut stream = Stream::open(&replica).await;
    let results = stream.beat(vec![beat("a", 1), beat("c", 1), beat("b", 1)]).await;
    let outcomes: Vec<_> = results
        .iter()
        .map(|result| (result.position, result.node_id.as_str(), result.outcome()))
        .collect();
    assert_eq!(outcomes, [(1, "c", Outcome::Tasks), (2, "b", Outcome::Tasks)]);
    for result in results {
        let unary = replica.grpc().node_heartbeat(beat(&result.node_id, 1)).await;
        let mut expected = unary.unwrap().into_inner().tasks;
        assert_eq!(expected.len(), 2);
        let mut tasks = result.tasks;
        tasks.sort();
        expected.sort();
        assert_eq!(tasks, expected);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn oversized_window_ends_the_stream() {
    let replica = Replica::start().await;
    replica.register_nodes(&["a"]).await;
    let mut stream = Stream::open(&replica).await;
    stream.send(1, vec![beat("a", 1); 1_000]).await;
    stream.send(2, vec![beat("a", 2); 1_001]).await;
    assert_eq!(stream.ack().await.sequence, 1);
    let status = stream.next().await.unwrap_err();
    assert_eq!(status.code(), Code::InvalidArgument, "{status}");
    assert_eq!(status.message(), "beats: must have at most 1000 beats, got 1001");
    assert_eq!(uptime(&replica, "a").await, 1);
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "scripts/test slow"]
async fn server_stops_reading_when_client_reads_no_acknowledgements() {
    const WINDOWS: u64 = 30;
    // First window that the server must not process: it works on four, and a few acknowledgements may be buffered.
    const NEVER: u64 = 8;
    let replica =
        Replica::start_with(|settings| settings.grpc.body_memory = zephyrfs_api::BodyMemory::new(4 << 20))
            .await;
    let ids: Vec<_> = (0..WINDOWS).map(|number| format!("n{number}")).collect();
    replica
        .register_nodes(&ids.iter().map(String::as_str).collect::<Vec<_>>())
        .await;
    // One acknowledgement is larger than the client's receive window.
    let narrow = replica.endpoint().initial_stream_window_size(16_384);
    let client = CoordinatorServiceClient::new(narrow.connect().await.unwrap());
    let Stream { windows, mut acks } = Stream::open_at(client, |_| {}).await.unwrap();
    let sending = tokio::spawn({
        let ids = ids.clone();
        async move {
            for (sequence, id) in (0..WINDOWS).zip(ids) {
                let unregistered = (0..999).map(|number| beat(&format!("{number:0>200}"), 1));
                let beats = unregistered.chain([beat(&id, 1)]).collect();
                windows
                    .send(wire::HeartbeatWindow { sequence, beats })
                    .await
                    .unwrap();
            }
        }
    });
    while uptime(&replica, "n0").await == 0 {
        tokio::task::yield_now().await;
    }
    // Give the server time to read on, which it must not do.
    for _ in 0..300 {
        assert_eq!(uptime(&replica, &ids[NEVER as usize]).await, 0);
    }
    assert!(!sending.is_finished(), "the server must stop reading");
    for sequence in 0..WINDOWS {
        let ack = tokio::time::timeout(TIMEOUT, acks.message()).await.unwrap();
        let ack = ack.unwrap().unwrap();
        assert_eq!((ack.sequence, ack.results.len()), (sequence, 999));
    }
    sending.await.unwrap();
    assert_eq!(uptime(&replica, &ids[WINDOWS as usize - 1]).await, 1);
}

#[tokio::test(flavor = "multi_thread")]
async fn stream_uses_memory_only_for_windows_in_progress() {
    let replica =
        Replica::start_with(|settings| settings.grpc.body_memory = zephyrfs_api::BodyMemory::new(100_000))
            .await;
    replica.register_nodes(&["a"]).await;
    let mut stream = Stream::open(&replica).await;
    for round in 1..=100 {
        assert_eq!(stream.beat(vec![beat("a", round); 500]).await, []);
    }
    assert_eq!(uptime(&replica, "a").await, 100);
    stream.send(1, vec![beat(&"x".repeat(250), 1); 1_000]).await;
    let status = stream.next().await.unwrap_err();
    assert_eq!(status.code(), Code::Unavailable, "{status}");
}

#[tokio::test(flavor = "multi_thread")]
async fn oversized_message_ends_the_stream() {
    let replica = Replica::start_with(|settings| settings.grpc.max_message_size = 1_000).await;
    let mut stream = Stream::open(&replica).await;
    stream.send(1, vec![beat(&"x".repeat(250), 1); 5]).await;
    let status = stream.next().await.unwrap_err();
    assert_eq!(status.code(), Code::ResourceExhausted, "{status}");
}

#[tokio::test(flavor = "multi_thread")]
async fn stream_uses_only_the_client_deadline() {
    let replica = Replica::start_with(|settings| settings.grpc.default_deadline = Duration::ZERO).await;
    let mut stream = Stream::open(&replica).await;
    let results = stream.beat(vec![beat("", 1)]).await;
    assert_eq!(results[0].outcome(), Outcome::Malformed);

    let with_deadline = Stream::open_with(&replica, |request| {
        request.set_timeout(Duration::from_millis(50));
    });
    let status = match with_deadline.await {
        Ok(mut stream) => stream.next().await.unwrap_err(),
        Err(status) => status,
    };
    assert!(
        matches!(status.code(), Code::DeadlineExceeded | Code::Cancelled),
        "{status}"
    );
    let unreadable = Stream::open_with(&replica, |request| {
        let metadata = request.metadata_mut();
        metadata.insert("grpc-timeout", "soon".parse().unwrap());
    });
    let status = unreadable.await.err().expect("the deadline is invalid");
    assert_eq!(status.code(), Code::InvalidArgument, "{status}");
}

#[tokio::test(flavor = "multi_thread")]
async fn stream_over_the_limit_is_rejected_until_another_ends() {
    let replica = Replica::start_with(|settings| settings.grpc.max_heartbeat_streams = 1).await;
    let first = Stream::open(&replica).await;
    let refused = Stream::open_with(&replica, |_| {})
        .await
        .err()
        .expect("the stream limit is reached");
    assert_eq!(refused.code(), Code::Unavailable, "{refused}");
    assert!(
        refused.message().contains("too many heartbeat streams"),
        "{refused}"
    );
    drop(first);
    let reopened = async {
        while Stream::open_with(&replica, |_| {}).await.is_err() {
            tokio::task::yield_now().await;
        }
    };
    let reopened = tokio::time::timeout(TIMEOUT, reopened).await;
    reopened.expect("the slot must become free");
}

#[tokio::test(flavor = "multi_thread")]
async fn shutdown_acknowledges_read_windows_and_ends_streams() {
    let replica = Replica::start_with(|settings| settings.grpc.drain = Duration::from_secs(3_600)).await;
    replica.register_nodes(&["a"]).await;
    let mut stream = Stream::open(&replica).await;
    assert_eq!(stream.beat(vec![beat("a", 1)]).await, []);
    let stopping = tokio::spawn(replica.stop());
    let status = stream.next().await.unwrap_err();
    assert_eq!(status.code(), Code::Unavailable, "{status}");
    assert!(status.message().contains("is stopping"), "{status}");
    stopping.await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn without_leader_only_heartbeats_of_active_nodes_are_accepted() {
    let replica = Replica::scripted().await;
    replica.register_nodes(&["active", "silent"]).await;
    replica.expire("silent").await;
    replica.configure(|script| script.leader = None);
    let window = wire::HeartbeatWindow {
        sequence: 1,
        beats: vec![beat("unknown", 1), beat("active", 1), beat("silent", 1)],
    };
    let windows = tokio_stream::once(window);
    let mut acks = replica
        .grpc()
        .heartbeat_stream(windows)
        .await
        .unwrap()
        .into_inner();
    let ack = acks.message().await.unwrap().expect("an acknowledgement");
    let results: Vec<_> = ack
        .results
        .iter()
        .map(|result| (result.position, result.outcome(), result.message.as_str()))
        .collect();
    let no_leader = "there is no leader";
    assert_eq!(results[0], (0, Outcome::Again, no_leader));
    assert_eq!(
        (results[1].0, results[1].1, results.len()),
        (2, Outcome::Again, 2)
    );
    assert!(acks.message().await.unwrap().is_none());
}

#[tokio::test(flavor = "multi_thread")]
async fn heartbeats_of_active_nodes_count_while_others_wait_for_leader() {
    let replica = Replica::scripted().await;
    replica.fill().await;
    replica.configure(Script::lose_quorum);
    let report = |id: &str| wire::NodeHeartbeatRequest {
        node_id: id.to_owned(),
        stats: Some(wire::NodeStats {
            uptime_seconds: 77,
            ..wire::NodeStats::default()
        }),
        connectivity: None,
    };
    let window = vec![report("unknown"), report("n")];
    // The client resets the stream while the unknown node still waits for a leader.
    assert!(
        replica
            .service
            .nodes
            .heartbeats(window, None)
            .now_or_never()
            .is_none()
    );
    let node = replica.get("/api/v1/nodes/n?consistency=local").await;
    assert_eq!(node.body["stats"]["uptime_seconds"], 77, "{node:?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn streamed_node_is_told_to_register_when_it_owes_an_inventory() {
    let replica = Replica::start().await;
    let register = async || {
        let registration = NodeRegistration {
            capabilities: [CHUNKS_HTTP, INCARNATION]
                .map(|key| (key.to_owned(), "1".to_owned()))
                .into(),
            ..requests::node("a")
        };
        let registered = replica.service.nodes.register_node(registration, plain());
        registered.await.unwrap();
    };
    register().await;
    replica.register_nodes(&["b"]).await;
    // The last heartbeat of a process puts its copies in doubt.
    let mut last = Request::new(beat("a", 1));
    last.metadata_mut().insert("stopping", 1.into());
    last.metadata_mut().insert("incarnation", 1.into());
    assert!(
        replica
            .grpc()
            .node_heartbeat(last)
            .await
            .unwrap()
            .into_inner()
            .success
    );

    let mut stream = Stream::open(&replica).await;
    let results = stream.beat(vec![beat("b", 2), beat("a", 2)]).await;
    let [result] = results.as_slice() else {
        panic!("{results:?}");
    };
    assert_eq!((result.position, result.outcome()), (1, Outcome::Register));
    assert!(result.message.contains("inventory"), "{result:?}");
    assert_eq!(uptime(&replica, "b").await, 2);

    register().await;
    assert_eq!(stream.beat(vec![beat("a", 3)]).await, []);
}

fn beat_with(id: &str, allowance: Allowance, public_ip: &str) -> wire::NodeHeartbeatRequest {
    let connectivity = wire::Connectivity {
        allowance: allowance.into(),
        checks: Vec::new(),
        public_ip: public_ip.to_owned(),
        ..wire::Connectivity::default()
    };
    wire::NodeHeartbeatRequest {
        connectivity: Some(connectivity),
        ..beat(id, 1)
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn single_and_streamed_heartbeats_change_the_allowance() {
    let replica = Replica::start().await;
    replica.register_nodes(&["a", "b"]).await;
    let traffic = async |id| node(&replica, id).await.capabilities.remove(TRAFFIC);
    let mut stream = Stream::open(&replica).await;
    let results = stream
        .beat(vec![
            beat_with("a", Allowance::Reserve, ""),
            beat_with("b", Allowance::Reserve, "nonsense"),
        ])
        .await;
    let outcomes: Vec<_> = results
        .iter()
        .map(|result| (result.position, result.outcome()))
        .collect();
    assert_eq!(outcomes, [(1, Outcome::Malformed)]);
    assert_eq!(traffic("a").await.as_deref(), Some("reserve"));
    assert_eq!(traffic("b").await, None);

    stream.beat(vec![beat("a", 2)]).await;
    assert_eq!(
        traffic("a").await.as_deref(),
        Some("reserve"),
        "nothing was reported"
    );

    let single = beat_with("a", Allowance::Available, "");
    let response = replica.grpc().node_heartbeat(single).await.unwrap().into_inner();
    assert!(response.success && response.records_connectivity);
    assert_eq!(traffic("a").await, None);
}
