//! Encodings of log entries and responses.

// The golden file has the name from the release.
use zephyrfs_core::Command::ChangeNamedRow as ChangeToken;
use zephyrfs_core::command::{
    AbandonTasks, ApplyPolicies, AssignReplicas, AssignVerifications, Author, BeginUpload, ChangeNamedRow,
    ChangePolicy, ChunkPlan, ComposeFile, ConnectivityReport, CopyPlan, DeleteCopies, DeleteFile,
    DeleteFileIf, DeleteWithFolder, DiscardFiles, ExpireNodes, FinishDrains, ForgetExpired, ForgetReplicas,
    Heartbeat, HeldChunk, Lifetimes, LocationChange, NamedChange, NodeStateChange, PromoteFile,
    RecordConnectivity, RecordHeartbeats, RecordInventory, RecordKnowledge, RecordVerifications,
    RegisterFile, RegisterNode, ReleaseChunks, RenewTasks, ReportOrder, ReviewDisks, RevokeDeletions,
    SetNodeState, Source, StartDeletions, TaskRef, TrimCopies, TrimPlan, UnregisterNode,
    UpdateChunkLocations, UpdateCluster, Verification, VerificationPlan, WriteOffNodes,
};
use zephyrfs_core::row::route::Check;
use zephyrfs_core::row::stored::StoredKind;
use zephyrfs_core::row::{
    AfterDrain, Allowance, Announcement, Attributes, Cause, Connectivity, DataSettings, DropRoom, FileKind,
    Fingerprint, Form, KeptBackup, Knowledge, Link, LinkOperation, Metadata, NewRow, NodeStatus, Shard,
    TaskKind, TaskReason, TokenDraft, TokenKind,
};
use zephyrfs_core::units::{ByteSize, Millis};
use zephyrfs_core::{
    Command, Envelope, FileOutcome, Idempotency, Placement, Proposal, Rejection, Response, UploadTargets,
};

use zephyrfs_core::id::{Stage, TaskId};

use crate::examples::{chunk_id, file_id, node, request, stats, task, time};

golden!(envelopes, "envelope", Envelope {
    Envelope { proposed_at: _, proposal: Proposal { id: _, idempotency: _, command: _ } } => Envelope {
        proposed_at: time(8),
        proposal: Proposal {
            id: request(),
            idempotency: Some(Idempotency::new("key".to_owned(), Fingerprint::from_bytes([0xcd; 32]), Millis::from_seconds(86_400))),
            command: Command::DeleteFile(DeleteFile { file: file_id(), keep_for: Millis::new(0) }),
        },
    },
});

