//! Changes in the flat form that both APIs use.

use zephyrfs_core::event::{
    Change, ChunkChanged, ClusterChanged, EventGroup, FileChanged, FileContent, NodeChanged, TaskChanged,
};
use zephyrfs_core::id::{ChunkId, FileId, NodeId, TaskId};
use zephyrfs_core::row::ChunkCopy;
use zephyrfs_core::units::{AppliedIndex, ByteSize, Timestamp};

/// Item of a watch: a change or a progress report.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct WatchItem {
    /// Index after which the watch can resume if this is the last item received.
    pub resume_after: AppliedIndex,
    /// The change; `None` for a progress report.
    pub details: Option<Box<ChangeDetails>>,
}

/// A change in the form of the APIs. Fields that do not apply are empty.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct ChangeDetails {
    /// Index at which the change was applied.
    pub index: AppliedIndex,
    /// Time of the change.
    pub at: Timestamp,
    /// `node`, `file`, `chunk`, `task` or `cluster`.
    pub kind: &'static str,
    /// Type of the change, such as `registered` or `status_changed`.
    pub change: &'static str,
    /// Id of the node.
    pub node: Option<NodeId>,
    /// Id of the file.
    pub file: Option<FileId>,
    /// Id of the chunk.
    pub chunk: Option<ChunkId>,
    /// Id of the task.
    pub task: Option<TaskId>,
    /// New status of a node.
    pub status: Option<&'static str>,
    /// Previous status of a node.
    pub previous_status: Option<&'static str>,
    /// Reason for the removal of a node, or for a task.
    pub reason: Option<String>,
    /// Name of a file.
    pub name: Option<String>,
    /// Length of a file or chunk.
    pub size: Option<ByteSize>,
    /// Number of chunks of a file.
    pub chunk_count: Option<usize>,
    /// Replicas of a chunk.
    pub replicas: Option<Vec<ChangedCopy>>,
    /// Type of a task: `replicate` or `delete`.
    pub task_type: Option<&'static str>,
    /// Number of times that a node was given time for a task.
    pub attempt: Option<u32>,
    /// Time until which a task is assigned to its node.
    pub deadline: Option<Timestamp>,
    /// New term of the coordinator cluster.
    pub term: Option<u64>,
    /// Voters of the coordinator cluster.
    pub voters: Option<Vec<String>>,
    /// Learners of the coordinator cluster.
    pub learners: Option<Vec<String>>,
}

/// A replica of a chunk.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ChangedCopy {
    /// Node id.
    pub node: NodeId,
    /// `assigned`, `stored` or `deleting`.
    pub state: &'static str,
}

impl WatchItem {
    /// Creates a progress report: the replica has no further changes up to this index.
    pub(super) const fn through(index: AppliedIndex) -> Self {
        Self {
            resume_after: index,
            details: None,
        }
    }

    /// Creates an item for a change of a group. The watcher can resume after the group's index only once it has the
    /// last matching change. The change is converted immediately, since a waiting item must not keep the possibly large
    /// group in memory.
    pub(super) fn change(group: &EventGroup, change: &Change, is_last: bool) -> Self {
        let before = AppliedIndex::new(group.index.get().saturating_sub(1));
        let about = ChangeDetails {
            index: group.index,
            at: group.at,
            kind: change.kind().as_str(),
            ..ChangeDetails::default()
        };
        let details = match change.clone() {
            Change::Cluster(change) => of_cluster(change, about),
            Change::Node(id, change) => of_node(id, change, about),
            Change::File(id, change) => of_file(id, change, about),
            Change::Chunk(id, change) => of_chunk(id, change, about),
            Change::Task(node, chunk, change) => ChangeDetails {
                node: Some(node),
                chunk: Some(chunk.public()),
                ..of_task(&change, about)
            },
        };
        Self {
            resume_after: if is_last { group.index } else { before },
            details: Some(Box::new(details)),
        }
    }
}

