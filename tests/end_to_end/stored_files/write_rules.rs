//! The rules that the coordinator applies to a write, and begins that it defers until their commit.

use serde_json::{Value, json};
use zephyrfs_tests::{Rest, TestStore, until, until_ok};

use super::StorageNetwork;

async fn register(rest: &Rest, id: &str, hash: &str) {
    let file = json!({"file_id": id, "file_name": "a", "file_size": 0, "file_hash": hash, "chunks": []});
    assert_eq!(rest.post("/api/v1/files/register", &file).await.status, 201);
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "scripts/test slow"]
async fn each_rule_has_its_refusal() {
    let network = StorageNetwork::start(2).await;
    let rest = network.rest();
    for id in ["notes", "photos/2026/a", "both", "both/a", "k\u{f6}ln/a"] {
        register(&rest, id, "abc").await;
    }
    register(&rest, "secret/a", "enc1-a1-abc").await;
    let error_of = async |id: &str, rules: Value| {
        let request = json!({"upload": {"file_id": id}, "rules": rules, "without_begin": true});
        let answer = rest.post("/api/v1/uploads/checked", &request).await;
        answer.body["error"].as_str().unwrap_or_default().to_owned()
    };
    let taken = "name taken";
    for (id, expected) in [
        ("notes", ["", "", ""]),
        ("notes2/a", ["", "", ""]),
        ("notes/", ["", taken, taken]),
        ("notes/a/b", ["", taken, taken]),
        ("photo", ["", "", ""]),
        ("photos/", ["", "", ""]),
        ("photos/2026", [taken, taken, taken]),
        ("both", ["", taken, ""]),
        ("both/new/b", ["", taken, ""]),
        ("a/../b", ["", "", "invalid request"]),
        ("k\u{f6}ln/b", ["", "", ""]),
        ("ko\u{308}ln/b", ["", "", "look-alike"]),
    ] {
        assert_eq!(error_of(id, json!({})).await, "", "{id}");
        for (names, expected) in ["literal", "paths", "browser"].into_iter().zip(expected) {
            assert_eq!(
                error_of(id, json!({"names": names})).await,
                expected,
                "{id} {names}"
            );
        }
    }
    let keys = |known: &[&str]| json!({"compares_keys": true, "known_keys": known});
    for (id, rules, expected) in [
        ("secret/a", json!({"spares_encrypted": true}), "file encrypted"),
        ("notes", json!({"spares_encrypted": true}), ""),
        ("x/a", json!({"required_folder": "x/"}), "no folder"),
        ("both/b", json!({"required_folder": "both/"}), ""),
        ("secret/new/a", keys(&[]), "other key"),
        ("secret/new/a", keys(&["a2"]), "other key"),
        ("secret/new/a", keys(&["a2", "a1"]), ""),
        // A rule of a later release must not pass unseen.
        ("a", json!({"is_wise": true}), "invalid request"),
    ] {
        assert_eq!(error_of(id, rules.clone()).await, expected, "{id} {rules}");
    }
    assert_eq!(rest.get("/api/v1/uploads").await.body["items"], json!([]));
    network.end().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn rules_hold_at_the_commit() {
    let network = StorageNetwork::start(2).await;
    let rest = network.rest();
    let rules = json!({"names": "paths", "spares_encrypted": true});
    for may_defer in [false, true] {
        for (name, intruder, expected) in [("a", "a/b", "name taken"), ("c", "c", "file encrypted")] {
            let id = format!("{may_defer}/{name}");
            let upload = json!({"file_id": id, "file_hash": "h"});
            let request = json!({"upload": upload, "rules": rules, "may_defer": may_defer});
            let answer = rest.post("/api/v1/uploads/checked", &request).await.body;
            let begun = &answer["begun"]["results"][0];
            assert_eq!(begun["is_deferred"], may_defer, "{answer}");

            register(&rest, &format!("{may_defer}/{intruder}"), "enc1-a1-abc").await;
            let deferred = may_defer.then(|| json!({"upload": upload}));
            let commit =
                json!({"file_id": id, "upload_id": begun["upload_id"], "rules": rules, "deferred": deferred});
            let answer = rest
                .post("/api/v1/uploads/commit", &json!({"uploads": [commit]}))
                .await
                .body;
            assert_eq!(answer["results"][0]["refusal"]["error"], expected, "{answer}");
        }
    }
    network.end().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn chunk_of_an_abandoned_deferred_upload_is_collected_without_approval() {
    abandon_deferred_upload(false).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "scripts/test slow"]
async fn chunk_of_a_deferred_upload_is_not_unknown_after_its_node_was_killed() {
    abandon_deferred_upload(true).await;
}

async fn abandon_deferred_upload(kills_nodes: bool) {
    let mut network = StorageNetwork::start(2).await;
    let rest = network.rest();
    let chunk = blake3::hash(b"hello").to_string();
    let upload =
        json!({"file_id": "f", "file_size": 5, "file_hash": chunk, "chunks": [{"hash": chunk, "size": 5}]});
    let request = json!({"upload": upload, "may_defer": true});
    network.create("first", 10);
    network.put("first", &[]).await;
    // A node gives no vouchers until it has sent the inventory of its last registration.
    let has_listed = |store: &TestStore| {
        let log = store.log();
        let last = |message| log.iter().rposition(|line| line.contains(message));
        last("Inventory sent") > last("Registered")
    };
    until("the nodes have sent their inventories", async || {
        network.stores.iter().all(has_listed).then_some(())
    })
    .await;
    let begun = rest.post("/api/v1/uploads/checked", &request).await.body["begun"].take();
    assert_eq!(begun["results"][0]["is_deferred"], true, "{begun}");
    assert_eq!(rest.get("/api/v1/uploads").await.body["items"], json!([]));

    let url = format!(
        "{}/chunks/{chunk}",
        begun["nodes"][0]["address"].as_str().unwrap()
    );
    let put = network.http().put(&url).header("voucher", "wanted").body("hello");
    assert!(put.send().await.unwrap().headers().contains_key("voucher"));
    if kills_nodes {
        for store in &mut network.stores {
            store.kill().await;
            store.start_again().await;
        }
    }
    until_ok("the chunk is deleted", async || {
        let holder = network
            .stores
            .iter()
            .find(|store| store.chunks().contains_key(&chunk));
        holder.map_or(Ok(()), |store| Err(store.id().to_owned()))
    })
    .await;
    network.end().await;
}