golden!(commands, "command", Command {
    Command::RegisterNode(_) => Command::RegisterNode(RegisterNode {
        node: node("node-1"),
        addresses: vec!["10.0.0.1:7000".to_owned()],
        capacity: ByteSize::new(1 << 40),
        capabilities: [("zone".to_owned(), "eu-1".to_owned())].into(),
        peers: vec!["10.0.0.2:7000".to_owned()],
        inactive_after: Millis::new(60_000),
        resumes: false,
        is_foreign: false,
    }),
    Command::UnregisterNode(_) => Command::UnregisterNode(UnregisterNode {
        node: node("node-1"),
        reason: "sold".to_owned(),
    }),
    Command::SetNodeState(_) => Command::SetNodeState(SetNodeState {
        missing: zephyrfs_core::Usage::default(),
        node: node("node-1"),
        change: NodeStateChange::Drain { then: AfterDrain::Stay },
    }),
    Command::RecordHeartbeats(_) => Command::RecordHeartbeats(RecordHeartbeats {
        beats: vec![Heartbeat {
            node: node("node-1"),
            age: Millis::new(250),
            stats: stats(),
        }],
        inactive_after: Millis::new(60_000),
    }),
    Command::ExpireNodes(_) => Command::ExpireNodes(ExpireNodes {
        nodes: vec![node("node-1"), node("node-2")],
        silent_since: time(0),
    }),
    Command::RegisterFile(_) => Command::RegisterFile(registration()),
    Command::DeleteFile(_) => Command::DeleteFile(DeleteFile { file: file_id(), keep_for: Millis::new(0) }),
    Command::UpdateChunkLocations(_) => Command::UpdateChunkLocations(UpdateChunkLocations {
        chunk: chunk_id(),
        nodes: vec![node("node-1")],
        change: LocationChange::Remove,
        max_copies: 10,
        hash: None,
    }),
    Command::ReleaseChunks(_) => Command::ReleaseChunks(ReleaseChunks {
        release: request(),
        file: None,
    }),
    Command::ForgetExpired(_) => Command::ForgetExpired(ForgetExpired {
        requests: vec!["key".to_owned()],
    }),
    Command::AssignReplicas(_) => Command::AssignReplicas(AssignReplicas {
        copies: vec![CopyPlan {
            chunk: chunk_id(),
            target: node("node-1"),
            reason: TaskReason::LastCopy,
            source: Some(node("node-2")),
            replaces: Some(node("node-3")),
            data_shards: None,
        }],
        wanted: 3,
        time: Millis::new(40_000),
    }),
    Command::DeleteCopies(_) => Command::DeleteCopies(DeleteCopies {
        copies: vec![(chunk_id(), node("node-1"))],
        unreferenced_since: time(0),
        time: Millis::new(40_000),
    }),
    Command::RenewTasks(_) => Command::RenewTasks(RenewTasks {
        tasks: vec![task_name()],
        time: Millis::new(40_000),
    }),
    Command::AbandonTasks(_) => Command::AbandonTasks(AbandonTasks { tasks: vec![task_name()] }),
    Command::ForgetReplicas(_) => Command::ForgetReplicas(ForgetReplicas {
        replicas: vec![(chunk_id(), node("node-1"))],
        wanted: 3,
        not_after: time(9),
    }),
    Command::TrimCopies(_) => Command::TrimCopies(TrimCopies {
        copies: vec![TrimPlan { chunk: chunk_id(), node: node("node-1"), reason: TaskReason::Surplus }],
        wanted: 3,
        not_after: time(9),
        time: Millis::new(40_000),
    }),
    Command::FinishDrains(_) => Command::FinishDrains(FinishDrains { nodes: vec![node("node-1")] }),
    Command::RecordInventory(_) => Command::RecordInventory(RecordInventory {
        node: node("node-1"),
        held: vec![HeldChunk {
            chunk: chunk_id(),
            hash: "9f86d081".into(),
            size: ByteSize::new(1_048_576),
            form: Form::Whole,
            is_new_shard: false,
            further: Default::default(),
        }],
        missing: vec!["second".into()],
        quarantine: Millis::from_seconds(86_400),
        max_copies: 10,
        removed: Vec::new(),
        is_verified: false, vouched: Default::default(),
        order: None,
    }),
    Command::WriteOffNodes(_) => Command::WriteOffNodes(WriteOffNodes { nodes: vec![node("node-1")] }),
    Command::ReviewDisks(_) => Command::ReviewDisks(ReviewDisks {
        nodes: vec![node("node-1")],
        compared: vec![(node("node-2"), time(9))],
        emptied: vec![node("node-5")],
        restored: vec![node("node-3")],
        trusted: vec![node("node-4")],
        ..ReviewDisks::default()
    }),
    Command::UpdateCluster(_) => Command::UpdateCluster(UpdateCluster::Supervise {
        cluster_id: "cluster".to_owned(),
        settings: DataSettings {
            replication_factor: 3,
            gc_grace: Millis::new(3_600_000),
            quarantine: Millis::new(86_400_000),
            trim_after: Millis::new(900_000),
            keep_deleted: None,
        },
    }),
    Command::StartDeletions(_) => Command::StartDeletions(StartDeletions {
        tasks: vec![TaskRef { node: node("node-1"), chunk: chunk_id(), id: TaskId::from_bytes([8; 16]) }],
        wanted: 3,
    }),
    ChangeToken(_) => Command::ChangeNamedRow(ChangeNamedRow {
        id: "0123456789abcdef".to_owned(),
        change: NamedChange::Create(NewRow::from(TokenDraft {
            name: "backup".to_owned(),
            role: "viewer".to_owned(),
            digest: Fingerprint::from_bytes([9; 32]),
            valid_for: Some(Millis::new(86_400_000)),
            node: Some(node("node-1")),
            prefixes: Vec::new(),
            kind: TokenKind::Token,
        })),
    }),
    Command::DeleteFileIf(_) => Command::DeleteFileIf(DeleteFileIf {
        deletion: DeleteFile { file: file_id(), keep_for: Millis::new(0) },
        hash: "9f86d081".into(),
    }),
    Command::AssignVerifications(_) => Command::AssignVerifications(AssignVerifications {
        plans: vec![VerificationPlan {
            chunk: chunk_id(),
            verifier: node("node-1"),
            leaving: Some(node("node-2")),
            reason: TaskReason::Surplus,
        }],
        time: Millis::new(40_000),
    }),
    Command::RecordVerifications(_) => Command::RecordVerifications(RecordVerifications {
        node: node("node-1"),
        results: vec![Verification {
            chunk: chunk_id(),
            task: task_name().id,
            deadline: 1_800_000_040,
            good: vec![node("node-2")],
            bad: vec![node("node-3")],
            unreachable: vec![node("node-4")],
            causes: Vec::new(),
            addresses: Vec::new(),
            refuted: Vec::new(),
            shards: Vec::new(),
        }],
        wanted: 3,
        time: Millis::new(40_000),
    }),
    Command::RevokeDeletions(_) => Command::RevokeDeletions(RevokeDeletions { tasks: vec![task_name()], needs_inventory: true }),
    Command::BeginUpload(_) => Command::BeginUpload(BeginUpload {
        registration: RegisterFile { keep_for: Millis::new(300), ..registration() },
        attributes: Some(Attributes { kind: FileKind::Folder, mode: 0o755, modified: (1, 2) }),
        avoid: vec![node("node-3")],
        copies: 0,
        metadata: None,
    }),
    Command::PromoteFile(_) => Command::PromoteFile(PromoteFile {
        vouched: Vec::new(),
        author: Author::Trusted,
        source: file_id().staged(Stage::Upload, "token"),
        copies: 2,
        replaces: Some("h".into()),
        keep_for: Millis::new(300),
    }),
    Command::DiscardFiles(_) => Command::DiscardFiles(DiscardFiles {
        files: vec![file_id().deleted(time(3), request())],
        lifetimes: Some(Lifetimes { deleted: Millis::new(1), upload: Millis::new(2) }),
    }),
    Command::ChangePolicy(_) => Command::ChangePolicy(ChangePolicy {
        versions: zephyrfs_core::row::VersionChange::default(),
        prefix: "photos/".to_owned(),
        copies: Some(Some(4)),
        keep_deleted: Some(None),
        quota: None,
        expire_after: None,
        requires_encryption: None,
        public: None,
        is_lifecycle_rule: false,
        coverage: zephyrfs_core::row::Coverage::Start,
        data_shards: None,
        history_budget: None,
    }),
    Command::ApplyPolicies(_) => Command::ApplyPolicies(ApplyPolicies {
        files: vec![file_id()],
        finished: Some(("photos/".to_owned(), request())),
    }),
    Command::ComposeFile(_) => Command::ComposeFile(ComposeFile {
        removes_sources: true,
        hash: Some("h".into()),
        metadata: Some(Some(Box::new(Metadata { content_type: "t".into(), values: [("n".into(), "v".into())].into() }))),
        ..ComposeFile::new(vec![Source { bounds: Some((1, ByteSize::new(2))), ..Source::new(file_id()) }], file_id().part("1"), Millis::new(3))
    }),
    Command::RecordKnowledge(_) => Command::RecordKnowledge(RecordKnowledge {
        node: node("node-1"),
        knowledge: Knowledge {
            replicas: vec!["r".to_owned()],
            authorities: vec!["a".to_owned()],
            issuer: "i".to_owned(),
            backup: Some(KeptBackup { created_at: time(1), current_at: time(2), size: ByteSize::new(3), key: 4 }),
            newer_backup_of: Some(5),
        },
        only_backup: false,
    }),
    Command::RecordConnectivity(_) => Command::RecordConnectivity(RecordConnectivity {
        reports: [Allowance::Plenty, Allowance::Reserve, Allowance::Exhausted].map(|allowance| ConnectivityReport {
            node: node("n"),
            incarnation: "7".to_owned(),
            connectivity: Connectivity {
                allowance,
                checks: vec![Check::Public, Check::Reached, Check::Failed, Check::Untested],
                public_ip: Some([203, 0, 113, 7].into()),
                monthly_traffic: Some((3, 64)),
            },
        }).into(),
    }),
    Command::DeleteWithFolder(_) => Command::DeleteWithFolder(DeleteWithFolder {
        deletion: DeleteFile { file: "a/b".into(), keep_for: Millis::new(3) },
        levels: 2,
    }),
    Command::EncryptInPlace(_) => Command::EncryptInPlace(zephyrfs_core::command::EncryptInPlace {
        target: "a".into(),
        content_id: "c".to_owned(),
        hash: "h".into(),
        digests: "d".to_owned(),
        part: "p".into(),
    }),
    Command::MarkDeleted(_) => Command::MarkDeleted(zephyrfs_core::command::MarkDeleted {
        deletion: DeleteFile { file: "a".into(), keep_for: Millis::new(3) },
        hash: Some("h".into()),
        was_missing: true,
    }),
    Command::WithdrawVersion(_) => Command::WithdrawVersion(crate::versions::withdrawal()),
    Command::ChangeLock(_) => Command::ChangeLock(crate::versions::lock_change()),
});

