//! Test fixture for the rules: a state to apply commands to, and helpers that build commands.
//!
//! Every command applied to a [`World`] is followed by a check of the invariants, so tests need not repeat it.

use crate::command::{
    AssignReplicas, ChunkPlan, Command, CopyPlan, DeleteCopies, DeleteFile, Heartbeat, LocationChange,
    NodeStateChange, RecordHeartbeats, RegisterFile, RegisterNode, ReleaseChunks, ReviewDisks, SetNodeState,
    UnregisterNode, UpdateChunkLocations, UpdateCluster,
};
use crate::encoding::Version;
use crate::envelope::{Envelope, Idempotency, Proposal};
use crate::event::Change;
use crate::id::{ChunkId, ContentHash, FileId, NodeId, RequestId};
use crate::model::Model;
use crate::model::invariants;
use crate::rejection::Rejection;
use crate::response::Response;
use crate::row::Usage;
use crate::row::{
    AfterDrain, ChunkRow, ClusterRow, DataSettings, DesiredState, Drain, FileRow, HeartbeatRow, NodeRow,
    NodeStats, Row, TaskReason, TaskRow,
};
use crate::totals::Totals;
use crate::units::{AppliedIndex, ByteSize, Millis, Timestamp};
use crate::view::ReadSet;

/// Time that nodes have for tasks.
pub(crate) const TASK_TIME: Millis = Millis::new(40_000);

/// Time after which a silent node becomes inactive.
pub(crate) const INACTIVE_AFTER: Millis = Millis::new(60_000);

/// Drains a node and keeps it registered.
pub(crate) const DRAIN: NodeStateChange = NodeStateChange::Drain {
    then: AfterDrain::Stay,
};

/// Returns the desired state of a draining node.
pub(crate) fn draining() -> DesiredState {
    DesiredState::Draining(Drain::beginning(
        Timestamp::EPOCH,
        Usage::default(),
        AfterDrain::Stay,
    ))
}

/// A state and a clock that only the test moves.
pub(crate) struct World {
    model: Model,
    applied: u64,
    now: Timestamp,
}

impl World {
    /// Creates a state in which only these nodes are registered.
    pub(crate) fn with_nodes<const N: usize>(nodes: [&str; N]) -> Self {
        let mut world = Self {
            model: Model::default(),
            applied: 0,
            now: Timestamp::from_millis(1_000_000),
        };
        for node in nodes {
            world.apply(register(node)).unwrap();
        }
        world
    }

    /// Applies a command and checks the invariants.
    pub(crate) fn apply(&mut self, command: impl Into<Command>) -> Result<Response, Rejection> {
        self.apply_keyed(command, None)
    }

    /// Applies a command with an idempotency key and checks the invariants.
    pub(crate) fn apply_keyed(
        &mut self,
        command: impl Into<Command>,
        idempotency: Option<Idempotency>,
    ) -> Result<Response, Rejection> {
        self.applied += 1;
        let envelope = Envelope {
            proposed_at: self.now,
            proposal: Proposal {
                id: self.last_id(),
                idempotency,
                command: command.into(),
            },
        };
        let before = self.model.rows();
        let outcome = self.model.apply(&envelope, AppliedIndex::new(self.applied));
        let after = self.model.rows();
        if outcome.is_err() {
            assert_eq!(before, after, "a rejected command changed rows");
        }
        invariants::check(&after).unwrap();
        assert_eq!(recount(&after), *self.model.totals());
        outcome
    }

    /// Returns the changes of the last command.
    pub(crate) fn changes(&self) -> &[Change] {
        self.model.changes()
    }

    /// Returns the id of the last proposal.
    pub(crate) fn last_id(&self) -> RequestId {
        RequestId::from_bytes(u128::from(self.applied).to_be_bytes())
    }

    /// Reports the number of chunks on a node's disk, and reviews the disk.
    pub(crate) fn report_chunks(&mut self, node: &str, chunks_stored: u64) {
        self.advance(Millis::new(1));
        let stats = NodeStats {
            chunks_stored,
            ..NodeStats::default()
        };
        self.apply(beats([(node, Millis::new(0), stats)])).unwrap();
        let nodes = vec![node.into()];
        let compared = Vec::new();
        self.apply(Command::ReviewDisks(ReviewDisks {
            nodes,
            compared,
            ..ReviewDisks::default()
        }))
        .unwrap();
    }

