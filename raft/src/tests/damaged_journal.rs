//! A replica with a damaged log does not start, because it may have forgotten votes.

use std::path::Path;

use tempfile::TempDir;
use zephyrfs_core::engine::Engine;

use super::support::{TIMEOUT, content, disk, node, release, start, try_start, write_files};

const SEGMENT: &str = "coordinator.journal/0000000001.segment";

/// Checks that a replica refuses to start after its log was damaged, and that the error names the file.
async fn assert_refused(directory: &Path, file: &str) {
    let refused = try_start(disk(directory)).await.err().unwrap().to_string();
    assert!(refused.contains("the Raft log is damaged"), "{refused}");
    assert!(refused.contains(file), "{refused}");
    assert!(
        refused.contains("move the whole data directory away"),
        "{refused}"
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn replica_with_damaged_log_does_not_start() {
    let directory = TempDir::new().unwrap();
    let engine = start(disk(directory.path())).await;
    for number in 0..20 {
        let node = node(&format!("n{number}"));
        engine.execute(node, TIMEOUT).await.unwrap();
    }
    engine.stop().await.unwrap();
    release(engine, directory.path()).await;
    let intact = content(directory.path());

    let mut damaged = intact.clone();
    damaged.get_mut(Path::new(SEGMENT)).unwrap()[1_000] ^= 1;
    write_files(directory.path(), &damaged);
    assert_refused(directory.path(), SEGMENT).await;

    write_files(directory.path(), &intact);
    for missing in [SEGMENT, "coordinator.journal/journal.state"] {
        std::fs::remove_file(directory.path().join(missing)).unwrap();
        assert_refused(directory.path(), missing).await;
        write_files(directory.path(), &intact);
    }

    let engine = start(disk(directory.path())).await;
    assert_eq!(engine.totals().value.nodes(), 20);
    engine.stop().await.unwrap();
}
