//! A replica that may have missed a revocation.

use std::time::Duration;

use futures::future::join_all;
use serde_json::{Value, json};
use tonic::{Code, Request};
use zephyrfs_proto::coordinator as wire;
use zephyrfs_proto::coordinator::coordinator_service_client::CoordinatorServiceClient;
use zephyrfs_tests::{ClusterOptions, Rest, TestAuthority, TestCluster, until, until_ok};
use zephyrfs_tls::Subject;

async fn until_done(api: &Rest, method: &str, path: &str, body: Value) -> Value {
    until_ok(path, async || {
        match api.send(method, &format!("/api/v1{path}"), Some(&body)).await {
            Ok(response) if response.status < 300 => Ok(response.body),
            other => Err(format!("{other:?}")),
        }
    })
    .await
}

/// Starts three replicas, and waits until all vote.
async fn start() -> (TestAuthority, TestCluster) {
    let authority = TestAuthority::new();
    authority.issue("server", "replica");
    authority.issue("operator", "operator");
    let mut options = ClusterOptions::new(3)
        .set("tls.mode", "required")
        .set("auth.mode", "enforce");
    for setting in authority.settings("server") {
        let (key, value) = setting.split_once('=').unwrap();
        options = options.set(key, value);
    }
    let mut cluster = TestCluster::prepare(options).await;
    let names = cluster.names();
    names.iter().for_each(|name| cluster.replica_mut(name).start());
    let first = authority
        .identity(Some("operator"))
        .rest(cluster.replicas()[0].endpoints().rest);
    until("all replicas vote", async || {
        let status = until_done(&first, "GET", "/cluster", json!({})).await;
        (status["failure_tolerance"] == 1).then_some(())
    })
    .await;
    (authority, cluster)
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "scripts/test slow"]
async fn replica_that_starts_empty_shows_no_files_to_a_revoked_certificate() {
    let (authority, mut cluster) = start().await;
    authority.issue("thief", "client");
    let api = |user, at: usize| {
        authority
            .identity(Some(user))
            .rest(cluster.replicas()[at].endpoints().rest)
    };
    let (thief, operator, other) = (api("thief", 0), api("operator", 0), api("operator", 1));
    until_done(&thief, "GET", "/files", json!({})).await;
    let serial = Subject::in_file(&authority.path("thief.crt")).unwrap().serial;
    until_done(
        &other,
        "POST",
        "/certificates/revoke",
        json!({"serial": serial, "name": "thief"}),
    )
    .await;
    let name = cluster.names().remove(0);
    let replica = cluster.replica_mut(&name);
    replica.kill().await;
    replica.wipe();
    replica.start();
    until("the certificate is refused", async || {
        match thief.send("GET", "/api/v1/files", None).await {
            Ok(response) => {
                assert!([401, 503].contains(&response.status), "{response:?}");
                (response.status == 401).then_some(())
            }
            Err(error) => format!("{error:?}").contains("Revoked").then_some(()),
        }
    })
    .await;
    until_done(&operator, "GET", "/files", json!({})).await;
    cluster.end().await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "scripts/test slow"]
