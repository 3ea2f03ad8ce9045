//! Tasks of the storage nodes.

use sqlx::Row;
use sqlx::postgres::PgRow;
use zephyrfs_core::engine::TaskKey;
use zephyrfs_core::id::{ChunkId, NodeId, TaskId};
use zephyrfs_core::row::{TaskKind, TaskReason, TaskRow};

use super::nodes::size;
use crate::columns::{TextEnum, Time, Uuid, u32_from_bigint};
use crate::error::StoreError;
use crate::statement::{Column, Statement, Table, WriteMode};

pub(crate) const COLUMNS: &str = "node_id AS task_node, chunk_id AS task_chunk, task_id, kind, reason, \
    created_at AS task_created_at, deadline, attempt, source_node_id, size_bytes AS task_size";

const TASKS: Table = Table {
    table: "tasks",
    keys: 2,
    columns: &[
        Column("node_id", "text", ""),
        Column("chunk_id", "text", ""),
        Column("task_id", "uuid", ""),
        Column("kind", "text", ""),
        Column("reason", "text", ""),
        Column("created_at", "timestamptz", ""),
        Column("deadline", "timestamptz", ""),
        Column("attempt", "bigint", ""),
        Column("source_node_id", "text", ""),
        Column("size_bytes", "bigint", ""),
    ],
};

pub(crate) fn read(row: &PgRow) -> Result<(TaskKey, TaskRow), StoreError> {
    let key = (
        NodeId::new(row.try_get::<&str, _>("task_node")?),
        ChunkId::new(row.try_get::<&str, _>("task_chunk")?),
    );
    let attempt: i64 = row.try_get("attempt")?;
    let task = TaskRow {
        id: TaskId::from_bytes(row.try_get::<Uuid, _>("task_id")?.0),
        kind: TaskKind::from_text(row.try_get("kind")?)?,
        reason: TaskReason::from_text(row.try_get("reason")?)?,
        created_at: row.try_get::<Time, _>("task_created_at")?.0,
        deadline: row.try_get::<Time, _>("deadline")?.0,
        attempt: u32_from_bigint(attempt.saturating_abs())?,
        source: row.try_get::<Option<&str>, _>("source_node_id")?.map(NodeId::new),
        size: size(row.try_get("task_size")?)?,
        is_planned: attempt < 0,
    };
    Ok((key, task))
}

pub(crate) fn put(
    statement: &mut Statement,
    rows: &[(&NodeId, &ChunkId, &TaskRow)],
    mode: WriteMode,
) -> Result<(), StoreError> {
    if rows.is_empty() {
        return Ok(());
    }
    let each = || rows.iter().map(|(.., row)| *row);
    statement.bind(rows.iter().map(|(node, ..)| node.as_str()).collect::<Vec<_>>())?;
    statement.bind(
        rows.iter()
            .map(|(_, chunk, _)| chunk.as_str())
            .collect::<Vec<_>>(),
    )?;
    statement.bind(each().map(|row| Uuid(*row.id.as_bytes())).collect::<Vec<_>>())?;
    statement.bind(each().map(|row| row.kind.as_text()).collect::<Vec<_>>())?;
    statement.bind(each().map(|row| row.reason.as_text()).collect::<Vec<_>>())?;
    statement.bind(each().map(|row| Time(row.created_at)).collect::<Vec<_>>())?;
    statement.bind(each().map(|row| Time(row.deadline)).collect::<Vec<_>>())?;
    // The number of a planned deletion is negative.
    let attempt = |row: &TaskRow| i64::from(row.attempt) * if row.is_planned { -1 } else { 1 };
    statement.bind(each().map(attempt).collect::<Vec<_>>())?;
    statement.bind(
        each()
            .map(|row| row.source.as_ref().map(NodeId::as_str))
            .collect::<Vec<_>>(),
    )?;
    let last = statement.bind(each().map(|row| row.size.to_wire()).collect::<Vec<_>>())?;
    TASKS.put(statement, last, mode);
    Ok(())
}

pub(crate) fn delete(statement: &mut Statement, keys: &[&TaskKey]) -> Result<(), StoreError> {
    if keys.is_empty() {
        return Ok(());
    }
    statement.bind(keys.iter().map(|(node, _)| node.as_str()).collect::<Vec<_>>())?;
    let last = statement.bind(keys.iter().map(|(_, chunk)| chunk.as_str()).collect::<Vec<_>>())?;
    TASKS.delete(statement, last);
    Ok(())
}
