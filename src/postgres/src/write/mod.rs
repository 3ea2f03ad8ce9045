//! Writes the result of decisions: rows, changes of the totals, and events.

mod plan;
mod policy_usage;
mod proposal_mutations;
mod record;

use std::borrow::Cow;

use zephyrfs_core::ReadSet;
use zephyrfs_core::id::FileId;
use zephyrfs_core::row::FileRow;

use self::plan::{WritePlan, deleted, written};
use self::policy_usage::write_policies;
use self::record::record;
use crate::columns::{Time, Uuid};
use crate::error::StoreError;
use crate::load::{LoadMode, Loaded, apply, load};
use crate::session::Session;
use crate::statement::{Statement, WriteMode};
use crate::tables::events::NewEvent;
use crate::tables::{
    chunks, cluster, events, files, heartbeats, nodes, releases, requests, sharers, tasks, tokens,
};

pub(crate) use proposal_mutations::ProposalMutations;
pub(crate) use record::ChangeRecord;

/// One statement with the mutations of proposals.
pub(crate) struct Write {
    statement: Statement,
    records: Vec<ChangeRecord>,
}

impl Write {
    /// Prepares the write of proposals that were decided in this order, the first one on `loaded`.
    pub(crate) async fn prepare(
        connection: &mut Session,
        decided: &[ProposalMutations<'_>],
        mut loaded: Loaded,
    ) -> Result<Self, StoreError> {
        let plan = WritePlan::of(decided);
        // Decisions end tasks without a look at them, and give a chunk with stored copies a file without a look at its nodes.
        let further = ReadSet {
            tasks: plan
                .tasks
                .keys()
                .filter(|key| !loaded.view.tasks.contains_key(*key))
                .cloned()
                .collect(),
            nodes: plan
                .nodes_with_new_copies(&loaded.view)
                .into_iter()
                .filter(|id| !loaded.view.nodes.contains_key(*id))
                .cloned()
                .collect(),
            ..ReadSet::default()
        };
        if further != ReadSet::default() {
            let further = load(connection, &further, LoadMode::Write).await?;
            loaded.view.tasks.extend(further.view.tasks);
            loaded.versions.append(further.versions);
        }
        let (mut view, mut records) = (Cow::Borrowed(&loaded.view), Vec::new());
        for one in decided {
            records.push(record(one, &view));
            if records.len() < decided.len() {
                apply(view.to_mut(), one.mutations);
            }
        }
        let mut statement = Statement::default();
        plan.lock(&mut statement, &loaded)?;
        write_rows(&mut statement, &plan, &loaded)?;
        insert_events(&mut statement, decided, &records, &loaded)?;
        // Last, because other writers wait for these rows from here until the commit.
        write_policies(&mut statement, &plan.policies, &loaded)?;
        Ok(Self { statement, records })
    }

    /// Runs the statement. Outside of a transaction, that commits it.
    pub(crate) async fn run(self, connection: &mut Session) -> Result<Vec<ChangeRecord>, StoreError> {
        self.statement.run(connection).await?;
        Ok(self.records)
    }
}

fn write_rows(statement: &mut Statement, plan: &WritePlan<'_>, loaded: &Loaded) -> Result<(), StoreError> {
    let (view, copies) = (&loaded.view, plan.copies(loaded));
    let has_new_content = |(id, row): &(&FileId, &FileRow)| {
        view.files
            .get(*id)
            .is_none_or(|old| !old.has_same_content(row) || old.created_at != row.created_at)
    };
    for mode in [WriteMode::Insert, WriteMode::Update] {
        nodes::put(statement, &written(&plan.nodes, &view.nodes, mode), mode)?;
        heartbeats::put(statement, &written(&plan.beats, &view.beats, mode), mode)?;
        let (replaced, renamed): (Vec<_>, Vec<_>) = written(&plan.files, &view.files, mode)
            .into_iter()
            .partition(has_new_content);
        files::put(statement, &replaced, mode)?;
        files::rename(statement, &renamed)?;
        chunks::put(statement, &written(&plan.chunks, &view.chunks, mode), mode)?;
        let rows = written(&plan.sharers, &view.sharers, mode).into_iter();
        sharers::put(
            statement,
            &rows
                .map(|((chunk, file), index)| (chunk, file, *index))
                .collect::<Vec<_>>(),
            mode,
        )?;
        let rows = written(&plan.tasks, &view.tasks, mode).into_iter();
        tasks::put(
            statement,
            &rows
                .map(|((node, chunk), task)| (node, chunk, task))
                .collect::<Vec<_>>(),
            mode,
        )?;
        requests::put(statement, &written(&plan.requests, &view.requests, mode), mode)?;
        for (id, row) in written(&plan.releases, &view.releases, mode) {
            match mode {
                WriteMode::Insert => releases::insert(statement, *id, row)?,
                WriteMode::Update => releases::update_progress(statement, *id, row.done)?,
            }
        }
        for (id, row) in written(&plan.named, &view.named, mode) {
            match mode {
                WriteMode::Insert => tokens::insert(statement, id, row)?,
                WriteMode::Update => tokens::update(statement, id, row)?,
            }
        }
    }
    copies.insert(statement)?;
    copies.update(statement)?;
    copies.delete(statement)?;
    files::delete(statement, &deleted(&plan.files, &view.files))?;
    chunks::delete(statement, &deleted(&plan.chunks, &view.chunks))?;
    sharers::delete(statement, &deleted(&plan.sharers, &view.sharers))?;
    releases::delete(statement, &deleted(&plan.releases, &view.releases))?;
    requests::delete(
        statement,
        &[
            deleted(&plan.requests, &view.requests),
            deleted(&plan.requests, &view.request_expiries),
        ]
        .concat(),
    )?;
    tokens::delete(statement, &deleted(&plan.named, &view.named))?;
    tasks::delete(statement, &deleted(&plan.tasks, &view.tasks))?;
    plan.cluster
        .map_or(Ok(()), |row| cluster::put(statement, row, view.cluster.is_some()))
}

/// Adds the events of the proposals.
fn insert_events(
    statement: &mut Statement,
    decided: &[ProposalMutations<'_>],
    written: &[ChangeRecord],
    loaded: &Loaded,
) -> Result<(), StoreError> {
    let events = decided
        .iter()
        .zip(written)
        .filter(|(_, written)| !written.is_empty());
    let events = events.map(|(one, written)| NewEvent {
        id: Uuid(*one.id.as_bytes()),
        changes: &written.changes,
        keys: written.keys.as_deref(),
        delta: &written.delta,
        usage: &written.usage,
    });
    events::insert(statement, Time(loaded.now), &events.collect::<Vec<_>>())
}