golden!(restores_of_earlier_names, "restore_17", ComposeFile {
    ComposeFile { .. } => ComposeFile {
        restores_earlier_name: true,
        begins_rename: Some(Box::new(zephyrfs_core::command::FolderRename { old: "a/".into(), new: "b/".into() })),
        ..ComposeFile::new(vec![Source::new("a".into())], "b".into(), Millis::new(3))
    },
});

golden!(moves_with_new_content, "origin_17", ComposeFile {
    ComposeFile { .. } => ComposeFile {
        origin: Some(Box::new(Source::new("c".into()))),
        ..ComposeFile::new(vec![Source::new("a".into())], "b".into(), Millis::new(3))
    },
});

golden!(commits_with_their_begin, "deferred_17", ComposeFile {
    ComposeFile { .. } => ComposeFile {
        deferred: Some(Box::new(BeginUpload {
            registration: RegisterFile {
                file: "a".into(),
                name: "a".to_owned(),
                size: ByteSize::ZERO,
                hash: "h".into(),
                owner: None,
                chunks: Vec::new(),
                nodes: Vec::new(),
                wanted: 3,
                max_copies: 4,
                task_time: Millis::new(5),
                overwrites: false,
                replaces: None,
                repeats: Vec::new(),
                keep_for: Millis::new(3),
                author: Author::Trusted,
            },
            attributes: None,
            avoid: Vec::new(),
            copies: 0,
            metadata: None,
        })),
        ..ComposeFile::new(vec![Source::new("a".into())], "b".into(), Millis::new(3))
    },
});

