//! Backups, cleanup and statistics.

use std::fs;
use std::path::Path;
use std::time::{Duration, Instant};

use reqwest::Method;
use serde_json::json;
use zephyrfs_coordinator::service::{RequestContext, ServiceError};
use zephyrfs_core::Dumper;

use crate::harness::requests::{file, keyed, plain};
use crate::harness::rest::send;
use crate::harness::{Backend, Replica, TIMEOUT};

#[tokio::test(flavor = "multi_thread")]
async fn backup_contains_all_rows_and_leaves_no_other_files() {
    let replica = Replica::start().await;
    replica.register_nodes(&["a", "b"]).await;
    replica
        .service
        .uploads
        .register_file(file("f", &["x", "y"]), keyed("k"))
        .await
        .unwrap();
    let backup = replica.service.backups.backup(plain()).await.unwrap();
    let mut expected = Dumper::default();
    let index = replica
        .engine
        .dump(&mut |rows| {
            expected.add_all(&rows);
            true
        })
        .await
        .unwrap();
    assert_eq!(backup.index, index);
    assert_eq!(
        (backup.value.rows, backup.value.digest),
        (expected.rows(), expected.digest())
    );
    assert_eq!(
        fs::metadata(&backup.value.path).unwrap().len(),
        backup.value.bytes
    );
    let directory = replica.directory.path().join("backups");
    assert!(Path::new(&backup.value.path).starts_with(&directory));
    // The dump and its description.
    assert_eq!(fs::read_dir(&directory).unwrap().count(), 2);
    // The clock does not advance, but the second backup must get another name.
    let another = replica.service.backups.backup(plain()).await.unwrap();
    assert_ne!(another.value.path, backup.value.path);
    assert_eq!(another.value.digest, backup.value.digest);
    assert_eq!(fs::read_dir(&directory).unwrap().count(), 4);
}

