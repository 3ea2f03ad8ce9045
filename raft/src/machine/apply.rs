use std::io;
use std::marker::PhantomData;
use std::sync::Arc;

use futures::{Stream, StreamExt};
use openraft::storage::{EntryResponder, RaftStateMachine};
use openraft::type_config::AsyncRuntime;
use openraft::type_config::alias::{EntryOf, LogIdOf, SnapshotMetaOf, SnapshotOf, StoredMembershipOf};
use openraft::{EntryPayload, OptionalSend};
use zephyrfs_core::encoding::Version;
use zephyrfs_core::event::{Change, ClusterChanged};
use zephyrfs_core::units::AppliedIndex;

use super::decision::{decide_command, write_decision};
use super::snapshot::{SnapshotBuilder, SnapshotView, stored_membership};
use super::store::StateStore;
use crate::error::StoreError;
use crate::log::{log_id_from_record, log_id_to_record, membership_to_record};
use crate::recent::{Decision, Recent};
use crate::state::{LogIdRecord, MembershipRecord, State};
use crate::types::{LogCommand, LogData, Outcome, RaftTypes};

pub(crate) struct Machine<R> {
    store: Arc<StateStore>,
    recent: Arc<Recent>,
    raft_id: u64,
    has_snapshot: bool,
    /// Newest data version that this replica supports.
    newest_version: Version,
    runtime: PhantomData<fn() -> R>,
}

impl<R: AsyncRuntime> Machine<R> {
    /// Applies entries to `store` and records decisions in `recent`.
    pub(crate) fn new(
        store: Arc<StateStore>,
        recent: Arc<Recent>,
        raft_id: u64,
        newest_version: Version,
    ) -> Self {
        let applied = store.read().header().applied;
        recent.start_at(applied.map_or(0, |applied| applied.index));
        Self {
            store,
            recent,
            raft_id,
            has_snapshot: false,
            newest_version,
            runtime: PhantomData,
        }
    }

    fn apply_entry(&self, entry: &EntryOf<RaftTypes<R>>) -> Result<Outcome, StoreError> {
        let log_id = log_id_to_record(&entry.log_id);
        match &entry.payload {
            EntryPayload::Blank => {
                self.finish_entry(&mut self.store.write(), log_id, Vec::new());
                Ok(Outcome::default())
            }
            EntryPayload::Membership(membership) => {
                let mut state = self.store.write();
                let record = membership_to_record(membership);
                let before = state.header().membership.as_ref();
                let members = cluster_members(&record);
                // Address changes, and the second entry of a joint change, do not change the members.
                let has_changed = before.is_none_or(|(_, before)| cluster_members(before) != members);
                let changes = has_changed.then_some(Change::Cluster(members));
                let changes = changes.into_iter().collect();
                state.header_mut().membership = Some((Some(log_id), record));
                self.finish_entry(&mut state, log_id, changes);
                Ok(Outcome::default())
            }
            EntryPayload::Normal(data @ (LogData::Command(_) | LogData::Group(_))) => {
                self.apply_commands(log_id, data.commands())
            }
            EntryPayload::Normal(LogData::Checkpoint { .. }) => {
                let mut state = self.store.write();
                let digest = state.checkpoint()?;
                self.finish_entry(&mut state, log_id, Vec::new());
                drop(state);
                self.store.digests().record_writes(log_id.index, digest);
                Ok(Outcome::default())
            }
            EntryPayload::Normal(LogData::RaiseVersion(version)) => {
                let mut state = self.store.write();
                state.header_mut().raise_version(*version, self.newest_version)?;
                self.finish_entry(&mut state, log_id, Vec::new());
                tracing::info!(%version, "The cluster upgraded its data version; older releases can no longer join");
                Ok(Outcome::default())
            }
        }
    }

    fn apply_commands(&self, log_id: LogIdRecord, commands: &[LogCommand]) -> Result<Outcome, StoreError> {
        let index = AppliedIndex::new(log_id.index);
        let decide = |state: &State, command: &LogCommand| decide_command(state, index, command.envelope());
        // A large command is alone in its entry, and reads continue while it is decided. Nothing else writes to the state, so
        // the decision is still valid when it is written.
        let first = commands.first().map(|first| decide(&self.store.read(), first));
        let mut first = first.transpose()?;
        // Neither readers nor the disk may see a part of an entry.
        let mut state = self.store.write();
        let mut decisions = Vec::with_capacity(commands.len());
        let mut all_changes = Vec::new();
        for command in commands {
            let decided = first.take().map_or_else(|| decide(&state, command), Ok)?;
            let (result, changes) = write_decision(&mut state, decided)?;
            all_changes.extend(changes);
            let decision = Arc::new(Decision { index, result });
            let id = command.envelope().proposal.id;
            self.recent.add(id, Arc::clone(&decision));
            decisions.push(decision);
        }
        self.finish_entry(&mut state, log_id, all_changes);
        Ok(Outcome(decisions))
    }

