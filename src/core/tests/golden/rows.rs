//! Encodings of stored rows and dumps.
//!
//! The golden files have the released names, so renamed types and variants are imported under those.

use zephyrfs_core::health::Severity;
use zephyrfs_core::id::Stage;
use zephyrfs_core::row::Row::Named as Token;
use zephyrfs_core::row::stored::StoredDisk as DiskState;
use zephyrfs_core::row::{
    AfterDrain, Announcement, AnnouncementRow, AppliedPolicies, Attributes, Cause, CertificateWarningRow,
    ChunkCopy, ChunkRow, ClusterRow, CopyState, DesiredState, Fate, FileKind, FileRow, Fingerprint, Form,
    HeartbeatRow, History, Incident, KeyNote, KeyRecord, KeyRow, Ledger, Link, LinkOperation, LinkRow,
    Mirror, MonitoringRecord, MonitoringRow, NamedRow, News, NodeStatus, ObservedState, Phase, PolicyRow,
    PolicySettings, Provenance, Reach, Receiver, ReceiverKind, RecoveryRow, ReleaseRow, RepairControl,
    Reprieve, RequestRow, Row, Shard, Sighting, TaskKind, TaskReason, TokenKind, TokenRow, UserRow,
};
use zephyrfs_core::row::{Gap, Timeline};
use zephyrfs_core::units::{ByteSize, Millis};
use zephyrfs_core::{Response, Totals, Usage};

use crate::examples::{chunk_id, drain, file_chunks, file_id, node, node_row, request, stats, task, time};

golden!(rows, "row", Row {
    Row::Node(..) => Row::Node(node("node-1"), node_row(DesiredState::InService, ObservedState::Active).into()),
    Row::Beat(..) => Row::Beat(node("node-1"), HeartbeatRow { at: time(1), stats: stats() }),
    Row::File(..) => Row::File(file_id(), FileRow {
        name: "holiday.mp4".to_owned(),
        size: ByteSize::new(1_048_577),
        hash: "sha256:UPPER".into(),
        owner: None,
        created_at: time(2),
        chunks: file_chunks(),
        attributes: None,
        provenance: Provenance::default(),
        metadata: None,
        policies: AppliedPolicies::default(),
    }),
    Row::Chunk(..) => Row::Chunk(chunk_id(), ChunkRow {
        hash: "9f86d081".into(),
        size: ByteSize::new(1_048_576),
        created_at: time(2),
        home: Some(file_id()),
        index: 3,
        sharers: 1,
        unreferenced_since: None,
        replicas: vec![
            ChunkCopy { node: node("node-1"), state: CopyState::Stored, form: Form::Whole, further: Default::default() },
            ChunkCopy { node: node("node-2"), state: CopyState::Assigned, form: Form::Whole, further: Default::default() },
        ],
        is_lost: false,
        needs: Vec::new(),
        other_sizes: Vec::new(),
        codings: Vec::new(),
    }),
    Row::Sharer(..) => Row::Sharer(chunk_id(), "other".into(), 300),
    Row::Release(..) => Row::Release(request(), ReleaseRow {
        file: file_id(),
        chunks: file_chunks(),
        done: 1,
        awaits_upload: false,
    }),
    Row::Request(..) => Row::Request("key".to_owned(), RequestRow::new(Fingerprint::from_bytes([0xab; 32]), Response::FileDeleted, time(86_400_000))),
    Row::Task(..) => Row::Task(node("node-1"), chunk_id(), task(TaskKind::Delete)),
    Token(..) => Row::Named("0123456789abcdef".to_owned(), NamedRow::Token(TokenRow {
        name: "backup".to_owned(),
        role: "viewer".to_owned(),
        digest: Fingerprint::from_bytes([9; 32]),
        created_at: time(4),
        expires_at: Some(time(5)),
        node: None,
        prefixes: Vec::new(),
        kind: TokenKind::Token,
        assigned_at: None,
    })),
    Row::Policy(..) => Row::Policy("photos/".to_owned(), PolicyRow {
        settings: PolicySettings { copies: Some(4), keep_deleted: Some(Millis::new(300)), quota: Some(ByteSize::new(1 << 40)), ..PolicySettings::default() },
        id: request(),
        files: 2,
        bytes: 70_000,
        pending: Some(request()),
        is_counted: true,
        ..PolicyRow::new(request())
    }),
});

