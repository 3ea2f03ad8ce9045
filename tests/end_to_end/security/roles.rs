//! Every role with every route and every RPC.

use std::time::Duration;

use prost::Message as _;
use prost_types::FileDescriptorSet;
use serde_json::{Value, json};
use tonic::codegen::http::uri::PathAndQuery;
use tonic::{Code, Request};
use tonic_prost::ProstCodec;
use zephyrfs_proto::coordinator as wire;
use zephyrfs_proto::coordinator::coordinator_service_client::CoordinatorServiceClient;
use zephyrfs_tests::{TestAuthority, TestNode, until};

/// Names of the identities. Each has the role of its name, except the storage node `n1`, and the client `limited` to `n1`.
/// The certificate of a gateway permits nothing.
const IDENTITIES: [Option<&str>; 8] = [
    None,
    Some("viewer"),
    Some("client"),
    Some("limited"),
    Some("n1"),
    Some("operator"),
    Some("gateway"),
    Some("monitor"),
];

/// Longer than any response takes. Streams have no end.
const TIMEOUT: Duration = Duration::from_secs(10);

pub(crate) async fn start(authority: &TestAuthority) -> TestNode {
    start_with(authority, &[]).await
}

pub(super) async fn start_with(authority: &TestAuthority, settings: &[&str]) -> TestNode {
    authority.issue("server", "replica");
    for role in ["viewer", "client", "operator", "gateway", "monitor"] {
        authority.issue(role, role);
    }
    authority.issue("n1", "node");
    authority.issue("limited", "client:n1");
    let mut arguments = vec!["--set".to_owned(), "tls.mode=required".to_owned()];
    for setting in authority.settings("server") {
        arguments.extend(["--set".to_owned(), setting]);
    }
    for setting in ["auth.mode=enforce"].iter().chain(settings) {
        arguments.extend(["--set".to_owned(), (*setting).to_owned()]);
    }
    let arguments: Vec<&str> = arguments.iter().map(String::as_str).collect();
    TestNode::start_with(&[], &arguments).await
}

/// Returns the identities that may execute an operation, by the name of its RPC.
fn permitted(operation: &str) -> &'static [&'static str] {
    let reads = [
        "Get",
        "List",
        "Find",
        "Explain",
        "Why",
        "Watch",
        "CheckFiles",
        "CheckStop",
        "IssueTickets",
    ];
    match operation {
        "RegisterFile" | "RegisterFiles" | "BeginUploads" | "BeginCheckedUpload" | "CommitUploads"
        | "AbortUpload" | "ComposeFile" | "ChangeFiles" => &["client", "limited", "n1", "operator"],
        "AnnounceMirror" | "ForgetMirror" | "DeleteFile" | "RestoreFile" | "WithdrawVersions"
        | "ChangeLock" | "RenameKeys" | "ReplaceKey" => &["client", "limited", "operator"],
        "RegisterNode"
        | "UnregisterNode"
        | "NodeHeartbeat"
        | "HeartbeatStream"
        | "ReportInventory"
        | "CompareInventory"
        | "ReportChunks"
        | "CheckTicket"
        | "RenewCertificate"
        | "CheckAddress"
        | "LearnCluster"
        | "ReportKnowledge"
        | "FetchBackup"
        | "FollowChanges"
        | "ReturnBackup"
        | "DecommissionNode"
        | "CancelDrain"
        | "ActivateNode"
        | "MaintainNode"
        | "UpdateChunkLocations" => &["n1", "operator"],
        "FindFileKeys" | "CreateLink" | "ListLinks" | "GetLink" | "WithdrawLink" | "CountDrop"
        | "CreateCredential" | "ListCredentials" | "RevokeCredential" => {
            &["viewer", "client", "limited", "operator"]
        }
        "ListTokens" | "ListReceivers" | "ListUsers" | "GetUser" | "ListEncryptableFiles" => &["operator"],
        "GetClusterStatus" | "GetCaller" => &["viewer", "client", "limited", "n1", "operator", "monitor"],
        "GetNetworkStats" | "GetRepairStatus" => &["viewer", "client", "n1", "operator", "monitor"],
        "GetNetworkStatus" | "GetDrainStatus" | "GetDeletions" | "GetDatabaseStats" | "ListTasks"
        | "ExplainChunk" | "WhyChunk" | "WhyNode" | "WhyTask" | "CheckStop" => {
            &["viewer", "client", "n1", "operator"]
        }
        _ if reads.iter().any(|read| operation.starts_with(read)) => {
            &["viewer", "client", "limited", "n1", "operator"]
        }
        _ => &["operator"],
    }
}

