//! Uploads and quotas over REST, with nodes that exist only as registrations.

use futures::future::join_all;
use serde_json::{Value, json};
use zephyrfs_tests::{ClusterOptions, PostgresServer, Rest, TestCluster, TestNode, binary, until};

const NODES: [&str; 3] = ["n1", "n2", "n3"];

async fn register_nodes(rest: &Rest) {
    register_nodes_with(rest, 1 << 50).await;
}

async fn register_nodes_with(rest: &Rest, capacity: u64) {
    for node in NODES {
        let body = json!({
            "node_id": node,
            "addresses": [format!("{node}.invalid:7000")],
            "storage_capacity": capacity,
            "capabilities": {"chunks-http": "1"},
        });
        assert_eq!(rest.post("/api/v1/nodes/register", &body).await.status, 200);
    }
}

fn hash(text: &str) -> String {
    blake3::hash(text.as_bytes()).to_string()
}

/// Returns the result of the only file of a request.
async fn post_one(rest: &Rest, path: &str, upload: Value) -> Value {
    let response = rest.post(path, &json!({"uploads": [upload]})).await;
    assert_eq!(response.status, 200, "{response:?}");
    response.body["results"][0].clone()
}

/// Begins an upload whose chunks have the hashes of these texts.
pub(crate) async fn begin(rest: &Rest, id: &str, texts: &[String], chunk_size: u64) -> Value {
    let chunks: Vec<_> = texts
        .iter()
        .map(|text| json!({"hash": hash(text), "size": chunk_size}))
        .collect();
    let size = chunk_size * texts.len() as u64;
    let upload = json!({"file_id": id, "file_name": id, "file_size": size, "file_hash": hash(&texts.concat()), "chunks": chunks});
    post_one(rest, "/api/v1/uploads", upload).await
}

async fn confirm(rest: &Rest, text: &str, nodes: &[&str]) {
    let path = format!("/api/v1/chunks/{}/locations", hash(text));
    let response = rest
        .request(
            "PUT",
            &path,
            Some(&json!({"node_ids": nodes, "operation": "add"})),
        )
        .await;
    assert_eq!(response.status, 200, "{response:?}");
}

pub(crate) async fn commit(rest: &Rest, id: &str, begun: &Value) -> Value {
    post_one(
        rest,
        "/api/v1/uploads/commit",
        json!({"file_id": id, "upload_id": begun["upload_id"]}),
    )
    .await
}

async fn listed(rest: &Rest, list: &str) -> usize {
    rest.get(&format!("/api/v1/{list}")).await.body["items"]
        .as_array()
        .unwrap()
        .len()
}

#[tokio::test(flavor = "multi_thread")]
async fn file_appears_or_changes_only_with_enough_confirmed_copies() {
    let mut node = TestNode::start_with(&[], &[]).await;
    let rest = &node.rest();
    register_nodes(rest).await;
    let current = async || rest.get("/api/v1/files/f").await.body["file_info"]["file_hash"].clone();
    for (text, before, outcome) in [
        ("first", Value::Null, "new"),
        ("second", hash("first").into(), "replaced"),
    ] {
        let begun = begin(rest, "f", &[text.to_owned()], 10).await;
        assert_eq!(
            begun["chunks"][0]["assigned"].as_array().unwrap().len(),
            3,
            "{begun}"
        );
        confirm(rest, text, &NODES[..1]).await;
        let refused = commit(rest, "f", &begun).await;
        assert!(
            refused["refusal"]["details"]
                .as_str()
                .unwrap()
                .contains("1 confirmed copies"),
            "{refused}"
        );
        assert_eq!((current().await, listed(rest, "uploads").await), (before, 1));
        confirm(rest, text, &NODES[1..2]).await;
        assert_eq!(commit(rest, "f", &begun).await["outcome"], outcome);
        assert_eq!(
            (current().await, listed(rest, "uploads").await),
            (hash(text).into(), 0)
        );
    }
    assert_eq!(
        (listed(rest, "files").await, listed(rest, "deleted-files").await),
        (1, 1)
    );
    assert_eq!(
        rest.get("/api/v1/network/status").await.body["network_stats"]["total_files"],
        1
    );
    assert_eq!(node.stop().await, Some(0));
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "scripts/test slow"]
async fn abandoned_upload_and_deleted_file_expire() {
    let settings = ["upload_timeout=3s", "gc_grace=3s", "heartbeat_interval=300ms"]
        .map(|setting| format!("--set=coordinator.{setting}"));
    let settings = settings.each_ref().map(String::as_str);
    // The first upload must not expire before its commit.
    let mut node = TestNode::start_with(&[], &settings[1..]).await;
    let rest = &node.rest();
    register_nodes(rest).await;
    let begun = begin(rest, "deleted", &["a".to_owned()], 10).await;
    confirm(rest, "a", &NODES).await;
    assert_eq!(commit(rest, "deleted", &begun).await["outcome"], "new");
    assert_eq!(
        rest.request("DELETE", "/api/v1/files/deleted", None).await.status,
        200
    );
    node.replace_program(&binary("coordinator"), &settings).await;
    let rest = &node.rest();
    let begun = begin(rest, "abandoned", &["b".to_owned()], 10).await;
    until("both have expired", async || {
        (listed(rest, "uploads").await + listed(rest, "deleted-files").await == 0).then_some(())
    })
    .await;
    let refused = commit(rest, "abandoned", &begun).await;
    assert!(
        refused["refusal"]["details"]
            .as_str()
            .unwrap()
            .contains("begin it again"),
        "{refused}"
    );
    assert_eq!(node.stop().await, Some(0));
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "scripts/test slow"]
async fn five_terabytes_fit_the_default_limits() {
    let mut node = TestNode::start_with(&[], &[]).await;
    let rest = &node.rest();
    register_nodes(rest).await;
    // As the client cuts it. Repeated content keeps the confirmations few.
    let texts: Vec<_> = (0..18_627).map(|index| (index % 20).to_string()).collect();
    let limits = rest.get("/api/v1/uploads/limits").await.body;
    assert!(limits["max_chunks"].as_u64() >= Some(18_627), "{limits}");
    let begun = begin(rest, "large", &texts, 256 << 20).await;
    for text in &texts[..20] {
        confirm(rest, text, &NODES).await;
    }
    assert_eq!(commit(rest, "large", &begun).await["outcome"], "new");
    let size = &rest.get("/api/v1/files").await.body["items"][0]["file_size"];
    assert!(size.as_u64() > Some(5_000_000_000_000), "{size}");
    assert_eq!(node.stop().await, Some(0));
}

