//! Files. The chunk list is stored as two arrays in the row of the file, because it is read and written as a whole.

use std::borrow::Cow;
use std::sync::Arc;

use serde::{Deserialize, Serialize};
use sqlx::Row;
use sqlx::postgres::PgRow;
use zephyrfs_core::id::{ChunkId, FileId, NodeId};
use zephyrfs_core::row::{AppliedPolicies, Attributes, FileChunk, FileRow, Metadata, Provenance};

use super::nodes::size;
use crate::columns::{Time, hash_with, split_hash, u32_from_bigint};
use crate::error::StoreError;
use crate::statement::{Column, Statement, Table, WriteMode, number_array, text_array};

pub(crate) const COLUMNS: &str = "file_id, name, size_bytes AS file_size, hash AS file_hash, owner_node_id, \
    created_at AS file_created_at, chunk_ids, chunk_indexes";

const FILES: Table = Table {
    table: "files",
    keys: 1,
    columns: &[
        Column("file_id", "text", ""),
        Column("name", "text", ""),
        Column("size_bytes", "bigint", ""),
        Column("hash", "text", ""),
        Column("owner_node_id", "text", ""),
        Column("created_at", "timestamptz", ""),
        Column("chunk_ids", "text", "::text[]"),
        Column("chunk_indexes", "text", "::bigint[]"),
    ],
};

/// The fields that follow the hash.
#[derive(Default, PartialEq, Serialize, Deserialize)]
struct LaterFields {
    attributes: Option<Box<Attributes>>,
    policies: AppliedPolicies,
    #[serde(default, rename = "provenance@11")]
    provenance: Provenance,
    #[serde(default, rename = "metadata@15")]
    metadata: Option<Box<Metadata>>,
}

pub(crate) fn read(row: &PgRow) -> Result<(FileId, FileRow), StoreError> {
    let (
        hash,
        LaterFields {
            attributes,
            policies,
            provenance,
            metadata,
        },
    ) = split_hash(row.try_get("file_hash")?)?;
    let file = FileRow {
        name: row.try_get("name")?,
        size: size(row.try_get("file_size")?)?,
        hash,
        owner: row.try_get::<Option<&str>, _>("owner_node_id")?.map(NodeId::new),
        created_at: row.try_get::<Time, _>("file_created_at")?.0,
        chunks: read_chunks(row, "chunk_ids", "chunk_indexes")?,
        attributes,
        policies,
        provenance,
        metadata,
    };
    Ok((FileId::new(row.try_get::<&str, _>("file_id")?), file))
}

/// Reads the chunk list of a file or release.
pub(crate) fn read_chunks(row: &PgRow, ids: &str, indexes: &str) -> Result<Arc<[FileChunk]>, StoreError> {
    let ids: Vec<String> = row.try_get(ids)?;
    let indexes: Vec<i64> = row.try_get(indexes)?;
    if ids.len() != indexes.len() {
        return Err(StoreError::corrupt(
            "a chunk list has different numbers of ids and indexes",
        ));
    }
    ids.into_iter()
        .zip(indexes)
        .map(|(id, index)| {
            Ok(FileChunk {
                id: ChunkId::new(id),
                index: u32_from_bigint(index)?,
            })
        })
        .collect()
}

/// Converts a chunk list to two arrays: ids and indexes.
pub(crate) fn arrays(chunks: &[FileChunk]) -> (Vec<&str>, Vec<i64>) {
    chunks
        .iter()
        .map(|chunk| (chunk.id.as_str(), i64::from(chunk.index)))
        .unzip()
}

pub(crate) fn put(
    statement: &mut Statement,
    rows: &[(&FileId, &FileRow)],
    mode: WriteMode,
) -> Result<(), StoreError> {
    if rows.is_empty() {
        return Ok(());
    }
    let each = || rows.iter().map(|(_, row)| *row);
    let ids = |row: &FileRow| text_array(row.chunks.iter().map(|chunk| chunk.id.as_str()));
    let indexes = |row: &FileRow| number_array(row.chunks.iter().map(|chunk| chunk.index));
    statement.bind(rows.iter().map(|(id, _)| id.as_str()).collect::<Vec<_>>())?;
    statement.bind(each().map(|row| row.name.as_str()).collect::<Vec<_>>())?;
    statement.bind(each().map(|row| row.size.to_wire()).collect::<Vec<_>>())?;
    statement.bind(each().map(hash_column).collect::<Result<Vec<_>, _>>()?)?;
    statement.bind(
        each()
            .map(|row| row.owner.as_ref().map(NodeId::as_str))
            .collect::<Vec<_>>(),
    )?;
    statement.bind(each().map(|row| Time(row.created_at)).collect::<Vec<_>>())?;
    statement.bind(each().map(ids).collect::<Vec<_>>())?;
    let last = statement.bind(each().map(indexes).collect::<Vec<_>>())?;
    FILES.put(statement, last, mode);
    Ok(())
}

fn hash_column(row: &FileRow) -> Result<Cow<'_, str>, StoreError> {
    let fields = LaterFields {
        attributes: row.attributes.clone(),
        policies: row.policies.clone(),
        provenance: row.provenance.clone(),
        metadata: row.metadata.clone(),
    };
    hash_with(&row.hash, &fields)
}

/// Adds an update of files whose content stays the same, without their chunk lists.
pub(crate) fn rename(statement: &mut Statement, rows: &[(&FileId, &FileRow)]) -> Result<(), StoreError> {
    const NAMES: Table = Table {
        columns: &[
            Column("file_id", "text", ""),
            Column("name", "text", ""),
            Column("hash", "text", ""),
            Column("owner_node_id", "text", ""),
        ],
        ..FILES
    };
    if rows.is_empty() {
        return Ok(());
    }
    let each = || rows.iter().map(|(_, row)| *row);
    statement.bind(rows.iter().map(|(id, _)| id.as_str()).collect::<Vec<_>>())?;
    statement.bind(each().map(|row| row.name.as_str()).collect::<Vec<_>>())?;
    statement.bind(each().map(hash_column).collect::<Result<Vec<_>, _>>()?)?;
    let last = statement.bind(
        each()
            .map(|row| row.owner.as_ref().map(NodeId::as_str))
            .collect::<Vec<_>>(),
    )?;
    NAMES.put(statement, last, WriteMode::Update);
    Ok(())
}

pub(crate) fn delete(statement: &mut Statement, ids: &[&FileId]) -> Result<(), StoreError> {
    if ids.is_empty() {
        return Ok(());
    }
    let at = statement.bind(ids.iter().map(|id| id.as_str()).collect::<Vec<_>>())?;
    statement.add(&format!("DELETE FROM files WHERE file_id = ANY(${at})"));
    Ok(())
}
