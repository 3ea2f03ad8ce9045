//! Unfinished releases of chunks.

use sqlx::Row;
use sqlx::postgres::PgRow;
use zephyrfs_core::id::{FileId, RequestId};
use zephyrfs_core::row::ReleaseRow;

use super::files::{arrays, read_chunks};
use crate::columns::{Uuid, u32_from_bigint};
use crate::error::StoreError;
use crate::statement::Statement;

pub(crate) const COLUMNS: &str = "release_id, file_id AS release_file, chunk_ids AS release_chunks, chunk_indexes AS release_indexes, done";

/// Stored instead of the number of released chunks while none may be released.
const AWAITS_UPLOAD: i64 = -1;

pub(crate) fn read(row: &PgRow) -> Result<(RequestId, ReleaseRow), StoreError> {
    let done: i64 = row.try_get("done")?;
    let awaits_upload = done == AWAITS_UPLOAD;
    let release = ReleaseRow {
        file: FileId::new(row.try_get::<&str, _>("release_file")?),
        chunks: read_chunks(row, "release_chunks", "release_indexes")?,
        done: if awaits_upload { 0 } else { u32_from_bigint(done)? },
        awaits_upload,
    };
    Ok((
        RequestId::from_bytes(row.try_get::<Uuid, _>("release_id")?.0),
        release,
    ))
}

pub(crate) fn insert(statement: &mut Statement, id: RequestId, row: &ReleaseRow) -> Result<(), StoreError> {
    let (ids, indexes) = arrays(&row.chunks);
    statement.bind(Uuid(*id.as_bytes()))?;
    statement.bind(row.file.as_str())?;
    statement.bind(ids)?;
    statement.bind(indexes)?;
    let last = statement.bind(if row.awaits_upload {
        AWAITS_UPLOAD
    } else {
        i64::from(row.done)
    })?;
    let values: Vec<String> = (last - 4..=last).map(|at| format!("${at}")).collect();
    statement.add(&format!(
        "INSERT INTO releases (release_id, file_id, chunk_ids, chunk_indexes, done) VALUES ({})",
        values.join(", ")
    ));
    Ok(())
}

/// Adds an update of the number of released chunks.
pub(crate) fn update_progress(statement: &mut Statement, id: RequestId, done: u32) -> Result<(), StoreError> {
    let id = statement.bind(Uuid(*id.as_bytes()))?;
    let done = statement.bind(i64::from(done))?;
    statement.add(&format!(
        "UPDATE releases SET done = ${done} WHERE release_id = ${id}"
    ));
    Ok(())
}

pub(crate) fn delete(statement: &mut Statement, ids: &[&RequestId]) -> Result<(), StoreError> {
    if ids.is_empty() {
        return Ok(());
    }
    let at = statement.bind(ids.iter().map(|id| Uuid(*id.as_bytes())).collect::<Vec<_>>())?;
    statement.add(&format!("DELETE FROM releases WHERE release_id = ANY(${at})"));
    Ok(())
}