    /// Supervises the nodes, as the leader does every few seconds.
    pub(crate) fn supervise(&mut self) {
        self.apply(Command::UpdateCluster(UpdateCluster::Supervise {
            cluster_id: "cluster".to_owned(),
            settings: DataSettings::default(),
        }))
        .unwrap();
    }

    /// State of the whole cluster.
    pub(crate) fn cluster(&self) -> Option<ClusterRow> {
        let reads = ReadSet {
            cluster: true,
            ..ReadSet::default()
        };
        self.model.view(&reads).cluster
    }

    /// Advances the clock.
    pub(crate) fn advance(&mut self, span: Millis) {
        self.now = self.now.plus(span);
    }

    /// Turns the clock back.
    pub(crate) fn rewind(&mut self, span: Millis) {
        self.now = self.now.minus(span);
    }

    pub(crate) const fn set_version(&mut self, version: Version) {
        self.model.set_version(version);
    }

    pub(crate) const fn now(&self) -> Timestamp {
        self.now
    }

    pub(crate) const fn model(&self) -> &Model {
        &self.model
    }

    pub(crate) fn node(&self, id: &str) -> NodeRow {
        let reads = ReadSet {
            nodes: vec![id.into()],
            ..ReadSet::default()
        };
        NodeRow::clone(&self.model.view(&reads).nodes[&NodeId::from(id)])
    }

    pub(crate) fn beat(&self, id: &str) -> HeartbeatRow {
        let reads = ReadSet {
            nodes: vec![id.into()],
            ..ReadSet::default()
        };
        self.model.view(&reads).beats[&NodeId::from(id)]
    }

    pub(crate) fn file(&self, id: &str) -> Option<FileRow> {
        let reads = ReadSet {
            files: vec![id.into()],
            ..ReadSet::default()
        };
        self.model.view(&reads).files.remove(&FileId::from(id))
    }

    pub(crate) fn chunk(&self, id: &str) -> Option<ChunkRow> {
        let reads = ReadSet {
            chunks: vec![id.into()],
            ..ReadSet::default()
        };
        self.model.view(&reads).chunks.remove(&ChunkId::from(id))
    }

    /// Returns the chunk's home and the number of further files that reference it.
    pub(crate) fn holders(&self, chunk: &str) -> (Option<String>, u32) {
        let chunk = self.chunk(chunk).unwrap();
        (chunk.home.map(String::from), chunk.sharers)
    }

    pub(crate) fn task(&self, node: &str, chunk: &str) -> Option<TaskRow> {
        let reads = ReadSet {
            tasks: vec![(node.into(), chunk.into())],
            ..ReadSet::default()
        };
        self.model.view(&reads).tasks.into_values().next()
    }

    /// Returns the nodes of the chunk's copies.
    pub(crate) fn replicas(&self, chunk: &str) -> Vec<String> {
        let chunk = self.chunk(chunk).unwrap();
        chunk
            .replicas
            .into_iter()
            .map(|replica| replica.node.into())
            .collect()
    }
}

fn recount(rows: &[Row]) -> Totals {
    let mut totals = Totals::default();
    rows.iter().for_each(|row| totals.count(row));
    totals
}

/// Builds a command that registers a file.
pub(crate) struct NewFile(RegisterFile);

impl NewFile {
    /// A file with these chunks, with indexes from 0. The hash of each chunk equals its id.
    pub(crate) fn new<C: AsRef<str>>(id: &str, chunks: impl IntoIterator<Item = C>) -> Self {
        let chunk = |(index, id): (usize, C)| ChunkPlan {
            id: id.as_ref().into(),
            hash: id.as_ref().into(),
            size: ByteSize::new(100),
            index: index as u32,
            targets: Vec::new(),
        };
        Self(RegisterFile {
            author: crate::command::Author::Trusted,
            file: id.into(),
            name: format!("{id}.bin"),
            size: ByteSize::new(1_000),
            hash: ContentHash::from("whole"),
            owner: None,
            chunks: chunks.into_iter().enumerate().map(chunk).collect(),
            nodes: Vec::new(),
            wanted: 3,
            max_copies: 5,
            task_time: TASK_TIME,
            overwrites: true,
            replaces: None,
            repeats: Vec::new(),
            keep_for: Millis::new(0),
        })
    }