    /// Records an applied entry and its changes.
    fn finish_entry(&self, state: &mut State, log_id: LogIdRecord, mut changes: Vec<Change>) {
        let header = state.header_mut();
        // The first entry of a term shows that it has a leader.
        if header.applied.is_some_and(|before| before.term != log_id.term) {
            let began = ClusterChanged::TermBegan { term: log_id.term };
            changes.insert(0, Change::Cluster(began));
        }
        header.applied = Some(log_id);
        self.store
            .event_buffer()
            .add(log_id.index, header.last_time, changes);
    }
}

/// Members of a cluster as watchers see them.
fn cluster_members(record: &MembershipRecord) -> ClusterChanged {
    let (mut voters, mut learners) = (Vec::new(), Vec::new());
    for (id, name, _, _) in &record.members {
        let votes = record.voters.iter().any(|voters| voters.contains(id));
        let names = if votes { &mut voters } else { &mut learners };
        names.push(name.clone());
    }
    voters.sort_unstable();
    learners.sort_unstable();
    ClusterChanged::Members { voters, learners }
}

impl<R: AsyncRuntime> RaftStateMachine<RaftTypes<R>> for Machine<R> {
    type SnapshotData = SnapshotView;
    type SnapshotBuilder = SnapshotBuilder;

    async fn applied_state(
        &mut self,
    ) -> io::Result<(Option<LogIdOf<RaftTypes<R>>>, StoredMembershipOf<RaftTypes<R>>)> {
        let state = self.store.read();
        let applied = state.header().applied.map(log_id_from_record::<R>);
        Ok((applied, stored_membership::<R>(state.header())?))
    }

    async fn apply<S>(&mut self, mut entries: S) -> io::Result<()>
    where
        S: Stream<Item = io::Result<EntryResponder<RaftTypes<R>>>> + Unpin + OptionalSend,
    {
        while let Some(entry) = entries.next().await {
            let (entry, responder) = entry?;
            let start = self.store.meter().now();
            let applied = self.store.while_open(|| self.apply_entry(&entry))?;
            let outcome = applied.inspect_err(|error| {
                tracing::error!(%error, index = entry.log_id.index, "Applying the log failed; this replica stops");
                // The entry may be half applied in memory.
                self.store.fail(error.to_string());
            })?;
            if let Some(responder) = responder {
                responder.send(outcome);
            }
            if let EntryPayload::Normal(LogData::Checkpoint { is_full: true }) = entry.payload {
                // Readers must not wait for the disk.
                self.store.notify_applied();
                self.store.scan(entry.log_id.index).await?;
            }
            self.store.bound_memory().await?;
            let meter = self.store.meter();
            meter.observer().applied(meter.since(start));
        }
        // Once per batch, to avoid wakeups for each entry.
        self.store.notify_applied();
        Ok(())
    }

    async fn try_create_snapshot_builder(&mut self, _force: bool) -> Option<SnapshotBuilder> {
        self.has_snapshot = true;
        Some(SnapshotBuilder {
            store: Arc::clone(&self.store),
        })
    }

    async fn get_snapshot_builder(&mut self) -> SnapshotBuilder {
        self.has_snapshot = true;
        SnapshotBuilder {
            store: Arc::clone(&self.store),
        }
    }

    async fn install_snapshot(
        &mut self,
        meta: &SnapshotMetaOf<RaftTypes<R>>,
        snapshot: SnapshotView,
    ) -> io::Result<()> {
        let mut header = snapshot.header()?;
        if header.applied.map(log_id_from_record::<R>) != meta.last_log_id {
            return Err(StoreError::corrupt("snapshot", "its content is not of the claimed index").into());
        }
        header.raft_id = self.raft_id;
        let applied = header.applied;
        self.store.install(snapshot, header).await?;
        self.store.notify_applied();
        self.recent.start_at(applied.map_or(0, |applied| applied.index));
        self.has_snapshot = true;
        Ok(())
    }

    async fn get_current_snapshot(&mut self) -> io::Result<Option<SnapshotOf<RaftTypes<R>, SnapshotView>>> {
        // openraft requests a new snapshot when it needs one.
        if !self.has_snapshot {
            return Ok(None);
        }
        Ok(Some(SnapshotView::last::<R>(&self.store)?))
    }
}
