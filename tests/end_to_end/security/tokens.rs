//! Tokens from their creation to their end.

use std::time::Duration;

use reqwest::header::AUTHORIZATION;
use serde_json::{Value, json};
use tonic::{Code, Request};
use zephyrfs_proto::coordinator as wire;
use zephyrfs_proto::coordinator::coordinator_service_client::CoordinatorServiceClient;
use zephyrfs_tests::{Rest, TestAuthority, TestNode, binary, run_to_end, until};

use super::roles::{registration, start};

/// Sends a request with a token.
pub(super) async fn send(rest: &Rest, token: &str, method: &str, path: &str, body: &Value) -> (u16, Value) {
    let request = rest
        .http()
        .request(method.parse().unwrap(), format!("{}{path}", rest.base()))
        .header(AUTHORIZATION, format!("Bearer {token}"));
    let response = request.json(body).send().await.unwrap();
    let status = response.status().as_u16();
    (status, response.json().await.unwrap())
}

/// Creates a token and returns its id and its text.
async fn create(operator: &Rest, token: &Value) -> (String, String) {
    let created = operator.post("/api/v1/tokens", token).await;
    assert_eq!(created.status, 201, "{created:?}");
    let field = |name: &str| created.body[name].as_str().unwrap().to_owned();
    (field("id"), field("token"))
}

async fn started() -> (TestAuthority, TestNode, Rest, Rest) {
    let authority = TestAuthority::new();
    let node = start(&authority).await;
    let port = node.endpoints().rest;
    let (anonymous, operator) = (
        authority.identity(None).rest(port),
        authority.identity(Some("operator")).rest(port),
    );
    (authority, node, anonymous, operator)
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "scripts/test slow"]
async fn token_works_until_it_is_revoked_or_expires() {
    let (authority, mut node, rest, operator) = started().await;
    let (id, viewer) = create(&operator, &json!({"name": "dashboard", "role": "viewer"})).await;
    let read = async |token: &str| send(&rest, token, "GET", "/api/v1/files", &json!({})).await.0;
    assert_eq!(read(&viewer).await, 200);
    assert_eq!(
        send(&rest, &viewer, "DELETE", "/api/v1/files/f", &json!({}))
            .await
            .0,
        403
    );
    for wrong in ["", "nonsense", &viewer[..viewer.len() - 1], &format!("{viewer}0")] {
        assert_eq!(read(wrong).await, 401, "{wrong}");
    }

    let mut grpc = CoordinatorServiceClient::new(authority.identity(None).grpc(node.endpoints().grpc));
    let with_token = |token: &str| {
        let mut request = Request::new(wire::ListFilesRequest::default());
        let value = format!("Bearer {token}").parse().unwrap();
        request.metadata_mut().insert("authorization", value);
        request
    };
    grpc.list_files(with_token(&viewer)).await.unwrap();
    let refused = grpc.list_files(with_token("nonsense")).await.unwrap_err();
    assert_eq!(refused.code(), Code::Unauthenticated);

    let listed = operator.get("/api/v1/tokens").await.body;
    assert_eq!(listed["items"][0]["name"], "dashboard", "{listed}");
    assert_eq!(
        operator
            .request("DELETE", &format!("/api/v1/tokens/{id}"), None)
            .await
            .status,
        200
    );
    assert_eq!(read(&viewer).await, 401, "a revoked token is refused at once");

    let (_, short) = create(
        &operator,
        &json!({"name": "short", "role": "viewer", "valid_for": "1s"}),
    )
    .await;
    until("the token expires", async || {
        (read(&short).await == 401).then_some(())
    })
    .await;

    // Secrets are nowhere in the log, nor in the stored data.
    let secrets = [&viewer, &short].map(|token| token.rsplit_once('_').unwrap().1.to_owned());
    let key = std::fs::read_to_string(authority.path("server.key")).unwrap();
    let key = key.lines().nth(1).unwrap().to_owned();
    let secrets = [&secrets[..], &[key]].concat();
    let log = node.log().join("\n");
    assert_eq!(node.stop().await, Some(0));
    let stored = files_below(node.data());
    assert!(stored.len() > 2, "{}", stored.len());
    for secret in &secrets {
        assert!(!log.contains(secret), "the log has a secret");
        for (path, content) in &stored {
            let is_in = content
                .windows(secret.len())
                .any(|part| part == secret.as_bytes());
            assert!(!is_in, "{path} has a secret");
        }
    }
}

fn files_below(directory: &std::path::Path) -> Vec<(String, Vec<u8>)> {
    let mut files = Vec::new();
    for entry in std::fs::read_dir(directory).unwrap() {
        let path = entry.unwrap().path();
        if path.is_dir() {
            files.extend(files_below(&path));
        } else {
            files.push((path.display().to_string(), std::fs::read(&path).unwrap()));
        }
    }
    files
}