    /// Assigns every chunk to these nodes.
    pub(crate) fn on<const N: usize>(mut self, nodes: [&str; N]) -> Self {
        self.0.nodes = nodes.map(NodeId::from).to_vec();
        for chunk in &mut self.0.chunks {
            chunk.targets = (0..N as u32).collect();
        }
        self
    }

    /// Changes other fields of the command.
    pub(crate) fn with(mut self, change: impl FnOnce(&mut RegisterFile)) -> Self {
        change(&mut self.0);
        self
    }
}

impl From<NewFile> for Command {
    fn from(file: NewFile) -> Self {
        Self::RegisterFile(file.0)
    }
}

pub(crate) fn register(node: &str) -> Command {
    Command::RegisterNode(RegisterNode {
        node: node.into(),
        addresses: vec![format!("{node}:9000")],
        capacity: ByteSize::new(1 << 40),
        capabilities: std::collections::BTreeMap::new(),
        peers: Vec::new(),
        inactive_after: INACTIVE_AFTER,
        is_foreign: false,
        resumes: false,
    })
}

pub(crate) fn unregister(node: &str) -> Command {
    Command::UnregisterNode(UnregisterNode {
        node: node.into(),
        reason: "sold".to_owned(),
    })
}

pub(crate) fn set_state(node: &str, change: NodeStateChange) -> Command {
    Command::SetNodeState(SetNodeState {
        missing: crate::Usage::default(),
        node: node.into(),
        change,
    })
}

pub(crate) fn beats<const N: usize>(beats: [(&str, Millis, NodeStats); N]) -> Command {
    let beat = |(node, age, stats): (&str, Millis, NodeStats)| Heartbeat {
        node: node.into(),
        age,
        stats,
    };
    Command::RecordHeartbeats(RecordHeartbeats {
        beats: beats.map(beat).to_vec(),
        inactive_after: INACTIVE_AFTER,
    })
}

/// Marks these nodes inactive, even if their last heartbeat is recent.
pub(crate) fn mark_inactive<const N: usize>(nodes: [&str; N]) -> Command {
    Command::ExpireNodes(crate::command::ExpireNodes {
        nodes: nodes.map(NodeId::from).to_vec(),
        silent_since: Timestamp::from_millis(u64::MAX),
    })
}

pub(crate) fn delete(file: &str) -> Command {
    Command::DeleteFile(DeleteFile {
        file: file.into(),
        keep_for: Millis::new(0),
    })
}

/// Continues the release of the chunks of a deleted file, or of the old version of `file`.
pub(crate) fn release(id: RequestId, file: Option<&str>) -> Command {
    let file = file.map(Into::into);
    Command::ReleaseChunks(ReleaseChunks { release: id, file })
}

pub(crate) fn locations<const N: usize>(chunk: &str, change: LocationChange, nodes: [&str; N]) -> Command {
    Command::UpdateChunkLocations(UpdateChunkLocations {
        chunk: chunk.into(),
        nodes: nodes.map(NodeId::from).to_vec(),
        change,
        max_copies: 3,
        hash: None,
    })
}

/// Assigns a copy of a chunk to a node, with a target of three copies.
pub(crate) fn assign(chunk: &str, target: &str) -> Command {
    Command::AssignReplicas(AssignReplicas {
        copies: vec![CopyPlan {
            chunk: chunk.into(),
            target: target.into(),
            reason: TaskReason::UnderTarget,
            source: None,
            replaces: None,
            data_shards: None,
        }],
        wanted: 3,
        time: TASK_TIME,
    })
}

/// Deletes the copies on nodes `n1` to `n4` of chunks that no file has referenced since before a time.
pub(crate) fn delete_copies(chunks: &[&str], unreferenced_since: Timestamp) -> Command {
    Command::DeleteCopies(DeleteCopies {
        copies: chunks
            .iter()
            .flat_map(|&chunk| ["n1", "n2", "n3", "n4"].map(|node| (chunk.into(), node.into())))
            .collect(),
        unreferenced_since,
        time: TASK_TIME,
    })
}