golden!(desired_states, "desired_state", DesiredState {
    DesiredState::InService => DesiredState::InService,
    DesiredState::Maintenance { .. } => DesiredState::Maintenance { until: time(5) },
    DesiredState::Draining(_) => DesiredState::Draining(drain()),
    DesiredState::Removed { .. } => DesiredState::Removed { at: time(6), reason: "sold".to_owned(), drain: None },
});

golden!(observed_states, "observed_state", ObservedState {
    ObservedState::Active => ObservedState::Active,
    ObservedState::Inactive { .. } => ObservedState::Inactive { since: time(7), written_off: true },
});

golden!(node_statuses, "node_status", NodeStatus {
    NodeStatus::Active => NodeStatus::Active,
    NodeStatus::Inactive => NodeStatus::Inactive,
    NodeStatus::Maintenance => NodeStatus::Maintenance,
    NodeStatus::Draining => NodeStatus::Draining,
});

golden!(replica_states, "replica_state", CopyState {
    CopyState::Assigned => CopyState::Assigned,
    CopyState::Stored => CopyState::Stored,
    CopyState::Deleting => CopyState::Deleting,
    CopyState::Fetching => CopyState::Fetching,
    CopyState::Missing => CopyState::Missing,
});

golden!(task_kinds, "task_kind", TaskKind {
    TaskKind::Replicate => TaskKind::Replicate,
    TaskKind::Delete => TaskKind::Delete,
    TaskKind::Verify => TaskKind::Verify,
});

golden!(task_reasons, "task_reason", TaskReason {
    TaskReason::LastCopy => TaskReason::LastCopy,
    TaskReason::FewCopies => TaskReason::FewCopies,
    TaskReason::UnderTarget => TaskReason::UnderTarget,
    TaskReason::Draining => TaskReason::Draining,
    TaskReason::Unreferenced => TaskReason::Unreferenced,
    TaskReason::Replaced => TaskReason::Replaced,
    TaskReason::Unconfirmed => TaskReason::Unconfirmed,
    TaskReason::Misplaced => TaskReason::Misplaced,
    TaskReason::Surplus => TaskReason::Surplus,
    TaskReason::Rebalance => TaskReason::Rebalance,
    TaskReason::Audit => TaskReason::Audit,
    TaskReason::Extra => TaskReason::Extra,
    TaskReason::Coding => TaskReason::Coding,
});

golden!(totals, "totals", Totals {
    Totals { .. } => {
        let mut totals = Totals::default();
        totals.node_changed(None, &node_row(DesiredState::Draining(drain()), ObservedState::Active));
        totals.files = 300;
        totals.chunks = 70_000;
        totals.unreferenced_chunks = 1;
        totals.task_changed(None, Some(TaskKind::Delete));
        totals
    },
});

golden!(after_drains, "after_drain", AfterDrain {
    AfterDrain::Stay => AfterDrain::Stay,
    AfterDrain::Remove => AfterDrain::Remove,
});

golden!(usages, "usage", Usage {
    Usage { .. } => Usage { copies: 70_000, bytes: ByteSize::new(1 << 36) },
});

golden!(lost_chunks, "lost_chunk", ChunkRow {
    ChunkRow { .. } => ChunkRow {
        hash: "9f86d081".into(),
        size: ByteSize::new(1),
        created_at: time(2),
        home: Some(file_id()),
        index: 3,
        sharers: 0,
        unreferenced_since: None,
        replicas: vec![ChunkCopy { node: node("node-1"), state: CopyState::Missing, form: Form::Whole, further: Default::default() }],
        is_lost: true,
        needs: Vec::new(),
        other_sizes: Vec::new(),
        codings: Vec::new(),
    },
});

