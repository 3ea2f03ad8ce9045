//! Batches of rows, each written with few statements.

use zephyrfs_core::id::{ChunkId, FileId, NodeId, RequestId};
use zephyrfs_core::row::{
    ChunkRow, FileRow, HeartbeatRow, NamedRow, NodeRow, PolicyRow, ReleaseRow, RequestRow, Row, TaskRow,
};

use crate::error::StoreError;
use crate::session::Session;
use crate::statement::{Statement, WriteMode};
use crate::tables::chunks::CopyChanges;
use crate::tables::{chunks, files, heartbeats, nodes, policies, releases, requests, sharers, tasks, tokens};

/// Maximum weight of a batch: its rows, including the elements of their lists.
const MAX_WEIGHT: usize = 4_000;

/// Approximate maximum size of a batch.
const MAX_BYTES: usize = 8 << 20;

/// Maximum number of rows in a batch that each need their own part of a statement.
const MAX_PARTS: usize = 100;

/// Rows that are written together.
#[derive(Default)]
pub(super) struct RowBatch {
    nodes: Vec<(NodeId, NodeRow)>,
    beats: Vec<(NodeId, HeartbeatRow)>,
    files: Vec<(FileId, FileRow)>,
    chunks: Vec<(ChunkId, ChunkRow)>,
    sharers: Vec<(ChunkId, FileId, u32)>,
    releases: Vec<(RequestId, ReleaseRow)>,
    requests: Vec<(String, RequestRow)>,
    tasks: Vec<(NodeId, ChunkId, TaskRow)>,
    tokens: Vec<(String, NamedRow)>,
    policies: Vec<(String, PolicyRow)>,
    weight: usize,
    bytes: usize,
}

impl RowBatch {
    /// Adds a row of this encoded size.
    pub(super) fn add(&mut self, row: Row, bytes: usize) {
        self.bytes += bytes;
        self.weight += match &row {
            Row::File(_, file) => 1 + file.chunks.len(),
            Row::Chunk(_, chunk) => 1 + chunk.replicas.len(),
            Row::Release(_, release) => MAX_WEIGHT / MAX_PARTS + release.chunks.len(),
            Row::Request(..) | Row::Named(..) => MAX_WEIGHT / MAX_PARTS,
            Row::Node(..) | Row::Beat(..) | Row::Sharer(..) | Row::Task(..) | Row::Policy(..) => 1,
        };
        match row {
            Row::Node(id, row) => self.nodes.push((id, *row)),
            Row::Beat(id, row) => self.beats.push((id, row)),
            Row::File(id, row) => self.files.push((id, row)),
            Row::Chunk(id, row) => self.chunks.push((id, row)),
            Row::Sharer(chunk, file, index) => self.sharers.push((chunk, file, index)),
            Row::Release(id, row) => self.releases.push((id, row)),
            Row::Request(key, row) => self.requests.push((key, row)),
            Row::Task(node, chunk, row) => self.tasks.push((node, chunk, row)),
            Row::Named(id, row) => self.tokens.push((id, row)),
            Row::Policy(prefix, row) => self.policies.push((prefix, row)),
        }
    }

    pub(super) const fn is_full(&self) -> bool {
        self.weight >= MAX_WEIGHT || self.bytes >= MAX_BYTES
    }

    /// Inserts the rows. A table is written before those that refer to it.
    pub(super) async fn write(&self, connection: &mut Session) -> Result<(), StoreError> {
        let mut statement = Statement::default();
        nodes::put(&mut statement, &pairs(&self.nodes), WriteMode::Insert)?;
        statement.run(connection).await?;

        let mut statement = Statement::default();
        heartbeats::put(&mut statement, &pairs(&self.beats), WriteMode::Insert)?;
        files::put(&mut statement, &pairs(&self.files), WriteMode::Insert)?;
        chunks::put(&mut statement, &pairs(&self.chunks), WriteMode::Insert)?;
        policies::put(&mut statement, &pairs(&self.policies), WriteMode::Insert)?;
        let mut copies = CopyChanges::default();
        for (id, row) in &self.chunks {
            copies.add(id, &[], &[], &row.replicas);
        }
        copies.insert(&mut statement)?;
        let shared: Vec<_> = self
            .sharers
            .iter()
            .map(|(chunk, file, index)| (chunk, file, *index))
            .collect();
        sharers::put(&mut statement, &shared, WriteMode::Insert)?;
        for (id, row) in &self.releases {
            releases::insert(&mut statement, *id, row)?;
        }
        requests::put(&mut statement, &pairs(&self.requests), WriteMode::Insert)?;
        for (id, row) in &self.tokens {
            tokens::insert(&mut statement, id, row)?;
        }
        let due: Vec<_> = self
            .tasks
            .iter()
            .map(|(node, chunk, row)| (node, chunk, row))
            .collect();
        tasks::put(&mut statement, &due, WriteMode::Insert)?;
        statement.run(connection).await
    }
}

fn pairs<K, V>(rows: &[(K, V)]) -> Vec<(&K, &V)> {
    rows.iter().map(|(key, row)| (key, row)).collect()
}