golden!(reports_of_vouched_chunks, "vouched_17", RecordInventory {
    RecordInventory { .. } => RecordInventory {
        node: "n".into(),
        held: vec![HeldChunk::whole("c".into(), "c".into(), ByteSize::new(1))],
        missing: Vec::new(),
        quarantine: Millis::new(2),
        max_copies: 3,
        removed: Vec::new(),
        order: None,
        is_verified: true,
        vouched: ["c".into()].into(),
    },
});

golden!(compositions_that_keep, "composition_16", ComposeFile {
    ComposeFile { .. } => ComposeFile {
        merges_metadata: true,
        keeps_attributes: true,
        vouched: vec![zephyrfs_core::command::VouchedCopy {
            node: node("node-1"),
            chunk: "c".into(),
            size: ByteSize::new(1),
            registration: 2,
            order: zephyrfs_core::command::ReportOrder { incarnation: "3".to_owned(), sequence: 5, last_removal: 4 },
        }],
        ..ComposeFile::new(vec![Source::new("a".into())], "b".into(), Millis::new(3))
    },
});

fn registration() -> RegisterFile {
    RegisterFile {
        author: Author::Trusted,
        file: file_id(),
        name: "holiday.mp4".to_owned(),
        size: ByteSize::new(1_048_577),
        hash: "sha256:UPPER".into(),
        owner: Some(node("node-9")),
        chunks: vec![ChunkPlan {
            id: chunk_id(),
            hash: "9f86d081".into(),
            size: ByteSize::new(1_048_576),
            index: 3,
            targets: vec![1, 0],
        }],
        nodes: vec![node("node-1"), node("node-2")],
        wanted: 3,
        max_copies: 10,
        task_time: Millis::new(40_000),
        overwrites: false,
        replaces: None,
        repeats: Vec::new(),
        keep_for: Millis::new(0),
    }
}

fn task_name() -> TaskRef {
    TaskRef {
        node: node("node-1"),
        chunk: chunk_id(),
        id: task(TaskKind::Replicate).id,
    }
}

