//! Random commands. Most of them have an effect in the state that the previous commands created.

use proptest::bool::weighted;
use proptest::collection::{btree_map, vec};
use proptest::option;
use proptest::prelude::{Just, Strategy, any};
use proptest::prop_oneof;
use proptest::sample::select;
use zephyrfs_core::command::{
    AssignReplicas, Author, BeginUpload, ChangeNamedRow, ChangePolicy, ChunkPlan, Command,
    ConnectivityReport, CopyPlan, DeleteFile, DeleteFileIf, DeleteWithFolder, FinishDrains, Heartbeat,
    HeldChunk, LocationChange, NamedChange, NodeStateChange, RecordConnectivity, RecordHeartbeats,
    RecordInventory, RegisterFile, RegisterNode, Repeat, ReportOrder, ReviewDisks, SetNodeState,
    UnregisterNode, UpdateChunkLocations, UpdateCluster, WriteOffNodes,
};
use zephyrfs_core::envelope::Idempotency;
use zephyrfs_core::id::{FileId, NodeId, Stage};
use zephyrfs_core::row::capability::{
    AWAY_FOR, CHUNKS_HTTP, DISK_FAULT, INCARNATION, REGISTRATION, SHARDS, TRAFFIC, TRAFFIC_RESERVE,
    UPLOAD_RATE, VERIFIES,
};
use zephyrfs_core::row::{
    AfterDrain, Allowance, Attributes, Connectivity, DataSettings, DiskFault, FileKind, Fingerprint, Form,
    Metadata, NewRow, NodeStats, Shard, TaskReason, TokenDraft, TokenKind, VersionChange,
};
use zephyrfs_core::units::{ByteSize, Millis, Timestamp};

use super::sample_ids::{self, CHUNK_COUNT, chunk, file, key, node, some_chunk, some_chunks};
use super::versions::{self, VersionAction};

/// Time after which a silent node becomes inactive.
const INACTIVE_AFTER: Millis = Millis::new(5_000);

/// A command, or a template that is filled in from the current state.
#[derive(Debug, Clone)]
#[expect(clippy::large_enum_variant, reason = "most actions are commands")]
pub(super) enum Action {
    Command(Command),
    /// A command on a listed version.
    Version(VersionAction),
    /// Expires nodes that have been silent for this long.
    ExpireNodes {
        nodes: Vec<NodeId>,
        silent_for: Millis,
    },
    /// Continues an unfinished release, or one that does not exist.
    ContinueRelease {
        pick: usize,
    },
    /// Forgets expired requests.
    ForgetExpired {
        requests: Vec<String>,
    },
    /// Deletes the copies of chunks that have been unreferenced for this long.
    DeleteCopies {
        chunks: Vec<usize>,
        nodes: Vec<NodeId>,
        unreferenced_for: Millis,
        time: Millis,
    },
    /// Renews some tasks, or abandons them if `renew` is `None`. May include a task that does not exist.
    RenewOrAbandon {
        picks: Vec<usize>,
        renew: Option<Millis>,
    },
    /// Unregisters a node that has a task.
    UnregisterTaskNode {
        pick: usize,
    },
    /// The node of a task reports that it has done it, or that it has done the opposite.
    ReportTask {
        pick: usize,
        change: LocationChange,
    },
    /// Forgets every replica that can be forgotten.
    ForgetReplicas {
        wanted: u32,
        is_late: bool,
    },
    /// A client delivers a chunk to a drained node.
    DeliverToDrained {
        chunk: usize,
    },
    /// Starts or cancels all planned deletions.
    StartDeletions {
        wanted: u32,
    },
    /// A node verifies some chunks. `leaving` picks the replica to give up.
    AssignVerifications {
        verifier: NodeId,
        leaving: Option<usize>,
    },
    /// A node with tasks to verify finds the copies on all other nodes good.
    RecordVerifications {
        bad: Vec<NodeId>,
        unreachable: Vec<NodeId>,
        wanted: u32,
        is_late: bool,
    },
    /// Revokes those of some tasks that are deletions.
    RevokeDeletions {
        picks: Vec<usize>,
        needs_inventory: bool,
    },
    /// All nodes with a replica of a chunk confirm it.
    ConfirmCopies {
        pick: usize,
    },
    /// Commits an upload or restores a deleted version.
    PromoteFile {
        pick: usize,
        keep_for: Millis,
    },
    /// Begins and commits an upload with one command.
    CommitDeferred {
        begin: Box<BeginUpload>,
        keep_for: Millis,
    },
    /// Joins some of the files in any stage.
    ComposeFile {
        picks: Vec<usize>,
        target: FileId,
        removes_sources: bool,
        keep_for: Millis,
    },
    /// Discards all files after the first ones; with a lifetime, only those that have expired.
    DiscardFiles {
        skip: usize,
        lifetime: Option<Millis>,
    },
    /// Applies the policies to all files after the first ones, and finishes a pending one.
    ApplyPolicies {
        skip: usize,
    },
    /// A node confirms all chunks, perhaps with another size.
    ConfirmAll {
        node: NodeId,
        size: Option<ByteSize>,
    },
    /// Trims every surplus copy.
    TrimCopies {
        wanted: u32,
        time: Millis,
        is_late: bool,
    },
}