#[tokio::test(flavor = "multi_thread")]
async fn backup_is_abandoned_when_its_deadline_passes() {
    let replica = Replica::start().await;
    let late = RequestContext {
        deadline: Some(Instant::now()),
        ..plain()
    };
    let error = replica.service.backups.backup(late).await.unwrap_err();
    assert!(
        matches!(error, ServiceError::DeadlineExceeded { .. }),
        "{error:?}"
    );
    // The next backup can start only after the abandoned one was removed.
    let next = tokio::time::timeout(TIMEOUT, replica.service.backups.backup(plain())).await;
    next.expect("the abandoned backup did not end").unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn backup_waits_for_one_that_is_being_written() {
    let replica = Replica::start().await;
    let backups = &replica.service.backups;
    let (first, second) = tokio::join!(backups.backup(plain()), backups.backup(plain()));
    assert_ne!(first.unwrap().value.path, second.unwrap().value.path);
}

#[tokio::test(flavor = "multi_thread")]
async fn cleanup_removes_only_expired_requests() {
    let replica = Replica::start().await;
    let service = &replica.service;
    replica.register_nodes(&["a"]).await;
    service
        .uploads
        .register_file(file("f", &["x"]), keyed("old"))
        .await
        .unwrap();
    replica.advance_clock(Duration::from_secs(25 * 60 * 60));
    service
        .uploads
        .register_file(file("g", &["y"]), keyed("new"))
        .await
        .unwrap();
    let reclaimed = service.cluster.cleanup(plain()).await.unwrap();
    assert_eq!(reclaimed.value.requests, 1);
    assert_eq!(reclaimed.index, replica.engine.totals().index);
    let again = service.cluster.cleanup(plain()).await.unwrap().value;
    assert_eq!(again.requests, 0);
    let remembered = replica.engine.request_expiries(None, 10).await.unwrap();
    assert_eq!(remembered.items.len(), 1);
    assert_eq!(remembered.items[0].0, "new");
}

#[tokio::test(flavor = "multi_thread")]
async fn cleanup_finishes_release_of_a_large_file() {
    let replica = Replica::start_without_undelete().await;
    let service = &replica.service;
    replica.register_nodes(&["a"]).await;
    let names: Vec<String> = (0..2_500).map(|n| format!("c{n}")).collect();
    let names: Vec<&str> = names.iter().map(String::as_str).collect();
    service
        .uploads
        .register_file(file("f", &names), plain())
        .await
        .unwrap();
    service
        .catalogue
        .delete_file("f".to_owned(), plain())
        .await
        .unwrap();
    assert_eq!(replica.engine.totals().value.chunks, 1_500);
    let reclaimed = service.cluster.cleanup(plain()).await.unwrap().value;
    assert_eq!(reclaimed.releases, 1);
    let totals = replica.engine.totals().value;
    assert_eq!((totals.chunks, totals.unreferenced_chunks), (0, 2_500));
}

#[tokio::test(flavor = "multi_thread")]
async fn database_stats_count_nodes_files_and_chunks() {
    let replica = Replica::start().await;
    replica.register_nodes(&["a", "b"]).await;
    replica.add_file(file("f", &["x"])).await;
    let stats = replica
        .service
        .cluster
        .database_stats(plain())
        .await
        .unwrap()
        .value;
    assert_eq!(
        (stats.totals.nodes(), stats.totals.files, stats.totals.chunks),
        (2, 1, 1)
    );
    assert!(!stats.storage.rows.is_empty());
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "scripts/test slow"]
async fn large_responses_expire_a_few_at_a_time() {
    let replica = Replica::start().await;
    let nodes = ["a", "b", "c"].map(|name| name.repeat(200));
    replica
        .register_nodes(&nodes.each_ref().map(String::as_str))
        .await;
    let chunks: Vec<String> = (0..1_000).map(|number| format!("c{number}")).collect();
    let chunks: Vec<&str> = chunks.iter().map(String::as_str).collect();
    for key in 0..20 {
        replica
            .service
            .uploads
            .register_file(file("f", &chunks), keyed(&key.to_string()))
            .await
            .unwrap();
    }
    let page = replica.engine.request_expiries(None, 1_000).await.unwrap();
    assert!(page.items.len() < 20 && page.next.is_some(), "{page:?}");
    replica.advance_clock(Duration::from_secs(25 * 60 * 60));
    assert_eq!(replica.service.cluster.forget_expired().await.unwrap(), 20);
}

#[tokio::test(flavor = "multi_thread")]
async fn admin_routes_return_stats_back_up_and_clean_up() {
    let replica = Replica::start_with(|settings| settings.backend = Backend::Disk).await;
    replica.register_node("n1").await;
    replica.register_file("f1", &["c1", "c2"]).await;
    let stats = replica.get("/api/v1/admin/database/stats").await;
    assert_eq!(stats.status, 200);
    assert_eq!(
        (&stats.body["files"], &stats.body["nodes"]["active"]),
        (&json!(1), &json!(1))
    );
    assert!(stats.body["size_bytes"].as_u64().unwrap() > 0);
    assert!(!stats.body["rows"].as_object().unwrap().is_empty());
    let backup = replica.post_nothing("/api/v1/admin/database/backup").await;
    assert_eq!(backup.status, 200);
    let path = Path::new(backup.body["path"].as_str().unwrap());
    assert!(path.starts_with(replica.directory.path()));
    assert_eq!(
        path.metadata().unwrap().len(),
        backup.body["size_bytes"].as_u64().unwrap()
    );
    let cleanup = replica.post_nothing("/api/v1/admin/database/cleanup").await;
    assert_eq!(cleanup.status, 200);
    assert_eq!(cleanup.body["success"], true);
    replica.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn large_backup_contains_all_rows() {
    let replica = Replica::start_with(|settings| settings.backend = Backend::Disk).await;
    replica.register_node("n1").await;
    let chunks: Vec<String> = (0..5_000).map(|number| format!("c{number}")).collect();
    let chunks: Vec<&str> = chunks.iter().map(String::as_str).collect();
    assert_eq!(replica.register_file("f1", &chunks).await.status, 201);
    let backup = replica.post_nothing("/api/v1/admin/database/backup").await;
    assert_eq!(backup.status, 200);
    assert!(backup.body["rows"].as_u64().unwrap() > 5_000, "{backup:?}");
    replica.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn backup_may_take_longer_than_other_requests() {
    let replica = Replica::start_with(|settings| settings.rest.request_timeout = Duration::ZERO).await;
    let path = "/api/v1/admin/database/backup";
    assert_eq!(replica.post_nothing(path).await.status, 504);
    // The first one may still be stopping.
    let deadline = Instant::now() + TIMEOUT;
    loop {
        let request = replica
            .request(Method::POST, path)
            .header("Request-Timeout", "30s");
        let backup = send(request).await;
        if backup.status == 200 {
            break;
        }
        assert!(Instant::now() < deadline, "{backup:?}");
        tokio::task::yield_now().await;
    }
    replica.stop().await;
}