golden!(node_state_changes, "node_state_change", NodeStateChange {
    NodeStateChange::Activate => NodeStateChange::Activate,
    NodeStateChange::Drain { .. } => NodeStateChange::Drain { then: AfterDrain::Remove },
    NodeStateChange::Maintain { .. } => NodeStateChange::Maintain { span: Millis::new(1_800_000) },
    NodeStateChange::CancelDrain => NodeStateChange::CancelDrain,
    NodeStateChange::Pause { .. } => NodeStateChange::Pause { span: Millis::new(1), limit: Millis::new(2) },
    NodeStateChange::Leave => NodeStateChange::Leave,
    NodeStateChange::Resume => NodeStateChange::Resume,
    NodeStateChange::CancelLeave => NodeStateChange::CancelLeave,
});

golden!(location_changes, "location_change", LocationChange {
    LocationChange::Add => LocationChange::Add,
    LocationChange::Remove => LocationChange::Remove,
});

golden!(responses, "response", Response {
    Response::NodeRegistered { .. } => Response::NodeRegistered {
        node: node("node-1"),
        peers: vec!["10.0.0.2:7000".to_owned()],
        known: true,
    },
    Response::NodeUnregistered => Response::NodeUnregistered,
    Response::NodeStateSet { .. } => Response::NodeStateSet { status: NodeStatus::Draining },
    Response::HeartbeatsRecorded { .. } => Response::HeartbeatsRecorded { refused: vec![node("node-3")] },
    Response::NodesExpired { .. } => Response::NodesExpired {
        inactive: vec![node("node-1")],
        back_in_service: vec![node("node-2")],
    },
    Response::FileRegistered { .. } => Response::FileRegistered {
        placements: vec![Placement { chunk: chunk_id(), nodes: vec![node("node-1"), node("node-2")] }],
        wanted: 3,
        is_replaced: false,
    },
    Response::FileDeleted => Response::FileDeleted,
    Response::ChunkLocationsUpdated => Response::ChunkLocationsUpdated,
    Response::ChunksReleased { .. } => Response::ChunksReleased { left: 1_500 },
    Response::Forgotten { .. } => Response::Forgotten { requests: 2 },
    Response::TasksStarted { .. } => Response::TasksStarted { started: 3 },
    Response::CopiesDeleted { .. } => Response::CopiesDeleted { started: 3, forgotten: 1 },
    Response::TasksRenewed { .. } => Response::TasksRenewed { renewed: 4 },
    Response::TasksAbandoned { .. } => Response::TasksAbandoned { abandoned: 5 },
    Response::ReplicasForgotten { .. } => Response::ReplicasForgotten { forgotten: 6 },
    Response::CopiesTrimmed { .. } => Response::CopiesTrimmed { trimmed: 7 },
    Response::DrainsFinished { .. } => Response::DrainsFinished {
        drained: vec![node("node-1")],
        removed: vec![node("node-2")],
    },
    Response::InventoryRecorded { .. } => Response::InventoryRecorded { found: 1, missing: 2, quarantined: 300 },
    Response::NodesWrittenOff { .. } => Response::NodesWrittenOff { nodes: 8 },
    Response::DisksReviewed { .. } => Response::DisksReviewed {
        confirmed: vec![node("node-1")],
        lost: vec![node("node-2")],
    },
    Response::ClusterUpdated => Response::ClusterUpdated,
    Response::DeletionsStarted { .. } => Response::DeletionsStarted { started: 1, cancelled: 2 },
    Response::TokenChanged => Response::TokenChanged,
    Response::NodeInUse => Response::NodeInUse,
    Response::UploadBegun { .. } => Response::UploadBegun {
        chunks: vec![UploadTargets { stored: vec![node("node-1")], assigned: vec![node("node-2")], is_waiting: true }],
    },
    Response::FilePromoted { .. } => Response::FilePromoted { outcome: FileOutcome::Replaced, version: None },
    Response::FilesDiscarded { .. } => Response::FilesDiscarded { files: 300 },
    Response::PoliciesChanged => Response::PoliciesChanged,
    Response::FileMarked { .. } => Response::FileMarked { version: zephyrfs_core::row::VersionId::Null },
    Response::VersionChanged => Response::VersionChanged,
});

golden!(file_outcomes, "file_outcome", FileOutcome {
    FileOutcome::New => FileOutcome::New,
    FileOutcome::Replaced => FileOutcome::Replaced,
    FileOutcome::Updated => FileOutcome::Updated,
    FileOutcome::Unchanged => FileOutcome::Unchanged,
});