/// A command on small files.
pub(super) fn small() -> impl Strategy<Value = Action> {
    prop_oneof![
        9 => nodes(),
        8 => small_file().prop_map(Action::Command),
        2 => delete_file(file()),
        4 => update_locations(),
        1 => (0..2_usize).prop_map(|pick| Action::ContinueRelease { pick }),
        1 => forget(),
        3 => delete_copies(),
        5 => assign_replicas(),
        5 => tasks(),
        1 => (0..8_usize).prop_map(|pick| Action::UnregisterTaskNode { pick }),
        3 => (0..8_usize, change()).prop_map(|(pick, change)| Action::ReportTask { pick, change }),
        5 => (replication_factor(), late())
            .prop_map(|(wanted, is_late)| Action::ForgetReplicas { wanted, is_late }),
        8 => some_chunk().prop_map(|chunk| Action::DeliverToDrained { chunk }),
        3 => (replication_factor(), span(), late())
            .prop_map(|(wanted, time, is_late)| Action::TrimCopies { wanted, time, is_late }),
        4 => record_inventory(),
        3 => replication_factor().prop_map(|wanted| Action::StartDeletions { wanted }),
        1 => change_token(),
        1 => record_connectivity(),
        12 => verifications(),
        8 => stages(),
    ]
}

/// Mostly uploads, deleted versions and policies.
pub(super) fn staged() -> impl Strategy<Value = Action> {
    prop_oneof![
        14 => stages(),
        2 => small_file().prop_map(Action::Command),
        3 => delete_file(file()),
        1 => (0..2_usize).prop_map(|pick| Action::ContinueRelease { pick }),
        1 => update_cluster(),
        2 => small(),
    ]
}

/// Mostly listed versions and locks.
pub(super) fn versioned() -> impl Strategy<Value = Action> {
    prop_oneof![
        12 => versions::action(),
        6 => small_file().prop_map(Action::Command),
        2 => delete_file(file()),
        2 => update_cluster(),
        8 => stages(),
    ]
}

fn stages() -> impl Strategy<Value = Action> {
    prop_oneof![
        5 => begin_upload().prop_map(|begin| Action::Command(Command::BeginUpload(begin))),
        3 => (begin_upload(), span()).prop_map(|(begin, keep_for)| Action::CommitDeferred { begin: Box::new(begin), keep_for }),
        4 => (node(), option::weighted(0.3, Just(ByteSize::new(7)))).prop_map(|(node, size)| Action::ConfirmAll { node, size }),
        6 => (0..4_usize, span()).prop_map(|(pick, keep_for)| Action::PromoteFile { pick, keep_for }),
        1 => (0..2_usize, option::of(span())).prop_map(|(skip, lifetime)| Action::DiscardFiles { skip, lifetime }),
        4 => compose_file(),
        2 => change_policy(),
        2 => (0..2_usize).prop_map(|skip| Action::ApplyPolicies { skip }),
    ]
}