fn rpc_name(operation_id: &str) -> String {
    let words = operation_id.split('_');
    words.map(|word| word[..1].to_uppercase() + &word[1..]).collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn every_route_is_open_only_for_its_roles() {
    let authority = TestAuthority::new();
    let mut node = start(&authority).await;
    let port = node.endpoints().rest;
    let description = authority
        .identity(None)
        .rest(port)
        .get("/api/openapi.json")
        .await
        .body;
    let mut checked = 0;
    for (path, item) in description["paths"].as_object().unwrap() {
        for (method, operation) in item.as_object().unwrap() {
            let Some(id) = operation["operationId"]
                .as_str()
                .filter(|_| path.starts_with("/api/v1/"))
            else {
                continue;
            };
            let path = path.replace("{id}", "n1").replace("{name}", "x");
            for identity in IDENTITIES {
                let rest = authority.identity(identity).rest(port);
                let request = rest.http().request(
                    method.to_uppercase().parse().unwrap(),
                    format!("{}{path}", rest.base()),
                );
                let status = request.send().await.unwrap().status().as_u16();
                let expected = match identity {
                    // A relay has no credentials. It must show the pass of a node instead.
                    _ if id == "check_relay_pass" => Some(400),
                    // No folder is public, and credentials make no difference.
                    _ if id == "get_public_file" => Some(403),
                    _ if id == "get_cors_rules" => Some(200),
                    None => Some(401),
                    Some(name) if !permitted(&rpc_name(id)).contains(&name) => Some(403),
                    // The chunk in the path belongs to none of its files.
                    Some("limited") if path.starts_with("/api/v1/chunks/") => Some(403),
                    Some(_) => None,
                };
                match expected {
                    Some(expected) => assert_eq!(status, expected, "{id} by {identity:?}"),
                    None => assert!(!matches!(status, 401 | 403), "{id} by {identity:?}: {status}"),
                }
                checked += 1;
            }
        }
    }
    assert!(checked > 200, "{checked}");
    for path in ["/", "/health", "/docs/"] {
        assert_eq!(
            authority.identity(None).rest(port).get(path).await.status,
            200,
            "{path}"
        );
    }
    assert_eq!(node.stop().await, Some(0));
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "scripts/test slow"]
async fn every_rpc_is_open_only_for_its_roles() {
    let authority = TestAuthority::new();
    let mut node = start(&authority).await;
    let files = FileDescriptorSet::decode(zephyrfs_proto::FILE_DESCRIPTOR_SET).unwrap();
    let files = files
        .file
        .iter()
        .filter(|file| file.package() == "zephyrfs.coordinator");
    let methods = files
        .flat_map(|file| &file.service)
        .flat_map(|service| &service.method);
    let methods: Vec<&str> = methods.map(|method| method.name()).collect();
    assert!(methods.len() > 30, "{methods:?}");
    for identity in IDENTITIES {
        let channel = authority.identity(identity).grpc(node.endpoints().grpc);
        for method in &methods {
            let mut client = tonic::client::Grpc::new(channel.clone());
            client.ready().await.unwrap();
            let path = format!("/zephyrfs.coordinator.CoordinatorService/{method}");
            let path: PathAndQuery = path.parse().unwrap();
            // An empty message. All that counts is whether it gets past the check.
            let call = client.server_streaming(Request::new(()), path, ProstCodec::<(), ()>::default());
            let code = match tokio::time::timeout(TIMEOUT, call).await.unwrap() {
                Ok(_) => Code::Ok,
                Err(status) => status.code(),
            };
            let expected = match identity {
                // A replaced cluster does not know the nodes of its successor. Only the recovery key can make what they show.
                _ if *method == "ShowBackups" => None,
                None => Some(Code::Unauthenticated),
                Some(name) if !permitted(method).contains(&name) => Some(Code::PermissionDenied),
                Some(_) => None,
            };
            match expected {
                Some(expected) => assert_eq!(code, expected, "{method} by {identity:?}"),
                None => assert!(
                    !matches!(code, Code::Unauthenticated | Code::PermissionDenied),
                    "{method} by {identity:?}: {code:?}"
                ),
            }
        }
    }
    assert_eq!(node.stop().await, Some(0));
}

pub(super) fn registration(id: &str) -> Value {
    json!({"node_id": id, "addresses": ["10.0.0.1:7000"], "storage_capacity": 1_u64 << 40})
}

#[tokio::test(flavor = "multi_thread")]
async fn storage_node_acts_only_for_itself() {
    let authority = TestAuthority::new();
    let mut node = start(&authority).await;
    let (port, grpc_port) = (node.endpoints().rest, node.endpoints().grpc);
    let rest = authority.identity(Some("n1")).rest(port);
    let operator = authority.identity(Some("operator")).rest(port);
    for id in ["n1", "n2"] {
        assert_eq!(
            operator
                .post("/api/v1/nodes/register", &registration(id))
                .await
                .status,
            200
        );
    }
    let file = json!({"file_id": "f", "file_name": "f", "file_size": 1, "file_hash": "h",
        "chunks": [{"chunk_id": "c", "hash": "h", "size": 1, "index": 0}]});
    assert_eq!(operator.post("/api/v1/files/register", &file).await.status, 201);
    let owned = |owner: &str| {
        let mut file = file.clone();
        file["owner_node_id"] = json!(owner);
        file
    };
    let locations = |node: &str| json!({"node_ids": [node], "operation": "add"});
    for (method, path, body) in [
        (
            "POST",
            "/api/v1/nodes/register",
            registration as fn(&str) -> Value,
        ),
        ("POST", "/api/v1/nodes/{}/heartbeat", |_| json!({})),
        ("POST", "/api/v1/nodes/{}/unregister", |_| json!({})),
    ] {
        let foreign = rest
            .request(method, &path.replace("{}", "n2"), Some(&body("n2")))
            .await;
        assert_eq!(foreign.status, 403, "{path}: {foreign:?}");
    }
    for node in ["n1", "n2"] {
        let expected = |success: u16| if node == "n1" { success } else { 403 };
        let confirmed = rest
            .request("PUT", "/api/v1/chunks/c/locations", Some(&locations(node)))
            .await;
        assert_eq!(confirmed.status, expected(200), "{confirmed:?}");
        let registered = rest.post("/api/v1/files/register", &owned(node)).await;
        assert_eq!(registered.status, expected(201), "{registered:?}");
        let beat = rest
            .post(&format!("/api/v1/nodes/{node}/heartbeat"), &json!({}))
            .await;
        assert_eq!(beat.status, expected(200), "{beat:?}");
    }

    let mut grpc = CoordinatorServiceClient::new(authority.identity(Some("n1")).grpc(grpc_port));
    for (id, expected) in [("n1", Code::Ok), ("n2", Code::PermissionDenied)] {
        let beat = wire::NodeHeartbeatRequest {
            node_id: id.to_owned(),
            ..wire::NodeHeartbeatRequest::default()
        };
        let window = wire::HeartbeatWindow {
            sequence: 1,
            beats: vec![beat],
        };
        let stream = grpc.heartbeat_stream(tokio_stream(window)).await.unwrap();
        let ack = stream.into_inner().message().await;
        assert_eq!(
            ack.map_or_else(|status| status.code(), |_| Code::Ok),
            expected,
            "{id}"
        );
        let page = wire::InventoryPage {
            node_id: id.to_owned(),
            ..wire::InventoryPage::default()
        };
        let compared = wire::ComparedPage {
            node_id: id.to_owned(),
            ..wire::ComparedPage::default()
        };
        let compared = grpc.compare_inventory(tokio_stream(compared)).await;
        assert_eq!(
            compared.map_or_else(|status| status.code(), |_| Code::Ok),
            expected,
            "{id}"
        );
        let inventory = grpc.report_inventory(tokio_stream(page)).await;
        assert_eq!(
            inventory.map_or_else(|status| status.code(), |_| Code::Ok),
            expected,
            "{id}"
        );
    }
    // Without an id, the node gets its own name.
    let anonymous = json!({"addresses": ["10.0.0.1:7000"], "storage_capacity": 1_u64 << 40});
    let registered = rest.post("/api/v1/nodes/register", &anonymous).await;
    assert_eq!(registered.body["assigned_node_id"], "n1", "{registered:?}");
    assert_eq!(node.stop().await, Some(0));
}

fn tokio_stream<T: Send + 'static>(message: T) -> impl futures::Stream<Item = T> + Send + 'static {
    futures::stream::iter([message])
}

#[tokio::test(flavor = "multi_thread")]
async fn changes_and_denials_are_in_the_audit_log() {
    let authority = TestAuthority::new();
    let mut node = start(&authority).await;
    let port = node.endpoints().rest;
    let path = "/api/v1/nodes/n7/drain";
    let viewer = authority.identity(Some("viewer")).rest(port);
    let request = viewer.http().post(format!("{}{path}", viewer.base()));
    let denied = request.header("x-request-id", "r-1").send().await.unwrap();
    assert_eq!(denied.status().as_u16(), 403);
    let operator = authority.identity(Some("operator"));
    assert_eq!(operator.rest(port).post(path, &json!({})).await.status, 404);
    let mut grpc = CoordinatorServiceClient::new(operator.grpc(node.endpoints().grpc));
    let drain = wire::DrainNodeRequest {
        node_id: "n8".to_owned(),
        ..wire::DrainNodeRequest::default()
    };
    assert!(!grpc.drain_node(drain).await.unwrap().into_inner().success);

    let lines = until("three requests are logged", async || {
        Some(node.events("Audit")).filter(|lines| lines.len() >= 3)
    })
    .await;
    let field = |line: &Value, name: &str| line[name].as_str().unwrap().to_owned();
    let short: Vec<_> = lines
        .iter()
        .map(|line| ["operation", "caller", "result"].map(|name| field(line, name)))
        .collect();
    let expected = [
        ["DrainNode", "viewer", "denied"],
        ["DrainNode", "operator", "404"],
        ["DrainNode", "operator", "ok"],
    ];
    assert_eq!(short, expected, "{lines:?}");
    // Requests without an id get a random one.
    assert_eq!(field(&lines[0], "requestID"), "r-1");
    assert_ne!(field(&lines[1], "requestID"), field(&lines[2], "requestID"));
    assert!(
        lines.iter().all(|line| line["address"] == "127.0.0.1"),
        "{lines:?}"
    );
    assert!(
        field(&lines[1], "detail").contains("n7") && field(&lines[2], "detail").contains("n8"),
        "{lines:?}"
    );

    let metrics = node.health().get("/metrics").await;
    assert_eq!(metrics.status, 401, "metrics need a certificate too");
    assert_eq!(node.health().get("/ready").await.status, 200);
    assert_eq!(node.stop().await, Some(0));
}

#[tokio::test(flavor = "multi_thread")]
async fn missing_permissions_are_only_logged_before_they_are_enforced() {
    let mut node = TestNode::start_with(&[], &["--set", "auth.mode=log"]).await;
    let registered = node
        .rest()
        .post("/api/v1/nodes/register", &registration("n1"))
        .await;
    assert_eq!(registered.status, 200, "{registered:?}");
    let is_named = |line: &Value| line["operation"] == "RegisterNode" && line["result"] == "would be denied";
    until("the request is logged", async || {
        node.events("Audit").into_iter().find(is_named)
    })
    .await;
    let status = node.rest().get("/api/v1/cluster").await;
    assert_eq!(
        status.body["open_addresses"].as_array().map(Vec::len),
        Some(2),
        "{status:?}"
    );
    assert_eq!(node.stop().await, Some(0));
}
