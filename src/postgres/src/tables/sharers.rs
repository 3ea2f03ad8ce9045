//! Additional files that contain a chunk.

use sqlx::Row;
use sqlx::postgres::PgRow;
use zephyrfs_core::id::{ChunkId, FileId};

use crate::columns::u32_from_bigint;
use crate::error::StoreError;
use crate::statement::{Column, Statement, Table, WriteMode};

pub(crate) const COLUMNS: &str = "chunk_id AS shared_chunk, file_id AS sharer, chunk_index AS sharer_index";

const SHARERS: Table = Table {
    table: "chunk_sharers",
    keys: 2,
    columns: &[
        Column("chunk_id", "text", ""),
        Column("file_id", "text", ""),
        Column("chunk_index", "bigint", ""),
    ],
};

/// Chunk, file, and index of the chunk in the file.
pub(crate) type Sharer<'r> = (&'r ChunkId, &'r FileId, u32);

pub(crate) fn read(row: &PgRow) -> Result<((ChunkId, FileId), u32), StoreError> {
    let key = (
        ChunkId::new(row.try_get::<&str, _>("shared_chunk")?),
        FileId::new(row.try_get::<&str, _>("sharer")?),
    );
    Ok((key, u32_from_bigint(row.try_get("sharer_index")?)?))
}

pub(crate) fn put(statement: &mut Statement, rows: &[Sharer<'_>], mode: WriteMode) -> Result<(), StoreError> {
    if rows.is_empty() {
        return Ok(());
    }
    statement.bind(rows.iter().map(|(chunk, ..)| chunk.as_str()).collect::<Vec<_>>())?;
    statement.bind(rows.iter().map(|(_, file, _)| file.as_str()).collect::<Vec<_>>())?;
    let last = statement.bind(
        rows.iter()
            .map(|(.., index)| i64::from(*index))
            .collect::<Vec<_>>(),
    )?;
    SHARERS.put(statement, last, mode);
    Ok(())
}

pub(crate) fn delete(statement: &mut Statement, keys: &[&(ChunkId, FileId)]) -> Result<(), StoreError> {
    if keys.is_empty() {
        return Ok(());
    }
    statement.bind(keys.iter().map(|(chunk, _)| chunk.as_str()).collect::<Vec<_>>())?;
    let last = statement.bind(keys.iter().map(|(_, file)| file.as_str()).collect::<Vec<_>>())?;
    SHARERS.delete(statement, last);
    Ok(())
}