fn compose_file() -> impl Strategy<Value = Action> {
    let target = prop_oneof![3 => file(), 1 => file().prop_map(|file| file.part("1"))];
    (vec(0..12_usize, 1..3), target, any::<bool>(), span()).prop_map(
        |(picks, target, removes_sources, keep_for)| Action::ComposeFile {
            picks,
            target,
            removes_sources,
            keep_for,
        },
    )
}

fn begin_upload() -> impl Strategy<Value = BeginUpload> {
    let kind = prop_oneof![4 => Just(FileKind::Regular), 1 => Just(FileKind::Link("target".to_owned()))];
    let attributes = option::of((kind, 0..2_u32)).prop_map(|attributes| {
        attributes.map(|(kind, mode)| Attributes {
            kind,
            mode,
            modified: (-1, 2),
        })
    });
    let fields = (
        small_registration(),
        select(vec!["1", "2"]),
        attributes,
        vec(node(), 0..2),
        0..3_u32,
    );
    fields.prop_map(|(registration, token, attributes, avoid, copies)| BeginUpload {
        registration: RegisterFile {
            file: registration.file.staged(Stage::Upload, token),
            size: registration
                .chunks
                .iter()
                .fold(ByteSize::ZERO, |sum, chunk| sum.plus(chunk.size)),
            ..registration
        },
        metadata: (copies == 1).then(|| {
            Box::new(Metadata {
                content_type: token.to_owned(),
                ..Metadata::default()
            })
        }),
        attributes,
        avoid,
        copies,
    })
}

fn change_policy() -> impl Strategy<Value = Action> {
    let prefix = prop_oneof![Just(String::new()), file().prop_map(String::from)];
    let quota = (500..4_000_u64).prop_map(ByteSize::new);
    let settings = (
        option::weighted(0.8, option::of(1..4_u32)),
        option::of(option::of(span())),
        option::of(option::weighted(0.2, quota)),
        option::of(option::of(span())),
    );
    (prefix, settings).prop_map(|(prefix, (copies, keep_deleted, quota, expire_after))| {
        Action::Command(Command::ChangePolicy(ChangePolicy {
            prefix,
            copies,
            requires_encryption: None,
            public: None,
            is_lifecycle_rule: false,
            coverage: zephyrfs_core::row::Coverage::Start,
            // Not drawn, so that most policies have the same one.
            data_shards: copies.map(|copies| copies.filter(|copies| *copies > 1).map(|_| 2)),
            expire_after,
            keep_deleted,
            quota,
            history_budget: None,
            versions: VersionChange::default(),
        }))
    })
}

fn verifications() -> impl Strategy<Value = Action> {
    prop_oneof![
        3 => (0..4_usize).prop_map(|pick| Action::ConfirmCopies { pick }),
        4 => (node(), option::weighted(0.8, 0..3_usize))
            .prop_map(|(verifier, leaving)| Action::AssignVerifications { verifier, leaving }),
        4 => (vec(node(), 0..3), vec(node(), 0..2), replication_factor(), late())
            .prop_map(|(bad, unreachable, wanted, is_late)| Action::RecordVerifications { bad, unreachable, wanted, is_late }),
        1 => (vec(0..8_usize, 0..6), any::<bool>())
            .prop_map(|(picks, needs_inventory)| Action::RevokeDeletions { picks, needs_inventory }),
    ]
}