async fn requests_that_wait_for_the_quorum_do_not_escape_a_revocation() {
    let (authority, mut cluster) = start().await;
    let names = cluster.names();
    let ports = |at: usize| cluster.replicas()[at].endpoints();
    let [absent, other] = [0, 1].map(|at| authority.identity(Some("operator")).rest(ports(at).rest));
    let thief = authority.identity(None);
    let (rest, grpc) = (thief.rest(ports(0).rest), thief.grpc(ports(0).grpc));

    let created = until_done(
        &other,
        "POST",
        "/tokens",
        json!({"name": "leaked", "role": "client"}),
    )
    .await;
    let token = created["token"].as_str().unwrap();
    until_done(&absent, "GET", "/nodes", json!({})).await;
    cluster.replica_mut(&names[0]).stop().await;
    let path = format!("/api/v1/tokens/{}", token.split('_').nth(1).unwrap());
    until("the token is gone", async || {
        (other.send("DELETE", &path, None).await.unwrap().status == 404).then_some(())
    })
    .await;
    let newer = until_done(
        &other,
        "POST",
        "/tokens",
        json!({"name": "newer", "role": "client"}),
    )
    .await;
    for name in &names[1..] {
        cluster.replica_mut(name).kill().await;
    }
    cluster.replica_mut(&names[0]).start();
    until_done(&absent, "GET", "/nodes?consistency=local", json!({})).await;
    let request = rest.http().get(format!("{}/api/v1/nodes", rest.base()));
    let response = request
        .bearer_auth(newer["token"].as_str().unwrap())
        .send()
        .await
        .unwrap();
    assert_eq!(
        response.status(),
        503,
        "a token that it has missed is not invalid"
    );

    // Each client has a request waiting when the quorum returns.
    let over_rest = async |(method, path): (&str, &str)| {
        until("REST answers", async || {
            let request = rest
                .http()
                .request(method.parse().unwrap(), format!("{}/api/v1{path}", rest.base()));
            let status = request.bearer_auth(token).send().await.unwrap().status().as_u16();
            (status != 503).then_some(status)
        })
        .await
    };
    let over_grpc = until("gRPC answers", async || {
        let mut request = Request::new(wire::RegisterFileRequest {
            file_id: "planted".to_owned(),
            ..Default::default()
        });
        request
            .metadata_mut()
            .insert("authorization", format!("Bearer {token}").parse().unwrap());
        let code = CoordinatorServiceClient::new(grpc.clone())
            .register_file(request)
            .await
            .unwrap_err()
            .code();
        (code != Code::Unavailable).then_some(code)
    });
    names[1..]
        .iter()
        .for_each(|name| cluster.replica_mut(name).start());
    let answers = tokio::join!(
        join_all([("GET", "/nodes"), ("DELETE", "/files/f")].map(over_rest)),
        over_grpc
    );
    assert_eq!(answers, (vec![401, 401], Code::Unauthenticated));
    assert_eq!(
        until_done(&absent, "GET", "/files", json!({})).await["items"],
        json!([])
    );
    cluster.end().await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "scripts/test slow"]
async fn streams_that_write_end_if_revocations_cannot_be_confirmed() {
    let (authority, mut cluster) = start().await;
    let ports = cluster.replicas()[0].endpoints();
    let grpc_port = ports.grpc;
    let operator = authority.identity(Some("operator"));
    let (rest, mut grpc) = (
        operator.rest(ports.rest),
        CoordinatorServiceClient::new(operator.grpc(ports.grpc)),
    );
    // An idle stream, because a heartbeat without a leader would end it for another reason.
    let acks = until_ok("the stream opens", async || {
        let opened = grpc.heartbeat_stream(futures::stream::pending()).await;
        opened.map_err(|status| status.to_string())
    })
    .await;
    for name in &cluster.names()[1..] {
        cluster.replica_mut(name).kill().await;
    }
    let mut acks = acks.into_inner();
    let ending = async { tokio::join!(acks.message(), grpc.report_inventory(futures::stream::pending())) };
    let (beats, inventory) = tokio::time::timeout(Duration::from_secs(60), ending)
        .await
        .unwrap();
    // A replica that is not ready closes its connections, so a client opens a new one.
    let mut grpc = CoordinatorServiceClient::new(operator.grpc(grpc_port));
    let reopening = grpc.heartbeat_stream(futures::stream::pending());
    let reopened = tokio::time::timeout(Duration::from_secs(60), reopening)
        .await
        .unwrap();
    for status in [beats.unwrap_err(), inventory.unwrap_err(), reopened.unwrap_err()] {
        assert_eq!(status.code(), Code::Unavailable, "{status}");
    }
    until_done(&rest, "GET", "/nodes?consistency=local", json!({})).await;
    cluster.end().await;
}
