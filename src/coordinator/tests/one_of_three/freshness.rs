//! Consistency levels and staleness bounds of all reads.

use std::time::Duration;

use tonic::{Code, Request, Status};
use zephyrfs_core::Command;
use zephyrfs_core::command::UpdateCluster;
use zephyrfs_core::row::DataSettings;
use zephyrfs_proto::coordinator as wire;

use crate::replica::Replica;

/// Paths of all reads over REST.
const READS: [&str; 11] = [
    "/files/f",
    "/files",
    "/chunks/c",
    "/chunks/c/locations",
    "/chunks/c/explain",
    "/nodes",
    "/nodes/active",
    "/nodes/n",
    "/network/status",
    "/network/stats",
    "/tasks",
];

/// Calls each read over gRPC with the given metadata.
async fn grpc_reads(replica: &Replica, metadata: &[(&'static str, &str)]) -> Vec<Result<(), Status>> {
    fn with<M>(message: M, metadata: &[(&'static str, &str)]) -> Request<M> {
        let mut request = Request::new(message);
        for (name, value) in metadata {
            request.metadata_mut().insert(*name, value.parse().unwrap());
        }
        request
    }
    let mut grpc = replica.grpc();
    let (file_id, node_id) = (|| "f".to_owned(), || "n".to_owned());
    let chunk_id = || "c".to_owned();
    let locations = wire::FindChunkLocationsRequest {
        chunk_id: chunk_id(),
        preferred_count: 0,
    };
    let file = wire::GetFileInfoRequest { file_id: file_id() };
    let chunk = wire::GetChunkRequest { chunk_id: chunk_id() };
    let explain = wire::ExplainChunkRequest { chunk_id: chunk_id() };
    let node = wire::GetNodeRequest { node_id: node_id() };
    macro_rules! call_all {
        ($($rpc:ident($message:expr)),* $(,)?) => {
            vec![$(grpc.$rpc(with($message, metadata)).await.map(drop)),*]
        };
    }
    call_all![
        get_file_info(file),
        list_files(wire::ListFilesRequest::default()),
        get_chunk(chunk),
        find_chunk_locations(locations),
        find_chunks(wire::FindChunksRequest {
            skip_forbidden: false,
            chunk_ids: vec![chunk_id()]
        }),
        explain_chunk(explain),
        list_nodes(wire::ListNodesRequest::default()),
        get_active_nodes(wire::GetActiveNodesRequest::default()),
        get_node(node),
        get_network_status(wire::GetNetworkStatusRequest {}),
        list_tasks(wire::ListTasksRequest::default()),
    ]
}

#[tokio::test(flavor = "multi_thread")]
async fn only_local_reads_succeed_without_leader() {
    let replica = Replica::start().await;
    replica.fill().await;
    for path in READS {
        for consistency in ["local", "leader", "linearizable"] {
            let response = replica.get(&format!("{path}?consistency={consistency}")).await;
            assert_eq!(response.status, 200, "{path}: {response:?}");
        }
    }
    replica.engine.configure(|script| script.leader = None);
    for path in READS {
        let local = replica
            .get(&format!("{path}?consistency=local&max_staleness=1h"))
            .await;
        assert_eq!(local.status, 200, "{path}: {local:?}");
        for query in ["", "?consistency=leader", "?consistency=linearizable"] {
            let response = replica.get(&format!("{path}{query}")).await;
            assert_eq!(response.status, 503, "{path}{query}: {response:?}");
            assert_eq!(response.details(), "there is no leader");
        }
    }
    for local in grpc_reads(&replica, &[("consistency", "local"), ("max-staleness", "1h")]).await {
        local.unwrap();
    }
    for metadata in [&[][..], &[("consistency", "leader")]] {
        for refused in grpc_reads(&replica, metadata).await {
            assert_eq!(refused.unwrap_err().code(), Code::Unavailable);
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn read_waits_for_at_least_index_until_deadline() {
    let replica = Replica::start().await;
    replica.fill().await;
    let progress = "this replica has applied index 2";
    for path in READS {
        let reached = replica.get(&format!("{path}?at_least=2")).await;
        assert_eq!(reached.status, 200, "{path}: {reached:?}");
        let waiting = replica.rest(reqwest::Method::GET, &format!("{path}?at_least=3"));
        let response = crate::replica::send(waiting.header("request-timeout", "50ms")).await;
        assert_eq!(response.status, 504, "{path}: {response:?}");
        assert!(response.details().ends_with(progress), "{path}: {response:?}");
    }
    let metadata = [("at-least", "3"), ("grpc-timeout", "50m")];
    for waited in grpc_reads(&replica, &metadata).await {
        let status = waited.unwrap_err();
        assert_eq!(status.code(), Code::DeadlineExceeded, "{status}");
        assert!(status.message().ends_with(progress), "{status}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn invalid_freshness_parameters_are_named() {
    let replica = Replica::start().await;
    replica.fill().await;
    for path in READS {
        for (query, name) in [
            ("consistency=strong", "consistency: "),
            ("at_least=-1", "at_least: "),
            ("consistency=local&max_staleness=soon", "max_staleness: "),
        ] {
            let response = replica.get(&format!("{path}?{query}")).await;
            assert_eq!(response.status, 400, "{path}?{query}: {response:?}");
            assert!(response.details().starts_with(name), "{path}: {response:?}");
        }
    }
    for (name, value) in [
        ("consistency", "strong"),
        ("at-least", "-1"),
        ("max-staleness", "soon"),
    ] {
        for refused in grpc_reads(&replica, &[(name, value)]).await {
            let status = refused.unwrap_err();
            assert_eq!(status.code(), Code::InvalidArgument);
            assert!(status.message().starts_with(&format!("{name}: ")), "{status}");
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn local_explanation_does_not_wait_for_leader() {
    let replica = Replica::start().await;
    replica.fill().await;
    replica.engine.configure(|script| script.leader = None);
    let explained = replica.get("/chunks/c/explain?consistency=local");
    let explained = tokio::time::timeout(Duration::from_secs(10), explained)
        .await
        .unwrap();
    assert_eq!(explained.body["replicas"][0]["node_id"], "n", "{explained:?}");
    assert_eq!(explained.body["candidates"][0]["node_id"], "n", "{explained:?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn local_reads_do_not_queue_behind_reads_that_wait_for_quorum() {
    let replica = Replica::start().await;
    replica.fill().await;
    replica.engine.configure(|script| {
        script.leader = None;
        script.waits_for_leader = true;
    });
    let waiting = replica.rest(reqwest::Method::GET, "/repair");
    let waiting = tokio::spawn(crate::replica::send(waiting.header("request-timeout", "5s")));
    replica.engine.wait_for_blocked_read().await;
    for path in ["/repair", "/why/node/n", "/why/chunk/c"] {
        let local = replica.rest(reqwest::Method::GET, &format!("{path}?consistency=local"));
        let response = crate::replica::send(local.header("request-timeout", "3s")).await;
        assert_eq!(response.status, 200, "{path}: {response:?}");
    }
    assert!(
        !waiting.is_finished(),
        "the linearizable read must still wait for a leader"
    );
    assert_eq!(waiting.await.unwrap().status, 503);
}

#[tokio::test(flavor = "multi_thread")]
async fn searches_without_a_turn_wait_for_the_quorum_together() {
    let replica = Replica::start().await;
    replica.fill().await;
    replica.engine.configure(|script| {
        script.leader = None;
        script.waits_for_leader = true;
    });
    // If they waited for a turn first, the engine could only refuse a few at a time.
    let mut searches = tokio::task::JoinSet::new();
    for _ in 0..20 {
        let search = replica.rest(reqwest::Method::GET, "/why/chunk/c");
        searches.spawn(crate::replica::send(search));
        replica.engine.wait_for_blocked_read().await;
    }
    assert!(searches.try_join_next().is_none());
}

#[tokio::test(flavor = "multi_thread")]
async fn status_has_the_settings_that_the_leader_stored() {
    let replica = Replica::start().await;
    let supervise = UpdateCluster::Supervise {
        cluster_id: "cluster".to_owned(),
        settings: DataSettings {
            replication_factor: 2,
            ..DataSettings::default()
        },
    };
    replica.execute(Command::UpdateCluster(supervise)).await;
    let settings = replica.get("/cluster").await.body["settings"].clone();
    let expected = "replication_factor 2, gc_grace 0s, quarantine 0s, trim_after 0s";
    assert_eq!(settings, expected);
}
