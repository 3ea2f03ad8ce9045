//! Log entries of a killed release get the results that its clients got.
//!
//! `unapplied.tar` is a data directory whose state lacks the entries of a whole history, which ends with deletions and reports.
//! `unapplied.dump` has the rows that the release itself makes of it. `zephyrfs_core::Context` says why this matters.

use std::path::{Path, PathBuf};

use serde_json::json;
use tempfile::{NamedTempFile, TempDir};
use zephyrfs_core::encoding::Version;
use zephyrfs_proto::coordinator::{HeldChunk, InventoryPage, ReportChunksRequest};
use zephyrfs_tests::{TestNode, run_to_end, until};

use super::record::{IMPATIENT, compress, pack, register, send, send_heartbeats, upload};
use super::release::{Rows, start};
use super::upgrade::upgrade_backup;
use super::{RELEASED_VERSIONS, recorded_releases};

const NODES: [&str; 5] = ["n1", "n2", "n3", "n4", "n5"];

/// Files of the state.
const STATE: [&str; 2] = ["coordinator.db", "coordinator.checksums"];

async fn rows_of(dump: &Path) -> Rows {
    let data = TempDir::new().unwrap();
    Rows::imported(dump, ("DATA_PATH", data.path().to_str().unwrap())).await
}

#[tokio::test(flavor = "multi_thread")]
async fn logs_of_killed_releases_are_replayed_by_their_own_rules() {
    for (version, release) in RELEASED_VERSIONS.into_iter().zip(recorded_releases()) {
        let expected = rows_of(release.read("unapplied.dump").path()).await;
        let root = release.unpack("unapplied.tar");
        let data = root.path().join("data");
        let location = ("DATA_PATH", data.to_str().unwrap());
        assert_eq!(Rows::exported(location).await, expected, "export of {release}");

        let dump = root.path().join("state.dump");
        let arguments = ["export", "--without-log", dump.to_str().unwrap()];
        let state = run_to_end("coordinator", &arguments, &[location]).await;
        assert_eq!(state.code, Some(0), "{state:?}");
        assert_ne!(
            Rows::printed(&state.stdout),
            expected,
            "{release} needs no replay"
        );

        let mut node = start(&data).await;
        for (file, status) in [("kept", 200), ("replaced", 200), ("first", 404), ("last", 404)] {
            let read = node.rest().get(&format!("/api/v1/files/{file}")).await;
            assert_eq!(read.status, status, "{file} of {release}");
        }
        assert_eq!(node.stop().await, Some(0));
        // The server has written this backup after its replay, and before any other change.
        if version < Version::OLDEST_SERVED.0 {
            let backup = upgrade_backup(&data).await.unwrap();
            assert_eq!(rows_of(&backup).await, expected, "start of {release}");
        }
    }
}

fn chunks(file: &str) -> Vec<String> {
    let own = (0..3).map(|number| format!("{file}-{number}"));
    own.chain(["shared".to_owned()]).collect()
}

fn held(chunk: &str, hash: &str) -> HeldChunk {
    HeldChunk {
        chunk_id: chunk.to_owned(),
        hash: hash.to_owned(),
        size: 1_000,
        ..HeldChunk::default()
    }
}

/// Registers nodes of the previous server's kind, and nodes that describe themselves as `store` does.
async fn register_nodes(node: &TestNode) {
    for (number, id) in (1..).zip(NODES) {
        let mut capabilities = json!({"zone": id});
        if number <= 3 {
            capabilities["chunks-http"] = json!("1");
            capabilities["verifies"] = json!("1");
        }
        let body = json!({"node_id": id, "addresses": [format!("{id}.invalid:7000")], "storage_capacity": 1_u64 << 40,
            "capabilities": capabilities});
        send(&node.rest(), "POST", "/nodes/register", body).await;
    }
}

async fn write_history(node: &TestNode) {
    let rest = &node.rest();
    register_nodes(node).await;
    for file in ["kept", "replaced", "first", "last"] {
        upload(rest, file, &chunks(file)).await;
    }
    register(rest, "never-stored", &chunks("never-stored")).await;
    upload(rest, "replaced", &chunks("replacement")).await;
    send(rest, "POST", "/nodes/n5/drain", json!({"force": true})).await;
    send(rest, "DELETE", "/files/first", json!({})).await;
    until("repair has created tasks", async || {
        send_heartbeats(rest, &NODES).await;
        rest.get("/api/v1/tasks").await.body["items"].get(0).map(drop)
    })
    .await;

    send(rest, "DELETE", "/files/never-stored", json!({})).await;
    send(rest, "DELETE", "/files/last", json!({})).await;
    let removal = json!({"node_ids": ["n4"], "operation": "remove"});
    send(rest, "PUT", "/chunks/kept-0/locations", removal).await;
    // Each of these nodes has lost most of its copies, and has one with other content and an unknown one.
    for id in ["n1", "n2"] {
        let page = InventoryPage {
            node_id: id.to_owned(),
            chunks: vec![
                held("kept-0", "kept"),
                held("kept-1", "other"),
                held("unknown", "h"),
            ],
        };
        let mut grpc = node.grpc().await;
        grpc.report_inventory(futures::stream::iter([page]))
            .await
            .unwrap();
    }
    let report = ReportChunksRequest {
        node_id: "n3".to_owned(),
        chunks: vec![held("kept-2", "KEPT"), held("last-0", "last")],
        removed: vec!["first-0".to_owned(), "kept-1".to_owned()],
        ..ReportChunksRequest::default()
    };
    // The first release lacks this call.
    if let Err(status) = node.grpc().await.report_chunks(report).await {
        assert_eq!(status.code(), tonic::Code::Unimplemented, "{status:?}");
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "manual: adds the log of the coordinator RECORD_PROGRAM to the directory RECORD_RELEASE"]
async fn record_unapplied_log() {
    let target = PathBuf::from(std::env::var_os("RECORD_RELEASE").unwrap());
    let program = std::env::var("RECORD_PROGRAM").unwrap();
    let settings = NamedTempFile::with_suffix(".yaml").unwrap();
    std::fs::write(settings.path(), IMPATIENT).unwrap();
    let environment = [("CONFIG_PATH", settings.path().to_str().unwrap())];
    let mut node = TestNode::start_program(Path::new(&program), &environment).await;
    assert_eq!(node.stop().await, Some(0));

    // A release writes its state once a second. Putting this one back is the same as if it had been slower.
    let state = STATE.map(|name| (node.data().join(name), std::fs::read(node.data().join(name)).ok()));
    node.start_again().await;
    write_history(&node).await;
    node.kill().await;
    for (path, content) in state {
        if let Some(content) = content {
            std::fs::write(path, content).unwrap();
        }
    }
    pack(node.data(), &target.join("unapplied.tar.gz"));

    let dump = target.join("unapplied.dump");
    let location = ("DATA_PATH", node.data().to_str().unwrap());
    let exported = run_to_end(&program, &["export", dump.to_str().unwrap()], &[location]).await;
    assert_eq!(exported.code, Some(0), "{exported:?}");
    compress(&dump);
}
