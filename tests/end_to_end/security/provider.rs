//! Tokens of an OpenID Connect provider, from the request to the audit log.

use std::time::UNIX_EPOCH;

use axum::routing::get;
use axum::{Json, Router};
use serde_json::{Value, json};
use tokio::net::TcpListener;
use tokio::task::AbortHandle;
use tonic::{Code, Request};
use zephyrfs_fixtures::jwt::Key;
use zephyrfs_proto::coordinator as wire;
use zephyrfs_proto::coordinator::coordinator_service_client::CoordinatorServiceClient;
use zephyrfs_tests::TestAuthority;

use super::roles::{registration, start_with};
use super::tokens::send;

/// A provider with one key.
struct TestProvider {
    issuer: String,
    key: Key,
    server: AbortHandle,
}

impl TestProvider {
    async fn start() -> Self {
        let key = Key::new("a");
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let issuer = format!("http://{}", listener.local_addr().unwrap());
        let public = key.public();
        let description = json!({"issuer": issuer, "jwks_uri": format!("{issuer}/keys")});
        let app = Router::new()
            .route(
                "/.well-known/openid-configuration",
                get(async || Json(description)),
            )
            .route("/keys", get(async move || Json(json!({"keys": [public]}))));
        let server = tokio::spawn(async { axum::serve(listener, app).await });
        Self {
            issuer,
            key,
            server: server.abort_handle(),
        }
    }

    /// Creates a token of a user with a role.
    fn token(&self, user: &str, role: &str, audience: &str) -> String {
        let claims = json!({"iss": self.issuer, "aud": audience, "sub": user, "groups": ["staff", role],
            "exp": UNIX_EPOCH.elapsed().unwrap().as_secs() + 600});
        self.key.sign_with_header(&json!({"alg": "ES256"}), &claims)
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn users_of_a_provider_have_the_role_in_their_token() {
    let authority = TestAuthority::new();
    let provider = TestProvider::start().await;
    let settings = [
        &format!("auth.oidc_issuer={}", provider.issuer),
        "auth.oidc_audience=coordinator",
        "auth.oidc_role_claim=groups",
    ];
    let mut node = start_with(&authority, &settings).await;
    let rest = authority.identity(None).rest(node.endpoints().rest);
    let request = async |token: &str, method: &str, path: &str, body: Value| {
        send(&rest, token, method, &format!("/api/v1{path}"), &body)
            .await
            .0
    };
    let [alice, bob, machine] = [("alice", "operator"), ("bob", "viewer"), ("n1", "node")]
        .map(|(user, role)| provider.token(user, role, "coordinator"));

    assert_eq!(request(&alice, "GET", "/tokens", json!({})).await, 200);
    assert_eq!(request(&bob, "GET", "/files", json!({})).await, 200);
    assert_eq!(request(&bob, "GET", "/tokens", json!({})).await, 403);
    for (id, expected) in [("n1", 200), ("n2", 403)] {
        let status = request(&machine, "POST", "/nodes/register", registration(id)).await;
        assert_eq!(status, expected, "{id}");
    }
    let foreign = provider.token("alice", "operator", "another-service");
    assert_eq!(request(&foreign, "GET", "/files", json!({})).await, 401);

    let mut grpc = CoordinatorServiceClient::new(authority.identity(None).grpc(node.endpoints().grpc));
    for (token, expected) in [(&bob, Code::Ok), (&foreign, Code::Unauthenticated)] {
        let mut request = Request::new(wire::ListFilesRequest::default());
        let value = format!("Bearer {token}").parse().unwrap();
        request.metadata_mut().insert("authorization", value);
        let code = grpc
            .list_files(request)
            .await
            .map_or_else(|error| error.code(), |_| Code::Ok);
        assert_eq!(code, expected);
    }

    let limited = provider.token("dave", "zephyrfs:client:dave/", "coordinator");
    for (id, expected) in [("dave/a", 201), ("alice/a", 403)] {
        let status = request(
            &limited,
            "POST",
            "/files/register",
            json!({"file_id": id, "file_name": id, "file_size": 0, "file_hash": "h", "chunks": []}),
        )
        .await;
        assert_eq!(status, expected, "{id}");
    }
    assert_eq!(
        request(&bob, "POST", "/tickets", json!({"operation": "read"})).await,
        200
    );

    // Known keys are enough while the provider is unreachable.
    provider.server.abort();
    let carol = provider.token("carol", "operator", "coordinator");
    let drained = request(&carol, "POST", "/nodes/n1/maintenance", json!({"for": "1h"})).await;
    assert_eq!(drained, 200);
    let log = node.log().join("\n");
    let audited = log
        .lines()
        .find(|line| line.contains("Audit") && line.contains("carol"));
    assert!(audited.is_some(), "{log}");
    assert!(!log.contains(&carol), "the log has a token");
    assert_eq!(node.stop().await, Some(0));
}
