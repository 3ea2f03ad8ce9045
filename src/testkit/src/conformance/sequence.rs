//! Random command sequences.

use std::fmt;

use proptest::collection::vec;
use proptest::prelude::Strategy;
use proptest::prop_oneof;
use zephyrfs_core::command::{
    AbandonTasks, ApplyPolicies, AssignVerifications, BeginUpload, ChunkPlan, Command, ComposeFile,
    DeleteCopies, DiscardFiles, ExpireNodes, ForgetExpired, ForgetReplicas, HeldChunk, Lifetimes,
    LocationChange, PAGE, PromoteFile, RecordInventory, RecordVerifications, RegisterFile, ReleaseChunks,
    RenewTasks, ReportOrder, RevokeDeletions, Source, StartDeletions, TaskRef, TrimCopies, TrimPlan,
    UnregisterNode, UpdateChunkLocations, Verification, VerificationPlan, VouchedCopy,
};
use zephyrfs_core::envelope::{Envelope, Idempotency, Proposal};
use zephyrfs_core::id::{ChunkId, FileId, NodeId, RequestId, TaskId};
use zephyrfs_core::model::Model;
use zephyrfs_core::row::{ChunkCopy, Form, Row, TaskKind, TaskReason};
use zephyrfs_core::units::{AppliedIndex, ByteSize, Millis, Timestamp};

use super::actions::{self, Action};
use super::sample_ids::{chunk, nodes};

/// Commands in the order in which they are applied.
#[derive(Clone)]
pub struct Sequence(Vec<Envelope>);

impl Sequence {
    /// Creates a sequence from recorded commands.
    pub const fn new(commands: Vec<Envelope>) -> Self {
        Self(commands)
    }

    /// Returns the commands with their log indexes.
    pub fn steps(&self) -> impl Iterator<Item = (AppliedIndex, &Envelope)> {
        (1..).map(AppliedIndex::new).zip(&self.0)
    }
}

/// Random sequences that begin by registering a few nodes.
pub fn sequences() -> impl Strategy<Value = Sequence> {
    prop_oneof![5 => unversioned_sequences(), 1 => versioned_sequences()]
}

/// Those without versioning and locks. A few have files whose release takes several pages.
pub fn unversioned_sequences() -> impl Strategy<Value = Sequence> {
    let small = (opening(), vec(step(actions::small()), 0..60));
    let large = (opening(), vec(step(actions::large()), 0..25));
    let staged = (opening(), vec(step(actions::staged()), 0..60));
    prop_oneof![15 => small, 5 => staged, 1 => large].prop_map(joined)
}

/// Those that are mostly about listed versions and locks.
pub fn versioned_sequences() -> impl Strategy<Value = Sequence> {
    (opening(), vec(step(actions::versioned()), 0..60)).prop_map(joined)
}

fn opening() -> impl Strategy<Value = Vec<Step>> {
    vec(step(actions::register_node()), 2..5)
}

fn joined((mut steps, more): (Vec<Step>, Vec<Step>)) -> Sequence {
    steps.extend(more);
    Sequence(resolve(steps))
}

/// An action, and the change of the leader's clock before it.
#[derive(Debug, Clone)]
struct Step {
    clock: i64,
    idempotency: Option<Idempotency>,
    action: Action,
}

fn step(action: impl Strategy<Value = Action>) -> impl Strategy<Value = Step> {
    // Sometimes the clock jumps back, as after a change of the leader.
    let clock = prop_oneof![9 => 0..20_000_i64, 1 => -50_000..0_i64];
    (clock, actions::idempotency(), action).prop_map(|(clock, idempotency, action)| Step {
        clock,
        idempotency,
        action,
    })
}

/// Fills in the templates from the state after the previous commands.
fn resolve(steps: Vec<Step>) -> Vec<Envelope> {
    let mut model = Model::default();
    let mut clock = 1_000_000_u64;
    let mut envelopes = Vec::with_capacity(steps.len());
    for (index, step) in (1..).zip(steps) {
        clock = clock.saturating_add_signed(step.clock);
        let proposed_at = Timestamp::from_millis(clock);
        let envelope = Envelope {
            proposed_at,
            proposal: Proposal {
                id: RequestId::from_bytes(u128::from(index).to_be_bytes()),
                idempotency: step.idempotency,
                command: command(step.action, proposed_at, &model),
            },
        };
        // Rejected commands are part of the sequence too.
        let _ = model.apply(&envelope, AppliedIndex::new(index));
        envelopes.push(envelope);
    }
    envelopes
}