/// A command on files of which some are larger than a page.
pub(super) fn large() -> impl Strategy<Value = Action> {
    prop_oneof![
        1 => nodes(),
        4 => large_file().prop_map(Action::Command),
        3 => small_file().prop_map(Action::Command),
        3 => delete_file(sample_ids::large_file()),
        6 => (0..4_usize).prop_map(|pick| Action::ContinueRelease { pick }),
        1 => forget(),
        1 => delete_copies(),
        1 => assign_replicas(),
    ]
}

fn replication_factor() -> impl Strategy<Value = u32> {
    prop_oneof![4 => Just(1_u32), 1 => Just(2)]
}

/// True for a command that arrives after its deadline.
fn late() -> impl Strategy<Value = bool> {
    prop_oneof![5 => Just(false), 1 => Just(true)]
}

pub(super) fn register_node() -> impl Strategy<Value = Action> {
    let capabilities = btree_map(select(vec!["zone", "rack"]), select(vec!["1", "2"]), 0..=2);
    let current = |incarnation| {
        vec![
            (CHUNKS_HTTP, "1"),
            (VERIFIES, "1"),
            (SHARDS, "1"),
            (INCARNATION, incarnation),
            (REGISTRATION, "1"),
        ]
    };
    let kind = prop_oneof![
        5 => Just(Vec::new()),
        1 => Just(vec![(CHUNKS_HTTP, "1")]),
        3 => Just(current("1")),
        1 => Just([current("1"), vec![(AWAY_FOR, "60"), (UPLOAD_RATE, "50000"), (TRAFFIC, TRAFFIC_RESERVE)]].concat()),
        1 => Just([current("2"), vec![(DISK_FAULT, DiskFault::ReadOnly.as_str())]].concat()),
    ];
    let fields = (node(), 0..4_u64, capabilities, kind, weighted(0.2), weighted(0.1));
    fields.prop_map(|(node, capacity, capabilities, kind, resumes, is_foreign)| {
        Action::Command(Command::RegisterNode(RegisterNode {
            addresses: vec![format!("{node}:{capacity}")],
            node,
            capacity: ByteSize::new(capacity),
            capabilities: capabilities
                .into_iter()
                .chain(kind)
                .map(|(name, value)| (name.to_owned(), value.to_owned()))
                .collect(),
            peers: vec!["peer:1".to_owned()],
            inactive_after: INACTIVE_AFTER,
            is_foreign,
            resumes,
        }))
    })
}

/// An idempotency key for some commands. Keys are reused soon, sometimes for a different request.
pub(super) fn idempotency() -> impl Strategy<Value = Option<Idempotency>> {
    let known = (key(), prop_oneof![4 => Just(0_u8), 1 => Just(1)], span());
    option::weighted(0.25, known).prop_map(|known| {
        known.map(|(key, request, keep_for)| {
            Idempotency::new(key, Fingerprint::from_bytes([request; 32]), keep_for)
        })
    })
}

fn nodes() -> impl Strategy<Value = Action> {
    prop_oneof![
        3 => register_node(),
        2 => unregister_node(),
        3 => set_node_state(),
        4 => record_heartbeats(),
        6 => prop_oneof![3 => Just(sample_ids::nodes()), 1 => vec(node(), 0..4)]
            .prop_map(|nodes| Action::Command(Command::FinishDrains(FinishDrains { nodes }))),
        2 => vec(node(), 1..5)
            .prop_map(|nodes| Action::Command(Command::WriteOffNodes(WriteOffNodes { nodes }))),
        4 => update_cluster(),
        1 => restore_nodes(),
        1 => review_disks(),
        2 => (vec(node(), 0..4), span())
            .prop_map(|(nodes, silent_for)| Action::ExpireNodes { nodes, silent_for }),
    ]
}

