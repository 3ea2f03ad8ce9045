//! Who may read shards in a secure cluster.

use serde_json::json;
use zephyrfs_tests::until;

use super::network::{Network, hash};

#[tokio::test(flavor = "multi_thread")]
#[ignore = "scripts/test slow"]
async fn holder_of_a_shard_reads_the_others_only_for_a_client_with_a_ticket() {
    let settings = [
        "coordinator.gc_grace=0s",
        "coordinator.heartbeat_interval=300ms",
        "coordinator.heartbeat_flush=100ms",
        "limits.min_coded_chunk_size=256",
    ];
    let network = Network::start(3, &settings).await;
    let policy = json!({"prefix": "", "copies": 2, "data_shards": 2});
    assert_eq!(
        network.send("operator", "POST", "/policies", &policy).await.0,
        200
    );
    let content = "confidential ".repeat(1_000);
    let chunk = hash(&content);
    let reader = network.token("reader", "client", &["a/"]).await;
    network.put(&reader, "a/f", &content).await;
    until("the coordinator knows that there are only shards", async || {
        let why = network.get("operator", &format!("/why/chunk/{chunk}")).await.1;
        let has_whole = network
            .stores
            .iter()
            .any(|store| store.chunks().contains_key(&chunk));
        (!has_whole && why.to_string().contains("coded as 2+1")).then_some(())
    })
    .await;
    assert_eq!(network.read(&reader, "a/f").await.unwrap(), content);

    // A client that knows no shards has a ticket for only one node.
    let ticket = network
        .ticket(&reader, "read", "a/f", (&chunk, "s0"))
        .await
        .unwrap();
    let url = |store: usize| format!("{}/chunks/{chunk}", network.stores[store].address());
    let assembled = network.request(&ticket, "GET", &url(0)).send().await.unwrap();
    assert_eq!(assembled.text().await.unwrap(), content);

    let stranger = network.token("stranger", "client", &["b/"]).await;
    for (user, store) in [("", 0), (&*ticket, 1), (&*stranger, 0), ("s0", 1)] {
        for index in 0..3 {
            let request = network.request(user, "GET", &url(store));
            let status = request
                .header("shard", format!("2-{index}"))
                .send()
                .await
                .unwrap()
                .status();
            assert!([401, 403].contains(&status.as_u16()), "{user}: {status}");
        }
    }
    for (user, client_ticket, expected) in [
        ("s0", &*ticket, 200),
        ("s0", "", 403),
        ("s1", &*ticket, 403),
        (&*stranger, &*ticket, 403),
    ] {
        let places = json!([{"chunk_id": chunk, "node_id": "s0"}]);
        let body = json!({"operation": "assemble", "chunks": places, "client_ticket": client_ticket});
        let (status, answer) = network.send(user, "POST", "/tickets", &body).await;
        assert_eq!(status, expected, "{user}: {answer}");
    }
    network.end().await;
}
