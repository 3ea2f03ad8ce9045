//! Pages of the chunks with a copy on a node.

use serde::{Deserialize, Serialize};
use sqlx::{AssertSqlSafe, Row as _, query};
use zephyrfs_core::engine::{ChunkScan, Page, ScanCursor};
use zephyrfs_core::id::{ChunkId, NodeId};
use zephyrfs_core::row::ChunkRow;

use super::reads::chunks_after;
use crate::alterations::{COPY_KEY, has_node_index};
use crate::columns::{decode, encode, to_bigint};
use crate::error::StoreError;
use crate::session::Session;
use crate::tables::chunks;

/// The two orders differ, so a listing that began without the index also ends without it.
#[derive(Serialize, Deserialize)]
enum Cursor {
    FromHash(i32),
    AfterId(String),
}

/// Without the index, this filters a page of all chunks, so that no statement takes long.
pub(crate) async fn chunks_on(
    connection: &mut Session,
    node: &NodeId,
    cursor: Option<&ScanCursor>,
    limit: usize,
) -> Result<ChunkScan, StoreError> {
    let cursor = match cursor {
        Some(cursor) => decode("a scan cursor", cursor.as_bytes())?,
        None if has_node_index(connection).await? => Cursor::FromHash(i32::MIN),
        None => Cursor::AfterId(String::new()),
    };
    let (items, next) = match cursor {
        // PostgreSQL cannot store such an id.
        _ if node.as_str().contains('\0') => (Vec::new(), None),
        Cursor::FromHash(from) => indexed_page(connection, node, from, limit).await?,
        Cursor::AfterId(after) => {
            let Page { mut items, next } = chunks_after(connection, &after, limit, "").await?;
            items.retain(|(_, row)| row.copy_on(node).is_some());
            (items, next.map(|id| Cursor::AfterId(id.as_str().to_owned())))
        }
    };
    let next = next.as_ref().map(encode).transpose()?.map(ScanCursor::new);
    Ok(ChunkScan { items, next })
}

async fn indexed_page(
    connection: &mut Session,
    node: &NodeId,
    from: i32,
    limit: usize,
) -> Result<(Vec<(ChunkId, ChunkRow)>, Option<Cursor>), StoreError> {
    // Hashes collide: a page includes all chunks with its last hash, and may contain copies on another node.
    let sql = format!(
        "SELECT {}, hashtext(held.chunk_id) AS id_hash, held.node_id = $1 AS is_own FROM (SELECT chunk_id, node_id \
         FROM chunk_replicas WHERE {COPY_KEY} BETWEEN (hashtext($1)::bigint << 32) + 2147483648 + $2 \
         AND (hashtext($1)::bigint << 32) + 2147483648 + $3 \
         ORDER BY {COPY_KEY} FETCH FIRST $4 ROWS WITH TIES) AS held \
         CROSS JOIN LATERAL (SELECT * FROM chunks WHERE chunk_id = held.chunk_id LIMIT 1) AS {}",
        chunks::COLUMNS,
        chunks::FROM
    );
    // A bitmap scan would read and sort all remaining copies of the node for each page.
    let mut transaction = connection
        .begin_with("BEGIN READ ONLY; SET LOCAL enable_bitmapscan = off")
        .await?;
    let rows = query(AssertSqlSafe(sql))
        .bind(node.as_str())
        .bind(from)
        .bind(i32::MAX)
        .bind(to_bigint(limit.max(1) as u64))
        .fetch_all(&mut *transaction)
        .await?;
    transaction.commit().await?;
    let (mut items, mut last) = (Vec::new(), from);
    for row in &rows {
        last = last.max(row.try_get("id_hash")?);
        if row.try_get("is_own")? {
            let stored = chunks::read(row)?;
            items.push((stored.id, stored.row));
        }
    }
    let next = last.checked_add(1).filter(|_| rows.len() >= limit.max(1));
    Ok((items, next.map(Cursor::FromHash)))
}