fn command(action: Action, now: Timestamp, model: &Model) -> Command {
    let ago = |span: Millis| now.minus(span);
    match action {
        Action::Command(command) => command,
        Action::Version(action) => action.command(now, model),
        Action::ExpireNodes { nodes, silent_for } => Command::ExpireNodes(ExpireNodes {
            nodes,
            silent_since: ago(silent_for),
        }),
        Action::ContinueRelease { pick } => continue_release(pick, model),
        Action::ForgetExpired { requests } => Command::ForgetExpired(ForgetExpired { requests }),
        Action::DeleteCopies {
            chunks,
            nodes,
            unreferenced_for,
            time,
        } => Command::DeleteCopies(DeleteCopies {
            copies: chunks
                .into_iter()
                .flat_map(|number| nodes.iter().map(move |node| (chunk(number), node.clone())))
                .collect(),
            unreferenced_since: ago(unreferenced_for),
            time,
        }),
        Action::RenewOrAbandon { picks, renew } => {
            let tasks = picks.into_iter().map(|pick| task(pick, model)).collect();
            match renew {
                Some(time) => Command::RenewTasks(RenewTasks { tasks, time }),
                None => Command::AbandonTasks(AbandonTasks { tasks }),
            }
        }
        Action::UnregisterTaskNode { pick } => Command::UnregisterNode(UnregisterNode {
            node: task(pick, model).node,
            reason: "broken".to_owned(),
        }),
        Action::ReportTask { pick, change } => {
            let TaskRef { node, chunk, .. } = task(pick, model);
            Command::UpdateChunkLocations(UpdateChunkLocations {
                chunk,
                nodes: vec![node],
                change,
                max_copies: 4,
                hash: None,
            })
        }
        Action::ForgetReplicas { wanted, is_late } => Command::ForgetReplicas(ForgetReplicas {
            replicas: replicas(model).take(PAGE).collect(),
            wanted,
            not_after: not_after(is_late),
        }),
        Action::DeliverToDrained { chunk: number } => {
            let drained = model.rows().into_iter().find_map(|row| match row {
                Row::Node(id, node) => node.drain()?.done_at.map(|_| id),
                _ => None,
            });
            add_copies(chunk(number), drained.into_iter().collect())
        }
        Action::StartDeletions { wanted } => Command::StartDeletions(StartDeletions {
            tasks: (0..model.tasks().count()).map(|pick| task(pick, model)).collect(),
            wanted,
        }),
        Action::ConfirmAll { node, size } => confirm_all(node, size, model),
        Action::PromoteFile { pick, keep_for } => Command::PromoteFile(PromoteFile {
            vouched: Vec::new(),
            author: zephyrfs_core::command::Author::Trusted,
            source: staged_files(model)
                .take(pick + 1)
                .last()
                .unwrap_or_else(|| "f".into()),
            copies: 1,
            replaces: None,
            keep_for,
        }),
        Action::CommitDeferred { begin, keep_for } => commit_deferred(begin, keep_for),
        Action::ComposeFile {
            picks,
            target,
            removes_sources,
            keep_for,
        } => compose(
            &picks,
            ComposeFile {
                removes_sources,
                ..ComposeFile::new(Vec::new(), target, keep_for)
            },
            model,
        ),
        Action::DiscardFiles { skip, lifetime } => Command::DiscardFiles(DiscardFiles {
            files: model.files().keys().skip(skip).cloned().collect(),
            lifetimes: lifetime.map(|deleted| Lifetimes {
                deleted,
                upload: deleted,
            }),
        }),
        Action::ApplyPolicies { skip } => Command::ApplyPolicies(ApplyPolicies {
            files: model.files().keys().skip(skip).cloned().collect(),
            finished: model.rows().into_iter().find_map(|row| match row {
                Row::Policy(prefix, policy) => Some((prefix, policy.pending?)),
                _ => None,
            }),
        }),
        Action::ConfirmCopies { pick } => confirm_copies(pick, model),
        Action::AssignVerifications { verifier, leaving } => assign_verifications(&verifier, leaving, model),
        Action::RecordVerifications {
            bad,
            unreachable,
            wanted,
            is_late,
        } => record_verifications(&bad, &unreachable, wanted, is_late, model),
        Action::RevokeDeletions {
            picks,
            needs_inventory,
        } => Command::RevokeDeletions(RevokeDeletions {
            tasks: picks.into_iter().map(|pick| task(pick, model)).collect(),
            needs_inventory,
        }),
        Action::TrimCopies {
            wanted,
            time,
            is_late,
        } => Command::TrimCopies(TrimCopies {
            copies: replicas(model)
                .take(PAGE)
                .map(|(chunk, node)| TrimPlan {
                    chunk,
                    node,
                    reason: TaskReason::Surplus,
                })
                .collect(),
            wanted,
            not_after: not_after(is_late),
            time,
        }),
    }
}

