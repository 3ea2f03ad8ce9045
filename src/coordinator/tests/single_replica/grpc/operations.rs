//! Drains, the repair brake and explanations over gRPC.

use tonic::Code;
use zephyrfs_coordinator::service::{Repair, RequestContext};
use zephyrfs_proto::coordinator as wire;

use crate::support::file;
use crate::support::grpc::GrpcReplica;

/// Starts a replica with nodes a, b and c, all of which store chunk x of file f.
async fn start() -> GrpcReplica {
    let replica = GrpcReplica::start().await;
    replica.replica.register_nodes(&["a", "b", "c"]).await;
    let registered = replica
        .replica
        .service
        .register_file(file("f", &["x"]), RequestContext::default())
        .await;
    registered.unwrap();
    let stored = wire::UpdateChunkLocationsRequest {
        chunk_id: "x".to_owned(),
        node_ids: ["a", "b", "c"].map(str::to_owned).to_vec(),
        operation: "add".to_owned(),
        hash: String::new(),
    };
    let stored = replica.client().update_chunk_locations(stored).await;
    assert!(stored.unwrap().into_inner().success);
    replica
}

#[tokio::test(flavor = "multi_thread")]
async fn drain_is_rejected_forced_inspected_and_cancelled() {
    let replica = start().await;
    let mut client = replica.client();
    let node_id = || "a".to_owned();
    let drain = |force| wire::DrainNodeRequest {
        node_id: node_id(),
        force,
    };
    let decommission = |force| wire::DecommissionNodeRequest {
        node_id: node_id(),
        force,
    };
    let refused = client
        .decommission_node(decommission(false))
        .await
        .unwrap()
        .into_inner();
    assert!(
        !refused.success && refused.message.contains("only 2 nodes would be left"),
        "{refused:?}"
    );
    let status = || wire::GetDrainStatusRequest {
        node_id: node_id(),
        chunks: 5,
    };
    let none = client.get_drain_status(status()).await.unwrap().into_inner();
    assert!(!none.success && none.message.contains("node a"), "{none:?}");

    let many = wire::GetDrainStatusRequest {
        chunks: 101,
        ..status()
    };
    let malformed = client.get_drain_status(many).await.unwrap_err();
    assert_eq!(malformed.code(), Code::InvalidArgument);
    assert_eq!(malformed.message(), "chunks: must be at most 100, got 101");

    let forced = client
        .decommission_node(decommission(true))
        .await
        .unwrap()
        .into_inner();
    assert_eq!((forced.success, forced.status.as_str()), (true, "draining"));
    let found = client.get_drain_status(status()).await.unwrap().into_inner();
    assert_eq!(
        (
            found.progress_permille,
            found.copies_left,
            found.bytes_left,
            found.then.as_str()
        ),
        (0, 1, 1_000, "remove")
    );
    assert_eq!(
        (found.eta_seconds, found.drained, found.since),
        (None, false, 1_700_000_000)
    );
    assert!(
        found.chunks[0].reason.starts_with("no node can take a copy: "),
        "{found:?}"
    );
    let get = wire::GetNodeRequest { node_id: node_id() };
    let node = client.get_node(get).await.unwrap().into_inner().node.unwrap();
    assert_eq!(
        (node.drained, node.held_until, node.returns),
        (Some(false), None, None)
    );

    let cancel = || wire::CancelDrainRequest { node_id: node_id() };
    assert_eq!(
        client.cancel_drain(cancel()).await.unwrap().into_inner().status,
        "active"
    );
    assert!(!client.cancel_drain(cancel()).await.unwrap().into_inner().success);
    let started = client.drain_node(drain(false)).await.unwrap().into_inner();
    let shortage = "node is draining; the drain cannot finish until nodes are added or return to service: it has chunks that need 3 copies on different \
                nodes, and only 2 other nodes are in service";
    assert_eq!((started.success, started.message.as_str()), (true, shortage));
    let found = client.get_drain_status(status()).await.unwrap().into_inner();
    assert_eq!(found.then, "stay");
}

