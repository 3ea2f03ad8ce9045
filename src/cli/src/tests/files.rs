//! `coordinator file`: registration, display and lists of files.

use serde_json::{Value, json};
use zephyrfs_fixtures::http::{FakeServer, Reaction};

use super::{run, run_against};

/// File with two equal chunks of four bytes and one chunk of two bytes.
const CONTENT: &[u8] = b"aaaaaaaabb";

fn hash(bytes: &[u8]) -> String {
    blake3::hash(bytes).to_string()
}

fn add(server: &FakeServer, content: &[u8], options: &[&str]) -> super::CommandOutput {
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().join("local.txt");
    std::fs::write(&path, content).unwrap();
    let url = server.url();
    let arguments = [
        "file",
        "add",
        path.to_str().unwrap(),
        "--chunk-size",
        "4",
        "--endpoint",
        &url,
    ];
    run(arguments.into_iter().chain(options.iter().copied()))
}

/// Returns the chunk ids of `CONTENT`.
fn chunk_ids() -> Vec<String> {
    let server = FakeServer::start([]);
    let file = add(&server, CONTENT, &["--dry-run", "-o", "json"]).json();
    assert_eq!(server.lines().len(), 0, "a dry run sent a request");
    let chunks = file["chunks"].as_array().unwrap().iter();
    chunks
        .map(|chunk| chunk["chunk_id"].as_str().unwrap().to_owned())
        .collect()
}

fn placements(nodes: &[&str]) -> Reaction {
    let placement = |id| json!({ "chunk_id": id, "target_nodes": nodes, "replication_factor": 2 });
    let placements: Vec<_> = chunk_ids().into_iter().map(placement).collect();
    let body = json!({ "success": true, "message": "", "chunk_placements": placements });
    Reaction::reply(201, body.to_string())
}

