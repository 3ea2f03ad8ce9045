//! Backups, cleanup and statistics.

use std::fs;
use std::path::Path;
use std::time::{Duration, Instant};

use zephyrfs_coordinator::service::{RequestContext, ServiceError};
use zephyrfs_core::Dumper;
use zephyrfs_core::engine::Engine as _;

use crate::support::{Replica, file, keyed};

fn plain() -> RequestContext {
    RequestContext::default()
}

#[tokio::test(flavor = "multi_thread")]
async fn backup_contains_all_rows_and_leaves_no_other_files() {
    let replica = Replica::start().await;
    replica.register_nodes(&["a", "b"]).await;
    replica
        .service
        .register_file(file("f", &["x", "y"]), keyed("k"))
        .await
        .unwrap();
    let backup = replica.service.backup(plain()).await.unwrap();
    let mut expected = Dumper::default();
    let index = replica
        .engine
        .dump(&mut |row| {
            expected.add(&row).unwrap();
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
    let another = replica.service.backup(plain()).await.unwrap();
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
    let error = replica.service.backup(late).await.unwrap_err();
    assert!(
        matches!(error, ServiceError::DeadlineExceeded { .. }),
        "{error:?}"
    );
    // The next backup can start only after the abandoned one was removed.
    let deadline = Instant::now() + Duration::from_secs(10);
    while let Err(error) = replica.service.backup(plain()).await {
        assert!(matches!(error, ServiceError::Overloaded { .. }), "{error:?}");
        assert!(Instant::now() < deadline, "the abandoned backup did not end");
        tokio::task::yield_now().await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn cleanup_removes_only_expired_requests() {
    let replica = Replica::start().await;
    let service = &replica.service;
    replica.register_nodes(&["a"]).await;
    service
        .register_file(file("f", &["x"]), keyed("old"))
        .await
        .unwrap();
    replica.advance_clock(Duration::from_secs(25 * 60 * 60));
    service
        .register_file(file("g", &["y"]), keyed("new"))
        .await
        .unwrap();
    let reclaimed = service.cleanup(plain()).await.unwrap();
    assert_eq!(reclaimed.value.requests, 1);
    assert_eq!(reclaimed.index, replica.engine.totals().index);
    let again = service.cleanup(plain()).await.unwrap().value;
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
    service.register_file(file("f", &names), plain()).await.unwrap();
    service.delete_file("f".to_owned(), plain()).await.unwrap();
    assert_eq!(replica.engine.totals().value.chunks, 1_500);
    let reclaimed = service.cleanup(plain()).await.unwrap().value;
    assert_eq!(reclaimed.releases, 1);
    let totals = replica.engine.totals().value;
    assert_eq!((totals.chunks, totals.unreferenced_chunks), (0, 2_500));
}

#[tokio::test(flavor = "multi_thread")]
async fn database_stats_count_nodes_files_and_chunks() {
    let replica = Replica::start().await;
    replica.register_nodes(&["a", "b"]).await;
    replica
        .service
        .register_file(file("f", &["x"]), plain())
        .await
        .unwrap();
    let stats = replica.service.database_stats(plain()).await.unwrap().value;
    assert_eq!(
        (stats.totals.nodes(), stats.totals.files, stats.totals.chunks),
        (2, 1, 1)
    );
    assert!(!stats.storage.rows.is_empty());
}

#[tokio::test(flavor = "multi_thread")]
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
            .register_file(file("f", &chunks), keyed(&key.to_string()))
            .await
            .unwrap();
    }
    let page = replica.engine.request_expiries(None, 1_000).await.unwrap();
    assert!(page.items.len() < 20 && page.next.is_some(), "{page:?}");
    replica.advance_clock(Duration::from_secs(25 * 60 * 60));
    assert_eq!(replica.service.forget_expired().await.unwrap(), 20);
}
