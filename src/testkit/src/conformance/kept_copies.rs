//! Checks that no command takes the last stored copy of a chunk that belongs to a file.

use std::collections::BTreeMap;

use zephyrfs_core::command::{Command, LocationChange};
use zephyrfs_core::id::ChunkId;
use zephyrfs_core::row::{ChunkRow, ClusterRow, CopyState, Row};

/// Checks that every chunk that its stored copies could restore, and that belongs to a file before and after the command, still can be.
///
/// Two cases are exempt: the node itself reports that it has no copy, and the id of the chunk now stands for other
/// content. In the first case, the chunk must remember that it was stored.
///
/// # Errors
/// The chunk that lost its last stored copy.
pub(super) fn check(
    before: &[Row],
    after: &[Row],
    cluster: Option<&ClusterRow>,
    command: &Command,
) -> Result<(), String> {
    let is_node_report = match command {
        Command::UpdateChunkLocations(update) => update.change == LocationChange::Remove,
        Command::RecordInventory(_) => true,
        Command::RecordVerifications(record) => record.results.iter().any(|result| !result.bad.is_empty()),
        _ => false,
    };
    let after: BTreeMap<&ChunkId, &ChunkRow> = chunks(after).collect();
    for (id, old) in chunks(before).filter(|(_, old)| old.is_referenced()) {
        let Some(new) = after.get(id).filter(|new| new.same_content(&old.hash, old.size)) else {
            continue;
        };
        // Before data version 7, a copy that went missing was recorded as assigned.
        let is_old_loss = matches!(command, Command::RecordInventory(inventory)
            if old.state_on(&inventory.node) == Some(CopyState::Assigned)
                && new.state_on(&inventory.node) == Some(CopyState::Missing)
                && cluster.is_some_and(|cluster| cluster.predates_tracking(old.created_at)));
        let was_stored = old.was_stored() || is_old_loss;
        if new.is_referenced() && new.is_lost != (was_stored && new.stored_strength() == 0) {
            return Err(format!("is_lost of {id} is wrong: {new:?} follows {old:?}"));
        }
        if old.stored_strength() > 0 && !is_node_report && new.is_referenced() && new.stored_strength() == 0 {
            return Err(format!(
                "the command removed the last stored copy of {id}: {new:?}"
            ));
        }
    }
    Ok(())
}

fn chunks(rows: &[Row]) -> impl Iterator<Item = (&ChunkId, &ChunkRow)> {
    rows.iter().filter_map(|row| match row {
        Row::Chunk(id, chunk) => Some((id, chunk)),
        _ => None,
    })
}