golden!(named_rows, "named_row", NamedRow {
    NamedRow::Token(_) => NamedRow::Token(TokenRow {
        name: "n".to_owned(),
        role: "r".to_owned(),
        digest: Fingerprint::from_bytes([9; 32]),
        created_at: time(1),
        expires_at: None,
        node: None,
        prefixes: Vec::new(),
        kind: TokenKind::Invitation { uses: 2, zone: Some("z".to_owned()), away_for: Some(Millis::new(3)) },
        assigned_at: None,
    }),
    NamedRow::Link(_) => NamedRow::Link(LinkRow {
        link: Link { file: "f".into(), operation: LinkOperation::Write, named_since: None },
        created_at: time(1),
        expires_at: time(2),
    }),
    NamedRow::Announcement(_) => NamedRow::Announcement(AnnouncementRow {
        replica: "a".to_owned(),
        announcement: Box::new(Announcement { address: "b".to_owned(), ..Announcement::default() }),
        created_at: time(1),
    }),
    NamedRow::CertificateWarning(_) => NamedRow::CertificateWarning(CertificateWarningRow {
        text: "t".to_owned(),
        created_at: time(1),
        expires_at: time(2),
    }),
    NamedRow::Recovery(_) => NamedRow::Recovery(RecoveryRow { later_nodes: Vec::new(), lost_cluster: 7, backup_at: time(1), through: None, complete_state: None }),
    NamedRow::Keys(_) => NamedRow::Keys(KeyRow {
        record: Box::new(KeyRecord::Note(KeyNote::Watching)),
        written_at: time(1),
        expires_at: Some(time(2)),
    }),
    NamedRow::User(_) => NamedRow::User(UserRow { user: Box::new(crate::users::user()), created_at: time(1) }),
    NamedRow::Monitoring(_) => NamedRow::Monitoring(MonitoringRow {
        record: Box::new(MonitoringRecord::UsedSpace(Vec::new())),
        written_at: time(1),
    }),
});

golden!(disk_states, "disk_state", DiskState {
    DiskState { .. } => DiskState {
        last_removal: 300,
        listed_at: time(1),
        needs_inventory: true,
        foreign_since: Some(time(2)),
        reach: Reach { failures: 3, failed_at: time(3), witness: 4, shares_address: true, unreachable_since: Some(time(5)), ..Reach::default() },
        ..DiskState::default()
    },
});

golden!(complaints, "complaint", DiskState {
    DiskState { .. } => DiskState {
        reach: Reach { reader: Some(1), is_contested: true, fails_self_test: true, ..Reach::default() }.accused(2, Cause::Timeout, None, time(3)),
        replaced_at: Some(time(4)),
        was_decommissioned: true,
        ..DiskState::default()
    },
});

golden!(terms, "terms", DiskState {
    DiskState { .. } => DiskState {
        terms: zephyrfs_core::row::Terms {
            away_for: Some(zephyrfs_core::units::Millis::new(1)),
            upload_rate: Some(2),
            download_rate: Some(3),
            traffic: zephyrfs_core::row::Traffic::Exhausted { since: time(4) },
            is_own_request: true,
            long_absences: 5,
        },
        ..DiskState::default()
    },
});

golden!(sightings, "sighting", Reach {
    Reach { .. } => Reach { sightings: [Some(Sighting { witness: 2, is_outside: true }); 8], is_confined: true, ..Reach::default() },
});

golden!(earlier_losses, "earlier_loss", DiskState {
    DiskState { .. } => DiskState { earlier_loss: Some(time(1)), ..DiskState::default() },
});

