//! Certificates and tokens that end while they are in use.

use serde_json::json;
use tonic::{Code, Request};
use zephyrfs_proto::coordinator as wire;
use zephyrfs_proto::coordinator::coordinator_service_client::CoordinatorServiceClient;
use zephyrfs_tests::{until, until_ok};

use super::network::{Network, hash};

#[tokio::test(flavor = "multi_thread")]
#[ignore = "scripts/test slow"]
async fn revoked_certificate_loses_its_connections_and_its_tickets() {
    let mut network = Network::start(2, &[]).await;
    network.put("client", "f", "content").await;
    let chunk = hash("content");
    let ticket = network
        .ticket("client", "read", "", (&chunk, "s0"))
        .await
        .unwrap();
    let mut watch = network.request("client", "GET", "/watch").send().await.unwrap();
    for (name, expected) in [("server.crt", 2), ("client.crt", 0)] {
        let revoked = network
            .run("operator", &["cert", "revoke", &network.path_of(name)])
            .await;
        assert_eq!(revoked.code, Some(expected), "{revoked:?}");
    }
    let ended = loop {
        if let Err(error) = watch.chunk().await.map(Option::unwrap) {
            break error;
        }
    };
    assert!(!ended.is_timeout(), "{ended}");
    until("the node refuses its ticket", async || {
        (network.at_node(&ticket, "GET", 0, &chunk).await == 401).then_some(())
    })
    .await;
    let row = network.get("operator", "/tokens").await.1["items"][0].clone();
    assert_eq!(row["name"], "client", "{row}");
    let path = format!("/tokens/{}", row["id"].as_str().unwrap());
    assert_eq!(network.send("operator", "DELETE", &path, &json!({})).await.0, 404);
    network.coordinator.stop().await;
    network.coordinator.start_again().await;
    // Every attempt must fail. The HTTP client loses the reason if it arrives before the request is sent.
    until_ok("the refusal has a reason", async || {
        let refused = format!(
            "{:?}",
            network
                .request("client", "GET", "/nodes")
                .send()
                .await
                .unwrap_err()
        );
        refused.contains("Revoked").then_some(()).ok_or(refused)
    })
    .await;
    let listed = network.run("client", &["file", "list"]).await;
    assert!(listed.stderr.contains("certificate was revoked"), "{listed:?}");
    assert_eq!(network.run("client", &["watch"]).await.code, Some(2));
    network.authority.issue("client", "client");
    assert_eq!(
        network.get("client", "/nodes").await.0,
        200,
        "a new certificate with the same name"
    );
    network.end().await;
}

/// The last write before a crash is applied only after the ports have opened.
#[tokio::test(flavor = "multi_thread")]
async fn revocation_holds_right_after_a_crash() {
    let mut network = Network::start(0, &[]).await;
    for _ in 0..3 {
        network.authority.issue("client", "client");
        assert_eq!(network.get("client", "/nodes").await.0, 200);
        let revoked = network
            .run("operator", &["cert", "revoke", &network.path_of("client.crt")])
            .await;
        assert_eq!(revoked.code, Some(0), "{revoked:?}");
        network.coordinator.kill().await;
        network.coordinator.start_again().await;
        if let Ok(response) = network.request("client", "GET", "/nodes").send().await {
            assert_eq!(response.status(), 401);
        }
    }
    network.end().await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "scripts/test slow"]
async fn expired_token_ends_its_streams_and_is_removed() {
    let network = Network::start(0, &[]).await;
    let body = json!({"name": "brief", "role": "operator", "valid_for": "3s"});
    let token = network.send("operator", "POST", "/tokens", &body).await.1["token"]
        .as_str()
        .unwrap()
        .to_owned();
    fn with<M>(token: &str, message: M) -> Request<M> {
        let mut request = Request::new(message);
        request
            .metadata_mut()
            .insert("authorization", format!("Bearer {token}").parse().unwrap());
        request
    }
    let client = || {
        CoordinatorServiceClient::new(
            network
                .authority
                .identity(None)
                .grpc(network.coordinator.endpoints().grpc),
        )
    };
    let watching = async {
        let mut events = client()
            .watch(with(&token, wire::WatchRequest::default()))
            .await?
            .into_inner();
        while events.message().await?.is_some() {}
        Ok::<_, tonic::Status>(())
    };
    let beating = async {
        let mut acks = client()
            .heartbeat_stream(with(&token, futures::stream::pending()))
            .await?
            .into_inner();
        acks.message().await.map(drop)
    };
    let reporting = async {
        client()
            .report_inventory(with(&token, futures::stream::pending()))
            .await
            .map(drop)
    };
    let ended: [_; 3] = tokio::join!(watching, beating, reporting).into();
    assert_eq!(
        ended.map(|ended| ended.unwrap_err().code()),
        [Code::Unauthenticated; 3]
    );
    assert_eq!(
        network
            .send("operator", "POST", "/admin/database/cleanup", &json!({}))
            .await
            .0,
        200
    );
    assert_eq!(network.get("operator", "/tokens").await.1["items"], json!([]));
    network.end().await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "scripts/test slow"]
async fn change_is_audited_if_its_caller_disconnects() {
    let network = Network::start(0, &[]).await;
    let mut grpc = CoordinatorServiceClient::new(
        network
            .authority
            .identity(Some("operator"))
            .grpc(network.coordinator.endpoints().grpc),
    );
    let files: Vec<String> = (0..40).map(|number| format!("file-{number}-")).collect();
    for (number, file_id) in (0_u32..).zip(files.clone()) {
        let file = wire::RegisterFileRequest {
            file_id: file_id.clone(),
            ..Default::default()
        };
        assert!(grpc.register_file(file).await.unwrap().into_inner().success);
        let deleting = grpc.delete_file(wire::DeleteFileRequest {
            file_id,
            expected_hash: None,
        });
        // From 0.1 ms to nearly a second, so that some calls are cancelled midway at any speed of the machine.
        let timeout = std::time::Duration::from_micros(100 << (number / 3));
        let _cancelled = tokio::time::timeout(timeout, deleting).await;
    }
    let mut deleted = 0;
    for id in &files {
        if network.get("operator", &format!("/files/{id}")).await.0 == 404 {
            network
                .until_audited(&[
                    ("operation", "DeleteFile"),
                    ("caller", "operator"),
                    ("detail", id),
                ])
                .await;
            deleted += 1;
        }
    }
    assert!(deleted > 0);
    network.end().await;
}
