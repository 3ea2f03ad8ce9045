//! Storage nodes that choose a new id at every start.

use std::fs;
use std::io::Read as _;
use std::time::Duration;

use flate2::read::GzDecoder;
use futures::future::join_all;
use serde_json::{Value, json};
use tempfile::TempDir;
use zephyrfs_tests::{TestNode, binary, run_to_end, until};

const NODES: usize = 6;

/// Registers the nodes with new ids at their usual addresses, and the file of each, as such nodes do at every start.
async fn start_nodes(coordinator: &TestNode, run: &str) -> Vec<String> {
    let rest = coordinator.rest();
    let ids: Vec<String> = (0..NODES).map(|number| format!("{run}-{number}")).collect();
    for (number, id) in ids.iter().enumerate() {
        let node = json!({
            "node_id": id, "addresses": [format!("10.0.0.{number}:7000")], "storage_capacity": 1_u64 << 40,
        });
        assert_eq!(rest.post("/api/v1/nodes/register", &node).await.status, 200);
        beat(coordinator, id).await;
    }
    for (number, id) in ids.iter().enumerate() {
        let file = json!({
            "file_id": format!("f{number}"), "file_name": "f", "file_size": 1_000, "file_hash": "h", "owner_node_id": id,
            "chunks": [{"chunk_id": format!("c{number}"), "hash": format!("h{number}"), "size": 1_000, "index": 0}],
        });
        let registered = rest.post("/api/v1/files/register", &file).await;
        assert_eq!(registered.status, 201, "{registered:?}");
        assert_eq!(
            registered.body["chunk_placements"][0]["target_nodes"][0],
            id.as_str(),
            "{registered:?}"
        );
    }
    ids
}