golden!(rejections, "rejection", Rejection {
    Rejection::NodeNotFound { .. } => Rejection::NodeNotFound { node: node("node-1") },
    Rejection::NodeRemoved { .. } => Rejection::NodeRemoved { node: node("node-1") },
    Rejection::FileNotFound { .. } => Rejection::FileNotFound { file: file_id() },
    Rejection::ChunkNotFound { .. } => Rejection::ChunkNotFound { chunk: chunk_id() },
    Rejection::ChunkConflict { .. } => Rejection::ChunkConflict {
        chunk: chunk_id(),
        known: "hash a, not b".to_owned(),
    },
    Rejection::DuplicateChunk { .. } => Rejection::DuplicateChunk { chunk: chunk_id() },
    Rejection::NoRoom { .. } => Rejection::NoRoom { chunk: chunk_id(), size: ByteSize::new(1_048_576) },
    Rejection::PlacementStale { .. } => Rejection::PlacementStale { chunk: chunk_id() },
    Rejection::TooManyReplicas { .. } => Rejection::TooManyReplicas { chunk: chunk_id(), limit: 10 },
    Rejection::IdempotencyKeyReused { .. } => Rejection::IdempotencyKeyReused { key: "key".to_owned() },
    Rejection::ReleaseFinished => Rejection::ReleaseFinished,
    Rejection::ChunkBeingDeleted { .. } => Rejection::ChunkBeingDeleted { chunk: chunk_id() },
    Rejection::CopyBeingDeleted { .. } => Rejection::CopyBeingDeleted {
        chunk: chunk_id(),
        node: node("node-1"),
    },
    Rejection::NotDraining { .. } => Rejection::NotDraining { node: node("node-1") },
    Rejection::NodeDrained { .. } => Rejection::NodeDrained { node: node("node-1") },
    Rejection::FileChanged { .. } => Rejection::FileChanged { file: file_id(), hash: Some("h".into()) },
    Rejection::TokenNotFound { .. } => Rejection::TokenNotFound { token: "t".to_owned() },
    Rejection::TokenNotForNode { .. } => Rejection::TokenNotForNode { token: "t".to_owned(), node: node("node-1") },
    Rejection::NodeInUse { .. } => Rejection::NodeInUse { node: node("node-1") },
    Rejection::OutdatedReport { .. } => Rejection::OutdatedReport { node: node("node-1") },
    Rejection::InventoryNeeded { .. } => Rejection::InventoryNeeded { node: node("node-1") },
    Rejection::UploadNotFound { .. } => Rejection::UploadNotFound { file: file_id() },
    Rejection::VersionNotFound { .. } => Rejection::VersionNotFound { file: file_id() },
    Rejection::TooFewCopies { .. } => Rejection::TooFewCopies { chunk: chunk_id(), confirmed: 1, needed: 2 },
    Rejection::QuotaExceeded { .. } => Rejection::QuotaExceeded {
        prefix: "p".to_owned(),
        quota: ByteSize::new(3),
        used: ByteSize::new(2),
        growth: ByteSize::new(4),
    },
    Rejection::QuotaPending { .. } => Rejection::QuotaPending { prefix: "p".to_owned() },
    Rejection::PolicyNotFound { .. } => Rejection::PolicyNotFound { prefix: "p".to_owned() },
    Rejection::TooManyPolicies => Rejection::TooManyPolicies,
    Rejection::ForeignFile { .. } => Rejection::ForeignFile { file: file_id() },
    Rejection::WrongSize { .. } => Rejection::WrongSize {
        file: file_id(),
        chunk: Some(chunk_id()),
        declared: ByteSize::new(1),
        measured: ByteSize::new(2),
    },
    Rejection::CannotCompose { .. } => Rejection::CannotCompose { file: file_id(), reason: "r".into() },
    Rejection::NotEncrypted { .. } => Rejection::NotEncrypted { prefix: "p".into() },
    Rejection::CannotJoin { .. } => Rejection::CannotJoin { node: node("n"), reason: "r".into() },
    Rejection::NeedsOperator { .. } => Rejection::NeedsOperator { node: node("n"), reason: "r".into() },
    Rejection::LinkFull => Rejection::LinkFull,
    Rejection::Protected { .. } => Rejection::Protected { subject: "file f".to_owned() },
    Rejection::HistoryFull { .. } => Rejection::HistoryFull {
        prefix: Some("p".to_owned()),
        history: ByteSize::new(3),
        room: ByteSize::new(2),
        growth: ByteSize::new(4),
    },
    Rejection::KeysUnchanged { .. } => Rejection::KeysUnchanged { reason: "r".into() },
    Rejection::OtherFolderKey { .. } => Rejection::OtherFolderKey { file: "f".into() },
    Rejection::StaleKey { .. } => Rejection::StaleKey { file: "f".into() },
    Rejection::UserNotFound { .. } => Rejection::UserNotFound { name: "n".into() },
    Rejection::UserUnchanged { .. } => Rejection::UserUnchanged { reason: "r".into() },
    Rejection::Locked { .. } => Rejection::Locked { reason: "r".into() },
    Rejection::NotLockable { .. } => Rejection::NotLockable { file: "f".into() },
    Rejection::LockInPast { .. } => Rejection::LockInPast { file: "f".into() },
    Rejection::VersionsChanged { .. } => Rejection::VersionsChanged { file: "f".into() },
});

