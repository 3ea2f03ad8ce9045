//! The conformance suite of the rules: random commands on the rows in redb and on the in-memory model.

use std::sync::Arc;

use zephyrfs_core::command::{BeginUpload, RegisterFile};
use zephyrfs_core::encoding::Version;
use zephyrfs_core::event::Change;
use zephyrfs_core::id::{ChunkId, FileId, NodeId, Stage};
use zephyrfs_core::row::{ChunkRow, Row};
use zephyrfs_core::store::RowStore;
use zephyrfs_core::units::{AppliedIndex, Timestamp};
use zephyrfs_core::{Command, Context, Dumper, Envelope, ReadSet, Rejection, Response, Totals, View, decide};
use zephyrfs_testkit::conformance::{Sequence, StoreUnderTest, check, run};

use super::support::{deletion, file, node, proposal};
use crate::disk::{DatabaseKind, Memory, open_database};
use crate::kv::Base;
use crate::state::State;

/// A state that is flushed, or reopened from its database, every few commands, so that reads use all layers.
struct StateInRedb {
    database: redb::Database,
    state: State,
    last: Timestamp,
    applied: u64,
    changes: Vec<Change>,
}

impl StateInRedb {
    fn new() -> Self {
        let database = open_database(&Memory::default(), DatabaseKind::State, 4 << 20).unwrap();
        Base::create(&database).unwrap();
        let mut state = State::open(Arc::new(Base::last(&database).unwrap()), "test").unwrap();
        let version = Version::NEWEST;
        state.header_mut().raise_version(version, version).unwrap();
        Self {
            database,
            state,
            last: Timestamp::EPOCH,
            applied: 0,
            changes: Vec::new(),
        }
    }

    /// Advances the layers by one step: freeze, commit, or reopen.
    fn move_layers(&mut self) {
        // Some segments are indexed, and others are not.
        if self.applied.is_multiple_of(5) {
            self.state.extend_node_index(self.applied as usize / 5).unwrap();
        }
        match self.applied % 7 {
            2 => drop(self.state.freeze().unwrap()),
            4 => self.commit(),
            6 => {
                self.commit();
                drop(self.state.freeze().unwrap());
                self.commit();
                let base = Base::last(&self.database).unwrap();
                self.state = State::open(Arc::new(base), "test").unwrap();
            }
            _ => {}
        }
    }

    fn commit(&mut self) {
        if let Some(layer) = self.state.frozen() {
            let base = self.state.base().commit(&self.database, &layer).unwrap();
            self.state.flushed(base);
            if let Some(scan) = self.state.base().key_scan() {
                scan.run().unwrap();
            }
        }
    }
}

impl StoreUnderTest for StateInRedb {
    fn apply(&mut self, envelope: &Envelope, index: AppliedIndex) -> Result<Response, Rejection> {
        let view = self.state.load(&envelope.proposal.reads()).unwrap();
        let context = Context::following(self.last, index, envelope.proposed_at, Version::NEWEST);
        self.last = context.now;
        self.changes.clear();
        let decided = decide(envelope, &view, &context).map(|effects| {
            self.changes = self.state.write(&effects.mutations).unwrap();
            effects.response
        });
        self.applied += 1;
        self.move_layers();
        decided
    }

    fn rows(&self) -> Vec<Row> {
        let mut rows = Vec::new();
        self.state
            .dump(&mut |row| {
                rows.push(row);
                true
            })
            .unwrap();
        // Backups and comparisons encode chunks without building these rows.
        let (mut built, mut direct) = (Dumper::default(), Dumper::default());
        let mut expected = rows.iter().map(|row| built.add(row).unwrap());
        for batch in self.state.encoded_rows().unwrap().map(Result::unwrap) {
            batch
                .iter()
                .for_each(|row| assert_eq!(row, expected.next().unwrap()));
            direct.add_all(&batch);
        }
        assert_eq!(expected.next(), None);
        assert_eq!(direct, built);
        // The state stores chunks in another order than the model.
        rows.sort_by_key(order);
        rows
    }

    fn totals(&self) -> Totals {
        self.state.header().totals
    }

    fn changes(&self) -> Vec<Change> {
        self.changes.clone()
    }

    fn chunks_on(&self, node: &NodeId) -> Option<Vec<(ChunkId, ChunkRow)>> {
        Some(super::node_index::chunks_on(&self.state, node, 1 + self.applied as usize % 11).0)
    }

    fn view(&self, reads: &ReadSet) -> Option<View> {
        Some(self.state.load(reads).unwrap())
    }
}

/// Sort key of the model: kind, then ids.
fn order(row: &Row) -> (u8, String, String) {
    let key = |kind, id: &dyn ToString, more: &dyn ToString| (kind, id.to_string(), more.to_string());
    match row {
        Row::Node(id, _) => key(0, id, &""),
        Row::Beat(id, _) => key(1, id, &""),
        Row::File(id, _) => key(2, id, &""),
        Row::Chunk(id, _) => key(3, id, &""),
        Row::Sharer(chunk, file, _) => key(4, chunk, file),
        Row::Release(id, _) => key(5, id, &""),
        Row::Request(id, _) => key(6, id, &""),
        Row::Task(node, chunk, _) => key(7, node, chunk),
        Row::Named(id, _) => key(8, id, &""),
        Row::Policy(prefix, _) => key(9, prefix, &""),
    }
}

#[test]
fn redb_state_behaves_like_the_model() {
    if let Err(failure) = run(StateInRedb::new) {
        panic!("{failure}");
    }
}

#[test]
fn redb_state_follows_histories_with_accidents() {
    for sequence in zephyrfs_testkit::simulation::histories(4) {
        check(&mut StateInRedb::new(), &sequence).unwrap();
    }
}

#[test]
fn upload_keeps_the_index_of_a_chunk_whose_home_moves_twice() {
    let Command::RegisterFile(first) = file("first", 1).command else {
        unreachable!()
    };
    let listing = |file: FileId, index| {
        let mut registration = RegisterFile {
            file,
            ..first.clone()
        };
        registration.chunks[0].index = index;
        registration
    };
    let upload = BeginUpload {
        metadata: None,
        registration: listing(FileId::from("upload").staged(Stage::Upload, "1"), 0),
        attributes: None,
        avoid: Vec::new(),
        copies: 0,
    };
    let proposals = [
        node("n1"),
        node("n2"),
        node("n3"),
        proposal(Command::BeginUpload(upload)),
        proposal(Command::RegisterFile(listing("first".into(), 0))),
        proposal(Command::RegisterFile(listing("second".into(), 1))),
        deletion("first"),
    ];
    let envelopes = proposals.map(|proposal| Envelope {
        proposed_at: Timestamp::EPOCH,
        proposal,
    });

    let mut state = StateInRedb::new();
    check(&mut state, &Sequence::new(envelopes.into())).unwrap();

    let moved = |row: &Row| matches!(row, Row::Chunk(_, chunk) if (chunk.index, chunk.sharers) == (1, 1));
    assert!(state.rows().iter().any(moved));
}