fn of_cluster(change: ClusterChanged, about: ChangeDetails) -> ChangeDetails {
    match change {
        ClusterChanged::TermBegan { term } => ChangeDetails {
            change: "term_began",
            term: Some(term),
            ..about
        },
        ClusterChanged::Members { voters, learners } => ChangeDetails {
            change: "members_changed",
            voters: Some(voters),
            learners: Some(learners),
            ..about
        },
    }
}

fn of_node(id: NodeId, change: NodeChanged, about: ChangeDetails) -> ChangeDetails {
    let about = ChangeDetails {
        node: Some(id),
        ..about
    };
    match change {
        NodeChanged::Registered { status } => ChangeDetails {
            change: "registered",
            status: Some(status.as_str()),
            ..about
        },
        NodeChanged::Status { from, to } => ChangeDetails {
            change: "status_changed",
            status: Some(to.as_str()),
            previous_status: Some(from.as_str()),
            ..about
        },
        NodeChanged::Updated => ChangeDetails {
            change: "updated",
            ..about
        },
        NodeChanged::Unregistered { reason } => ChangeDetails {
            change: "unregistered",
            reason: Some(reason),
            ..about
        },
    }
}

fn of_file(id: FileId, change: FileChanged, about: ChangeDetails) -> ChangeDetails {
    let about = ChangeDetails {
        file: Some(id),
        ..about
    };
    let with = |change, FileContent { name, size, chunks }, about| ChangeDetails {
        change,
        name: Some(name),
        size: Some(size),
        chunk_count: Some(chunks),
        ..about
    };
    match change {
        FileChanged::Registered(content) => with("registered", content, about),
        FileChanged::Replaced(content) => with("replaced", content, about),
        FileChanged::Updated { name } => ChangeDetails {
            change: "updated",
            name: Some(name),
            ..about
        },
        FileChanged::Deleted => ChangeDetails {
            change: "deleted",
            ..about
        },
    }
}

fn of_chunk(id: ChunkId, change: ChunkChanged, about: ChangeDetails) -> ChangeDetails {
    let about = ChangeDetails {
        chunk: Some(id),
        ..about
    };
    match change {
        ChunkChanged::Created { file, size, replicas } => ChangeDetails {
            change: "created",
            file: file.as_ref().map(FileId::public),
            size: Some(size),
            replicas: Some(changed_copies(replicas)),
            ..about
        },
        ChunkChanged::Replaced { size } => ChangeDetails {
            change: "replaced",
            size: Some(size),
            ..about
        },
        ChunkChanged::Held { file } => ChangeDetails {
            change: "held",
            file: Some(file.public()),
            ..about
        },
        // No filter passes it.
        ChunkChanged::Reassess => about,
        ChunkChanged::Released => ChangeDetails {
            change: "released",
            ..about
        },
        ChunkChanged::Replicas { replicas } => ChangeDetails {
            change: "replicas_changed",
            replicas: Some(changed_copies(replicas)),
            ..about
        },
        ChunkChanged::Deleted => ChangeDetails {
            change: "deleted",
            ..about
        },
    }
}

fn changed_copies(replicas: Box<[ChunkCopy]>) -> Vec<ChangedCopy> {
    let changed_copies = |ChunkCopy { node, state, .. }| ChangedCopy {
        node,
        state: state.as_str(),
    };
    replicas.into_iter().map(changed_copies).collect()
}

fn of_task(change: &TaskChanged, about: ChangeDetails) -> ChangeDetails {
    match *change {
        TaskChanged::Made {
            id,
            kind,
            reason,
            deadline,
        } => ChangeDetails {
            change: "made",
            task: Some(id),
            task_type: Some(kind.as_str()),
            reason: Some(reason.as_str().to_owned()),
            deadline: Some(deadline),
            ..about
        },
        TaskChanged::Renewed {
            id,
            kind,
            attempt,
            deadline,
        } => ChangeDetails {
            change: "renewed",
            task: Some(id),
            task_type: Some(kind.as_str()),
            attempt: Some(attempt),
            deadline: Some(deadline),
            ..about
        },
        TaskChanged::Ended { id, kind } => ChangeDetails {
            change: "ended",
            task: Some(id),
            task_type: Some(kind.as_str()),
            ..about
        },
    }
}
