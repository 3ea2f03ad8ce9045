//! Files and folders from the command line to the disks and back.

use std::fs;

use serde_json::json;
use zephyrfs_tests::until;

use super::{StorageNetwork, chunk_ids, flip_bit, random, run_client};

/// Spoils a node's copy of a chunk of 4 MiB, and stores the file `large` again.
async fn assert_put_replaces_one_copy(
    network: &StorageNetwork,
    node: usize,
    chunk: &str,
    spoil: impl FnOnce(&std::path::Path),
) {
    // The inventory that a loss causes may end after the new copy has arrived, and then counts nothing as missing.
    let reports = || {
        let is_report =
            |line: &String| line.contains("Inventory sent") || line.contains("A chunk is missing");
        network.stores[node].log().into_iter().filter(is_report).count()
    };
    let earlier_reports = reports();
    let path = &network.stores[node].chunks()[chunk];
    let content = fs::read(path).unwrap();
    spoil(path);
    let again = network.put("large", &["--durability", "3"]).await;
    assert_eq!(network.holders(chunk), [0, 1, 2]);
    assert!(fs::read(path).unwrap() == content);
    if again["sent"] != 4 << 20 {
        // The node noticed the loss too. Either a repair came first, or its report overtook the new copy, which was sent again.
        assert!(again["sent"] == 0 || again["sent"] == 8 << 20, "{again}");
        until("the node has noticed the loss", async || {
            (reports() > earlier_reports).then_some(())
        })
        .await;
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "scripts/test slow"]
async fn files_and_folders_are_stored_and_read_back() {
    let network = StorageNetwork::start(3).await;
    let large = network.create("large", (9 << 20) + 7);
    let stored = network.put("large", &[]).await;
    assert_eq!(
        (stored["files"].as_u64(), stored["size"].as_u64()),
        (Some(1), Some(large.len() as u64))
    );
    assert_eq!(stored["sent"].as_u64(), Some(3 * large.len() as u64));
    assert_eq!(network.get("large").await, large);
    for chunk in chunk_ids(&large, 4 << 20) {
        assert_eq!(network.holders(&chunk), [0, 1, 2]);
    }
    let again = network.put("large", &[]).await;
    assert_eq!(again["sent"], 0, "the nodes have all chunks");
    let chunks = chunk_ids(&large, 4 << 20);
    assert_put_replaces_one_copy(&network, 1, &chunks[0], flip_bit).await;
    assert_put_replaces_one_copy(&network, 0, &chunks[1], |path| fs::remove_file(path).unwrap()).await;

    let folder = network.path("folder");
    fs::create_dir_all(folder.join("a/b")).unwrap();
    let repeated = vec![7; 3 << 20];
    let files = [
        ("empty", vec![]),
        ("a/ü x", random(10)),
        ("a/b/repeated", repeated),
        ("a/b.txt", random(70_000)),
    ];
    for (name, content) in &files {
        fs::write(folder.join(name), content).unwrap();
    }
    let stored = network.put("folder", &["--chunk-size", "1MiB"]).await;
    assert_eq!(stored["files"], 4);
    let target = network.path("target").display().to_string();
    let read = network.run(&["file", "get", "folder", "--to", &target]).await;
    assert_eq!(read.code, Some(0), "{read:?}");
    for (name, content) in &files {
        assert_eq!(
            &fs::read(network.path("target").join(name)).unwrap(),
            content,
            "{name}"
        );
    }
    let missing = network.run(&["file", "get", "fold", "--to", &target]).await;
    assert_eq!(missing.code, Some(3), "{missing:?}");
    network.end().await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "scripts/test slow"]
async fn file_keeps_its_content_until_the_new_one_is_stored() {
    let network = StorageNetwork::start(3).await;
    let old = network.create("f", 100_000);
    network.put("f", &[]).await;
    network.create("f", 100_000);
    // Only three nodes exist, so the new content cannot be stored as demanded.
    let path = network.path("f").display().to_string();
    let failed = network
        .run(&["file", "put", &path, "--id", "f", "--durability", "4"])
        .await;
    assert_eq!(failed.code, Some(2), "{failed:?}");
    assert!(failed.stderr.contains("only 3 of 4 nodes"), "{failed:?}");
    assert_eq!(network.get("f").await, old);

    let new = network.create("f", 200_000);
    network.put("f", &[]).await;
    assert_eq!(network.get("f").await, new);
    let files = network.rest().get("/api/v1/files").await.body;
    assert_eq!(
        files["items"].as_array().unwrap().len(),
        1,
        "no temporary file is left: {files}"
    );
    network.end().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn chunk_api_serves_parts_and_refuses_wrong_content() {
    let network = StorageNetwork::start(1).await;
    let content = network.create("f", 1_000_000);
    network.put("f", &["--durability", "1"]).await;
    let id = blake3::hash(&content).to_string();
    let http = network.http();
    let url = |id: &str| format!("{}/chunks/{id}", network.stores[0].address());
    let head = http.head(url(&id)).send().await.unwrap();
    assert_eq!(
        (head.status().as_u16(), &head.headers()["content-length"]),
        (200, &"1000000".parse().unwrap())
    );
    for (range, expected) in [("bytes=0-9", &content[..10]), ("bytes=-5", &content[999_995..])] {
        let part = http.get(url(&id)).header("range", range).send().await.unwrap();
        assert_eq!(part.status(), 206);
        assert_eq!(part.bytes().await.unwrap(), expected, "{range}");
    }
    let outside = http
        .get(url(&id))
        .header("range", "bytes=1000000-")
        .send()
        .await
        .unwrap();
    assert_eq!(outside.status(), 416);

    let put = async |id: &str, body: &'static str| {
        http.put(url(id))
            .body(body)
            .send()
            .await
            .unwrap()
            .status()
            .as_u16()
    };
    let other = blake3::hash(b"other").to_string();
    assert_eq!(put(&other, "wrong").await, 400);
    assert_eq!(put("no-hash", "other").await, 400);
    assert_eq!(http.get(url(&other)).send().await.unwrap().status(), 404);
    assert_eq!(put(&other, "other").await, 201);
    let delete = async |id: &str| http.delete(url(id)).send().await.unwrap().status().as_u16();
    assert_eq!(delete(&id).await, 409, "a file needs it");
    assert_eq!((delete(&other).await, delete(&other).await), (200, 404));
    let metrics = http
        .get(format!("{}/metrics", network.stores[0].address()))
        .send()
        .await
        .unwrap();
    let metrics = metrics.text().await.unwrap();
    assert!(metrics.contains("\nstore_chunks 1\n"), "{metrics}");
    let health = http
        .get(format!("{}/health", network.stores[0].address()))
        .send()
        .await
        .unwrap();
    assert_eq!(
        health.json::<serde_json::Value>().await.unwrap()["status"],
        "healthy"
    );
    network.end().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn registered_file_without_content_is_reported() {
    let network = StorageNetwork::start(1).await;
    network.create("f", 10);
    let path = network.path("f").display().to_string();
    let added = network.run(&["file", "add", &path, "--id", "f"]).await;
    assert_eq!(added.code, Some(0), "{added:?}");
    let target = network.path("x").display().to_string();
    let failed = run_client(&network.rest(), &["file", "get", "f", "--to", &target]).await;
    assert_eq!(failed.code, Some(2), "{failed:?}");
    assert!(failed.stderr.contains("does not have the chunk"), "{failed:?}");
    assert!(!network.path("x").exists());
    // Storing it afterwards is the way out.
    network.put("f", &["--durability", "1"]).await;
    assert_eq!(network.get("f").await.len(), 10);
    let deleted = network
        .rest()
        .request("DELETE", "/api/v1/files/f", Some(&json!({})))
        .await;
    assert_eq!(deleted.status, 200);
    network.end().await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "scripts/test slow"]
async fn upload_ignores_earlier_assignments_to_nodes_out_of_service() {
    for change in [&["decommission"][..], &["maintenance", "--for", "30m"]] {
        let network = StorageNetwork::start(3).await;
        let (content, path) = (network.create("f", 1_000), network.path("f"));
        let added = network.run(&["file", "add", path.to_str().unwrap()]).await;
        assert_eq!(added.code, Some(0), "{added:?}");
        let changed = network
            .run(&[&["node"], change, &[network.stores[0].id()]].concat())
            .await;
        assert_eq!(changed.code, Some(0), "{changed:?}");
        network.put("f", &[]).await;
        assert_eq!(network.holders(&blake3::hash(&content).to_string()), [1, 2]);
        network.end().await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn copies_on_draining_nodes_do_not_count_for_a_commit() {
    let network = StorageNetwork::start(2).await;
    let hash = blake3::hash(&network.create("f", 5)).to_string();
    network.put("f", &[]).await;
    let post = async |path: &str, upload: serde_json::Value| {
        let request = network
            .http()
            .post(format!("{}/api/v1/{path}", network.rest().base()));
        let request = request
            .header("content-type", "application/json")
            .body(json!({"uploads": [upload]}).to_string());
        let text = request.send().await.unwrap().text().await.unwrap();
        serde_json::from_str::<serde_json::Value>(&text).unwrap()["results"][0].take()
    };
    let upload = json!({"file_id": "g", "file_name": "g", "file_size": 5, "file_hash": hash, "chunks": [{"hash": hash, "size": 5}]});
    let begun = post("uploads", upload.clone()).await;
    let draining = network.run(&["node", "drain", network.stores[0].id()]).await;
    assert_eq!(draining.code, Some(0), "{draining:?}");
    let commit = |copies: u32| json!({"file_id": "g", "upload_id": begun["upload_id"], "copies": copies});
    let refused = post("uploads/commit", commit(2)).await;
    assert_eq!(refused["refusal"]["error"], "too few copies", "{refused}");
    let again = post("uploads", upload).await;
    assert_eq!(
        again["chunks"][0]["stored"],
        json!([network.stores[1].id()]),
        "{again}"
    );
    assert_eq!(post("uploads/commit", commit(1)).await["outcome"], "new");
    let put = network
        .run(&["file", "put", network.path("f").to_str().unwrap()])
        .await;
    assert!(
        put.stderr.contains("draining and faulty ones do not count"),
        "{put:?}"
    );
    network.end().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn failed_download_reports_its_total_and_the_worst_failure() {
    let network = StorageNetwork::start(2).await;
    let (from, to) = (network.path("d"), network.path("copy"));
    std::fs::create_dir_all(from.join("empty")).unwrap();
    std::fs::create_dir(&to).unwrap();
    for file in [from.join("a"), from.join("b"), to.join("empty")] {
        std::fs::write(file, "content").unwrap();
    }
    let put = network.run(&["file", "put", from.to_str().unwrap()]).await;
    assert_eq!(put.code, Some(0), "{put:?}");
    let got = network
        .run(&["file", "get", "d", "--to", to.to_str().unwrap()])
        .await;
    assert!(got.stderr.contains("1 of 3 files were not written"), "{got:?}");
    assert!(to.join("a").exists() && to.join("b").exists());
    assert_eq!(got.code, Some(1));

    network.create("unsent", 10);
    network
        .run(&[
            "file",
            "add",
            network.path("unsent").to_str().unwrap(),
            "--id",
            "d/unsent",
        ])
        .await;
    let got = network
        .run(&["file", "get", "d", "--to", to.to_str().unwrap()])
        .await;
    assert!(got.stderr.contains("2 of 4 files were not written"), "{got:?}");
    assert_eq!(got.code, Some(2));
    network.end().await;
}
