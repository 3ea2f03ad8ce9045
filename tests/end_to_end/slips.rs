//! Requests with a mistake grant and destroy no more than they ask for.

use serde_json::json;
use tempfile::TempDir;
use zephyrfs_tests::{TestNode, run_to_end};
use zephyrfs_tls::Request;

#[tokio::test(flavor = "multi_thread")]
async fn unknown_limits_and_unsupported_safeguards_are_refused() {
    let node = TestNode::start().await;
    node.register_nodes(1).await;
    let rest = node.rest();
    let file = json!({"file_id": "f", "file_name": "f", "file_size": 0, "file_hash": "h", "chunks": [], "comment": "no dry_run"});
    assert_eq!(rest.post("/api/v1/files/register", &file).await.status, 201);
    for (method, path, body, named) in [
        (
            "POST",
            "tokens",
            json!({"name": "t", "role": "client", "prefix": "a/"}),
            "prefix",
        ),
        (
            "POST",
            "tokens?valid_for=1h",
            json!({"name": "t", "role": "client"}),
            "valid_for",
        ),
        ("POST", "tickets", json!({"operation": "read", "ttl": 5}), "ttl"),
        ("DELETE", "files/f?dry_run=true", json!({}), "dry_run"),
        ("DELETE", "files/f?version=3", json!({}), "version"),
        ("DELETE", "files/f", json!({"dryRun": true}), "dryRun"),
        ("POST", "nodes/n1/unregister?dry-run", json!({}), "dry-run"),
        (
            "POST",
            "files/register",
            json!({"file_id": "f", "file_name": "g", "overwrite": false}),
            "overwrite",
        ),
        (
            "POST",
            "uploads",
            json!({"uploads": [{"file_id": "f", "if_match": "h"}]}),
            "if_match",
        ),
    ] {
        let refused = rest
            .request(method, &format!("/api/v1/{path}"), Some(&body))
            .await;
        assert!(
            refused.status == 400 && refused.body.to_string().contains(named),
            "{path}: {refused:?}"
        );
    }
    for body in [
        "{dry_run:true}",
        "'{'dry_run': true}'",
        "a=1&dry_run=true",
        r#"{\"dry_run\": true}"#,
        r#"{"options": {"dry_run": true}}"#,
    ] {
        let sent = rest
            .http()
            .delete(format!("{}/api/v1/files/f", rest.base()))
            .body(body)
            .send();
        assert_eq!(sent.await.unwrap().status(), 400, "{body}");
    }
    assert_eq!(rest.get("/api/v1/tokens").await.body["items"], json!([]));
    assert_eq!(
        rest.request("DELETE", "/api/v1/files/f?dry_run=false&trace=1", None)
            .await
            .status,
        200
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn long_lists_are_refused_before_they_are_parsed() {
    let node = TestNode::start().await;
    let list = json!(vec![json!({}); 70_000]);
    for (path, body) in [
        ("uploads", json!({"uploads": list})),
        ("uploads", json!({"uploads": [{"chunks": list}]})),
        ("uploads/commit", json!({"uploads": list})),
        ("tickets", json!({"chunks": list})),
    ] {
        let refused = node.rest().post(&format!("/api/v1/{path}"), &body).await;
        assert!(
            refused.status == 413 && refused.body.to_string().contains("too many entries"),
            "{path}: {refused:?}"
        );
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn renewal_keeps_what_it_is_not_told_to_change() {
    let directory = TempDir::new().unwrap();
    let run = async |words: &str| {
        let arguments: Vec<_> = words
            .split(' ')
            .chain(["--dir", directory.path().to_str().unwrap()])
            .collect();
        run_to_end("coordinator", &arguments, &[]).await.code
    };
    assert_eq!(run("cert ca").await, Some(0));
    for (command, code, role, is_limited) in [
        (
            "client c --role viewer --prefix photos/ --host c.example",
            0,
            "viewer",
            true,
        ),
        ("client c --replace", 0, "viewer", true),
        ("replica c --replace", 2, "viewer", true),
        ("client c --replace --role operator", 2, "viewer", true),
        ("client c --replace --role client", 0, "client", true),
        ("client c --replace --all-files", 0, "client", false),
    ] {
        assert_eq!(run(&format!("cert {command}")).await, Some(code), "{command}");
        let issued = Request::renewing(&directory.path().join("c.crt")).unwrap();
        assert!(
            issued.role.starts_with(role) && issued.role.contains("photos") == is_limited,
            "{command}: {}",
            issued.role
        );
        assert_eq!(issued.hosts, ["c.example"]);
    }
}