fn compose(picks: &[usize], command: ComposeFile, model: &Model) -> Command {
    let files = picks
        .iter()
        .filter_map(|pick| model.files().keys().cycle().nth(*pick));
    Command::ComposeFile(ComposeFile {
        sources: files.cloned().map(Source::new).collect(),
        copies: 1,
        vouched: vouchers(model),
        ..command
    })
}

fn commit_deferred(begin: Box<BeginUpload>, keep_for: Millis) -> Command {
    let RegisterFile {
        file, chunks, nodes, ..
    } = &begin.registration;
    let on_all_nodes = |chunk: &ChunkPlan| {
        let vouch = |node: &NodeId| voucher(chunk.id.clone(), node.clone(), chunk.size);
        Vec::from_iter(nodes.iter().map(vouch))
    };
    let commit = ComposeFile {
        removes_sources: true,
        copies: 1,
        vouched: chunks.iter().flat_map(on_all_nodes).collect(),
        ..ComposeFile::new(vec![Source::new(file.clone())], file.public(), keep_for)
    };
    Command::ComposeFile(ComposeFile {
        deferred: Some(begin),
        ..commit
    })
}

/// Returns a voucher as the first process of its node would give it.
fn voucher(chunk: ChunkId, node: NodeId, size: ByteSize) -> VouchedCopy {
    VouchedCopy {
        node,
        chunk,
        size,
        registration: 1,
        order: ReportOrder {
            incarnation: "1".to_owned(),
            sequence: 2,
            last_removal: 1,
        },
    }
}

/// Returns a voucher for each copy, in any state.
fn vouchers(model: &Model) -> Vec<VouchedCopy> {
    let vouch = |(chunk, node): (ChunkId, NodeId)| {
        let size = model.chunks()[&chunk].size;
        voucher(chunk, node, size)
    };
    replicas(model).take(PAGE).map(vouch).collect()
}

fn staged_files(model: &Model) -> impl Iterator<Item = FileId> {
    model.files().keys().filter(|id| !id.is_current()).cloned()
}

fn confirm_all(node: NodeId, size: Option<ByteSize>, model: &Model) -> Command {
    let current = model.chunks().iter().filter(|(id, _)| !id.is_previous());
    let held = current.take(PAGE).map(|(id, row)| HeldChunk {
        chunk: id.clone(),
        hash: row.hash.clone(),
        size: size.unwrap_or(row.size),
        form: Form::Whole,
        is_new_shard: false,
        further: Default::default(),
    });
    Command::RecordInventory(RecordInventory {
        node,
        held: held.collect(),
        missing: Vec::new(),
        quarantine: Millis::new(0),
        max_copies: 4,
        removed: Vec::new(),
        is_verified: true,
        vouched: Default::default(),
        order: None,
    })
}

fn continue_release(pick: usize, model: &Model) -> Command {
    let releases = || {
        model.rows().into_iter().filter_map(|row| match row {
            Row::Release(id, release) => Some((id, release.file)),
            _ => None,
        })
    };
    let (release, file) = releases().nth(pick).or_else(|| releases().next()).unzip();
    Command::ReleaseChunks(ReleaseChunks {
        release: release.unwrap_or(RequestId::from_bytes([7; 16])),
        file,
    })
}

fn confirm_copies(pick: usize, model: &Model) -> Command {
    let (chunk, replicas) = chunks(model)
        .take(pick + 1)
        .last()
        .unwrap_or_else(|| (chunk(0), Vec::new()));
    add_copies(chunk, replicas.into_iter().map(|replica| replica.node).collect())
}