/// Mostly supervision: without it, or just after a pause, no copy is deleted.
fn update_cluster() -> impl Strategy<Value = Action> {
    let settings = DataSettings {
        replication_factor: 3,
        ..DataSettings::default()
    };
    let supervise = |cluster_id: &str| UpdateCluster::Supervise {
        cluster_id: cluster_id.to_owned(),
        settings,
    };
    let until = Timestamp::from_millis(u64::MAX);
    prop_oneof![
        20 => Just(supervise("a")),
        1 => Just(supervise("b")),
        4 => Just(UpdateCluster::FinishRestoration),
        2 => any::<bool>().prop_map(move |by_operator| UpdateCluster::DeleteUnknown { until, by_operator }),
        1 => Just(UpdateCluster::KeepUnknown { until: Timestamp::from_millis(1) }),
        1 => Just(UpdateCluster::ChangeSettings(settings)),
        1 => Just(UpdateCluster::RolledBack { seen: until }),
        1 => Just(UpdateCluster::UpgradedWithoutBackup),
        1 => Just(UpdateCluster::OutageEnded),
        1 => Just(UpdateCluster::WantBackup),
        2 => Just(UpdateCluster::ChooseHolders(vec![zephyrfs_core::row::Holder { node: "holder".into(), since: until, is_awaited: true }])),
        1 => proptest::option::of(Just(until)).prop_map(UpdateCluster::BackedUp),
        1 => Just(UpdateCluster::DeleteWaiting { until }),
        1 => any::<bool>().prop_map(UpdateCluster::PauseRepair),
        1 => any::<Option<u64>>().prop_map(UpdateCluster::ThrottleRepair),
    ]
    .prop_map(|update| Action::Command(Command::UpdateCluster(update)))
}

fn record_connectivity() -> impl Strategy<Value = Action> {
    let allowance = select(vec![Allowance::Plenty, Allowance::Reserve, Allowance::Exhausted]);
    let fields = (node(), select(vec!["", "1"]), allowance, any::<bool>());
    fields.prop_map(|(node, incarnation, allowance, has_public_ip)| {
        let reports = vec![ConnectivityReport {
            node,
            incarnation: incarnation.to_owned(),
            connectivity: Connectivity {
                allowance,
                checks: Vec::new(),
                public_ip: has_public_ip.then(|| [203, 0, 113, 7].into()),
                monthly_traffic: (allowance == Allowance::Reserve).then_some((60, 64)),
            },
        }];
        Action::Command(Command::RecordConnectivity(RecordConnectivity { reports }))
    })
}

fn change_token() -> impl Strategy<Value = Action> {
    let create = (option::of(node()), option::of(span())).prop_map(|(node, valid_for)| {
        NamedChange::Create(NewRow::from(TokenDraft {
            name: "name".to_owned(),
            role: "node".to_owned(),
            digest: Fingerprint::from_bytes([5; 32]),
            prefixes: valid_for.iter().map(|_| "photos/".to_owned()).collect(),
            kind: TokenKind::Token,
            valid_for,
            node,
        }))
    });
    let change = prop_oneof![
        2 => create,
        1 => Just(NamedChange::Revoke),
        2 => node().prop_map(|node| NamedChange::Assign { node }),
    ];
    // Idempotency keys have the same form.
    (key(), change)
        .prop_map(|(id, change)| Action::Command(Command::ChangeNamedRow(ChangeNamedRow { id, change })))
}

/// Restoration of an older state, and its end.
fn restore_nodes() -> impl Strategy<Value = Action> {
    (vec(node(), 0..3), any::<bool>()).prop_map(|(nodes, is_restored)| {
        let (restored, trusted) = if is_restored {
            (nodes, Vec::new())
        } else {
            (Vec::new(), nodes)
        };
        Action::Command(Command::ReviewDisks(ReviewDisks {
            nodes: sample_ids::nodes(),
            restored,
            trusted,
            ..ReviewDisks::default()
        }))
    })
}