#[test]
fn commands_with_content_of_version_7() {
    let commands = [
        Command::RegisterNode(RegisterNode {
            node: node("node-1"),
            addresses: Vec::new(),
            capacity: ByteSize::new(1),
            capabilities: [].into(),
            peers: Vec::new(),
            inactive_after: Millis::new(2),
            resumes: true,
            is_foreign: false,
        }),
        Command::RecordInventory(RecordInventory {
            node: node("node-1"),
            held: Vec::new(),
            missing: Vec::new(),
            quarantine: Millis::new(1),
            max_copies: 2,
            removed: vec![chunk_id()],
            is_verified: false,
            vouched: Default::default(),
            order: Some(ReportOrder {
                incarnation: "process".to_owned(),
                sequence: 4,
                last_removal: 3,
            }),
        }),
        Command::ReviewDisks(ReviewDisks {
            by_inventory: true,
            to_list: vec![node("node-1")],
            sharing: vec![(node("node-2"), true)],
            pardoned: vec![node("node-3")],
            ..ReviewDisks::default()
        }),
        Command::UpdateCluster(UpdateCluster::RolledBack { seen: time(1) }),
        Command::UpdateCluster(UpdateCluster::PauseRepair(true)),
        Command::UpdateCluster(UpdateCluster::ThrottleRepair(Some(300))),
    ];
    crate::fixture::compare(
        include_str!("command_7.hex"),
        &commands.map(|command| (command.name().to_owned(), command)),
    );
}

#[test]
fn commands_with_content_of_version_11() {
    let by = |author| {
        Command::RegisterFile(RegisterFile {
            author,
            ..registration()
        })
    };
    let token = |kind| {
        Command::ChangeNamedRow(ChangeNamedRow {
            id: "t".to_owned(),
            change: NamedChange::Create(NewRow::from(TokenDraft {
                name: "n".to_owned(),
                role: "client".to_owned(),
                digest: Fingerprint::from_bytes([9; 32]),
                valid_for: None,
                node: None,
                prefixes: vec!["photos/".to_owned()],
                kind,
            })),
        })
    };
    let commands = [
        by(Author::Limited),
        by(Author::Node(node("node-1"), time(1))),
        token(TokenKind::TicketKey),
        token(TokenKind::RevokedCertificate),
    ];
    crate::fixture::compare(
        include_str!("command_11.hex"),
        &commands.map(|command| (command.name().to_owned(), command)),
    );
}

golden!(drains_without_disk, "drain_without_disk", SetNodeState {
    SetNodeState { .. } => SetNodeState {
        node: node("node-1"),
        change: NodeStateChange::Drain { then: AfterDrain::Stay },
        missing: zephyrfs_core::Usage { copies: 2, bytes: ByteSize::new(3) },
    },
});

