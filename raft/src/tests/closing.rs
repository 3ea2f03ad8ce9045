//! Tasks that still use the state or the log after it was closed.

use std::sync::Arc;

use futures::StreamExt;
use openraft::entry::EntryPayload;
use openraft::storage::{IOFlushed, RaftLogStorage as _, RaftStateMachine};
use openraft::type_config::alias::EntryOf;
use openraft::{LogId, RaftLogReader as _, TokioRuntime};
use zephyrfs_core::Envelope;
use zephyrfs_core::encoding::Version;
use zephyrfs_core::units::Timestamp;

use super::support::{disk, file, node};
use crate::disk::Memory;
use crate::log::LogStore;
use crate::machine::{Machine, NoLog, open_state};
use crate::meter::Meter;
use crate::types::{LeaderTerm, LogCommand, LogData, RaftTypes};
use crate::workers::{Threads, Workers};

type Entry = EntryOf<RaftTypes<TokioRuntime>>;

fn entry(index: u64, proposal: zephyrfs_core::Proposal) -> Entry {
    let envelope = Envelope {
        proposed_at: Timestamp::from_millis(1_000),
        proposal,
    };
    Entry {
        log_id: LogId {
            leader_id: LeaderTerm::new(1),
            index,
        },
        payload: EntryPayload::Normal(LogData::Command(LogCommand::new(envelope).unwrap())),
    }
}

#[tokio::test]
async fn entries_after_close_wait_for_the_next_start() {
    let workers: Arc<dyn Workers> = Arc::new(Threads);
    let store = open_state(
        &Memory::default(),
        1 << 20,
        &workers,
        Arc::new(NoLog),
        Meter::off::<TokioRuntime>(),
    )
    .unwrap();
    let mut machine = Machine::<TokioRuntime>::new(Arc::clone(&store), Arc::default(), 1, Version::NEWEST);
    let apply = |entries: Vec<Entry>| futures::stream::iter(entries).map(|entry| Ok((entry, None)));
    let nodes = ["n1", "n2", "n3"].into_iter().zip(1..);
    let nodes = nodes.map(|(id, index)| entry(index, node(id))).collect();
    machine.apply(apply(nodes)).await.unwrap();
    store.close().await.unwrap();

    let error = machine
        .apply(apply(vec![entry(4, file("f", 1))]))
        .await
        .unwrap_err();

    assert!(error.to_string().contains("the state is closed"), "{error}");
    assert_eq!(store.failure(), None, "an orderly stop is not a failure");
    assert_eq!(store.applied_index(), 3);
}

#[tokio::test]
async fn log_is_closed_cleanly_while_a_reader_remains() {
    let directory = tempfile::tempdir().unwrap();
    let disk = disk(directory.path());
    let open = || LogStore::<TokioRuntime>::open(&disk, &Threads, Meter::off::<TokioRuntime>()).unwrap();
    let mut first = open();
    first
        .append([entry(0, node("n1"))], IOFlushed::noop())
        .await
        .unwrap();
    first.close().await;
    // Now the entry is only on the disk.
    let mut second = open();
    let mut reader = second.get_log_reader().await;
    assert_eq!(reader.try_get_log_entries(..).await.unwrap().len(), 1);

    second.close().await;

    // The journal is not locked any more.
    open().close().await;
    let error = reader.try_get_log_entries(..).await.unwrap_err();
    assert!(error.to_string().contains("the log is closed"), "{error}");
    assert_eq!(second.damaged_index(), None);
}
