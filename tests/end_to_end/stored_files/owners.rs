//! The limits, the page and the commands of a node's owner.

use std::fs;
use std::os::unix::fs::PermissionsExt as _;

use axum::Router;
use axum::http::StatusCode;
use serde_json::{Value, json};
use tokio::net::TcpListener;
use zephyrfs_tests::{ProcessOutput, TestStore, run_to_end, until, until_ok};

use super::{SOON_INACTIVE, StorageNetwork};

const OUT_OF_TRAFFIC: u16 = 509;

async fn command(store: &TestStore, arguments: &[&str]) -> ProcessOutput {
    let disk = store.disk(0).display().to_string();
    run_to_end("store", arguments, &[("STORE_DATA", &disk)]).await
}

async fn status(store: &TestStore) -> Value {
    until_ok("`store status` finds the node", async || {
        let shown = command(store, &["status", "--json"]).await;
        serde_json::from_str(&shown.stdout).map_err(|_| shown.stderr)
    })
    .await
}

impl StorageNetwork {
    /// Reads a URL until the node refuses it.
    async fn use_up(&self, url: &str) {
        for _ in 0..200 {
            let response = self.http().get(url).send().await.unwrap();
            if response.status() == OUT_OF_TRAFFIC {
                return;
            }
            assert_eq!(response.status(), StatusCode::OK);
            // The limit may cut off the last one.
            let _is_complete = response.bytes().await.is_ok();
        }
        panic!("the node keeps sending");
    }

    /// Returns the number of the node's last registration.
    async fn registration_of(&self, store: &TestStore) -> String {
        let node = self
            .rest()
            .get(&format!("/api/v1/nodes/{}", store.id()))
            .await
            .body;
        node["capabilities"]["registration"].as_str().unwrap().to_owned()
    }

    async fn until_traffic_is(&self, store: &TestStore, expected: &str) {
        until_ok("the coordinator knows the node's traffic", async || {
            let node = self
                .rest()
                .get(&format!("/api/v1/nodes/{}", store.id()))
                .await
                .body;
            let text = node.to_string();
            text.contains(&format!(r#""traffic":"{expected}""#))
                .then_some(())
                .ok_or(text)
        })
        .await;
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "scripts/test slow"]
async fn node_keeps_a_reserve_for_last_copies_and_remembers_its_traffic() {
    let mut network = StorageNetwork::start_with(1, &[SOON_INACTIVE]).await;
    let mut limited = TestStore::start(&network.urls(), &["--monthly-traffic", "20MB"]).await;
    let content = network.create("file", 300_000);
    network.put("file", &["--durability", "2"]).await;
    let unread = network.create("unread", 20_000);
    network.put("unread", &["--durability", "2"]).await;
    let url = |store: &TestStore| format!("{}/chunks/{}", store.address(), blake3::hash(&content));

    let registration = network.registration_of(&limited).await;
    network.use_up(&url(&limited)).await;
    network.until_traffic_is(&limited, "reserve").await;
    assert_eq!(
        network.registration_of(&limited).await,
        registration,
        "a changed allowance needs no registration"
    );
    let upload = network
        .http()
        .put(url(&limited))
        .body(content.clone())
        .send()
        .await;
    assert_eq!(upload.unwrap().status(), StatusCode::INSUFFICIENT_STORAGE);
    for (range, expected) in [("0-16383/300000", 200), ("0-299999/300000", OUT_OF_TRAFFIC)] {
        let request = network.http().get(url(&limited)).header("proven-range", range);
        let response = request.header("challenge", "ab".repeat(32)).send().await.unwrap();
        assert_eq!(response.status(), expected, "{range}");
    }
    let third_request = network.http().get(url(&limited)).send().await.unwrap();
    assert!(third_request.bytes().await.unwrap() == content);
    assert!(network.get("file").await == content);

    network.stores[0].kill().await;
    let other_node = format!("/api/v1/nodes/{}", network.stores[0].id());
    until("the other node is inactive", async || {
        let node = network.rest().get(&other_node).await.body.to_string();
        node.contains(r#""status":"inactive""#).then_some(())
    })
    .await;
    let last_copy = format!("{}/chunks/{}", limited.address(), blake3::hash(&unread));
    let first_request = network.http().get(last_copy).send().await.unwrap();
    assert!(first_request.bytes().await.unwrap() == unread);
    network.use_up(&url(&limited)).await;
    network.until_traffic_is(&limited, "exhausted").await;
    let presence = network.http().head(url(&limited)).send().await;
    assert_eq!(presence.unwrap().status(), StatusCode::OK);

    until("the count is saved", async || {
        let saved = fs::read_to_string(limited.disk(0).join("traffic")).ok()?;
        let counts = saved
            .split(' ')
            .skip(3)
            .take(2)
            .filter_map(|count| count.parse::<u64>().ok());
        (counts.sum::<u64>() >= 20_000_000).then_some(())
    })
    .await;
    limited.kill().await;
    limited.start_again().await;
    let report = status(&limited).await;
    assert_eq!(
        (&report["allowance"], &report["stored"]["chunks"]),
        (&json!("exhausted"), &json!(2))
    );

    assert_eq!(limited.stop().await, Some(0));
    limited.replace_argument("20MB", "1GB");
    limited.start_again().await;
    let response = network.http().get(url(&limited)).send().await.unwrap();
    assert!(response.bytes().await.unwrap() == content);
    network.stores.push(limited);
    network.end().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn page_is_only_for_this_machine_and_orders_only_for_the_nodes_user() {
    let mut network = StorageNetwork::start(0).await;
    let taken = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let port = taken.local_addr().unwrap().port().to_string();
    let mut store = TestStore::start(&network.urls(), &["--page-port", &port]).await;
    status(&store).await;
    let shown = command(&store, &["status"]).await.stdout;
    let page = shown.split_whitespace().last().unwrap();
    assert!(page.starts_with("http://127.0.0.1:"), "{shown}");

    let http = network.http();
    let html = http.get(page).send().await.unwrap().text().await.unwrap();
    assert!(html.contains(store.id()) && html.contains("active"), "{html}");
    let leave = || http.post(format!("{page}orders")).json("leave");
    for refused in [
        http.get(page).header("host", "rebound.example"),
        http.get(page).header("origin", "https://other.example"),
        http.get(page).header("sec-fetch-site", "cross-site"),
        leave(),
        leave().header("control-key", "0".repeat(32)),
    ] {
        assert_eq!(refused.send().await.unwrap().status(), StatusCode::FORBIDDEN);
    }
    let file = store.disk(0).join("control");
    assert_eq!(fs::metadata(&file).unwrap().permissions().mode() & 0o077, 0);

    let refused = command(&store, &["leave", "--cancel"]).await;
    assert!(
        refused.code == Some(1) && refused.stderr.contains("refuses"),
        "{refused:?}"
    );

    // Another program has the port of a node that has stopped, and claims that it is drained.
    let mut report = status(&store).await;
    report["state"] = json!("drained");
    assert_eq!(store.stop().await, Some(0));
    let secrets = fs::read_to_string(&file).unwrap().split_off(5);
    fs::write(&file, format!("{port}{secrets}")).unwrap();
    let impostor = Router::new().fallback(async move || report.to_string());
    let serving = tokio::spawn(axum::serve(taken, impostor).into_future());
    let left = command(&store, &["leave"]).await;
    assert!(
        left.code == Some(1) && left.stderr.contains("no node is running"),
        "{left:?}"
    );
    serving.abort();
    network.stores.push(store);
    network.end().await;
}