/// Thirty uploads have begun, and there is room for seven.
async fn assert_quota_holds(apis: &[Rest]) {
    register_nodes(&apis[0]).await;
    let policy = async || apis[1].get("/api/v1/policies").await.body["items"][0].clone();
    assert_eq!(
        apis[0]
            .post("/api/v1/policies", &json!({"prefix": "q/", "quota": 750}))
            .await
            .status,
        200
    );
    until("the policy is applied", async || {
        (policy().await["is_pending"] == false).then_some(())
    })
    .await;
    let mut uploads = Vec::new();
    for (number, rest) in apis.iter().cycle().take(30).enumerate() {
        let id = format!("q/{number}");
        let begun = begin(rest, &id, std::slice::from_ref(&id), 100).await;
        confirm(rest, &id, &NODES).await;
        uploads.push((rest, id, begun));
    }
    let results = join_all(uploads.iter().map(|(rest, id, begun)| commit(rest, id, begun))).await;
    let refused = results
        .iter()
        .filter(|result| result["refusal"]["error"] == "quota exceeded");
    assert_eq!(
        (refused.count(), listed(&apis[0], "files").await),
        (23, 7),
        "{results:?}"
    );
    assert_eq!(policy().await["used_bytes"], 700);
    let file =
        json!({"file_id": "q/old", "file_name": "old", "file_size": 51, "file_hash": "h", "chunks": []});
    assert_eq!(apis[0].post("/api/v1/files/register", &file).await.status, 507);
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "scripts/test slow"]
async fn quota_holds_under_commits_through_all_replicas() {
    let mut cluster = TestCluster::start(ClusterOptions::new(3)).await;
    cluster.until_healthy().await;
    let apis: Vec<_> = cluster
        .replicas()
        .iter()
        .map(|replica| replica.rest().clone())
        .collect();
    assert_quota_holds(&apis).await;
    cluster.end().await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "scripts/test postgres"]
async fn quota_holds_under_commits_through_two_instances() {
    let server = PostgresServer::start(&["fsync=off"]);
    let url = server.url("zephyrfs");
    let start =
        async |name| TestNode::start_with(&[("DATABASE_URL", &url), ("REPLICA_NAME", name)], &[]).await;
    let (mut one, mut other) = (start("one").await, start("other").await);
    assert_quota_holds(&[one.rest(), other.rest()]).await;
    assert_eq!((one.stop().await, other.stop().await), (Some(0), Some(0)));
}

#[tokio::test(flavor = "multi_thread")]
async fn condition_of_an_upload_holds_at_its_commit() {
    let node = TestNode::start().await;
    let rest = &node.rest();
    register_nodes(rest).await;
    let begun = post_one(
        rest,
        "/api/v1/uploads",
        json!({"file_id": "f", "file_name": "f", "replaces": ""}),
    )
    .await;
    let other = begin(rest, "f", &["other".to_owned()], 10).await;
    confirm(rest, "other", &NODES).await;
    assert_eq!(commit(rest, "f", &other).await["outcome"], "new");
    assert_eq!(
        commit(rest, "f", &begun).await["refusal"]["error"],
        "file changed"
    );
    assert_eq!(
        rest.get("/api/v1/files/f").await.body["file_info"]["file_size"],
        10
    );
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "scripts/test slow"]
async fn abort_through_another_replica_frees_the_reserved_space() {
    let mut cluster = TestCluster::start(ClusterOptions::new(3)).await;
    cluster.until_healthy().await;
    let [one, other] = ["a", "b"].map(|name| cluster.replica(name).rest());
    register_nodes_with(one, 300 << 20).await;
    let begin_large = async |id: &str| begin(one, id, &[id.to_owned()], 200 << 20).await;
    let first = begin_large("first").await;
    assert!(begin_large("second").await["refusal"].is_object());
    let aborted = other
        .post(
            "/api/v1/uploads/abort",
            &json!({"file_id": "first", "upload_id": first["upload_id"]}),
        )
        .await;
    assert_eq!(aborted.status, 200, "{aborted:?}");
    until("there is room", async || {
        begin_large("second").await["refusal"].as_null()
    })
    .await;
    cluster.end().await;
}
