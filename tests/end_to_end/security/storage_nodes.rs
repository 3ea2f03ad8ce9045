//! Access to the chunks on storage nodes.

use std::fs;
use std::time::UNIX_EPOCH;

use serde_json::json;
use zephyrfs_proto::batch::{self, Item, Reply};
use zephyrfs_tests::{TestStore, run_to_end, until};

use super::network::{Network, file, hash, is_private};

/// Returns the ticket for all chunks that clients before 0.13 made from a token.
fn self_made_ticket(token: &str) -> String {
    let (id, secret) = token.trim_start_matches("zfs_").split_once('_').unwrap();
    let expires_at = UNIX_EPOCH.elapsed().unwrap().as_secs() + 3_600;
    let mut signature = blake3::Hasher::new_keyed(blake3::hash(secret.as_bytes()).as_bytes());
    signature.update(b"zephyrfs ticket for storage nodes");
    signature.update(&expires_at.to_le_bytes());
    format!("zft_{id}_{expires_at}_{}", signature.finalize())
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "scripts/test slow"]
async fn ticket_is_for_one_operation_on_one_chunk_at_one_node() {
    let mut network = Network::start(2, &["coordinator.heartbeat_interval=300ms"]).await;
    let token = network.token("user", "client", &[]).await;
    network.put("client", "a", "one").await;
    network.put(&token, "b", "other").await;
    assert_eq!(network.read("viewer", "a").await.unwrap(), "one");
    let (one, other) = (hash("one"), hash("other"));
    let ticket = network.ticket(&token, "read", "", (&one, "s0")).await.unwrap();
    let for_deletion = network
        .ticket("operator", "delete", "", (&one, "s0"))
        .await
        .unwrap();
    // The second round finds the answers of the coordinator in the cache of the node.
    for _ in 0..2 {
        for (user, method, store, chunk, expected) in [
            (&*ticket, "GET", 0, &one, 200),
            (&ticket, "GET", 1, &one, 401),
            (&ticket, "GET", 0, &other, 401),
            (&ticket, "PUT", 0, &one, 403),
            (&ticket, "DELETE", 0, &one, 403),
            (&for_deletion, "DELETE", 0, &one, 409),
            ("", "GET", 0, &one, 401),
            (&token, "GET", 0, &one, 401),
            ("operator", "GET", 0, &one, 403),
        ] {
            assert_eq!(
                network.at_node(user, method, store, chunk).await,
                expected,
                "{user} {method} {store} {chunk}"
            );
        }
    }
    for (user, operation) in [("viewer", "write"), ("client", "delete"), ("s1", "write")] {
        assert_eq!(
            network.ticket(user, operation, "a", (&one, "s0")).await,
            Err(403),
            "{user} {operation}"
        );
    }

    until("s1 may not read the chunk between two audits", async || {
        (network.ticket("s1", "read", "a", (&one, "s0")).await == Err(403)).then_some(())
    })
    .await;

    // A node reads the chunks of its tasks.
    network.add_store().await;
    until("the new node has both chunks", async || {
        (network.stores[2].chunks().len() == 2).then_some(())
    })
    .await;

    let backup = network.run("operator", &["backup", "create"]).await;
    assert_eq!(backup.code, Some(0), "{backup:?}");
    let data = network.coordinator.data();
    let files = [data.to_owned(), data.join("backups")].map(|folder| fs::read_dir(folder).unwrap());
    let files = files.into_iter().flatten().map(|entry| entry.unwrap().path());
    for path in files.chain(network.stores[0].chunks().into_values()) {
        assert!(is_private(&path), "{}", path.display());
    }
    network.run("operator", &["token", "revoke", &token]).await;
    until("the ticket is refused", async || {
        (network.at_node(&ticket, "GET", 0, &one).await == 401).then_some(())
    })
    .await;
    let secret = token.rsplit_once('_').unwrap().1;
    assert!(
        network
            .stores
            .iter()
            .all(|store| !store.log().join("\n").contains(secret))
    );
    network.end().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn only_tickets_are_accepted_even_if_the_configuration_names_legacy_access() {
    let network = Network::start(2, &["auth.legacy_node_access=true"]).await;
    network.put("client", "n1/a", "one").await;
    let chunk = hash("one");
    let self_made = self_made_ticket(&network.token("user", "client", &[]).await);
    let url = format!("{}/chunks/{chunk}", network.stores[0].address());
    for (user, method, expected) in [
        ("viewer", "GET", 403),
        ("client", "POST", 403),
        ("operator", "DELETE", 403),
        ("n1", "GET", 403),
        (&self_made, "GET", 401),
    ] {
        let response = network.request(user, method, &url).send().await.unwrap();
        assert_eq!(response.status(), expected, "{user} {method}");
        let reason = response.text().await.unwrap();
        assert!(reason.contains("older than 0.19, upgrade it"), "{reason}");
    }
    let log = network.coordinator.log().join("\n");
    assert!(log.contains("auth.legacy_node_access has no effect"), "{log}");
    assert_eq!(network.read("limited", "n1/a").await.unwrap(), "one");
    let deleted = network.run("operator", &["file", "delete", "n1/a"]).await;
    assert_eq!(deleted.code, Some(0), "{deleted:?}");
    let for_deletion = network.ticket("operator", "delete", "", (&chunk, "s0")).await;
    assert_eq!(
        network.at_node(&for_deletion.unwrap(), "DELETE", 0, &chunk).await,
        409,
        "the file can still be restored"
    );
    let metrics = format!("{}/metrics", network.stores[0].address());
    for (user, expected) in [("viewer", 200), ("limited", 403), ("", 401)] {
        assert_eq!(
            network
                .request(user, "GET", &metrics)
                .send()
                .await
                .unwrap()
                .status(),
            expected,
            "{user}"
        );
    }
    network.end().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn node_is_neither_open_to_strangers_nor_chooses_the_path_of_clients() {
    let network = Network::start(0, &[]).await;
    let token = network.token("volunteer", "node", &[]).await;
    let arguments = [
        "--coordinator",
        &network.grpc_url(),
        "--data",
        &network.local("disk"),
        "--listen",
        "127.0.0.1:0",
    ];
    let started = run_to_end("store", &arguments, &[("COORDINATOR_TOKEN", &token)]).await;
    assert!(
        started.code == Some(1) && format!("{started:?}").contains("must serve HTTPS"),
        "{started:?}"
    );
    let drain = format!("{}/api/v1/nodes/a/drain#", network.rest("").base());
    for (id, address, expected) in [
        ("v", &*drain, 400),
        ("..", "https://v.invalid", 403),
        ("v", "https://v.invalid/store", 200),
    ] {
        let registration = json!({"node_id": id, "addresses": [address], "storage_capacity": 1, "capabilities": {"chunks-http": "1"}});
        assert_eq!(
            network
                .send(&token, "POST", "/nodes/register", &registration)
                .await
                .0,
            expected,
            "{id} {address}"
        );
    }
    network.end().await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "scripts/test slow"]
async fn wrong_size_or_hash_spoils_no_chunk_for_others() {
    let mut network = Network::start(2, &["coordinator.heartbeat_interval=300ms"]).await;
    let chunk = hash("content");
    assert_eq!(
        network
            .send("n1", "POST", "/files/register", &file("size", &chunk, 1))
            .await
            .0,
        201
    );
    let mut wrong = file("hash", &hash("other"), 5);
    wrong["chunks"][0]["hash"] = json!("0");
    assert_eq!(network.send("n1", "POST", "/files/register", &wrong).await.0, 403);
    for content in ["content", "other"] {
        network.put("client", content, content).await;
        assert_eq!(network.read("client", content).await.unwrap(), content);
    }
    network.add_store().await;
    until("the chunk is repaired", async || {
        network.stores[2].chunks().remove(&chunk)
    })
    .await;
    network.end().await;
}

/// With a second node, an audit could give it a task at any time.
#[tokio::test(flavor = "multi_thread")]
async fn node_without_a_task_gets_no_ticket_for_a_chunk_that_it_holds() {
    let network = Network::start(1, &[]).await;
    let source = network.local("source");
    fs::write(&source, "one").unwrap();
    let stored = network
        .run(
            "client",
            &["file", "put", &source, "--id", "a", "--durability", "1"],
        )
        .await;
    assert_eq!(stored.code, Some(0), "{stored:?}");
    for node in ["s0", "s1"] {
        assert_eq!(
            network.ticket("s0", "read", "a", (&hash("one"), node)).await,
            Err(403)
        );
    }
    network.end().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn team_cannot_send_more_than_it_declares_and_a_node_cannot_use_its_quota() {
    let network = Network::start(1, &[]).await;
    let (team, chunk) = (network.token("team", "client", &["team/"]).await, hash("content"));
    assert_eq!(
        network
            .run("operator", &["policy", "set", "team/", "--quota", "100"])
            .await
            .code,
        Some(0)
    );
    for (id, expected) in [("team/x", 403), ("own", 201)] {
        assert_eq!(
            network
                .send("n1", "POST", "/files/register", &file(id, &hash("x"), 1))
                .await
                .0,
            expected
        );
    }
    assert_eq!(
        network
            .send(&team, "POST", "/files/register", &file("team/f", &chunk, 1))
            .await
            .0,
        201
    );
    let ticket = network
        .ticket(&team, "write", "team/f", (&chunk, "s0"))
        .await
        .unwrap();
    let url = format!("{}/chunks/{chunk}", network.stores[0].address());
    let response = network
        .request(&ticket, "PUT", &url)
        .body("content")
        .send()
        .await
        .unwrap();
    assert!(response.status() == 403 && network.stores[0].chunks().is_empty());
    network.end().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn node_takes_its_id_from_its_certificate_whose_expiry_is_a_problem() {
    let mut network = Network::start(0, &[]).await;
    // Certificates are backdated, so most of its life is over.
    network
        .authority
        .issue_for("brief", "node", std::time::Duration::from_secs(70));
    let [certificate, key, ca] = ["brief.crt", "brief.key", "ca.crt"].map(|name| network.path_of(name));
    network.stores.push(
        TestStore::start(
            &[network.grpc_url()],
            &["--cert-file", &certificate, "--key-file", &key, "--ca-file", &ca],
        )
        .await,
    );
    until("the status warns", async || {
        let status = network.run("operator", &["status"]).await.stdout;
        (status.contains("certificates_expire") && status.contains("node brief")).then_some(())
    })
    .await;
    network.end().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn each_chunk_of_a_batch_needs_its_own_ticket_and_content() {
    let network = Network::start(2, &[]).await;
    network.put("client", "a", "one").await;
    network.put("client", "b", "two").await;
    let ticket = async |operation| {
        format!(
            "Bearer {}",
            network
                .ticket("client", operation, "a", (&hash("one"), "s0"))
                .await
                .unwrap()
        )
    };
    let (read, write) = (ticket("read").await, ticket("write").await);
    let cases = [
        (&*read, "one", None, 200),
        (&read, "two", None, 401),
        ("", "one", None, 401),
        (&read, "one", Some("one"), 403),
        (&write, "one", Some("one"), 201),
        (&write, "one", Some("bad"), 400),
        (&write, "two", Some("two"), 401),
    ];
    let items = cases.map(|(ticket, chunk, content, _)| Item {
        wants_voucher: false,
        chunk_id: hash(chunk),
        authorization: ticket.into(),
        content: content.map(Into::into),
        wants_receipt: false,
    });
    let send = async |query: &str| {
        let url = format!("{}/chunks/batch?{query}", network.stores[0].address());
        network
            .request("", "POST", &url)
            .body(batch::encode(&items))
            .send()
            .await
            .unwrap()
    };
    let replies: Vec<Reply> = batch::decode(send("chunks=7").await.bytes().await.unwrap(), 7).unwrap();
    assert_eq!(
        replies.iter().map(|reply| reply.status).collect::<Vec<_>>(),
        cases.map(|case| case.3),
        "{replies:?}"
    );
    assert_eq!(replies[0].body, "one");
    for (query, status) in [
        ("chunks=6", 400),
        ("chunks=8", 400),
        ("chunks=65", 400),
        ("chunks=7&node=s1", 421),
    ] {
        assert_eq!(send(query).await.status(), status, "{query}");
    }
    assert_eq!(network.read("viewer", "a").await.unwrap(), "one");
    network.end().await;
}