/// Sends a heartbeat, and reports the chunks of the tasks in the response as stored.
async fn beat(coordinator: &TestNode, id: &str) {
    let stats = json!({"stats": {
        "storage_used": 1_000, "storage_available": 1_u64 << 40, "chunks_stored": 1, "bandwidth_up": 0,
        "bandwidth_down": 0, "cpu_usage": 0.0, "memory_usage": 0.0, "uptime_seconds": 1,
    }});
    let rest = coordinator.rest();
    let path = format!("/api/v1/nodes/{id}/heartbeat");
    let response = rest.post(&path, &stats).await;
    for task in response.body["tasks"].as_array().into_iter().flatten() {
        let task: Value = serde_json::from_str(task.as_str().unwrap()).unwrap();
        let path = format!("/api/v1/chunks/{}/locations", task["chunk_id"].as_str().unwrap());
        rest.request("PUT", &path, Some(&json!({"operation": "add", "node_ids": [id]})))
            .await;
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "scripts/test slow"]
async fn files_stay_readable_and_repair_goes_on_after_all_nodes_restart_with_new_ids() {
    let settings = [
        "--set=coordinator.heartbeat_interval=200ms",
        "--set=coordinator.node_inactive_after=2s",
        "--set=coordinator.repair_delay=1s",
        "--set=coordinator.repair_delay_few=1s",
        "--set=coordinator.repair_delay_last=1s",
    ];
    // No node may become inactive before it has registered its file, so the short timers begin afterwards.
    let mut coordinator = TestNode::start_with(&[], &["--set=coordinator.node_inactive_after=1d"]).await;
    let old_ids = start_nodes(&coordinator, "first").await;
    let ids = start_nodes(&coordinator, "second").await;
    coordinator
        .replace_program(&binary("coordinator"), &settings)
        .await;

    let rest = coordinator.rest();
    let run_nodes = join_all(ids.iter().map(async |id| {
        loop {
            beat(&coordinator, id).await;
            tokio::time::sleep(Duration::from_millis(200)).await;
        }
    }));
    let checks = async {
        for id in &old_ids {
            until("the old id is inactive", async || {
                let node = rest.get(&format!("/api/v1/nodes/{id}")).await.body;
                (node["status"] == "inactive").then_some(())
            })
            .await;
        }
        for number in 0..NODES {
            until(
                "the chunk has three copies on the nodes with new ids",
                async || {
                    let found = rest.get(&format!("/api/v1/chunks/c{number}/explain")).await.body;
                    let stored = found["replicas"].as_array()?.iter().filter(|replica| {
                        replica["state"] == "stored" && ids.iter().any(|id| replica["node_id"] == **id)
                    });
                    (stored.count() >= 3).then_some(())
                },
            )
            .await;
        }
        // The old ids never return, so a stop because of them would last.
        until("repair is not stopped", async || {
            let repair = rest.get("/api/v1/repair").await;
            (repair.status == 200 && repair.body["brake"].is_null()).then_some(())
        })
        .await;
    };
    tokio::select! {
        _ = run_nodes => unreachable!("the nodes run for ever"),
        () = checks => {}
    }
}

async fn register(coordinator: &TestNode, id: &str, address: &str, capabilities: Value) {
    let node = json!({"node_id": id, "addresses": [address], "storage_capacity": 1 << 30, "capabilities": capabilities});
    assert_eq!(
        coordinator
            .rest()
            .post("/api/v1/nodes/register", &node)
            .await
            .status,
        200
    );
}

async fn unregister(coordinator: &TestNode, id: &str) {
    let path = format!("/api/v1/nodes/{id}/unregister");
    assert_eq!(coordinator.rest().post(&path, &json!({})).await.status, 200);
}

/// Returns the nodes that lookups name for a chunk.
async fn named(coordinator: &TestNode, chunk: &str) -> Value {
    let rest = coordinator.rest();
    // Repair may plan a copy between the two requests.
    until("both lookups name the same nodes", async || {
        let one = rest.get(&format!("/api/v1/chunks/{chunk}/locations")).await.body;
        let many = rest
            .post("/api/v1/chunk-locations", &json!({"chunk_ids": [chunk]}))
            .await
            .body;
        (one["node_ids"] == many["results"][0]["node_ids"]).then(|| one["node_ids"].clone())
    })
    .await
}

#[tokio::test(flavor = "multi_thread")]
async fn lookups_name_the_new_id_at_the_address_but_count_no_copy() {
    let coordinator = TestNode::start_with(&[], &["--set=coordinator.replication_factor=1"]).await;
    let with_own_id = || json!({"chunks-http": "1"});
    for (owner, capabilities) in [("old", json!({})), ("store", with_own_id())] {
        register(&coordinator, owner, &format!("{owner}:1"), capabilities).await;
        let file = json!({
            "file_id": owner, "file_name": "f", "file_size": 1, "file_hash": "h", "owner_node_id": owner,
            "chunks": [{"chunk_id": owner, "hash": "h", "size": 1}],
        });
        assert_eq!(
            coordinator
                .rest()
                .post("/api/v1/files/register", &file)
                .await
                .status,
            201
        );
    }
    // Repair must not assign the chunks to the new ids, which would name them too.
    coordinator.pause_repair().await;
    register(&coordinator, "neighbour", "old:1", json!({})).await;
    register(&coordinator, "old", "old:1", json!({})).await;
    unregister(&coordinator, "old").await;
    assert_eq!(
        named(&coordinator, "old").await,
        json!([]),
        "the neighbour ran at the same time"
    );

    for restart in ["second", "third"] {
        register(&coordinator, restart, "old:1", json!({})).await;
        assert_eq!(named(&coordinator, "old").await, json!([restart]));
        let health = coordinator.rest().get("/api/v1/chunks/old/explain").await.body;
        assert_eq!(health["replicas"].as_array().unwrap().len(), 1, "{health}");
        unregister(&coordinator, restart).await;
        assert_eq!(named(&coordinator, "old").await, json!([]));
    }

    unregister(&coordinator, "store").await;
    register(&coordinator, "new disk", "store:1", with_own_id()).await;
    assert_eq!(named(&coordinator, "store").await, json!([]));
}

#[tokio::test(flavor = "multi_thread")]
async fn files_of_a_bbolt_database_are_found_after_their_node_restarts() {
    let (directory, mut original) = (TempDir::new().unwrap(), Vec::new());
    let packed = include_bytes!("bbolt/killed.db.gz");
    GzDecoder::new(&packed[..]).read_to_end(&mut original).unwrap();
    let (old, data) = (directory.path().join("old.db"), directory.path().join("data"));
    let import = async || {
        let arguments = ["import", "--previous-server", old.to_str().unwrap()];
        run_to_end(
            "coordinator",
            &arguments,
            &[("DATA_PATH", data.to_str().unwrap())],
        )
        .await
    };
    // The operator has first tried to start on the file.
    fs::create_dir(&data).unwrap();
    fs::write(data.join("coordinator.db"), &original).unwrap();
    let mut settings = ["GRPC_PORT", "HTTP_PORT", "METRICS_PORT"]
        .map(|port| (port, "0"))
        .to_vec();
    settings.push(("DATA_PATH", data.to_str().unwrap()));
    let failed = run_to_end("coordinator", &[], &settings).await;
    assert!(
        failed.code == Some(1) && !failed.stderr.contains("panicked"),
        "{failed:?}"
    );
    for words in [
        "failed to open database",
        "coordinator.db",
        "bbolt",
        "move it out of the way",
    ] {
        assert!(failed.stderr.contains(words), "{words}: {failed:?}");
    }
    fs::rename(data.join("coordinator.db"), &old).unwrap();
    assert!(fs::read(&old).unwrap() == original);
    fs::write(&old, &original[..40_000]).unwrap();
    let refused = import().await;
    assert!(
        refused.code == Some(2) && refused.stderr.contains("is damaged"),
        "{refused:?}"
    );
    fs::write(&old, &original).unwrap();
    let imported = import().await;
    let note = "coordinator: left out chunks without a file: 1; their copies stay on the nodes\n";
    assert_eq!((imported.code, imported.stderr.as_str()), (Some(0), note));
    assert!(fs::read(&old).unwrap() == original);

    let coordinator = TestNode::start_at(&data).await;
    let rest = coordinator.rest();
    let file = &rest.get("/api/v1/files/file-0").await.body["file_info"];
    assert_eq!(file["file_name"], "été file-0");
    assert_eq!(file["chunks"].as_array().unwrap().len(), 300);
    assert_eq!(rest.get("/api/v1/files/file-100").await.status, 404);
    assert_eq!(
        named(&coordinator, "chunk-110-2").await,
        json!(["node-0", "node-1", "node-2"])
    );
    unregister(&coordinator, "node-0").await;
    register(&coordinator, "restarted", "node-0.invalid:4001", json!({})).await;
    assert_eq!(named(&coordinator, "chunk-110-2").await[0], "restarted");

    // No node has confirmed a copy.
    for verb in ["delete", "restore"] {
        let endpoint = [("COORDINATOR_ENDPOINT", rest.base())];
        let ended = run_to_end("coordinator", &["file", verb, "file-110"], &endpoint).await;
        assert_eq!(ended.code, Some(0), "{ended:?}");
    }
    assert_eq!(rest.get("/api/v1/files/file-110").await.status, 200);
    assert_eq!(named(&coordinator, "chunk-110-2").await[0], "restarted");
}

#[tokio::test(flavor = "multi_thread")]
async fn node_with_last_copies_under_an_earlier_id_is_not_released() {
    let coordinator = TestNode::start_with(&[], &["--set=coordinator.heartbeat_flush=50ms"]).await;
    let rest = coordinator.rest();
    for id in ["before", "b", "c", "d"] {
        register(&coordinator, id, &format!("{id}:1"), json!({})).await;
    }
    // Until the drain begins, repair could assign a chunk to the new id. That copy would then be the reported obstacle.
    coordinator.pause_repair().await;
    // The second chunk is confirmed on the new id and on another node, so the number that the node reports shows nothing.
    let add_file = async |id: &str, owner: &str| {
        let file = json!({
            "file_id": id, "file_name": "f", "file_size": 1, "file_hash": "h", "owner_node_id": owner,
            "chunks": [{"chunk_id": id, "hash": "h", "size": 1}],
        });
        assert_eq!(rest.post("/api/v1/files/register", &file).await.status, 201);
    };
    add_file("only", "before").await;
    unregister(&coordinator, "before").await;
    register(&coordinator, "after", "before:1", json!({})).await;
    add_file("other", "b").await;
    let update = async |operation| {
        let change = json!({"operation": operation, "node_ids": ["after"]});
        assert_eq!(
            rest.request("PUT", "/api/v1/chunks/other/locations", Some(&change))
                .await
                .status,
            200
        );
    };
    update("add").await;
    let stats = json!({"stats": {"chunks_stored": 1, "storage_available": 1 << 30}});
    rest.post("/api/v1/nodes/after/heartbeat", &stats).await;
    let check = rest.get("/api/v1/ok-to-stop?node_ids=after").await.body;
    assert!(
        check["ok"] == false && check["reasons"].to_string().contains("earlier id"),
        "{check}"
    );

    update("remove").await;
    assert_eq!(
        rest.post("/api/v1/nodes/after/drain", &json!({})).await.status,
        200
    );
    assert_eq!(rest.post("/api/v1/repair/resume", &json!({})).await.status, 200);
    until("the drain is blocked", async || {
        let drain = rest.get("/api/v1/nodes/after/drain").await.body.to_string();
        drain.contains("may have the chunks of before").then_some(())
    })
    .await;
    assert_eq!(named(&coordinator, "only").await[0], "after");
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "scripts/test slow"]
async fn chunk_that_a_node_reports_blocks_its_release_despite_tasks_and_restarts() {
    let settings = [
        "--set=coordinator.heartbeat_interval=200ms",
        "--set=coordinator.heartbeat_flush=50ms",
        "--set=coordinator.node_inactive_after=5s",
    ];
    let coordinator = TestNode::start_with(&[], &settings).await;
    let rest = coordinator.rest();
    let beat_all = async |ids: [&str; 2]| {
        for id in ids {
            let stats = json!({"stats": {"chunks_stored": 1, "storage_available": 1 << 30}});
            rest.post(&format!("/api/v1/nodes/{id}/heartbeat"), &stats).await;
        }
    };
    register(&coordinator, "other", "other:1", json!({})).await;
    let file = json!({
        "file_id": "f", "file_name": "f", "file_size": 1, "file_hash": "h", "owner_node_id": "other",
        "chunks": [{"chunk_id": "c", "hash": "h", "size": 1}],
    });
    assert_eq!(rest.post("/api/v1/files/register", &file).await.status, 201);
    let stored = json!({"operation": "add", "node_ids": ["other"]});
    rest.request("PUT", "/api/v1/chunks/c/locations", Some(&stored))
        .await;
    // It has a chunk that it stored under an id at another address.
    register(&coordinator, "moved", "moved:1", json!({})).await;
    until("repair has given it a task", async || {
        beat_all(["other", "moved"]).await;
        rest.get("/api/v1/tasks?node=moved").await.body["items"]
            .get(0)
            .map(drop)
    })
    .await;
    until("its report forbids the stop", async || {
        beat_all(["other", "moved"]).await;
        let check = rest.get("/api/v1/ok-to-stop?node_ids=moved").await.body;
        check["reasons"]
            .to_string()
            .contains("report more chunks")
            .then_some(())
    })
    .await;

    assert_eq!(
        rest.post("/api/v1/nodes/moved/drain", &json!({})).await.status,
        200
    );
    let drain = until("the old id is inactive", async || {
        // A new id each time, so that the last one has registered after the last heartbeat of the old one.
        let id = format!("{:x}", rand::random::<u64>());
        register(&coordinator, &id, "moved:1", json!({})).await;
        beat_all(["other", &id]).await;
        let drain = rest.get("/api/v1/nodes/moved/drain").await.body;
        (drain["status"] == "inactive").then_some(drain)
    })
    .await;
    assert!(drain.to_string().contains("reports 1 chunks"), "{drain}");
}

#[tokio::test(flavor = "multi_thread")]
async fn owner_that_reports_no_chunks_is_not_drained_but_another_target_is() {
    let coordinator = TestNode::start_with(&[], &["--set=coordinator.heartbeat_flush=50ms"]).await;
    let rest = coordinator.rest();
    for id in ["owner", "target", "third"] {
        register(&coordinator, id, &format!("{id}:1"), json!({})).await;
    }
    let file = json!({
        "file_id": "f", "file_name": "f", "file_size": 1, "file_hash": "h", "owner_node_id": "owner",
        "chunks": [{"chunk_id": "c", "hash": "h", "size": 1}],
    });
    assert_eq!(rest.post("/api/v1/files/register", &file).await.status, 201);
    for id in ["owner", "target"] {
        assert_eq!(
            rest.post(&format!("/api/v1/nodes/{id}/drain"), &json!({}))
                .await
                .status,
            200
        );
    }
    until("the target is drained", async || {
        for id in ["owner", "target"] {
            let stats = json!({"stats": {"storage_available": 1 << 30}});
            rest.post(&format!("/api/v1/nodes/{id}/heartbeat"), &stats).await;
        }
        (rest.get("/api/v1/nodes/target").await.body["drained"] == true).then_some(())
    })
    .await;
    let drain = rest.get("/api/v1/nodes/owner/drain").await.body;
    assert!(drain.to_string().contains("may have chunk c"), "{drain}");

    until(
        "the drained node has stored chunks of its own, and is needed again",
        async || {
            rest.post(
                "/api/v1/nodes/target/heartbeat",
                &json!({"stats": {"chunks_stored": 5}}),
            )
            .await;
            let drain = rest.get("/api/v1/nodes/target/drain").await.body;
            (drain["drained"] == false).then_some(())
        },
    )
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn drained_node_that_registers_a_file_is_needed_again_whatever_it_reports() {
    let coordinator = TestNode::start_with(&[], &["--set=coordinator.heartbeat_flush=50ms"]).await;
    let rest = coordinator.rest();
    for id in ["owner", "b", "c", "d"] {
        register(&coordinator, id, &format!("{id}:1"), json!({})).await;
    }
    assert_eq!(
        rest.post("/api/v1/nodes/owner/drain", &json!({})).await.status,
        200
    );
    let drain = async || {
        let stats = json!({"stats": {"storage_available": 1 << 30}});
        rest.post("/api/v1/nodes/owner/heartbeat", &stats).await;
        rest.get("/api/v1/nodes/owner/drain").await.body
    };
    until("the node is drained", async || {
        (drain().await["drained"] == true).then_some(())
    })
    .await;

    let file = json!({
        "file_id": "f", "file_name": "f", "file_size": 1, "file_hash": "h", "owner_node_id": "owner",
        "chunks": [{"chunk_id": "c", "hash": "h", "size": 1}],
    });
    let registered = rest.post("/api/v1/files/register", &file).await.body;
    let targets = registered["chunk_placements"][0]["target_nodes"]
        .as_array()
        .unwrap();
    assert!(
        targets.len() == 3 && !targets.contains(&json!("owner")),
        "{registered}"
    );
    assert_eq!(rest.get("/api/v1/nodes/owner").await.body["drained"], false);
    let status = drain().await;
    assert!(status.to_string().contains("may have chunk c"), "{status}");
    assert!(
        named(&coordinator, "c")
            .await
            .as_array()
            .unwrap()
            .contains(&json!("owner"))
    );
    assert_eq!(
        rest.get("/api/v1/ok-to-stop?node_ids=owner").await.body["ok"],
        false
    );

    // The same file again, and the same chunk in another file.
    for (owner, id, change, body) in [
        ("resting", "f", "maintenance", json!({"for": "10m"})),
        ("gone", "g", "unregister", json!({})),
    ] {
        register(&coordinator, owner, &format!("{owner}:1"), json!({})).await;
        let changed = rest.post(&format!("/api/v1/nodes/{owner}/{change}"), &body).await;
        assert_eq!(changed.status, 200, "{changed:?}");
        let mut file = file.clone();
        (file["file_id"], file["owner_node_id"]) = (id.into(), owner.into());
        assert_eq!(rest.post("/api/v1/files/register", &file).await.status, 201);
        let check = rest
            .get(&format!("/api/v1/ok-to-stop?node_ids={owner}"))
            .await
            .body;
        assert_eq!(check["ok"], false, "{check}");
    }
    register(&coordinator, "back", "gone:1", json!({})).await;
    let named = named(&coordinator, "c").await.to_string();
    assert!(named.contains("resting") && named.contains("back"), "{named}");
}

#[tokio::test(flavor = "multi_thread")]
async fn draining_owner_is_named_before_targets_that_would_have_confirmed_a_copy() {
    let coordinator = TestNode::start_with(&[], &[]).await;
    let rest = coordinator.rest();
    register(&coordinator, "owner", "owner:1", json!({})).await;
    for id in ["b", "c", "d"] {
        register(&coordinator, id, &format!("{id}:1"), json!({"chunks-http": "1"})).await;
    }
    let drained = rest.post("/api/v1/nodes/owner/drain", &json!({})).await;
    assert_eq!(drained.status, 200, "{drained:?}");
    let file = json!({
        "file_id": "f", "file_name": "f", "file_size": 1, "file_hash": "h", "owner_node_id": "owner",
        "chunks": [{"chunk_id": "c", "hash": "h", "size": 1}],
    });
    let registered = rest.post("/api/v1/files/register", &file).await;
    assert_eq!(registered.status, 201, "{registered:?}");
    let named = named(&coordinator, "c").await;
    assert!(named[0] == "owner" && named[3].is_string(), "{named}");
}
