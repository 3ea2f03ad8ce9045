//! Writes the result of decisions: rows, changes of the totals, and events.

mod insert_only;
mod plan;
mod proposal_mutations;
mod record;

use zephyrfs_core::engine::TaskKey;
use zephyrfs_core::id::FileId;
use zephyrfs_core::row::FileRow;

use self::plan::WritePlan;
use self::record::record;
use crate::columns::{Time, Uuid};
use crate::error::StoreError;
use crate::load::{Loaded, tasks_by_key};
use crate::session::Session;
use crate::statement::{Statement, WriteMode};
use crate::tables::events::NewEvent;
use crate::tables::{
    chunks, cluster, events, files, heartbeats, nodes, policies, releases, requests, sharers, tasks, tokens,
};

pub(crate) use insert_only::InsertOnlyWrite;
pub(crate) use proposal_mutations::ProposalMutations;
pub(crate) use record::ChangeRecord;

/// Writes the mutations of proposals that were decided on `loaded`. No two of them may write the same row, except a policy.
///
/// # Errors
/// The transaction must not be committed after an error.
pub(crate) async fn write(
    connection: &mut Session,
    decided: &[ProposalMutations<'_>],
    loaded: &Loaded,
) -> Result<Vec<ChangeRecord>, StoreError> {
    let plan = WritePlan::of(decided);
    let more_tasks: Vec<TaskKey> = plan.unloaded_tasks(&loaded.view);
    let more_tasks = tasks_by_key(connection, &more_tasks).await?;
    let written: Vec<ChangeRecord> = decided
        .iter()
        .map(|one| record(one, &loaded.view, &more_tasks))
        .collect();
    plan.lock(connection, &loaded.view).await?;
    let copies = plan.copies(loaded);
    let view = &loaded.view;

    let nodes = split(&plan.nodes, |(id, _)| view.nodes.contains_key(*id));
    let beats = split(&plan.beats, |(id, _)| view.beats.contains_key(*id));
    let chunks = split(&plan.chunks, |(id, _)| view.chunks.contains_key(*id));
    let files = split(&plan.files, |(id, _)| view.files.contains_key(*id));
    let sharers = split(&plan.sharers, |(chunk, file, _)| {
        view.sharers.contains_key(&((*chunk).clone(), (*file).clone()))
    });
    let tasks = split(&plan.tasks, |(node, chunk, _)| {
        let key = ((*node).clone(), (*chunk).clone());
        view.tasks.contains_key(&key) || more_tasks.contains_key(&key)
    });

    let policies: Vec<_> = plan
        .policies
        .iter()
        .map(|(prefix, row)| (*prefix, *row))
        .collect();
    let policies = split(&policies, |(prefix, _)| view.policies.0.contains_key(*prefix));

    let mut inserts = Statement::default();
    policies::put(&mut inserts, &policies.new, WriteMode::Insert)?;
    nodes::put(&mut inserts, &nodes.new, WriteMode::Insert)?;
    heartbeats::put(&mut inserts, &beats.new, WriteMode::Insert)?;
    chunks::put(&mut inserts, &chunks.new, WriteMode::Insert)?;
    copies.insert(&mut inserts)?;
    files::put(&mut inserts, &files.new, WriteMode::Insert)?;
    sharers::put(&mut inserts, &sharers.new, WriteMode::Insert)?;
    tasks::put(&mut inserts, &tasks.new, WriteMode::Insert)?;
    for &(id, row) in plan
        .releases
        .iter()
        .filter(|(id, _)| !view.releases.contains_key(id))
    {
        releases::insert(&mut inserts, id, row)?;
    }
    for &(key, row) in plan
        .requests
        .iter()
        .filter(|(key, _)| !view.requests.contains_key(*key))
    {
        requests::insert(&mut inserts, key, row)?;
    }
    for &(id, row) in plan
        .tokens
        .iter()
        .filter(|(id, _)| !view.tokens.contains_key(*id))
    {
        tokens::insert(&mut inserts, id, row)?;
    }
    insert_events(&mut inserts, decided, &written, loaded)?;
    inserts.run(connection).await?;

    let mut updates = Statement::default();
    policies::put(&mut updates, &policies.existing, WriteMode::Update)?;
    nodes::put(&mut updates, &nodes.existing, WriteMode::Update)?;
    heartbeats::put(&mut updates, &beats.existing, WriteMode::Update)?;
    chunks::put(&mut updates, &chunks.existing, WriteMode::Update)?;
    copies.update(&mut updates)?;
    let has_new_content = |(id, row): &(&FileId, &FileRow)| {
        let old = view.files.get(*id);
        old.is_none_or(|old| !old.has_same_content(row) || old.created_at != row.created_at)
    };
    let (replaced, renamed): (Vec<_>, Vec<_>) = files.existing.iter().partition(|file| has_new_content(file));
    files::put(&mut updates, &replaced, WriteMode::Update)?;
    sharers::put(&mut updates, &sharers.existing, WriteMode::Update)?;
    tasks::put(&mut updates, &tasks.existing, WriteMode::Update)?;
    for &(id, row) in plan
        .releases
        .iter()
        .filter(|(id, _)| view.releases.contains_key(id))
    {
        releases::update_progress(&mut updates, id, row.done)?;
    }
    for &(key, row) in plan
        .requests
        .iter()
        .filter(|(key, _)| view.requests.contains_key(*key))
    {
        requests::update(&mut updates, key, row)?;
    }
    for &(id, row) in plan.tokens.iter().filter(|(id, _)| view.tokens.contains_key(*id)) {
        tokens::update(&mut updates, id, row)?;
    }
    updates.run(connection).await?;
    // A separate statement, because some databases do not support two writes to a table in the same statement.
    for (id, row) in renamed {
        let mut rename = Statement::default();
        files::rename(&mut rename, id, row)?;
        rename.run(connection).await?;
    }

    let mut deletions = Statement::default();
    files::delete(&mut deletions, &plan.deleted_files)?;
    chunks::delete(&mut deletions, &plan.deleted_chunks)?;
    copies.delete(&mut deletions)?;
    sharers::delete(&mut deletions, &plan.deleted_sharers)?;
    releases::delete(&mut deletions, &plan.deleted_releases)?;
    requests::delete(&mut deletions, &plan.deleted_requests)?;
    policies::delete(&mut deletions, &plan.deleted_policies)?;
    tokens::delete(&mut deletions, &plan.deleted_tokens)?;
    tasks::delete(&mut deletions, &plan.deleted_tasks.iter().collect::<Vec<_>>())?;
    deletions.run(connection).await?;
    if let Some(row) = plan.cluster {
        cluster::put(connection, row).await?;
    }
    Ok(written)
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
        delta: &written.delta,
        usage: &written.usage,
    });
    events::insert(statement, Time(loaded.now), &events.collect::<Vec<_>>())
}

/// Rows, split by whether they existed when they were read.
struct Split<T> {
    existing: Vec<T>,
    new: Vec<T>,
}

fn split<T: Copy>(rows: &[T], exists: impl Fn(&T) -> bool) -> Split<T> {
    let (existing, new) = rows.iter().partition(|row| exists(row));
    Split { existing, new }
}
