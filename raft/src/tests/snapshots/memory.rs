//! Memory of the changes that wait for a commit.

use std::sync::Arc;

use futures::FutureExt as _;
use zephyrfs_core::Command;

use super::{SENDER, apply, fill, open};
use crate::disk::Memory;
use crate::tests::support::file;
use crate::workers::{Tasks, Workers};

/// Returns the MiB of unwritten changes at which applying waits for a stalled disk.
async fn unwritten_mib_at_backpressure(name_bytes: usize, chunks: u32) -> usize {
    let workers: Arc<dyn Workers> = Arc::new(Tasks::<openraft::TokioRuntime>::default());
    let store = open(&Memory::default(), SENDER, &workers);
    fill(&store, 0, 0).await;
    let mut number = 0;
    // The writer is a task of this thread, so it cannot run during the loop.
    while let Some(bounded) = store.bound_memory().now_or_never() {
        bounded.unwrap();
        number += 1;
        let mut proposal = file(&format!("f{number}"), chunks);
        if let Command::RegisterFile(registration) = &mut proposal.command {
            registration.name = "n".repeat(name_bytes);
        }
        apply(&store, proposal);
    }
    store.read().unflushed_bytes() >> 20
}

#[tokio::test]
#[ignore = "scripts/test slow"]
async fn long_names_wait_for_the_disk_earlier_than_ordinary_files() {
    assert_eq!(unwritten_mib_at_backpressure(3_900, 0).await, 16);
    assert_eq!(unwritten_mib_at_backpressure(100, 8).await, 32);
}