fn review_disks() -> impl Strategy<Value = Action> {
    let began = (1_000_000..1_200_000_u64).prop_map(Timestamp::from_millis);
    let fields = (
        vec((node(), began), 0..3),
        any::<bool>(),
        vec(node(), 0..2),
        vec((node(), any::<bool>()), 0..3),
        vec(node(), 0..2),
    );
    fields.prop_map(|(compared, by_inventory, to_list, sharing, pardoned)| {
        Action::Command(Command::ReviewDisks(ReviewDisks {
            compared,
            by_inventory,
            to_list,
            sharing,
            pardoned,
            ..ReviewDisks::default()
        }))
    })
}

fn unregister_node() -> impl Strategy<Value = Action> {
    node().prop_map(|node| {
        Action::Command(Command::UnregisterNode(UnregisterNode {
            node,
            reason: "sold".to_owned(),
        }))
    })
}

fn set_node_state() -> impl Strategy<Value = Action> {
    let change = prop_oneof![
        4 => Just(NodeStateChange::Activate),
        4 => prop_oneof![Just(AfterDrain::Stay), Just(AfterDrain::Remove)]
            .prop_map(|then| NodeStateChange::Drain { then }),
        1 => Just(NodeStateChange::CancelDrain),
        2 => span().prop_map(|span| NodeStateChange::Maintain { span }),
        1 => (span(), span()).prop_map(|(span, limit)| NodeStateChange::Pause { span, limit }),
        1 => select(vec![NodeStateChange::Leave, NodeStateChange::Resume, NodeStateChange::CancelLeave]),
    ];
    (node(), change).prop_map(|(node, change)| {
        Action::Command(Command::SetNodeState(SetNodeState {
            missing: zephyrfs_core::Usage::default(),
            node,
            change,
        }))
    })
}

fn record_heartbeats() -> impl Strategy<Value = Action> {
    let beat = (node(), span(), 0..1_000_u64).prop_map(|(node, age, used)| Heartbeat {
        node,
        age,
        stats: NodeStats {
            storage_used: ByteSize::new(used),
            cpu_usage: used as f64 / 10.0,
            ..NodeStats::default()
        },
    });
    vec(beat, 0..6).prop_map(|beats| {
        Action::Command(Command::RecordHeartbeats(RecordHeartbeats {
            beats,
            inactive_after: INACTIVE_AFTER,
        }))
    })
}

fn small_file() -> impl Strategy<Value = Command> {
    small_registration().prop_map(Command::RegisterFile)
}

fn small_registration() -> impl Strategy<Value = RegisterFile> {
    // One chunk in twenty has different content than elsewhere. One in ten has its own target nodes.
    let detail = (
        prop_oneof![19 => Just(0_u8), 1 => 1..3_u8],
        option::weighted(0.1, vec(0..6_u32, 0..4)),
        prop_oneof![60 => 1..4_u32, 1 => Just(0)],
    );
    let shape = (some_chunks(), vec(detail, 5));
    (shape, file_fields(file())).prop_map(|((chunks, details), fields)| {
        let mut index = 0;
        let plans = chunks
            .into_iter()
            .zip(details)
            .map(|(number, (content, targets, step))| {
                index += step;
                plan(number, content, index, targets.unwrap_or_else(|| fields.all()))
            });
        let plans: Vec<ChunkPlan> = plans.collect();
        let repeats = fields.repeats.iter().filter(|_| !plans.is_empty());
        let repeats = repeats.zip(index + 1..).map(|(number, index)| Repeat {
            chunk: number % plans.len() as u32,
            index,
        });
        let repeats = repeats.collect();
        fields.file(plans, repeats)
    })
}

/// A file whose release takes two or three pages.
fn large_file() -> impl Strategy<Value = Command> {
    let range = (0..CHUNK_COUNT - 2_500, 1_500..=2_500_usize);
    (range, file_fields(sample_ids::large_file())).prop_map(|((from, count), fields)| {
        let plans = (from..from + count)
            .zip(0..)
            .map(|(number, index)| plan(number, 0, index, fields.all()));
        let plans = plans.collect();
        Command::RegisterFile(fields.file(plans, Vec::new()))
    })
}