golden!(cluster_rows, "cluster_row", ClusterRow {
    ClusterRow { .. } => ClusterRow {
        gaps: vec![(time(1), time(2))],
        repair: RepairControl { is_paused: true, rate: Some(300) },
        ..ClusterRow::default()
    },
});

golden!(file_kinds, "file_kind", FileKind {
    FileKind::Regular => FileKind::Regular,
    FileKind::Folder => FileKind::Folder,
    FileKind::Link(_) => FileKind::Link("../a".to_owned()),
});

#[test]
fn rows_with_content_of_version_10() {
    let file = FileRow {
        name: "a".to_owned(),
        size: ByteSize::new(1),
        hash: "h".into(),
        owner: None,
        created_at: time(2),
        chunks: file_chunks(),
        provenance: Provenance::default(),
        metadata: None,
        attributes: Some(Box::new(Attributes {
            kind: FileKind::Regular,
            mode: 0o644,
            modified: (-300, 5),
        })),
        policies: AppliedPolicies {
            copies: Some(4),
            counted_in: vec![request()],
            data_shards: None,
            history_in: Vec::new(),
        },
    };
    let chunk = ChunkRow {
        hash: "h".into(),
        size: ByteSize::new(1),
        created_at: time(2),
        home: Some(file_id().staged(Stage::Upload, "token")),
        index: 0,
        sharers: 2,
        unreferenced_since: None,
        replicas: Vec::new(),
        is_lost: false,
        needs: vec![(1, 2), (4, 1)],
        other_sizes: Vec::new(),
        codings: Vec::new(),
    };
    let rows = [
        ("File", Row::File(file_id().deleted(time(3), request()), file)),
        ("Chunk", Row::Chunk(chunk_id(), chunk)),
    ];
    crate::fixture::compare(
        include_str!("row_10.hex"),
        &rows.map(|(name, row)| (name.to_owned(), row)),
    );
}

golden!(conditions, "condition", Provenance {
    Provenance { .. } => Provenance {
        replaces: Some("h".into()),
        rewritten_at: Some(time(3)),
        restored_at: Some(time(2)),
        named_since: Some(time(1)),
        fate: Fate::Moved,
        ..Provenance::default()
    },
});

golden!(moves, "move_17", Provenance {
    Provenance { .. } => Provenance {
        moved_from: Some(Box::new(zephyrfs_core::row::MovedFrom { id: "a".into(), at: time(1) })),
        deleted_levels: 2,
        ..Provenance::default()
    },
});

golden!(policies_that_ignore_forms, "policy_form_17", PolicyRow {
    PolicyRow { .. } => PolicyRow { ignores_form: true, ..PolicyRow::new(request()) },
});

golden!(fates, "fate", Fate {
    Fate::Removed => Fate::Removed,
    Fate::Moved => Fate::Moved,
    Fate::Restored => Fate::Restored,
    Fate::Updated => Fate::Updated,
    Fate::Purged => Fate::Purged,
});

golden!(upgrades_without_backup, "upgrade_without_backup", ClusterRow {
    ClusterRow { .. } => ClusterRow {
        upgraded_without_backup: Some(time(1)),
        outage_ended_at: time(2),
        history: Some(History { since: time(3), forgotten_until: time(4), pauses: vec![(time(5), Millis::new(6))], ..History::default() }),
        ..ClusterRow::default()
    },
});

golden!(timelines, "timeline", Timeline {
    Timeline { .. } => Timeline {
        complete_until: time(1),
        history: History { since: time(2), gaps: Some(vec![Gap { from: time(3), until: time(4) }]), ..History::default() },
        retention: Millis::new(5),
    },
});

golden!(expiring_policies, "expiring_policy", PolicyRow {
    PolicyRow { .. } => PolicyRow {
        settings: PolicySettings { expire_after: Some(Millis::new(1)), ..PolicySettings::default() },
        ignores_slash: true,
        forgotten_until: time(2),
        file_reprieve: Some(Reprieve { since: time(3), lasts: Millis::new(4), lifetime: Millis::new(5) }),
        ..PolicyRow::new(request())
    },
});

