//! Readiness: the HTTP probe and the standard gRPC health service agree.

use std::time::Duration;

use tonic_health::pb::HealthCheckRequest;
use tonic_health::pb::health_check_response::ServingStatus;
use tonic_health::pb::health_client::HealthClient;
use zephyrfs_coordinator::health::Phase;

use crate::replica::Replica;

/// Waits until the health service reports this status.
async fn wait_for_health(replica: &Replica, expected: ServingStatus) {
    let request = HealthCheckRequest {
        service: "zephyrfs.coordinator.CoordinatorService".to_owned(),
    };
    let mut health = HealthClient::new(replica.channel.clone());
    let mut watch = health.watch(request).await.unwrap().into_inner();
    let wait = async { while watch.message().await.unwrap().unwrap().status() != expected {} };
    let waited = tokio::time::timeout(Duration::from_secs(20), wait).await;
    waited.unwrap_or_else(|_| panic!("the health service does not report {expected:?}"));
}

#[tokio::test(flavor = "multi_thread")]
async fn replica_is_ready_from_serving_until_stopping() {
    let replica = Replica::starting().await;
    let (status, report) = replica.probe("/ready").await;
    assert_eq!(
        (status, &report["checks"]["lifecycle"]["status"]),
        (503, &"unhealthy".into())
    );
    let everything = HealthCheckRequest {
        service: String::new(),
    };
    let mut health = HealthClient::new(replica.channel.clone());
    let check = health.check(everything).await.unwrap().into_inner();
    assert_eq!(
        check.status(),
        ServingStatus::NotServing,
        "the replica is still starting"
    );

    replica.lifecycle.enter(Phase::Serving);
    assert_eq!(replica.probe("/ready").await.0, 200);
    wait_for_health(&replica, ServingStatus::Serving).await;

    // It still serves requests, so that clients can switch to another replica without errors.
    replica.lifecycle.enter(Phase::Stopping);
    assert_eq!(replica.probe("/ready").await.0, 503);
    wait_for_health(&replica, ServingStatus::NotServing).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn engine_reason_makes_replica_unready_until_it_clears() {
    let replica = Replica::start().await;
    wait_for_health(&replica, ServingStatus::Serving).await;
    replica
        .engine
        .configure(|script| script.not_ready = Some("this replica does not vote yet"));
    let (status, report) = replica.probe("/ready").await;
    assert_eq!(status, 503);
    assert_eq!(
        report["checks"]["consensus"]["detail"],
        "this replica does not vote yet"
    );
    let cluster = replica.get("/cluster").await.body;
    assert_eq!(cluster["not_ready"], "this replica does not vote yet");
    assert_eq!(replica.probe("/live").await.0, 200, "a restart would not help");
    wait_for_health(&replica, ServingStatus::NotServing).await;
    replica.engine.configure(|script| script.not_ready = None);
    wait_for_health(&replica, ServingStatus::Serving).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn node_from_another_cluster_waits_until_its_origin_can_be_recorded() {
    let replica = Replica::start().await;
    let node = zephyrfs_proto::coordinator::RegisterNodeRequest {
        node_id: "n".to_owned(),
        addresses: vec!["n.example:9000".to_owned()],
        capabilities: [("cluster_id".to_owned(), "0123456789abcdef".repeat(2))].into(),
        ..Default::default()
    };
    let refused = replica.grpc().register_node(node).await.unwrap_err();
    assert_eq!(refused.code(), tonic::Code::Unavailable);
    assert!(refused.message().contains("still being formed"), "{refused}");
    replica.register("new", 1 << 30).await;
}