#[test]
fn commands_with_content_of_version_15() {
    let commands = [
        Command::RecordInventory(RecordInventory {
            node: node("node-1"),
            held: Vec::new(),
            missing: Vec::new(),
            quarantine: Millis::new(1),
            max_copies: 2,
            removed: Vec::new(),
            is_verified: true,
            vouched: Default::default(),
            order: None,
        }),
        Command::UpdateCluster(UpdateCluster::UpgradedWithoutBackup),
        Command::UpdateCluster(UpdateCluster::OutageEnded),
        Command::ReviewDisks(ReviewDisks {
            unreachable: vec![(node("node-1"), true)],
            replaced: vec![(node("node-2"), time(1))],
            ..ReviewDisks::default()
        }),
        Command::RecordVerifications(RecordVerifications {
            node: node("node-1"),
            results: vec![Verification {
                addresses: Vec::new(),
                chunk: chunk_id(),
                task: task_name().id,
                deadline: 1,
                good: Vec::new(),
                bad: Vec::new(),
                unreachable: Vec::new(),
                causes: [
                    Cause::Unknown,
                    Cause::Connection,
                    Cause::Certificate,
                    Cause::Timeout,
                    Cause::Refused,
                    Cause::Content,
                ]
                .map(|cause| (node("n"), cause))
                .into(),
                refuted: Vec::new(),
                shards: Vec::new(),
            }],
            wanted: 2,
            time: Millis::new(3),
        }),
    ];
    crate::fixture::compare(
        include_str!("command_15.hex"),
        &commands.map(|command| (command.name().to_owned(), command)),
    );
}

#[test]
fn commands_with_content_of_version_16() {
    let announcement = Announcement {
        address: "a".to_owned(),
        public_addresses: vec!["b".to_owned()],
        certified_addresses: vec!["c".to_owned()],
        rest_port: Some(1),
        chain: vec![vec![2]],
        authorities: vec![vec![3]],
        current_cas: vec!["d".to_owned()],
        replaced_cas: vec!["e".to_owned()],
        node_cas: vec!["f".to_owned()],
        node_cas_since: time(4),
        recovery_key: Some("g".to_owned()),
        relays: vec!["h".to_owned()],
    };
    let create = |kind| {
        Command::ChangeNamedRow(ChangeNamedRow {
            id: "t".to_owned(),
            change: NamedChange::Create(NewRow::without_secret("n".to_owned(), kind, None)),
        })
    };
    let link = |operation| {
        create(StoredKind::Link(Box::new(Link {
            file: file_id(),
            operation,
            named_since: Some(time(5)),
        })))
    };
    let commands = [
        Command::UpdateCluster(UpdateCluster::Hold),
        Command::UpdateCluster(UpdateCluster::WantBackup),
        create(StoredKind::Announcement(Box::new(announcement))),
        create(StoredKind::Recovery {
            later_nodes: vec![node("node-1")],
            lost_cluster: 1,
            through: None,
            complete_state: None,
        }),
        Command::ReviewDisks(ReviewDisks {
            confined: vec![(node("node-1"), true)],
            ..ReviewDisks::default()
        }),
        link(LinkOperation::Read),
        link(LinkOperation::ReadVersion("v".to_owned())),
        link(LinkOperation::Write),
        link(LinkOperation::Delete),
        link(LinkOperation::Drop(DropRoom::new(ByteSize::new(9)))),
        Command::ChangeNamedRow(ChangeNamedRow {
            id: "t".to_owned(),
            change: NamedChange::CountDrop {
                size: ByteSize::new(2),
                is_given_up: true,
            },
        }),
        Command::AssignReplicas(AssignReplicas {
            copies: vec![CopyPlan {
                chunk: "c".into(),
                target: node("n"),
                reason: TaskReason::Coding,
                source: None,
                replaces: None,
                data_shards: Some(4),
            }],
            wanted: 3,
            time: Millis::new(1),
        }),
        Command::RecordVerifications(RecordVerifications {
            node: node("n"),
            results: vec![Verification {
                chunk: chunk_id(),
                task: task_name().id,
                deadline: 1,
                good: Vec::new(),
                bad: vec![node("o")],
                unreachable: Vec::new(),
                causes: Vec::new(),
                addresses: Vec::new(),
                shards: vec![(node("o"), Shard { data: 4, index: 5 })],
                refuted: vec![node("o")],
            }],
            wanted: 3,
            time: Millis::new(1),
        }),
    ];
    crate::fixture::compare(
        include_str!("command_16.hex"),
        &commands.map(|command| (command.name().to_owned(), command)),
    );
}

#[test]
fn cluster_updates_of_version_17() {
    let commands = [
        Command::UpdateCluster(UpdateCluster::BackedUp(Some(time(1)))),
        Command::UpdateCluster(UpdateCluster::DeleteWaiting { until: time(1) }),
    ];
    crate::fixture::compare(
        include_str!("cluster_update_17.hex"),
        &commands.map(|command| (command.name().to_owned(), command)),
    );
}
