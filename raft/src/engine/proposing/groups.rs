//! Lets commands share a log entry. Those that arrive while an entry is under way go into the next one, so a lone command never
//! waits.

use std::collections::BTreeSet;
use std::sync::{Arc, Weak};
use std::time::Duration;

use futures::channel::oneshot;
use openraft::type_config::AsyncRuntime;
use parking_lot::Mutex;
use tokio::sync::OwnedSemaphorePermit;
use zephyrfs_core::engine::EngineError;
use zephyrfs_core::id::{FileId, RequestId};

use super::outcome::ProposalOutcome;
use super::stopped;
use crate::engine::RaftEngine;
use crate::timeline::{ReportOnDrop, Timeline};
use crate::types::{LogCommand, LogData, Outcome};

/// Limits of an entry with several commands. Reads wait while it is applied.
const MAX_COMMANDS: usize = 128;
const MAX_BYTES: usize = 256 << 10;
const MAX_CHUNKS: usize = 2_048;

/// With a longer round trip to the nearest peer, waiting for the previous entry costs more time than sharing saves.
const MAX_ROUND_TRIP: Duration = Duration::from_millis(5);

/// Longest wait for the previous entry. A leader without a majority never gets its result.
const MAX_WAIT: Duration = Duration::from_millis(200);

/// The commands for the next entries; `None` while no task appends them.
#[derive(Default)]
pub(in crate::engine) struct WaitingCommands(Mutex<Option<Vec<Waiting>>>);

struct Waiting {
    command: LogCommand,
    term: u64,
    permit: Arc<OwnedSemaphorePermit>,
    outcome: oneshot::Sender<ProposalOutcome>,
}

impl WaitingCommands {
    pub(super) fn contains(&self, id: RequestId) -> bool {
        let waiting = self.0.lock();
        let mut all = waiting.iter().flatten();
        all.any(|one| one.command.envelope().proposal.id == id)
    }

    /// Returns true if the caller must start the task that appends.
    fn add(&self, command: Waiting) -> bool {
        let mut waiting = self.0.lock();
        let was_idle = waiting.is_none();
        waiting.get_or_insert_default().push(command);
        was_idle
    }

    /// Returns `None` if there are none. The caller's task must end then.
    fn take(&self) -> Option<Vec<Waiting>> {
        let mut waiting = self.0.lock();
        let taken = waiting.take().filter(|taken| !taken.is_empty())?;
        *waiting = Some(Vec::new());
        Some(taken)
    }
}

/// What the commands of an entry take together.
#[derive(Default)]
struct Extent {
    commands: usize,
    bytes: usize,
    chunks: usize,
    files: BTreeSet<FileId>,
}

impl Extent {
    /// Two changes of one file never share an entry, so that their indexes show their order.
    fn has_room_for(&self, other: &Self) -> bool {
        self.commands + other.commands <= MAX_COMMANDS
            && self.bytes + other.bytes <= MAX_BYTES
            && self.chunks.saturating_add(other.chunks) <= MAX_CHUNKS
            && self.files.is_disjoint(&other.files)
    }

    fn add(&mut self, other: Self) {
        self.commands += other.commands;
        self.bytes += other.bytes;
        self.chunks += other.chunks;
        self.files.extend(other.files);
    }
}

impl<R: AsyncRuntime> RaftEngine<R> {
    /// Appends a command to the log, only as the leader of `term`, and waits for its decision.
    pub(super) async fn append_command(
        &self,
        command: LogCommand,
        term: u64,
        permit: Arc<OwnedSemaphorePermit>,
    ) -> ProposalOutcome {
        let timeline = Timeline::start(self.log.meter(), self.voters() == 1);
        let command = command.measured_by(&timeline);
        let _stages = ReportOnDrop(timeline);
        if self.timeouts.nearest_peer() > MAX_ROUND_TRIP {
            let appended = self.append(LogData::Command(command), term, vec![permit]).await;
            return outcome_at(0, &appended.await);
        }
        let (outcome, received) = oneshot::channel();
        let waiting = Waiting {
            command,
            term,
            permit,
            outcome,
        };
        if self.waiting_commands.add(waiting) {
            drop(R::spawn(Self::append_waiting(Weak::clone(&self.weak_self))));
        }
        received
            .await
            .unwrap_or_else(|_| stopped(Some(self), "no result"))
    }

    /// Appends the waiting commands until there are none.
    async fn append_waiting(engine: Weak<Self>) {
        while let Some(engine) = engine.upgrade()
            && let Some(waiting) = engine.waiting_commands.take()
        {
            let mut last = None;
            for group in engine.divide(waiting) {
                last = Some(engine.append_group(group).await);
            }
            drop(engine);
            if let Some(answered) = last {
                drop(R::timeout(MAX_WAIT, answered).await);
            }
        }
    }

    /// Divides commands into entries, in their order.
    fn divide(&self, waiting: Vec<Waiting>) -> Vec<Vec<Waiting>> {
        if waiting.len() == 1 {
            return vec![waiting];
        }
        let mut groups: Vec<Vec<Waiting>> = Vec::new();
        let mut used = Extent::default();
        for one in waiting {
            let extent = self.extent_of(&one.command);
            let is_of_term = |group: &Vec<Waiting>| group.first().is_some_and(|first| first.term == one.term);
            match groups.last_mut() {
                Some(group) if is_of_term(group) && used.has_room_for(&extent) => {
                    used.add(extent);
                    group.push(one);
                }
                _ => {
                    used = extent;
                    groups.push(vec![one]);
                }
            }
        }
        groups
    }

    fn extent_of(&self, command: &LogCommand) -> Extent {
        let reads = command.envelope().proposal.command.reads();
        let files = reads.file_chunks.into_iter().map(|(file, _)| file);
        let files: BTreeSet<_> = files.chain(reads.files).collect();
        // A short command can move a large file. If the state cannot be read, applying the command reports that.
        let in_files = self.store.read().pages().count_chunks(files.iter());
        Extent {
            commands: 1,
            bytes: command.encoded().bytes.len(),
            chunks: in_files.map_or(usize::MAX, |chunks| chunks + reads.chunks.len()),
            files,
        }
    }

    /// Appends commands of one term as one entry. The result completes when their proposers have their outcomes.
    async fn append_group(&self, group: Vec<Waiting>) -> R::JoinHandle<()> {
        let term = group.first().map_or(0, |first| first.term);
        let parts = group.into_iter();
        let (commands, permits, proposers): (Vec<_>, Vec<_>, Vec<_>) =
            parts.map(|one| (one.command, one.permit, one.outcome)).collect();
        let appended = self.append(LogData::of(commands), term, permits).await;
        R::spawn(async move {
            let result = appended.await;
            for (position, proposer) in proposers.into_iter().enumerate() {
                // The proposer may have stopped waiting.
                drop(proposer.send(outcome_at(position, &result)));
            }
        })
    }
}

/// Returns the outcome of the command at a position of an entry.
fn outcome_at(position: usize, result: &Result<Outcome, ProposalOutcome>) -> ProposalOutcome {
    match result.as_ref().map(|Outcome(decisions)| decisions.get(position)) {
        Ok(Some(decision)) => ProposalOutcome::Decided(Arc::clone(decision)),
        Ok(None) => ProposalOutcome::Refused(EngineError::Failed {
            reason: "a command was applied as an empty entry".to_owned(),
        }),
        Err(undecided) => undecided.clone(),
    }
}