/// Fields of a file, without its chunks.
#[derive(Debug, Clone)]
struct FileFields {
    file: FileId,
    version: u8,
    nodes: Vec<NodeId>,
    wanted: u32,
    max_copies: u32,
    overwrites: bool,
    /// Numbers of chunks that the file contains again at its end.
    repeats: Vec<u32>,
}

fn file_fields(file: impl Strategy<Value = FileId>) -> impl Strategy<Value = FileFields> {
    let overwrites = prop_oneof![3 => Just(true), 1 => Just(false)];
    let repeats = prop_oneof![3 => Just(Vec::new()), 1 => vec(0..5_u32, 1..4)];
    let fields = (
        file,
        0..3_u8,
        vec(node(), 1..6),
        1..4_u32,
        0..3_u32,
        overwrites,
        repeats,
    );
    fields.prop_map(
        |(file, version, nodes, wanted, more, overwrites, repeats)| FileFields {
            repeats,
            overwrites,
            file,
            version,
            nodes,
            wanted,
            max_copies: wanted + more,
        },
    )
}

impl FileFields {
    fn all(&self) -> Vec<u32> {
        (0..self.nodes.len() as u32).collect()
    }

    fn file(self, chunks: Vec<ChunkPlan>, repeats: Vec<Repeat>) -> RegisterFile {
        RegisterFile {
            // The version that has an owner, sometimes with that node's credentials.
            author: if self.version == 1 && self.wanted == 1 {
                Author::Node("owner".into(), zephyrfs_core::units::Timestamp::default())
            } else {
                Author::Trusted
            },
            keep_for: Millis::new(u64::from(self.wanted - 1) * 10_000),
            file: self.file,
            name: format!("version {}", self.version),
            size: ByteSize::new(1_000),
            // Two of the three versions have the same file hash.
            hash: format!("{:02x}", self.version / 2).into(),
            owner: (self.version == 1).then(|| NodeId::from("owner")),
            chunks,
            nodes: self.nodes,
            wanted: self.wanted,
            max_copies: self.max_copies,
            task_time: Millis::new(30_000),
            overwrites: self.overwrites,
            replaces: None,
            repeats,
        }
    }
}

fn plan(number: usize, content: u8, index: u32, targets: Vec<u32>) -> ChunkPlan {
    ChunkPlan {
        id: chunk(number),
        // Nodes measure only chunks that are named by their hash.
        hash: if (number, content) == (4, 0) {
            chunk(number).as_str().into()
        } else {
            format!("{:02x}", content % 2).into()
        },
        size: ByteSize::new(u64::from(content / 2)),
        index,
        targets,
    }
}

fn delete_file(file: impl Strategy<Value = FileId>) -> impl Strategy<Value = Action> {
    (file, option::weighted(0.2, 0..2_u8), span(), 0..2_u32).prop_map(|(file, hash, keep_for, levels)| {
        let deletion = DeleteFile { file, keep_for };
        Action::Command(match hash {
            None if levels > 0 => Command::DeleteWithFolder(DeleteWithFolder { deletion, levels }),
            None => Command::DeleteFile(deletion),
            Some(hash) => Command::DeleteFileIf(DeleteFileIf {
                deletion,
                hash: format!("{hash:02x}").into(),
            }),
        })
    })
}

fn update_locations() -> impl Strategy<Value = Action> {
    // Most nodes do not name the content.
    let hash = option::weighted(0.2, prop_oneof![3 => Just("00"), 1 => Just("01")])
        .prop_map(|hash| hash.map(Into::into));
    (some_chunk(), vec(node(), 0..4), change(), 2..5_u32, hash).prop_map(
        |(number, nodes, change, max_copies, hash)| {
            Action::Command(Command::UpdateChunkLocations(UpdateChunkLocations {
                chunk: chunk(number),
                nodes,
                change,
                max_copies,
                hash,
            }))
        },
    )
}

