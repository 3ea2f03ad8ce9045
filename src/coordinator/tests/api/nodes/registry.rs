//! Nodes from registration to removal, with the embedded engine.

use std::time::{Duration, Instant};

use zephyrfs_coordinator::service::{
    ActiveNodesQuery, NodeListQuery, NodeRegistration, NodeStateRequest, PageQuery, RequestContext,
    ServiceError,
};
use zephyrfs_core::Rejection;
use zephyrfs_core::engine::{Consistency, Freshness};
use zephyrfs_core::id::NodeId;
use zephyrfs_core::row::{DiskEvidence, NodeStatus};
use zephyrfs_core::units::{AppliedIndex, Timestamp};
use zephyrfs_proto::coordinator as wire;

use crate::harness::requests::{beat, file, keyed, node, plain};
use crate::harness::{Replica, START, TIMEOUT};

fn anonymous() -> NodeRegistration {
    NodeRegistration {
        node_id: String::new(),
        ..node("n")
    }
}

fn rejection<T>(result: Result<T, ServiceError>) -> Rejection {
    match result.err() {
        Some(ServiceError::Rejected { rejection, index }) => {
            assert!(index > AppliedIndex::new(0));
            rejection
        }
        other => panic!("not a rejection: {other:?}"),
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn new_nodes_are_refused_beyond_their_memory_but_known_ones_return() {
    let replica = Replica::start_with(|settings| settings.limits.max_node_bytes = Some(10_000)).await;
    let register = async |id: &str, capabilities: usize| {
        let capability = |number| (format!("{number}"), "x".repeat(100));
        let registration = NodeRegistration {
            capabilities: (0..capabilities).map(capability).collect(),
            ..node(id)
        };
        match replica.service.nodes.register_node(registration, plain()).await {
            Ok(_) => true,
            Err(ServiceError::Overloaded { reason }) if reason.contains("raise the memory limit") => false,
            Err(error) => panic!("{error}"),
        }
    };
    // Each of them counts as 3.4 kB, and as 1.1 kB without capabilities.
    for (id, capabilities, is_accepted) in [
        ("a", 10, true),
        ("b", 10, true),
        ("c", 10, false),
        ("c", 0, true),
        ("d", 0, true),
        ("e", 0, false),
        ("a", 12, true),
        ("b", 12, true),
        ("c", 2, true),
        ("a", 20, false),
        // Small steps end too.
        ("c", 4, true),
        ("c", 6, true),
        ("c", 8, true),
        ("c", 10, true),
        ("c", 12, false),
        ("c", 10, true),
    ] {
        assert_eq!(
            register(id, capabilities).await,
            is_accepted,
            "{id} {capabilities}"
        );
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn pages_of_large_nodes_are_short_and_list_each_node_once() {
    let replica = Replica::start_with(|settings| settings.limits.max_capability_length = 1 << 20).await;
    for (id, capabilities) in [("a", 15), ("b", 15), ("c", 15), ("d", 0)] {
        let capability = |number| (format!("{number}"), "x".repeat(100_000));
        let registration = NodeRegistration {
            capabilities: (0..capabilities).map(capability).collect(),
            ..node(id)
        };
        replica
            .service
            .nodes
            .register_node(registration, plain())
            .await
            .unwrap();
    }
    let (mut pages, mut next) = (Vec::new(), Some(String::new()));
    while let Some(token) = next {
        let query = NodeListQuery {
            page: PageQuery { limit: 100, token },
            ..NodeListQuery::default()
        };
        let page = replica
            .service
            .nodes
            .list_nodes(query, plain())
            .await
            .unwrap()
            .value;
        pages.push(page.items.iter().map(|node| node.id.as_str()).collect::<String>());
        next = page.next_page_token;
    }
    assert_eq!(pages, ["ab", "cd"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn node_without_id_gets_same_generated_id_on_retry() {
    let replica = Replica::start().await;
    let service = &replica.service;
    let first = service
        .nodes
        .register_node(anonymous(), keyed("k"))
        .await
        .unwrap();
    let id = first.value.node.as_str();
    assert!(
        id.len() == 32 && id.bytes().all(|digit| digit.is_ascii_hexdigit()),
        "{id}"
    );
    let again = service
        .nodes
        .register_node(anonymous(), keyed("k"))
        .await
        .unwrap();
    assert_eq!(again.value, first.value);
    let other = service
        .nodes
        .register_node(anonymous(), keyed("l"))
        .await
        .unwrap();
    assert_ne!(other.value.node, first.value.node);

    let reused = service.nodes.register_node(node("n"), keyed("k")).await;
    assert!(matches!(
        rejection(reused),
        Rejection::IdempotencyKeyReused { .. }
    ));
}

#[tokio::test(flavor = "multi_thread")]
async fn malformed_idempotency_key_is_named() {
    let replica = Replica::start().await;
    for key in ["", "a\nb", &"k".repeat(257)] {
        let error = replica
            .service
            .nodes
            .register_node(node("n"), keyed(key))
            .await
            .expect_err(key);
        assert!(error.to_string().starts_with("idempotency-key: must"), "{error}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn copies_are_in_doubt_if_the_node_last_registered_in_another_cluster() {
    let replica = Replica::start().await;
    let register = async |cluster_id: &str| {
        let mut registration = node("n");
        let capabilities = [("disk", "d1"), ("cluster_id", cluster_id)];
        registration.capabilities = capabilities
            .map(|(key, value)| (key.to_owned(), value.to_owned()))
            .into();
        let registered = replica.service.nodes.register_node(registration, plain()).await;
        let row = replica
            .service
            .nodes
            .node("n".to_owned(), plain())
            .await
            .unwrap()
            .value
            .node;
        (registered.unwrap().value.cluster_id, row.disk.evidence)
    };
    let (cluster_id, _) = register("").await;
    for (last, evidence) in [
        (cluster_id.as_str(), DiskEvidence::Confirmed),
        ("production", DiskEvidence::Confirmed),
        ("0123456789abcdef0123456789abcdef", DiskEvidence::Restored),
    ] {
        assert_eq!(register(last).await.1, evidence, "{last}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn registration_returns_up_to_five_peers() {
    let replica = Replica::start().await;
    let service = &replica.service;
    let ids = ["a", "b", "c", "d", "e", "f", "g"];
    for (known, id) in ids.iter().enumerate() {
        let registered = service
            .nodes
            .register_node(node(id), plain())
            .await
            .unwrap()
            .value;
        assert_eq!(registered.peers.len(), known.min(5), "{id}");
        assert!(!registered.peers.contains(&format!("{id}:9000")));
        assert!(!registered.known);
    }
    assert!(
        service
            .nodes
            .register_node(node("a"), plain())
            .await
            .unwrap()
            .value
            .known
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn heartbeat_is_visible_immediately_and_recorded_at_shutdown() {
    let mut replica = Replica::start().await;
    replica.register_nodes(&["n"]).await;
    replica.advance_clock(Duration::from_secs(20));
    let response = replica
        .service
        .nodes
        .heartbeat(beat("n", 77), plain())
        .await
        .unwrap();
    assert_eq!(response.value, Vec::<String>::new());

    let seen = replica
        .service
        .nodes
        .node("n".to_owned(), plain())
        .await
        .unwrap()
        .value;
    let shown = seen.beat.unwrap();
    assert_eq!(shown.stats.uptime_seconds, 77);
    assert!(
        shown.at.since(Timestamp::from_millis(START)).get() > 15_000,
        "{shown:?}"
    );
    let status = replica.service.nodes.network_status(plain()).await.unwrap().value;
    assert_eq!(status.active_nodes[0].beat.unwrap().stats.uptime_seconds, 77);
    assert!((status.summary.stats.average_node_uptime - 77.0).abs() < f64::EPSILON);
    assert_eq!(status.summary.stats.network_uptime_seconds, 20);

    let recorded = |beats: Vec<(NodeId, zephyrfs_core::engine::NodeWithHeartbeat)>| beats[0].1.1.unwrap();
    let before = replica.engine.nodes(Freshness::default()).await.unwrap();
    assert_eq!(
        recorded(before.value).stats.uptime_seconds,
        0,
        "nothing is written for one heartbeat"
    );
    replica.stop_recording().await;
    let after = replica.engine.nodes(Freshness::default()).await.unwrap();
    assert_eq!(recorded(after.value).stats.uptime_seconds, 77);

    let late = replica.service.nodes.heartbeat(beat("n", 78), plain()).await;
    assert!(
        late.is_ok(),
        "heartbeats of active nodes are accepted during shutdown: {late:?}"
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn heartbeats_are_recorded_in_batches() {
    let replica =
        Replica::start_with(|settings| settings.policy.heartbeat_flush = Duration::from_millis(5)).await;
    let ids: Vec<String> = (0..50).map(|n| format!("n{n:02}")).collect();
    replica
        .register_nodes(&ids.iter().map(String::as_str).collect::<Vec<_>>())
        .await;
    replica.advance_clock(Duration::from_secs(20));
    let before = replica.engine.totals().index;
    for id in &ids {
        replica
            .service
            .nodes
            .heartbeat(beat(id, 5), plain())
            .await
            .unwrap();
    }
    let deadline = Instant::now() + TIMEOUT;
    loop {
        let nodes = replica.engine.nodes(Freshness::default()).await.unwrap().value;
        if nodes
            .iter()
            .all(|(_, (_, beat))| beat.unwrap().stats.uptime_seconds == 5)
        {
            break;
        }
        assert!(Instant::now() < deadline, "the heartbeats were never recorded");
        tokio::task::yield_now().await;
    }
    assert!(replica.engine.totals().index < AppliedIndex::new(before.get() + 50));
}

#[tokio::test(flavor = "multi_thread")]
async fn heartbeat_reactivates_inactive_node() {
    let replica = Replica::start().await;
    replica.register_nodes(&["a", "b"]).await;
    replica.expire("a").await;
    let active = || async {
        let active = replica
            .service
            .nodes
            .active_nodes(ActiveNodesQuery::default(), plain())
            .await;
        active
            .unwrap()
            .value
            .into_iter()
            .map(|node| node.id.to_string())
            .collect::<Vec<_>>()
    };
    assert_eq!(active().await, ["b"]);
    // A heartbeat that seems older than the registration would not count.
    replica.advance_clock(TIMEOUT);
    replica
        .service
        .nodes
        .heartbeat(beat("a", 9), plain())
        .await
        .unwrap();
    assert_eq!(active().await, ["a", "b"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn heartbeat_without_statistics_keeps_previous_ones() {
    let replica = Replica::start().await;
    replica.register_nodes(&["n"]).await;
    replica
        .service
        .nodes
        .heartbeat(beat("n", 9), plain())
        .await
        .unwrap();
    let bare = wire::NodeHeartbeatRequest {
        node_id: "n".to_owned(),
        stats: None,
        connectivity: None,
    };
    replica.service.nodes.heartbeat(bare, plain()).await.unwrap();
    let seen = replica
        .service
        .nodes
        .node("n".to_owned(), plain())
        .await
        .unwrap()
        .value;
    assert_eq!(seen.beat.unwrap().stats.uptime_seconds, 9);
}

#[tokio::test(flavor = "multi_thread")]
async fn requests_for_unknown_and_removed_nodes_are_rejected() {
    let replica = Replica::start().await;
    let service = &replica.service;
    let heartbeat = service.nodes.heartbeat(beat("ghost", 1), plain()).await;
    assert!(matches!(rejection(heartbeat), Rejection::NodeNotFound { .. }));
    let looked_up = service.nodes.node("ghost".to_owned(), plain()).await;
    assert!(matches!(rejection(looked_up), Rejection::NodeNotFound { .. }));

    replica.register_nodes(&["n"]).await;
    let removal = wire::UnregisterNodeRequest {
        node_id: "n".to_owned(),
        reason: "retired".to_owned(),
    };
    service
        .nodes
        .unregister_node(removal.clone(), plain())
        .await
        .unwrap();
    service.nodes.unregister_node(removal, plain()).await.unwrap();
    let heartbeat = service.nodes.heartbeat(beat("n", 1), plain()).await;
    assert!(matches!(rejection(heartbeat), Rejection::NodeRemoved { .. }));
    let gone = service.nodes.node("n".to_owned(), plain()).await.unwrap().value;
    assert_eq!(gone.status(), NodeStatus::Inactive);
    let drained = service
        .drains
        .set_node_state("n".to_owned(), NodeStateRequest::Drain { force: false }, plain())
        .await;
    assert!(matches!(rejection(drained), Rejection::NodeRemoved { .. }));
}

#[tokio::test(flavor = "multi_thread")]
async fn active_nodes_are_ranked_limited_and_filtered() {
    let replica = Replica::start().await;
    let service = &replica.service;
    replica.register_nodes(&["a", "b", "c", "d"]).await;
    for (id, uptime) in [("a", 10), ("b", 30), ("c", 20), ("d", 40)] {
        service.nodes.heartbeat(beat(id, uptime), plain()).await.unwrap();
    }
    let drain = service
        .drains
        .set_node_state("d".to_owned(), NodeStateRequest::Drain { force: false }, plain())
        .await;
    assert_eq!(drain.unwrap().value.status, NodeStatus::Draining);
    for (limit, exclude, expected) in [
        (0, vec![], vec!["b", "c", "a"]),
        (2, vec![], vec!["b", "c"]),
        (0, vec!["b".to_owned()], vec!["c", "a"]),
    ] {
        let query = ActiveNodesQuery { limit, exclude };
        let active = service.nodes.active_nodes(query, plain()).await.unwrap().value;
        let ids: Vec<_> = active.iter().map(|node| node.id.as_str()).collect();
        assert_eq!(ids, expected);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn node_list_is_paged() {
    let replica = Replica::start().await;
    replica.register_nodes(&["a", "b", "c", "d", "e"]).await;
    replica.expire("b").await;
    let mut seen = Vec::new();
    let mut token = String::new();
    loop {
        let query = NodeListQuery {
            status: "active".to_owned(),
            page: PageQuery { limit: 2, token },
            ..NodeListQuery::default()
        };
        let page = replica
            .service
            .nodes
            .list_nodes(query, plain())
            .await
            .unwrap()
            .value;
        assert!(page.items.len() <= 2);
        seen.extend(page.items.into_iter().map(|node| node.id.to_string()));
        match page.next_page_token {
            Some(next) => token = next,
            None => break,
        }
    }
    assert_eq!(seen, ["a", "c", "d", "e"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn expired_deadline_prevents_any_change() {
    let replica = Replica::start().await;
    let late = RequestContext {
        deadline: Some(Instant::now()),
        ..plain()
    };
    let error = replica
        .service
        .nodes
        .register_node(node("n"), late.clone())
        .await
        .unwrap_err();
    assert!(
        matches!(error, ServiceError::DeadlineExceeded { .. }),
        "{error:?}"
    );
    assert_eq!(replica.engine.totals().value.nodes(), 0);
    let error = replica
        .service
        .nodes
        .node("n".to_owned(), late)
        .await
        .unwrap_err();
    assert!(
        matches!(error, ServiceError::DeadlineExceeded { .. }),
        "{error:?}"
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn read_waits_for_at_least_index_until_deadline() {
    let replica = Replica::start().await;
    replica.register_nodes(&["n"]).await;
    let context = |index: u64, timeout: Duration| RequestContext {
        freshness: Freshness {
            consistency: Consistency::Local,
            at_least: Some(AppliedIndex::new(index)),
            max_staleness: None,
        },
        deadline: Some(Instant::now() + timeout),
        ..plain()
    };
    let error = replica
        .service
        .nodes
        .node("n".to_owned(), context(u64::MAX, Duration::from_millis(50)))
        .await
        .unwrap_err();
    assert!(
        matches!(error, ServiceError::DeadlineExceeded { .. }),
        "{error:?}"
    );
    let now = replica.engine.totals().index.get();
    let reached = replica.service.nodes.node("n".to_owned(), context(now, TIMEOUT));
    reached.await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn silent_nodes_are_forgotten_after_a_month_unless_they_may_have_chunks() {
    let replica = Replica::start().await;
    replica.register_nodes(&["empty", "holder", "back"]).await;
    let service = &replica.service;
    let mut file = file("f", &["c"]);
    file.owner_node_id = "holder".to_owned();
    service.uploads.register_file(file, plain()).await.unwrap();
    let holders = service
        .catalogue
        .file("f".to_owned(), plain())
        .await
        .unwrap()
        .value
        .chunks[0]
        .nodes
        .len();
    assert_eq!(holders, 3, "each node may have the chunk");
    for id in ["late", "back"] {
        replica.register_nodes(&[id]).await;
    }
    for id in ["empty", "holder", "late"] {
        replica.expire(id).await;
    }
    replica.advance_clock(Duration::from_secs(29 * 86_400));
    assert_eq!(service.nodes.forget_silent_nodes().await.unwrap(), 0);
    replica.advance_clock(Duration::from_secs(2 * 86_400));
    assert_eq!(service.nodes.forget_silent_nodes().await.unwrap(), 1);
    let is_removed = async |id: &str| {
        let node = service.nodes.node(id.to_owned(), plain()).await.unwrap();
        node.value.node.is_removed()
    };
    assert!(is_removed("late").await && !is_removed("holder").await && !is_removed("back").await);
    let stats = service.nodes.network_stats(plain()).await.unwrap().value.stats;
    assert_eq!((stats.total_nodes, stats.removed_nodes), (4, 1));
}