#[tokio::test(flavor = "multi_thread")]
async fn stopped_repair_is_reported_explained_and_released() {
    let replica = start().await;
    let mut client = replica.client();
    let idle = client
        .get_repair_status(wire::GetRepairStatusRequest {})
        .await
        .unwrap()
        .into_inner();
    assert!(idle.brake.is_none() && idle.report.is_some(), "{idle:?}");
    for node in ["a", "b"] {
        replica.replica.expire(node).await;
    }
    let stopped = client
        .get_repair_status(wire::GetRepairStatusRequest {})
        .await
        .unwrap()
        .into_inner();
    let brake = stopped.brake.unwrap();
    assert_eq!(
        (brake.silent, brake.of),
        (vec!["a".to_owned(), "b".to_owned()], 3)
    );
    let why = |kind: &str, id: &str| wire::WhyRequest {
        kind: kind.to_owned(),
        id: id.to_owned(),
    };
    let chunk = client.why(why("chunk", "x")).await.unwrap().into_inner();
    assert_eq!(
        chunk.obstacles,
        ["repair is stopped: 2 of 3 nodes failed together"]
    );
    let facts = chunk.chunk.unwrap();
    assert_eq!(
        (facts.copies_wanted, facts.copies_sure, facts.class.as_str()),
        (3, 1, "last_copy")
    );
    assert_eq!(facts.replicas.len(), 3);
    let node = client.why(why("node", "a")).await.unwrap().into_inner();
    assert!(
        node.summary.starts_with("Node a is inactive and stores 1 copies"),
        "{}",
        node.summary
    );
    let facts = node.node.unwrap();
    assert_eq!(
        (facts.in_brake, facts.silent_since, facts.copies),
        (true, 1_700_000_000, 1)
    );
    assert!(
        !client
            .why(why("task", &"0".repeat(32)))
            .await
            .unwrap()
            .into_inner()
            .success
    );
    let malformed = client.why(why("disk", "x")).await.unwrap_err();
    assert_eq!(malformed.code(), Code::InvalidArgument);
    assert_eq!(
        malformed.message(),
        "kind: must be file, chunk, node or task, got \"disk\""
    );
    let oversized = client.why(why(&"x".repeat(100_000), "x")).await.unwrap_err();
    assert_eq!(oversized.code(), Code::InvalidArgument);
    assert!(
        oversized.message().len() < 200,
        "{} bytes",
        oversized.message().len()
    );

    let release = || wire::ReleaseRepairRequest {};
    assert_eq!(
        client.release_repair(release()).await.unwrap().into_inner().nodes,
        2
    );
    assert_eq!(
        client.release_repair(release()).await.unwrap().into_inner().nodes,
        0
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn files_and_stops_are_checked_and_repair_is_controlled() {
    let replica = start().await;
    let mut client = replica.client();
    let files = client.check_files(wire::ListFilesRequest::default()).await;
    assert_eq!(files.unwrap().get_ref().items[0].health, "healthy");
    for (ids, ok, files) in [("a b", true, 0), ("a b c", false, 1), ("unknown", false, 0)] {
        let request = wire::CheckStopRequest {
            node_ids: ids.split(' ').map(str::to_owned).collect(),
            zone: String::new(),
        };
        let check = client.check_stop(request).await.unwrap().into_inner();
        assert_eq!((check.ok, check.files.len()), (ok, files), "{check:?}");
    }
    let service = &replica.replica.service;
    service
        .repair(&mut Repair::default(), std::time::Duration::ZERO)
        .await
        .unwrap();
    client.pause_repair(wire::PauseRepairRequest {}).await.unwrap();
    client
        .throttle_repair(wire::ThrottleRepairRequest { bytes_per_second: 7 })
        .await
        .unwrap();
    let status = client
        .get_repair_status(wire::GetRepairStatusRequest {})
        .await
        .unwrap()
        .into_inner();
    assert_eq!((status.paused, status.throttle_bytes_per_second), (true, 7));
    assert!(
        status
            .problems
            .iter()
            .any(|problem| problem.kind == "repair_paused")
    );
    client.resume_repair(wire::ResumeRepairRequest {}).await.unwrap();
    let status = client.get_repair_status(wire::GetRepairStatusRequest {}).await;
    assert!(!status.unwrap().get_ref().paused);
    replica.stop().await.unwrap();
}