const fn add_copies(chunk: ChunkId, nodes: Vec<NodeId>) -> Command {
    Command::UpdateChunkLocations(UpdateChunkLocations {
        chunk,
        nodes,
        change: LocationChange::Add,
        max_copies: 4,
        hash: None,
    })
}

fn assign_verifications(verifier: &NodeId, leaving: Option<usize>, model: &Model) -> Command {
    let plans = chunks(model).take(4).map(|(chunk, replicas)| VerificationPlan {
        chunk,
        verifier: verifier.clone(),
        leaving: leaving.and_then(|pick| Some(replicas.get(pick)?.node.clone())),
        reason: leaving.map_or(TaskReason::Audit, |_| TaskReason::Surplus),
    });
    Command::AssignVerifications(AssignVerifications {
        plans: plans.collect(),
        time: Millis::new(200_000),
    })
}

fn record_verifications(
    bad: &[NodeId],
    unreachable: &[NodeId],
    wanted: u32,
    is_late: bool,
    model: &Model,
) -> Command {
    let tasks = || model.tasks().filter(|(.., task)| task.kind == TaskKind::Verify);
    let mut good = nodes();
    good.retain(|node| !bad.contains(node) && !unreachable.contains(node));
    let results = tasks().map(|(_, chunk, task)| Verification {
        addresses: Vec::new(),
        chunk: chunk.clone(),
        task: task.id,
        deadline: if is_late { 0 } else { i64::MAX },
        good: good.clone(),
        bad: bad.to_vec(),
        unreachable: unreachable.to_vec(),
        causes: Vec::new(),
        refuted: Vec::new(),
        shards: Vec::new(),
    });
    Command::RecordVerifications(RecordVerifications {
        node: tasks()
            .next()
            .map_or_else(|| "a".into(), |(node, ..)| node.clone()),
        results: results.collect(),
        wanted,
        time: Millis::new(30_000),
    })
}

/// Deadline of a command: in the past if it is late, otherwise never reached.
const fn not_after(is_late: bool) -> Timestamp {
    if is_late {
        Timestamp::EPOCH
    } else {
        Timestamp::from_millis(u64::MAX)
    }
}

fn chunks(model: &Model) -> impl Iterator<Item = (ChunkId, Vec<ChunkCopy>)> {
    model.rows().into_iter().filter_map(|row| match row {
        Row::Chunk(id, chunk) => Some((id, chunk.replicas)),
        _ => None,
    })
}

/// Returns every replica of every chunk.
fn replicas(model: &Model) -> impl Iterator<Item = (ChunkId, NodeId)> {
    chunks(model).flat_map(|(id, replicas)| {
        let pair = move |replica: ChunkCopy| (id.clone(), replica.node);
        replicas.into_iter().map(pair)
    })
}

fn task(pick: usize, model: &Model) -> TaskRef {
    match model.tasks().nth(pick) {
        Some((node, chunk, task)) => TaskRef {
            node: node.clone(),
            chunk: chunk.clone(),
            id: task.id,
        },
        None => TaskRef {
            node: "a".into(),
            chunk: chunk(0),
            id: TaskId::from_bytes([7; 16]),
        },
    }
}

impl fmt::Debug for Sequence {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (index, envelope) in self.steps() {
            writeln!(f, "{index:?} {}", EnvelopeSummary(envelope))?;
        }
        Ok(())
    }
}

/// Formats a command on one line, without the chunks of a large file.
pub(super) struct EnvelopeSummary<'a>(pub(super) &'a Envelope);

impl fmt::Display for EnvelopeSummary<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let proposal = &self.0.proposal;
        write!(f, "{:?} ", self.0.proposed_at)?;
        if let Some(idempotency) = &proposal.idempotency {
            write!(f, "{idempotency:?} ")?;
        }
        match &proposal.command {
            Command::RegisterFile(file) if file.chunks.len() > 10 => {
                let ends = (file.chunks.first(), file.chunks.last());
                let without_chunks = zephyrfs_core::command::RegisterFile {
                    chunks: Vec::new(),
                    ..file.clone()
                };
                write!(
                    f,
                    "{without_chunks:?} with {} chunks, first and last: {ends:?}",
                    file.chunks.len()
                )
            }
            command => write!(f, "{command:?}"),
        }
    }
}
