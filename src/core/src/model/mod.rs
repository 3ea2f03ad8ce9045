//! In-memory state on which the rules run: simple rather than fast.
//!
//! It is the reference for stores (see `conformance` in the testkit) and the basis for tests of the rules. It is not used
//! in production: it has no durability and no concurrency.

pub mod invariants;
mod load;
mod write;

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::sync::Arc;

use crate::context::Context;
use crate::decide::decide;
use crate::effects::{Effects, Mutation};
use crate::encoding::Version;
use crate::envelope::Envelope;
use crate::event::Change;
use crate::id::{ChunkId, FileId, NodeId, RequestId};
use crate::rejection::Rejection;
use crate::response::Response;
use crate::row::{
    ChunkRow, ClusterRow, FileRow, HeartbeatRow, NamedRow, NodeRow, Policies, ReleaseRow, RequestRow, Row,
    TaskRow,
};
use crate::store::RowStore;
use crate::totals::Totals;
use crate::units::{AppliedIndex, Timestamp};
use crate::view::{ReadSet, View};

/// All rows, the totals and the time.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct Model {
    /// Data version of the rules; `None` for the newest one.
    version: Option<Version>,
    nodes: BTreeMap<NodeId, Arc<NodeRow>>,
    beats: BTreeMap<NodeId, HeartbeatRow>,
    files: BTreeMap<FileId, FileRow>,
    chunks: BTreeMap<ChunkId, ChunkRow>,
    sharers: BTreeMap<(ChunkId, FileId), u32>,
    releases: BTreeMap<RequestId, ReleaseRow>,
    requests: BTreeMap<String, RequestRow>,
    tasks: BTreeMap<(NodeId, ChunkId), TaskRow>,
    named: BTreeMap<String, NamedRow>,
    cluster: Option<ClusterRow>,
    policies: Policies,
    totals: Totals,
    now: Timestamp,
    changes: Vec<Change>,
}

impl Model {
    /// Decides a command and writes its mutations.
    ///
    /// # Errors
    /// The [`Rejection`], if the rules reject the command. In this case the time advances, but no row changes.
    pub fn apply(&mut self, envelope: &Envelope, index: AppliedIndex) -> Result<Response, Rejection> {
        let decided = self.decide(envelope, index);
        self.now = self.context(envelope, index).now;
        self.changes.clear();
        let effects = decided?;
        self.changes = self.write_all(&effects.mutations);
        Ok(effects.response)
    }

    /// Decides a command without writing anything.
    ///
    /// # Errors
    /// Same as [`Model::apply`].
    pub fn decide(&self, envelope: &Envelope, index: AppliedIndex) -> Result<Effects, Rejection> {
        let view = self.view(&envelope.proposal.reads());
        decide(envelope, &view, &self.context(envelope, index))
    }

    fn context(&self, envelope: &Envelope, index: AppliedIndex) -> Context {
        let version = self.version.unwrap_or(Version::NEWEST_DEFINED);
        Context::following(self.now, index, envelope.proposed_at, version)
    }

    /// Decides further commands as a cluster with this data version does.
    pub const fn set_version(&mut self, version: Version) {
        self.version = Some(version);
    }

    /// Returns the incrementally updated totals.
    pub const fn totals(&self) -> &Totals {
        &self.totals
    }

    /// Returns the changes of the last command; empty if it was rejected.
    pub fn changes(&self) -> &[Change] {
        &self.changes
    }

    /// Returns the time of the last command, including rejected ones.
    pub const fn now(&self) -> Timestamp {
        self.now
    }

    /// Returns the ids of the unfinished releases.
    pub fn releases(&self) -> impl Iterator<Item = &RequestId> {
        self.releases.keys()
    }

    /// Returns the tasks of all nodes.
    pub fn tasks(&self) -> impl Iterator<Item = (&NodeId, &ChunkId, &TaskRow)> {
        self.tasks.iter().map(|((node, chunk), task)| (node, chunk, task))
    }

    /// Returns the nodes.
    pub const fn nodes(&self) -> &BTreeMap<NodeId, Arc<NodeRow>> {
        &self.nodes
    }