#[tokio::test(flavor = "multi_thread")]
async fn join_token_admits_one_storage_node_and_then_belongs_to_it() {
    let (_authority, mut node, rest, operator) = started().await;
    assert_eq!(
        operator
            .post("/api/v1/nodes/register", &registration("old"))
            .await
            .status,
        200
    );
    let (_, token) = create(&operator, &json!({"name": "new node", "role": "node"})).await;
    let register = async |id: &str| {
        send(&rest, &token, "POST", "/api/v1/nodes/register", &registration(id))
            .await
            .0
    };
    let beat = async |id: &str| {
        send(
            &rest,
            &token,
            "POST",
            &format!("/api/v1/nodes/{id}/heartbeat"),
            &json!({}),
        )
        .await
        .0
    };
    assert_eq!(beat("old").await, 403, "nothing else before the registration");
    assert_eq!(register("old").await, 403, "the id of another node");
    assert_eq!((register("new").await, beat("new").await), (200, 200));
    assert_eq!(register("new").await, 200, "after a restart of the node");
    assert_eq!((register("newer").await, beat("old").await), (403, 403));
    assert_eq!(node.stop().await, Some(0));
}

#[tokio::test(flavor = "multi_thread")]
async fn command_line_creates_uses_and_revokes_tokens() {
    let (authority, mut node, ..) = started().await;
    let endpoint = format!("https://127.0.0.1:{}", node.endpoints().rest);
    let program = binary("coordinator");
    let file = |name: &str| authority.path(name).display().to_string();
    let (ca, certificate, key) = (file("ca.crt"), file("operator.crt"), file("operator.key"));
    let run = async |arguments: &[&str], environment: &[(&str, &str)]| {
        let all = [
            arguments,
            &["--endpoint", &endpoint, "--ca-file", &ca, "-o", "table"],
        ]
        .concat();
        run_to_end(program.to_str().unwrap(), &all, environment).await
    };
    let operator = [
        ("COORDINATOR_CERT_FILE", &*certificate),
        ("COORDINATOR_KEY_FILE", &*key),
    ];
    let created = run(&["token", "create", "cli", "--role", "viewer"], &operator).await;
    let token = created.stdout.trim();
    let id = token.split('_').nth(1).unwrap();
    let user = [("COORDINATOR_TOKEN", token)];
    assert_eq!(run(&["file", "list"], &user).await.code, Some(0));
    assert_eq!(
        run(&["token", "list"], &user).await.code,
        Some(2),
        "only for operators"
    );
    let listed = run(&["token", "list"], &operator).await;
    assert!(
        listed.stdout.contains(id) && !listed.stdout.contains(token),
        "{}",
        listed.stdout
    );
    assert_eq!(run(&["token", "revoke", id], &operator).await.code, Some(0));
    assert_eq!(run(&["file", "list"], &user).await.code, Some(2));
    zephyrfs_tests::until("the audit log names the revoked token", async || {
        let names_it =
            |line: &serde_json::Value| line["result"] == "denied" && line["detail"].to_string().contains(id);
        node.events("Audit").iter().any(names_it).then_some(())
    })
    .await;
    assert_eq!(node.stop().await, Some(0));
}

#[tokio::test(flavor = "multi_thread")]
async fn guessing_is_limited_without_harm_for_others() {
    let (_authority, mut node, rest, operator) = started().await;
    let (_, valid) = create(&operator, &json!({"name": "a", "role": "viewer"})).await;
    let read = async || send(&rest, &valid, "GET", "/api/v1/files", &json!({})).await.0;
    assert_eq!(read().await, 200);
    let mut statuses = Vec::new();
    for number in 0..30 {
        let guess = format!("zfs_{number:016x}_{number:032x}");
        statuses.push(send(&rest, &guess, "GET", "/api/v1/files", &json!({})).await.0);
    }
    assert!(
        statuses.starts_with(&[401; 20]) && statuses.ends_with(&[429; 5]),
        "{statuses:?}"
    );
    assert_eq!(
        operator.get("/api/v1/files").await.status,
        200,
        "certificates need no guessing"
    );
    // Longer than the result of the last check is remembered.
    let again = tokio::time::Instant::now() + Duration::from_millis(1_500);
    while tokio::time::Instant::now() < again {
        assert_eq!(read().await, 200, "a known client at the same address");
        tokio::time::sleep(Duration::from_millis(100)).await;
    }
    assert_eq!(node.stop().await, Some(0));
}