fn forget() -> impl Strategy<Value = Action> {
    vec(key(), 0..4).prop_map(|requests| Action::ForgetExpired { requests })
}

fn delete_copies() -> impl Strategy<Value = Action> {
    let nodes = prop_oneof![3 => Just(sample_ids::nodes()), 1 => vec(node(), 0..3)];
    (some_chunks(), nodes, span(), span()).prop_map(|(chunks, nodes, unreferenced_for, time)| {
        Action::DeleteCopies {
            chunks,
            nodes,
            unreferenced_for,
            time,
        }
    })
}

/// An inventory of chunks with matching or different content, some of them unknown to the coordinator.
fn record_inventory() -> impl Strategy<Value = Action> {
    let held = (
        some_chunk(),
        prop_oneof![9 => Just(0_u8), 1 => Just(1)],
        any::<bool>(),
        prop_oneof![4 => Just(Form::Whole), 1 => shard().prop_map(Form::Split), 2 => shard().prop_map(Form::Shard)],
        vec(shard(), 0..3),
    )
        .prop_map(|(number, content, known, form, further)| HeldChunk {
            form,
            is_new_shard: false,
            further: further.into_iter().filter(|_| form != Form::Whole).collect(),
            chunk: if known { chunk(number) } else { chunk(number + 7) },
            hash: format!("{content:02x}").into(),
            size: ByteSize::new(0),
        });
    let missing = some_chunks().prop_map(|chunks| chunks.into_iter().map(chunk).collect());
    let removed = vec(some_chunk().prop_map(chunk), 0..3);
    let order = (0..6_u64, 0..3_u64).prop_map(|(sequence, age)| ReportOrder {
        incarnation: "1".to_owned(),
        sequence,
        last_removal: sequence.saturating_sub(age),
    });
    (
        node(),
        vec(held, 0..4),
        missing,
        span(),
        2..5_u32,
        removed,
        option::weighted(0.3, order),
    )
        .prop_map(|(node, held, missing, quarantine, max_copies, removed, order)| {
            Action::Command(Command::RecordInventory(RecordInventory {
                node,
                held,
                missing,
                quarantine,
                max_copies,
                order,
                removed,
                is_verified: false,
                vouched: Default::default(),
            }))
        })
}

fn shard() -> impl Strategy<Value = Shard> {
    (0..3_u8).prop_map(|index| Shard { data: 2, index })
}

fn assign_replicas() -> impl Strategy<Value = Action> {
    let others = (
        option::of(node()),
        option::of(node()),
        option::weighted(0.2, Just(2)),
    );
    let copy =
        (some_chunk(), node(), others).prop_map(|(number, target, (source, replaces, data_shards))| {
            CopyPlan {
                data_shards,
                chunk: chunk(number),
                target,
                reason: TaskReason::FewCopies,
                source,
                replaces,
            }
        });
    (vec(copy, 1..6), 1..5_u32, span()).prop_map(|(copies, wanted, time)| {
        Action::Command(Command::AssignReplicas(AssignReplicas { copies, wanted, time }))
    })
}

fn tasks() -> impl Strategy<Value = Action> {
    (vec(0..8_usize, 0..4), option::of(span()))
        .prop_map(|(picks, renew)| Action::RenewOrAbandon { picks, renew })
}

fn change() -> impl Strategy<Value = LocationChange> {
    any::<bool>().prop_map(|add| {
        if add {
            LocationChange::Add
        } else {
            LocationChange::Remove
        }
    })
}

/// A time span: zero or a few steps of the clock.
pub(super) fn span() -> impl Strategy<Value = Millis> + Clone {
    prop_oneof![1 => Just(0_u64), 3 => 1..60_000_u64].prop_map(Millis::new)
}