    /// Returns the last heartbeats.
    pub const fn beats(&self) -> &BTreeMap<NodeId, HeartbeatRow> {
        &self.beats
    }

    /// Returns the files.
    pub const fn files(&self) -> &BTreeMap<FileId, FileRow> {
        &self.files
    }

    /// Returns the chunks.
    pub const fn chunks(&self) -> &BTreeMap<ChunkId, ChunkRow> {
        &self.chunks
    }

    /// Returns the remembered requests.
    pub const fn requests(&self) -> &BTreeMap<String, RequestRow> {
        &self.requests
    }

    /// Returns the named rows.
    pub const fn named_rows(&self) -> &BTreeMap<String, NamedRow> {
        &self.named
    }

    /// Returns all rows in dump order.
    pub fn rows(&self) -> Vec<Row> {
        self.iter().collect()
    }

    fn iter(&self) -> impl Iterator<Item = Row> {
        let nodes = self
            .nodes
            .iter()
            .map(|(id, row)| Row::Node(id.clone(), Box::new(NodeRow::clone(row))));
        let beats = self.beats.iter().map(|(id, row)| Row::Beat(id.clone(), *row));
        let files = self
            .files
            .iter()
            .map(|(id, row)| Row::File(id.clone(), row.clone()));
        let chunks = self
            .chunks
            .iter()
            .map(|(id, row)| Row::Chunk(id.clone(), row.clone()));
        let sharers = self
            .sharers
            .iter()
            .map(|((chunk, file), index)| Row::Sharer(chunk.clone(), file.clone(), *index));
        let releases = self
            .releases
            .iter()
            .map(|(id, row)| Row::Release(*id, row.clone()));
        let requests = self
            .requests
            .iter()
            .map(|(key, row)| Row::Request(key.clone(), row.clone()));
        let tasks = self
            .tasks()
            .map(|(node, chunk, task)| Row::Task(node.clone(), chunk.clone(), task.clone()));
        let named = self
            .named
            .iter()
            .map(|(id, row)| Row::Named(id.clone(), row.clone()));
        let policies = self.policies.0.iter();
        let policies = policies.map(|(prefix, row)| Row::Policy(prefix.clone(), row.clone()));
        nodes
            .chain(beats)
            .chain(files)
            .chain(chunks)
            .chain(sharers)
            .chain(releases)
            .chain(requests)
            .chain(tasks)
            .chain(named)
            .chain(policies)
    }
}

impl FromIterator<Row> for Model {
    /// Imports the rows of a dump.
    fn from_iter<I: IntoIterator<Item = Row>>(rows: I) -> Self {
        let put = |row| match row {
            Row::Node(id, row) => Mutation::PutNode(id, row),
            Row::Beat(id, row) => Mutation::PutBeat(id, row),
            Row::File(id, row) => Mutation::PutFile(id, row),
            Row::Chunk(id, row) => Mutation::PutChunk(id, row),
            Row::Sharer(chunk, file, index) => Mutation::PutSharer(chunk, file, index),
            Row::Release(id, row) => Mutation::PutRelease(id, row),
            Row::Request(key, row) => Mutation::PutRequest(key, row),
            Row::Task(node, chunk, row) => Mutation::PutTask(node, chunk, row),
            Row::Named(id, row) => Mutation::PutNamed(id, row),
            Row::Policy(prefix, row) => Mutation::PutPolicy(prefix, row),
        };
        let mut model = Self::default();
        model.write_all(&Vec::from_iter(rows.into_iter().map(put)));
        model
    }
}

impl RowStore for Model {
    type Error = Infallible;

    fn load(&self, reads: &ReadSet) -> Result<View, Infallible> {
        Ok(self.view(reads))
    }

    fn write(&mut self, mutations: &[Mutation]) -> Result<Vec<Change>, Infallible> {
        Ok(self.write_all(mutations))
    }

    fn dump(&self, visit: &mut dyn FnMut(Row) -> bool) -> Result<(), Infallible> {
        for row in self.iter() {
            if !visit(row) {
                break;
            }
        }
        Ok(())
    }
}