golden!(public_policies, "policy_settings_16", PolicySettings {
    PolicySettings { .. } => PolicySettings {
        expire_after: Some(Millis::new(1)),
        public: Some(zephyrfs_core::row::Publicity::IncludingEncrypted),
        is_lifecycle_rule: true,
        data_shards: Some(4),
        ..PolicySettings::default()
    },
});

golden!(measured_chunks, "measured_chunk", ChunkRow {
    ChunkRow { .. } => ChunkRow {
        hash: "h".into(),
        size: ByteSize::new(1),
        created_at: time(2),
        home: None,
        index: 0,
        sharers: 0,
        unreferenced_since: None,
        replicas: Vec::new(),
        is_lost: false,
        needs: Vec::new(),
        other_sizes: vec![("n".into(), ByteSize::new(3))],
        codings: Vec::new(),
    },
});

golden!(coded_chunks, "coded_chunk", ChunkRow {
    ChunkRow { .. } => {
        let forms = [Form::Splitting, Form::Split, Form::Cutting, Form::Shard, Form::Growing, Form::Tidying, Form::Refuted];
        let copy = |(form, index): (fn(Shard) -> Form, u8)| ChunkCopy {
            node: node("n"),
            state: CopyState::Stored,
            form: form(Shard { data: 4, index }),
            further: Default::default(),
        };
        ChunkRow {
            hash: "h".into(),
            size: ByteSize::new(1),
            created_at: time(2),
            home: None,
            index: 0,
            sharers: 0,
            unreferenced_since: None,
            replicas: forms.into_iter().zip(0..).map(copy).collect(),
            is_lost: false,
            needs: Vec::new(),
            other_sizes: Vec::new(),
            codings: vec![(4, 1)],
        }
    },
});

golden!(copies_with_further_shards, "further_shards_17", ChunkCopy {
    ChunkCopy { .. } => ChunkCopy {
        node: node("n"),
        state: CopyState::Stored,
        form: Form::Shard(Shard { data: 4, index: 3 }),
        further: [(2, 0), (4, 0), (6, 13)].map(|(data, index)| Shard { data, index }).into_iter().collect(),
    },
});

golden!(recovered_clusters, "cluster_row_16", ClusterRow {
    ClusterRow { .. } => ClusterRow { is_on_hold: true, backup_wanted_at: time(1), ..ClusterRow::default() },
});

golden!(monitoring_records, "monitoring_17", MonitoringRecord {
    MonitoringRecord::Receiver(_) => MonitoringRecord::Receiver(Receiver {
        kind: ReceiverKind::Monitor,
        url: "u".to_owned(),
        interval: Millis::new(3),
    }),
    MonitoringRecord::Ledger(_) => MonitoringRecord::Ledger(Ledger {
        incidents: vec![Incident {
            kind: "k".to_owned(),
            subject: "s".to_owned(),
            title: "t".to_owned(),
            told_at: time(1),
            quiet_time: Millis::new(2),
            absent_since: Some(time(3)),
            is_over: true,
        }],
        outbox: vec![News {
            at: time(4),
            phase: Phase::Ended,
            kind: "k".to_owned(),
            severity: Severity::Notice,
            title: "t".to_owned(),
            summary: "s".to_owned(),
            advice: "a".to_owned(),
        }],
        dropped: 5,
        failure: Some("f".to_owned()),
    }),
    MonitoringRecord::Mirror(_) => MonitoringRecord::Mirror(Mirror {
        folder: "f/".to_owned(),
        period: Millis::new(1),
        announced_at: time(2),
        succeeded_at: Some(time(3)),
    }),
    MonitoringRecord::UsedSpace(_) => MonitoringRecord::UsedSpace(vec![(time(1), ByteSize::new(2))]),
});
