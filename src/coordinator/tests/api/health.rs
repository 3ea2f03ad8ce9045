//! Health probes, and the standard gRPC health service that agrees with them.

use reqwest::Method;
use serde_json::json;
use tonic_health::pb::HealthCheckRequest;
use tonic_health::pb::health_check_response::ServingStatus;
use tonic_health::pb::health_client::HealthClient;
use zephyrfs_coordinator::health::Phase;

use crate::harness::{Replica, TIMEOUT};

#[tokio::test(flavor = "multi_thread")]
async fn replica_without_nodes_is_healthy() {
    let replica = Replica::start().await;
    for path in ["/live", "/ready", "/health"] {
        let report = replica.probe(path).await;
        assert_eq!(report.status, 200, "{path}");
        assert_eq!(report.body["status"], "healthy", "{path}");
        for (name, check) in report.body["checks"].as_object().unwrap() {
            assert_eq!(check["status"], "healthy", "{path}: {name}");
            assert!(check["detail"].is_string());
        }
        let head = replica.health_request(Method::HEAD, path).send().await.unwrap();
        assert_eq!(head.status(), 200, "{path}");
    }
    let consensus = &replica.probe("/health").await.body["checks"]["consensus"];
    assert!(
        consensus["detail"]
            .as_str()
            .unwrap()
            .starts_with("alone leads in term"),
        "{consensus}"
    );
    let rest = replica.get("/health").await;
    assert_eq!(rest.body["status"], "healthy");
}

#[tokio::test(flavor = "multi_thread")]
async fn stopping_replica_is_live_but_not_ready() {
    let replica = Replica::start().await;
    replica.lifecycle.enter(Phase::Stopping);
    let ready = replica.probe("/ready").await;
    assert_eq!(ready.status, 503);
    assert_eq!(ready.body["status"], "unhealthy");
    assert_eq!(
        ready.body["checks"]["lifecycle"],
        json!({"status": "unhealthy", "detail": "stopping"})
    );
    assert_eq!(replica.probe("/live").await.status, 200);
    assert_eq!(replica.probe("/health").await.status, 503);
    assert_eq!(replica.get("/health").await.status, 503);
}

#[tokio::test(flavor = "multi_thread")]
async fn stopped_listener_is_named_in_readiness() {
    let mut replica = Replica::start().await;
    assert_eq!(replica.get("/health").await.status, 200);
    replica.stop_apis().await;
    let ready = replica.probe("/ready").await;
    assert_eq!(ready.status, 503);
    let detail = &ready.body["checks"]["listeners"]["detail"];
    assert_eq!(*detail, json!("not accepting connections: rest"));
    assert_eq!(replica.probe("/live").await.status, 200);
}

#[tokio::test(flavor = "multi_thread")]
async fn probes_work_with_metrics_disabled() {
    let replica = Replica::start_with(|settings| settings.shows_metrics = false).await;
    assert_eq!(replica.probe("/live").await.status, 200);
    let response = replica
        .health_request(Method::GET, "/metrics")
        .send()
        .await
        .unwrap();
    assert_eq!(response.status(), 404);
}

/// Waits until the health service reports this status.
async fn wait_for_health(replica: &Replica, expected: ServingStatus) {
    let request = HealthCheckRequest {
        service: "zephyrfs.coordinator.CoordinatorService".to_owned(),
    };
    let mut health = HealthClient::new(replica.channel());
    let mut watch = health.watch(request).await.unwrap().into_inner();
    let wait = async { while watch.message().await.unwrap().unwrap().status() != expected {} };
    let waited = tokio::time::timeout(TIMEOUT, wait).await;
    waited.unwrap_or_else(|_| panic!("the health service does not report {expected:?}"));
}

#[tokio::test(flavor = "multi_thread")]
async fn replica_is_ready_from_serving_until_stopping() {
    let replica = Replica::scripted_with(|settings| settings.phase = Phase::Starting).await;
    let ready = replica.probe("/ready").await;
    assert_eq!(ready.status, 503);
    assert_eq!(ready.body["checks"]["lifecycle"]["status"], "unhealthy");
    let everything = HealthCheckRequest {
        service: String::new(),
    };
    let mut health = HealthClient::new(replica.channel());
    let check = health.check(everything).await.unwrap().into_inner();
    assert_eq!(
        check.status(),
        ServingStatus::NotServing,
        "the replica is still starting"
    );

    replica.lifecycle.enter(Phase::Serving);
    assert_eq!(replica.probe("/ready").await.status, 200);
    wait_for_health(&replica, ServingStatus::Serving).await;

    // It still serves requests, so that clients can switch to another replica without errors.
    replica.lifecycle.enter(Phase::Stopping);
    assert_eq!(replica.probe("/ready").await.status, 503);
    wait_for_health(&replica, ServingStatus::NotServing).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn engine_reason_makes_replica_unready_until_it_clears() {
    let replica = Replica::scripted().await;
    wait_for_health(&replica, ServingStatus::Serving).await;
    replica.configure(|script| script.not_ready = Some("this replica does not vote yet"));
    let ready = replica.probe("/ready").await;
    assert_eq!(ready.status, 503);
    assert_eq!(
        ready.body["checks"]["consensus"]["detail"],
        "this replica does not vote yet"
    );
    let cluster = replica.get("/api/v1/cluster").await.body;
    assert_eq!(cluster["not_ready"], "this replica does not vote yet");
    assert_eq!(
        replica.probe("/live").await.status,
        200,
        "a restart would not help"
    );
    wait_for_health(&replica, ServingStatus::NotServing).await;
    replica.configure(|script| script.not_ready = None);
    wait_for_health(&replica, ServingStatus::Serving).await;
}
