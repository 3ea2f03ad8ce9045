//! Derives the expected changes of a command from the rows before and after it. They do not depend on the mutations
//! that a store writes.

use std::collections::BTreeMap;

use zephyrfs_core::Totals;
use zephyrfs_core::event::{Change, PreviousFile, Recorder};
use zephyrfs_core::row::Row;

/// Sorts changes by kind and id, so that the order of writing does not matter.
pub fn in_order_of_ids(mut changes: Vec<Change>) -> Vec<Change> {
    changes.sort_by_cached_key(|change| {
        let ids = match change {
            Change::Cluster(_) => [String::new(), String::new()],
            Change::Node(id, _) => [id.to_string(), String::new()],
            Change::File(id, _) => [id.to_string(), String::new()],
            Change::Chunk(id, _) => [id.to_string(), String::new()],
            Change::Task(node, chunk, _) => [node.to_string(), chunk.to_string()],
        };
        (change.kind(), ids)
    });
    changes
}

/// Returns the changes that a store must report for a command between two dumps, sorted.
pub(super) fn between(before: &[Row], after: &[Row]) -> Vec<Change> {
    let mut rows: BTreeMap<_, (Option<&Row>, Option<&Row>)> = BTreeMap::new();
    for row in before {
        rows.entry(key(row)).or_default().0 = Some(row);
    }
    for row in after {
        rows.entry(key(row)).or_default().1 = Some(row);
    }
    let mut totals = Totals::default();
    before.iter().for_each(|row| totals.count(row));
    let mut recorder = Recorder::new(&mut totals);
    for (old, new) in rows.into_values().filter(|(old, new)| old != new) {
        record(old, new, &mut recorder);
    }
    in_order_of_ids(recorder.into_changes())
}

fn record(old: Option<&Row>, new: Option<&Row>, recorder: &mut Recorder<'_>) {
    match (old, new) {
        (None, Some(Row::Node(id, new))) => recorder.node_changed(id, None, new),
        (Some(Row::Node(_, old)), Some(Row::Node(id, new))) => recorder.node_changed(id, Some(old), new),
        (None, Some(Row::File(id, new))) => recorder.file_written(id, None, new),
        (Some(Row::File(_, old)), Some(Row::File(id, new))) => {
            let has_same_content = old.has_same_content(new);
            let old = PreviousFile {
                name: &old.name,
                owner: old.owner.as_ref(),
                has_same_content,
            };
            recorder.file_written(id, Some(old), new);
        }
        (Some(Row::File(id, _)), None) => recorder.file_deleted(id),
        (None, Some(Row::Chunk(id, new))) => recorder.chunk_written(id, None, new),
        (Some(Row::Chunk(_, old)), Some(Row::Chunk(id, new))) => recorder.chunk_written(id, Some(old), new),
        (Some(Row::Chunk(id, old)), None) => recorder.chunk_deleted(id, old),
        (None, Some(Row::Task(node, chunk, new))) => recorder.task_changed((node, chunk), None, Some(new)),
        (Some(Row::Task(_, _, old)), Some(Row::Task(node, chunk, new))) => {
            recorder.task_changed((node, chunk), Some(old), Some(new));
        }
        (Some(Row::Task(node, chunk, old)), None) => recorder.task_changed((node, chunk), Some(old), None),
        // Other rows cause no changes.
        _ => {}
    }
}

/// Kind and key of a row that causes changes. All other rows have the same key.
fn key(row: &Row) -> (u8, String, String) {
    match row {
        Row::Node(id, _) => (1, id.to_string(), String::new()),
        Row::File(id, _) => (2, id.to_string(), String::new()),
        Row::Chunk(id, _) => (3, id.to_string(), String::new()),
        Row::Task(node, chunk, _) => (4, node.to_string(), chunk.to_string()),
        Row::Beat(..)
        | Row::Sharer(..)
        | Row::Release(..)
        | Row::Request(..)
        | Row::Named(..)
        | Row::Policy(..) => (0, String::new(), String::new()),
    }
}
