//! Tests of snapshots: creation, transfer and installation.

mod compaction;
mod install;
mod invalid;
mod memory;
mod pace;
mod power;
mod transfer;

use std::collections::BTreeMap;
use std::sync::Arc;

use futures::StreamExt;
use openraft::TokioRuntime;
use zephyrfs_core::encoding::Version;
use zephyrfs_core::store::RowStore;
use zephyrfs_core::units::{AppliedIndex, Timestamp};
use zephyrfs_core::{Context, Dumper, Envelope, Proposal, decide};

use crate::disk::Disk;
use crate::kv::Table;
use crate::machine::{
    IncomingSnapshot, Machine, NoLog, Part, Position, ReceiveError, SnapshotId, SnapshotView, StateStore,
    open_state,
};
use crate::meter::Meter;
use crate::state::LogIdRecord;
use crate::workers::{Threads, Workers};

/// Raft ids of the sending and the receiving replica.
const SENDER: u64 = 11;
const RECEIVER: u64 = 22;

fn threads() -> Arc<dyn Workers> {
    Arc::new(Threads)
}

fn open(disk: &dyn Disk, raft_id: u64, workers: &Arc<dyn Workers>) -> Arc<StateStore> {
    let store = open_state(
        disk,
        8 << 20,
        workers,
        Arc::new(NoLog),
        Meter::off::<TokioRuntime>(),
    )
    .unwrap();
    store.write().header_mut().raft_id = raft_id;
    store
}

/// Applies a proposal as the next log entry.
fn apply(store: &StateStore, proposal: Proposal) {
    let mut state = store.write();
    let index = state.header().applied.map_or(0, |applied| applied.index) + 1;
    let envelope = Envelope {
        proposed_at: Timestamp::from_millis(1_000),
        proposal,
    };
    let view = state.load(&envelope.proposal.reads()).unwrap();
    let context = Context::following(
        Timestamp::EPOCH,
        AppliedIndex::new(index),
        envelope.proposed_at,
        Version::NEWEST,
    );
    let effects = decide(&envelope, &view, &context).unwrap();
    state.write(&effects.mutations).unwrap();
    state.header_mut().applied = Some(LogIdRecord { term: 1, index });
}

/// Registers three nodes, and files with this number of chunks.
async fn fill(store: &StateStore, files: u32, chunks: u32) {
    for id in ["n1", "n2", "n3"] {
        apply(store, super::support::node(id));
    }
    for number in 0..files {
        apply(store, super::support::file(&format!("f{number}"), chunks));
    }
    store.flush().await.unwrap();
}

fn view_of(store: &StateStore) -> SnapshotView {
    SnapshotView::last::<TokioRuntime>(store).unwrap().snapshot
}

fn id_of(view: &SnapshotView) -> SnapshotId {
    let header = view.header().unwrap();
    SnapshotId {
        sender: header.raft_id,
        applied: header.applied,
    }
}

async fn parts_after(view: &SnapshotView, after: Option<Position>) -> Vec<Part> {
    let parts = view.parts(after).unwrap();
    parts.map(|part| part.unwrap()).collect().await
}

/// Passes parts to a receiver until the last one.
async fn receive_parts(
    mut incoming: IncomingSnapshot,
    parts: Vec<Part>,
) -> Result<SnapshotView, ReceiveError> {
    for part in parts {
        match part {
            Part::Rows(bytes) => incoming.take(bytes).await?,
            Part::End(bytes) => return incoming.finish(bytes).await,
        }
    }
    panic!("the last part is missing");
}

/// Transfers a snapshot and installs it.
async fn send(view: &SnapshotView, to: &StateStore) {
    let incoming = to.receive(id_of(view)).await.unwrap();
    assert_eq!(incoming.position(), None);
    let snapshot = receive_parts(incoming, parts_after(view, None).await)
        .await
        .unwrap();
    install(snapshot, to).await;
}

async fn install(snapshot: SnapshotView, to: &StateStore) {
    let header = snapshot.header().unwrap();
    assert_eq!(
        header.raft_id, RECEIVER,
        "the header does not have the receiver's id"
    );
    to.install(snapshot, header).await.unwrap();
}

/// All stored rows, except the header, which depends on the replica.
fn content(view: &SnapshotView) -> Content {
    let mut rows = BTreeMap::new();
    for table in Table::ALL.into_iter().filter(|&table| table != Table::Meta) {
        let mut put = |key: &[u8], value: &[u8]| {
            rows.insert((table.name(), key.to_vec()), value.to_vec());
            true
        };
        view.base().visit_after(table, None, &mut put).unwrap();
    }
    rows
}

/// Values by table and key.
type Content = BTreeMap<(&'static str, Vec<u8>), Vec<u8>>;

/// Digest of all rows, with index and totals.
fn digest(store: &StateStore) -> String {
    let state = store.read();
    let mut dumper = Dumper::default();
    state.dump(&mut |row| dumper.add(&row).is_ok()).unwrap();
    let header = state.header();
    format!("{} {:?} {:?}", dumper.digest(), header.applied, header.totals)
}

type TestMachine = Machine<TokioRuntime>;