#[test]
#[ignore = "scripts/test slow"]
fn commit_with_an_unknown_outcome_is_not_denied_by_later_failures() {
    let reply = |body: Value| Reaction::reply(200, body.to_string());
    let refusal = |error, is_temporary| {
        reply(json!({"results": [{"refusal": {"error": error, "is_temporary": is_temporary}}]}))
    };
    let unknown = refusal("unknown outcome", true);
    for (commits, code) in [
        (vec![refusal("unavailable", true)], 4),
        (vec![unknown.clone()], 5),
        (vec![Reaction::Close, refusal("unavailable", true)], 5),
        (vec![unknown, refusal("upload not found", false)], 5),
    ] {
        let limits = json!({"max_file_size": 9, "max_chunk_size": 1 << 30, "max_chunks": 9, "max_files": 9, "max_file_id_length": 99, "checks_commits": true});
        let begun = json!({"results": [{"upload_id": "u", "copies": 1}]});
        let start = [reply(json!({"limits": limits, "begun": begun}))];
        let outage = Reaction::reply(503, r#"{"error":"unavailable"}"#);
        let server = FakeServer::start(start.into_iter().chain(commits).chain([outage]));
        let file = tempfile::NamedTempFile::new().unwrap();
        let url = server.url();
        let path = file.path().to_str().unwrap();
        let output = run(["file", "put", path, "--endpoint", &url, "--timeout", "4s"]);
        assert_eq!(server.lines()[1], "POST /api/v1/uploads/commit");
        assert_eq!(output.code, code, "{output:?}");
    }
}

#[test]
fn put_gives_up_after_the_first_batch_that_is_refused_until_the_timeout() {
    // This serves as the limits, as a passed check, as an empty list, and as the result of a batch.
    let response = json!({
        "limits": {"checks_commits": true},
        "max_file_size": 9, "max_chunk_size": 1 << 30, "max_chunks": 9, "max_files": 1, "max_file_id_length": 99, "checks_commits": true,
        "items": [], "next_page_token": null,
        "results": [{"refusal": {"error": "unavailable", "is_temporary": true}}],
    });
    let server = FakeServer::start([Reaction::reply(200, response.to_string())]);
    let folder = tempfile::tempdir().unwrap();
    let url = server.url();
    for name in ["a", "b", "c"] {
        std::fs::write(folder.path().join(name), name).unwrap();
    }
    let path = folder.path().to_str().unwrap();
    let output = run(["file", "put", path, "--endpoint", &url, "--timeout", "4s"]);
    assert_eq!(output.code, 4, "{output:?}");
    let mut batches = server.received();
    batches.retain(|request| request.line == "POST /api/v1/uploads");
    batches.dedup_by(|one, other| one.body == other.body);
    assert_eq!(batches.len(), 1, "{output:?}");
}

#[test]
fn unconfirmed_deletion_of_a_folder_names_no_key() {
    let list = json!({"items": [{"file_id": "d/a"}], "next_page_token": null});
    let server = FakeServer::start([Reaction::reply(200, list.to_string()), Reaction::Close]);
    let output = run_against(&server, "table", "file delete -r d/");
    assert_eq!(output.code, 5, "{output:?}");
    assert!(output.messages.contains("check the result with"), "{output:?}");
}

#[test]
fn registration_contains_file_and_chunks() {
    let server = FakeServer::start([placements(&["n1", "n2"])]);
    let output = add(&server, CONTENT, &["-o", "json", "--owner", "n9"]);
    let ids = chunk_ids();
    assert_eq!(ids[0], hash(b"aaaa"));
    assert_eq!(ids[2], hash(b"bb"));
    let received = server.received();
    assert_eq!(received.len(), 1);
    assert_eq!(received[0].line, "POST /api/v1/files/register");
    assert_eq!(received[0].key.as_ref().map(String::len), Some(32));
    assert_eq!(
        serde_json::from_str::<Value>(&received[0].body).unwrap(),
        json!({
            "file_id": hash(CONTENT),
            "file_name": "local.txt",
            "file_size": 10,
            "file_hash": hash(CONTENT),
            "owner_node_id": "n9",
            "chunks": [
                { "chunk_id": ids[0], "hash": hash(b"aaaa"), "size": 4, "index": 0 },
                { "chunk_id": ids[1], "hash": hash(b"aaaa"), "size": 4, "index": 1 },
                { "chunk_id": ids[2], "hash": hash(b"bb"), "size": 2, "index": 2 },
            ],
        })
    );
    let printed = output.json();
    assert_eq!(printed["file_id"], json!(hash(CONTENT)));
    assert_eq!(
        printed["chunks"][1],
        json!({ "chunk_id": ids[1], "hash": hash(b"aaaa"), "size": 4, "index": 1, "nodes": ["n1", "n2"] })
    );
}

#[test]
fn id_name_and_idempotency_key_can_be_set() {
    let server = FakeServer::start([placements(&["n1", "n2"])]);
    add(
        &server,
        CONTENT,
        &[
            "--id",
            "f/1",
            "--name",
            "a b",
            "--idempotency-key",
            "k1",
            "-o",
            "json",
        ],
    )
    .json();
    let received = server.received();
    let body: Value = serde_json::from_str(&received[0].body).unwrap();
    assert_eq!(
        (&body["file_id"], &body["file_name"]),
        (&json!("f/1"), &json!("a b"))
    );
    assert_eq!(received[0].key.as_deref(), Some("k1"));
}

#[test]
fn empty_file_has_no_chunks() {
    let server = FakeServer::start([Reaction::reply(201, r#"{"success":true,"chunk_placements":[]}"#)]);
    let printed = add(&server, b"", &["-o", "json"]).json();
    assert_eq!(
        (&printed["file_size"], &printed["chunks"]),
        (&json!(0), &json!([]))
    );
    let body: Value = serde_json::from_str(&server.received()[0].body).unwrap();
    assert_eq!((&body["file_size"], &body["chunks"]), (&json!(0), &json!([])));
}

#[test]
fn table_shows_the_nodes_and_a_message_reports_missing_copies() {
    let server = FakeServer::start([placements(&["n1"])]);
    let output = add(&server, CONTENT, &["-o", "table"]);
    assert_eq!(output.code, 0);
    let last = output.results.lines().last().unwrap();
    assert_eq!(last, format!("     2  {}   2 B       1  n1", hash(b"bb")));
    assert!(
        output.messages.contains("3 of 3 chunks have fewer than 2 copies"),
        "{output:?}"
    );
}

#[test]
fn unreadable_file_is_not_registered() {
    let server = FakeServer::start([Reaction::Close]);
    for path in ["/", "/dev/null", "/no/such/file"] {
        let output = run_against(&server, "json", &format!("file add {path} --name n"));
        assert_eq!(output.code, 1, "{output:?}");
        assert!(output.messages.contains(path), "{output:?}");
    }
    assert_eq!(server.lines().len(), 0);
}

#[test]
fn file_is_shown_with_its_chunks() {
    let body = json!({ "success": true, "message": "", "file_info": {
        "file_id": "f1", "file_name": "a\u{1b}b", "file_size": 4_194_305, "file_hash": "h", "owner_node_id": "",
        "created_at": 1_767_323_045, "last_accessed": 0,
        "chunks": [
            { "chunk_id": "c1", "hash": "h1", "size": 4_194_304, "index": 0, "stored_at_nodes": ["n1", "n2"],
              "replication_count": 2 },
            { "chunk_id": "c2", "hash": "h2", "size": 1, "index": 1, "stored_at_nodes": [], "replication_count": 0 },
        ],
    }});
    let server = FakeServer::start([Reaction::reply(200, body.to_string())]);
    assert_eq!(
        run_against(&server, "table", "file show f1").table(),
        concat!(
            " File     f1\n",
            " Name     a\\u{1b}b\n",
            " Size     4.0 MiB\n",
            " Hash     h\n",
            " Owner    -\n",
            " Created  2026-01-02T03:04:05Z\n",
            " Chunks   2\n",
            "\n",
            " INDEX  CHUNK     SIZE  COPIES  NODES\n",
            "     0  c1     4.0 MiB       2  n1, n2\n",
            "     1  c2         1 B       0  -\n",
        )
    );
    assert_eq!(run_against(&server, "json", "file show f1").json(), body);
}

#[test]
fn list_combines_pages_up_to_the_limit() {
    let page = |ids: &[&str], next: Option<&str>| {
        let items: Vec<_> = ids
            .iter()
            .map(|id| json!({ "file_id": id, "file_name": "n", "file_size": 1 }))
            .collect();
        Reaction::reply(
            200,
            json!({ "items": items, "next_page_token": next }).to_string(),
        )
    };
    let server = FakeServer::start([page(&["a", "b"], Some("t1")), page(&["c"], None)]);
    let printed = run_against(&server, "json", "file list").json();
    let ids: Vec<_> = printed["items"]
        .as_array()
        .unwrap()
        .iter()
        .map(|item| &item["file_id"])
        .collect();
    assert_eq!(ids, ["a", "b", "c"]);
    assert_eq!(printed["next_page_token"], Value::Null);
    assert_eq!(
        server.lines(),
        [
            "GET /api/v1/files?limit=100",
            "GET /api/v1/files?limit=98&page_token=t1"
        ]
    );

    let server = FakeServer::start([page(&["a", "b"], Some("t1"))]);
    let output = run_against(&server, "table", "file list --limit 2 --page-token t0");
    assert_eq!(server.lines(), ["GET /api/v1/files?limit=2&page_token=t0"]);
    assert_eq!(output.results.lines().count(), 3);
    assert!(output.messages.contains("--page-token t1"), "{output:?}");

    let empty = |token| page(&[], Some(token));
    let server = FakeServer::start([
        empty("t1"),
        page(&["a"], Some("t2")),
        empty("t3"),
        page(&["b"], None),
    ]);
    let output = run_against(&server, "table", "file list");
    assert_eq!((output.code, server.lines().len()), (0, 4), "{output:?}");

    // A token that leads to its own page does not cause an endless loop.
    let server = FakeServer::start([page(&["a"], Some("t1"))]);
    assert_eq!(run_against(&server, "json", "file list").code, 0);
    assert_eq!(server.lines().len(), 2);
}
