//! The index from nodes to chunks, with more nodes and chunks than the conformance suite has.

use std::collections::BTreeMap;
use std::sync::Arc;

use zephyrfs_core::Mutation;
use zephyrfs_core::encoding::{Version, encode};
use zephyrfs_core::id::{ChunkId, NodeId};
use zephyrfs_core::row::{
    ChunkCopy, ChunkRow, Contact, CopyState, DesiredState, DiskState, Form, NodeRow, ObservedState,
};
use zephyrfs_core::store::RowStore;
use zephyrfs_core::units::{ByteSize, Timestamp};

use crate::disk::{DatabaseKind, Memory, open_database};
use crate::kv::{Base, Table};
use crate::state::State;

/// Returns the chunks of a node, and the number of pages.
pub(super) fn chunks_on(state: &State, node: &NodeId, limit: usize) -> (Vec<(ChunkId, ChunkRow)>, usize) {
    let (mut chunks, mut cursor, mut pages) = (Vec::new(), None, 0);
    while pages == 0 || cursor.is_some() {
        let page = state.pages().chunks_on(node, cursor.as_ref(), limit).unwrap();
        chunks.extend(page.items);
        cursor = page.next;
        pages += 1;
    }
    (chunks, pages)
}

fn node(number: u64) -> NodeId {
    format!("n{number}").into()
}

fn put_node(number: u64, disk: DiskState) -> Mutation {
    let row = NodeRow {
        addresses: Vec::new(),
        capacity: ByteSize::ZERO,
        capabilities: BTreeMap::new(),
        registered_at: Timestamp::EPOCH,
        desired: DesiredState::InService,
        observed: ObservedState::Active,
        contact: Contact::new(Timestamp::EPOCH),
        disk,
        ..NodeRow::default()
    };
    Mutation::PutNode(node(number), Box::new(row))
}

fn put_chunk(number: u64, nodes: &[u64]) -> Mutation {
    let replica = |number: &u64| ChunkCopy {
        node: node(*number),
        state: CopyState::Stored,
        form: Form::Whole,
        further: Default::default(),
    };
    let row = ChunkRow {
        hash: "00".into(),
        size: ByteSize::ZERO,
        created_at: Timestamp::EPOCH,
        home: Some("f".into()),
        index: 0,
        sharers: 0,
        unreferenced_since: None,
        replicas: nodes.iter().map(replica).collect(),
        is_lost: false,
        needs: Vec::new(),
        other_sizes: Vec::new(),
        codings: Vec::new(),
    };
    Mutation::PutChunk(format!("c{number}").into(), row)
}

fn state_with_nodes(version: Version) -> (redb::Database, State) {
    let database = open_database(&Memory::default(), DatabaseKind::State, 4 << 20).unwrap();
    Base::create(&database).unwrap();
    let mut state = State::open(Arc::new(Base::last(&database).unwrap()), "test").unwrap();
    state.header_mut().raise_version(version, version).unwrap();
    let nodes: Vec<_> = (0..600)
        .map(|number| put_node(number, DiskState::default()))
        .collect();
    state.write(&nodes).unwrap();
    (database, state)
}

fn write_at(state: &mut State, millis: u64, mutation: Mutation) {
    state.header_mut().last_time = Timestamp::from_millis(millis);
    state.write(&[mutation]).unwrap();
}

fn reopen(database: &redb::Database, state: &mut State) {
    let layer = state.freeze().unwrap().unwrap();
    let base = state.base().commit(database, &layer).unwrap();
    *state = State::open(Arc::new(base), "test").unwrap();
}

#[test]
fn index_begins_with_its_data_version_and_skips_other_chunks() {
    let (database, mut state) = state_with_nodes(Version(6));
    for number in 0..3_000 {
        write_at(
            &mut state,
            number,
            put_chunk(number, &[u64::from(number % 1_000 == 0)]),
        );
    }
    reopen(&database, &mut state);
    assert_eq!(state.base().rows(Table::NodeIndex).unwrap(), 0);
    assert!(encode(state.header()).unwrap().version <= Version(6));
    let (scanned, pages) = chunks_on(&state, &node(1), 100);
    assert_eq!((scanned.len(), pages), (3, 121));

    state.header_mut().raise_version(Version(7), Version(7)).unwrap();
    write_at(&mut state, 4_000, put_chunk(4_000, &[0]));
    reopen(&database, &mut state);
    assert_eq!(chunks_on(&state, &node(1), 100), (scanned, 1));
}

#[test]
#[ignore = "scripts/test slow"]
fn index_follows_changes_of_nodes_that_share_rows() {
    const NODES: [u64; 6] = [0, 1, 255, 256, 511, 512];
    let (database, mut state) = state_with_nodes(Version::NEWEST);
    for step in 1..=6_000_u64 {
        let [low, high, mask, kind, ..] = *blake3::hash(&step.to_le_bytes()).as_bytes();
        let number = u64::from(u16::from_le_bytes([low, high]) % 1_000);
        // Rows grow and split while more nodes get copies.
        let nodes: Vec<u64> = (0..=step / 1_000)
            .zip(NODES)
            .filter(|(bit, _)| mask >> bit & 1 == 1)
            .map(|(_, node)| node)
            .collect();
        let mutation = if kind < 30 {
            Mutation::DeleteChunk(format!("c{number}").into())
        } else {
            put_chunk(number, &nodes)
        };
        write_at(&mut state, step, mutation);
        if step % 1_000 == 300 {
            reopen(&database, &mut state);
        }
        for node in NODES.into_iter().filter(|_| step % 500 == 0).map(node) {
            let mut expected = state.pages().chunks_after(None, usize::MAX).unwrap().items;
            expected.retain(|(_, row)| row.copy_on(&node).is_some());
            for limit in [1, 50] {
                assert_eq!(chunks_on(&state, &node, limit).0, expected, "{node} at {step}");
            }
        }
    }
    for number in 0..1_000 {
        write_at(&mut state, 6_000, put_chunk(number, &[]));
    }
    reopen(&database, &mut state);
    assert_eq!(state.base().rows(Table::NodeIndex).unwrap(), 0);
}

#[test]
fn reported_removal_keeps_the_registry_version() {
    let (_database, mut state) = state_with_nodes(Version::NEWEST);
    let before = state.registry().version();
    for (last_removal, needs_inventory) in [(1, false), (2, true)] {
        let disk = DiskState {
            last_removal,
            needs_inventory,
            ..DiskState::default()
        };
        write_at(&mut state, 0, put_node(0, disk));
        assert_eq!(state.registry().version() > before, needs_inventory);
    }
}
