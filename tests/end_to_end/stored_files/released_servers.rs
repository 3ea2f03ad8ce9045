//! Networks during an upgrade, in which released and current coordinators, nodes, gateways and clients work together.

use std::fs;
use std::path::PathBuf;

use serde_json::{Value, json};
use tempfile::TempDir;
use tokio::process::Command;
use zephyrfs_tests::{TestGateway, TestNode, TestStore, binary, run_to_end};

use super::{StorageNetwork, random};
use crate::released::current_release;

/// Repair begins at once, but no node becomes inactive while it restarts.
const SETTINGS: &str = "coordinator:
  {heartbeat_interval: 300ms, heartbeat_flush: 100ms, repair_delay: 0s, repair_delay_few: 0s, repair_delay_last: 0s}
";

/// The smallest part that S3 allows before the last one.
const PART_SIZE: usize = 5 << 20;

/// The programs of one version.
struct Programs {
    coordinator: PathBuf,
    store: PathBuf,
    gateway: PathBuf,
}

impl Programs {
    fn found_by(find: impl Fn(&str) -> PathBuf) -> Self {
        Self {
            coordinator: find("coordinator"),
            store: find("store"),
            gateway: find("gateway"),
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "scripts/test upgrade"]
async fn released_nodes_and_gateways_work_with_the_current_coordinator() {
    let release = current_release();
    let released = Programs::found_by(|name| release.binary(name));
    assert_versions_work_together(&Programs::found_by(binary), &released).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "scripts/test upgrade"]
async fn current_nodes_and_gateways_work_with_a_released_coordinator() {
    let release = current_release();
    let released = Programs::found_by(|name| release.binary(name));
    assert_versions_work_together(&released, &Programs::found_by(binary)).await;
}

/// Runs the coordinator of `main`, and all other programs in both versions.
async fn assert_versions_work_together(main: &Programs, other: &Programs) {
    let mut network = start_coordinator(main).await;
    network.create_key("gateway-key").await;
    network.create_key("encryption-key").await;

    // Two nodes of one version copy a chunk from a node of the other.
    add_store(&mut network, other).await;
    let content = network.create("first", 100_000);
    network.put("first", &["--durability", "1"]).await;
    add_store(&mut network, main).await;
    add_store(&mut network, main).await;
    network.until_whole("first", |_| true).await;

    assert_gateways_share_files(&network, main, other).await;

    // The other version takes over the disk, and serves the only remaining copy.
    for store in &mut network.stores {
        assert_eq!(store.stop().await, Some(0));
    }
    let store = &mut network.stores[0];
    let id = store.id().to_owned();
    store.set_program(&main.store);
    store.start_again().await;
    assert_eq!(store.id(), id);
    assert!(network.get("first").await == content);
    network.end().await;
}

async fn start_coordinator(programs: &Programs) -> StorageNetwork {
    let settings = TempDir::new().unwrap();
    let config = settings.path().join("config.yaml");
    fs::write(&config, SETTINGS).unwrap();
    let environment = [("CONFIG_PATH", config.to_str().unwrap())];
    StorageNetwork {
        coordinator: TestNode::start_program(&programs.coordinator, &environment).await,
        stores: Vec::new(),
        local: TempDir::new().unwrap(),
        settings,
    }
}

async fn add_store(network: &mut StorageNetwork, programs: &Programs) {
    let zone = format!("z{}", network.stores.len());
    let store = TestStore::start_program(&programs.store, &network.urls(), &["--zone", &zone]).await;
    network.stores.push(store);
}

/// The gateway and the client of `writer` store files, and those of `reader` read them, both plain and encrypted.
async fn assert_gateways_share_files(network: &StorageNetwork, writer: &Programs, reader: &Programs) {
    let gateway_key = format!("--gateway-key={}", network.path("gateway-key").display());
    let encryption_key = format!("--encryption-key={}", network.path("encryption-key").display());
    for (bucket, keys) in [("plain", vec![]), ("encrypted", vec![encryption_key.as_str()])] {
        let arguments = [keys.as_slice(), &[&gateway_key]].concat();
        let rest = network.rest();
        let writing = TestGateway::start(&writer.gateway, rest.base(), &arguments).await;
        let reading = TestGateway::start(&reader.gateway, rest.base(), &arguments).await;
        s3(&writing, bucket, &["-X", "PUT"]).await;

        let id = format!("{bucket}/http");
        let content = assert_http_upload_is_shared(network, &id, &writing, &reading).await;
        let copy = network.path(&format!("{bucket}.copy"));
        run_client(
            network,
            reader,
            &["file", "get", &id, "--to", copy.to_str().unwrap()],
            &keys,
        )
        .await;
        assert!(fs::read(&copy).unwrap() == content);

        let id = format!("{bucket}/client");
        run_client(
            network,
            writer,
            &["file", "put", copy.to_str().unwrap(), "--id", &id],
            &keys,
        )
        .await;
        assert!(s3(&reading, &id, &[]).await == content);

        assert_multipart_upload_is_shared(network, &format!("{bucket}/parts"), &writing, &reading).await;
        for mut gateway in [writing, reading] {
            assert_eq!(gateway.stop().await, Some(0));
            assert_eq!(gateway.errors(), [""; 0]);
        }
    }
}

/// Stores a file at one gateway, and reads it, its attributes, a range and a link at the other. Returns its content.
async fn assert_http_upload_is_shared(
    network: &StorageNetwork,
    id: &str,
    writing: &TestGateway,
    reading: &TestGateway,
) -> Vec<u8> {
    let http = network.http();
    let content = random(PART_SIZE + 1);
    let put = http
        .put(format!("{}/files/{id}", writing.http()))
        .header("Content-Type", "image/png")
        .body(content.clone());
    let stored = put.send().await.unwrap();
    assert_eq!(stored.status(), 201, "{stored:?}");

    let read = http
        .get(format!("{}/files/{id}", reading.http()))
        .send()
        .await
        .unwrap();
    assert_eq!(read.status(), 200, "{read:?}");
    assert_eq!(read.headers()["ETag"], stored.headers()["ETag"]);
    assert_eq!(read.headers()["Content-Type"], "image/png");
    assert!(read.bytes().await.unwrap() == content);

    let create_link = http
        .post(format!("{}/api/links", writing.http()))
        .json(&json!({"id": id}));
    let link: Value = create_link.send().await.unwrap().json().await.unwrap();
    let path = link["path"].as_str().unwrap();
    let url = format!("{}{path}", reading.http());
    let get_range = http.get(url).header("Range", "bytes=1000000-4999999");
    let range = get_range.send().await.unwrap();
    assert_eq!(range.status(), 206, "{range:?}");
    assert!(range.bytes().await.unwrap() == content[1_000_000..5_000_000]);
    content
}

/// Begins an upload at one gateway, sends a part to each, and completes it at the other.
async fn assert_multipart_upload_is_shared(
    network: &StorageNetwork,
    id: &str,
    first: &TestGateway,
    second: &TestGateway,
) {
    let begun = s3(first, &format!("{id}?uploads="), &["-X", "POST"]).await;
    let begun = String::from_utf8(begun).unwrap();
    let (_, rest) = begun.split_once("<UploadId>").unwrap();
    let (upload, _) = rest.split_once('<').unwrap();

    let mut content = Vec::new();
    let mut parts = String::new();
    for (number, gateway, size) in [(1, first, PART_SIZE), (2, second, 1_000)] {
        content.extend(network.create("part", size));
        let file = network.path("part");
        let target = format!("{id}?partNumber={number}&uploadId={upload}");
        let etag = s3(
            gateway,
            &target,
            &["-T", file.to_str().unwrap(), "-w", "%header{etag}"],
        )
        .await;
        let etag = String::from_utf8(etag).unwrap();
        parts += &format!("<Part><PartNumber>{number}</PartNumber><ETag>{etag}</ETag></Part>");
    }
    let list = format!("<CompleteMultipartUpload>{parts}</CompleteMultipartUpload>");
    s3(
        second,
        &format!("{id}?uploadId={upload}"),
        &["--data-binary", &list],
    )
    .await;
    assert!(s3(first, id, &[]).await == content);
}

/// Sends a signed S3 request that must succeed, and returns curl's output.
async fn s3(gateway: &TestGateway, target: &str, arguments: &[&str]) -> Vec<u8> {
    let mut curl = Command::new("curl");
    curl.args([
        "--disable",
        "--silent",
        "--show-error",
        "--fail-with-body",
        "--noproxy",
        "*",
        "--max-time",
        "60",
    ])
    .args([
        "--aws-sigv4",
        "aws:amz:us-east-1:s3",
        "--user",
        "zephyrfs:zephyrfs",
    ])
    .args(["-H", "x-amz-content-sha256: UNSIGNED-PAYLOAD"])
    .args(arguments)
    .arg(format!("{}/{target}", gateway.s3()));
    let ended = curl.output().await.unwrap();
    assert!(
        ended.status.success(),
        "{target}: {}{}",
        String::from_utf8_lossy(&ended.stderr),
        String::from_utf8_lossy(&ended.stdout)
    );
    ended.stdout
}

/// Runs a command that must succeed.
async fn run_client(network: &StorageNetwork, programs: &Programs, command: &[&str], keys: &[&str]) {
    let rest = network.rest();
    let environment = [
        ("COORDINATOR_ENDPOINT", rest.base()),
        ("HOME", network.settings.path().to_str().unwrap()),
    ];
    let program = programs.coordinator.to_str().unwrap();
    let ended = run_to_end(program, &[command, keys].concat(), &environment).await;
    assert_eq!(ended.code, Some(0), "{ended:?}");
}
