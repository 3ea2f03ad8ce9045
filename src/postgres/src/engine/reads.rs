//! Queries for reads.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use futures::TryStreamExt as _;
use sqlx::postgres::PgRow;
use sqlx::{AssertSqlSafe, Executor as _, Row as _, query, query_scalar};
use zephyrfs_core::command::ExpireNodes;
use zephyrfs_core::engine::{At, KnownNode, NodeWithHeartbeat, Page, StorageReport, TaskKey};
use zephyrfs_core::id::{ChunkId, FileId, NodeId, RequestId};
use zephyrfs_core::row::{ChunkRow, FileRow, NamedRow, Row, TaskRow};
use zephyrfs_core::units::{AppliedIndex, Timestamp};

use crate::columns::{Time, Uuid, from_bigint, to_bigint};
use crate::dump;
use crate::error::StoreError;
use crate::session::Session;
use crate::statement::join_by_key;
use crate::tables::{chunks, files, heartbeats, nodes, requests, tasks, tokens};

/// All statements read the same snapshot.
pub(super) const SNAPSHOT: &str = "BEGIN ISOLATION LEVEL REPEATABLE READ READ ONLY";

/// Converts rows to a page. One row more than `limit` was requested, to see whether there are more.
fn page<K: Clone, V>(
    rows: &[PgRow],
    limit: usize,
    read: impl Fn(&PgRow) -> Result<(K, V), StoreError>,
) -> Result<Page<K, V>, StoreError> {
    let items: Vec<(K, V)> = rows.iter().take(limit).map(read).collect::<Result<_, _>>()?;
    let next = items
        .last()
        .filter(|_| rows.len() > limit)
        .map(|(key, _)| key.clone());
    Ok(Page { items, next })
}

fn with_extra_row(limit: usize) -> i64 {
    to_bigint(limit as u64).saturating_add(1)
}

pub(super) async fn last_sequence(connection: &mut Session) -> Result<AppliedIndex, StoreError> {
    let last_sequence = query_scalar("SELECT last_place FROM coordinator")
        .fetch_one(connection)
        .await?;
    Ok(AppliedIndex::new(from_bigint(last_sequence)?))
}

pub(super) async fn all_nodes(
    connection: &mut Session,
) -> Result<At<Vec<(NodeId, NodeWithHeartbeat)>>, StoreError> {
    let sql = format!(
        "SELECT last_place, {}, {} FROM coordinator LEFT JOIN nodes ON true {} ORDER BY nodes.node_id",
        nodes::COLUMNS,
        heartbeats::COLUMNS,
        heartbeats::join()
    );
    let mut rows = query(AssertSqlSafe(sql)).fetch(connection);
    let (mut last_sequence, mut all) = (0, Vec::new());
    while let Some(row) = rows.try_next().await? {
        last_sequence = row.try_get("last_place")?;
        if let Some(id) = row.try_get::<Option<&str>, _>("node_id")? {
            let node = (Arc::new(nodes::read(&row)?), heartbeats::read(&row)?);
            all.push((NodeId::new(id), node));
        }
    }
    Ok(At {
        index: AppliedIndex::new(from_bigint(last_sequence)?),
        value: all,
    })
}

pub(super) async fn nodes_by_id(
    connection: &mut Session,
    ids: &[NodeId],
) -> Result<BTreeMap<NodeId, KnownNode>, StoreError> {
    let names: Vec<&str> = ids
        .iter()
        .map(NodeId::as_str)
        .filter(|id| !id.contains('\0'))
        .collect();
    let sql = format!(
        "SELECT {}, {}, (SELECT count(*) FROM tasks WHERE tasks.node_id = nodes.node_id) AS tasks FROM nodes \
         {} WHERE nodes.node_id = ANY($1)",
        nodes::COLUMNS,
        heartbeats::COLUMNS,
        heartbeats::join()
    );
    let rows = query(AssertSqlSafe(sql))
        .bind(names)
        .fetch_all(connection)
        .await?;
    rows.iter()
        .map(|row| {
            let node = KnownNode {
                row: Arc::new(nodes::read(row)?),
                beat: heartbeats::read(row)?,
                tasks: usize::try_from(from_bigint(row.try_get("tasks")?)?).unwrap_or(usize::MAX),
            };
            Ok((NodeId::new(row.try_get::<&str, _>("node_id")?), node))
        })
        .collect()
}

pub(super) async fn due(
    connection: &mut Session,
    silent_since: Timestamp,
    now: Timestamp,
) -> Result<Vec<NodeId>, StoreError> {
    // The query only preselects nodes; `is_due` decides. Every registration writes a heartbeat, so nodes without one
    // need no search. All heartbeats are scanned: an index on their time would have to be updated with each of them,
    // and starting from the nodes takes ten times as long (measured with 100,000 nodes).
    let sql = format!(
        "WITH late AS MATERIALIZED (SELECT * FROM heartbeats WHERE beat_at < $1) \
         SELECT {nodes}, {beats} FROM late JOIN nodes ON {same_node} WHERE silent_since IS NULL UNION ALL \
         SELECT {nodes}, {beats} FROM nodes {join_beats} WHERE maintenance_until <= $2",
        nodes = nodes::COLUMNS,
        beats = heartbeats::COLUMNS,
        same_node = join_by_key("nodes", "late", &["node_id"]),
        join_beats = heartbeats::join()
    );
    let rows = query(AssertSqlSafe(sql))
        .bind(Time(silent_since))
        .bind(Time(now))
        .fetch_all(connection)
        .await?;
    // A node may match both conditions.
    let mut due = BTreeSet::new();
    for row in &rows {
        let beat = heartbeats::read(row)?;
        if ExpireNodes::is_due(&nodes::read(row)?, beat.as_ref(), silent_since, now) {
            due.insert(NodeId::new(row.try_get::<&str, _>("node_id")?));
        }
    }
    Ok(due.into_iter().collect())
}

pub(super) async fn files_after(
    connection: &mut Session,
    prefix: &str,
    after: &str,
    limit: usize,
) -> Result<Page<FileId, FileRow>, StoreError> {
    let end = end_of(prefix);
    let sql = format!(
        "SELECT {} FROM files WHERE file_id > $1 AND file_id >= $3 {} ORDER BY file_id LIMIT $2",
        files::COLUMNS,
        if end.is_some() { "AND file_id < $4" } else { "" }
    );
    let rows = query(AssertSqlSafe(sql))
        .bind(after)
        .bind(with_extra_row(limit))
        .bind(prefix);
    let rows = end.iter().fold(rows, |rows, end| rows.bind(end));
    page(&rows.fetch_all(connection).await?, limit, files::read)
}

/// See [`Engine::file_rows`](zephyrfs_core::engine::Engine::file_rows).
pub(super) async fn file_rows(
    connection: &mut Session,
    ids: &[FileId],
    max_chunks: usize,
) -> Result<Vec<Option<FileRow>>, StoreError> {
    // No stored id is empty or contains NUL, which the server would refuse.
    let names = ids.iter().map(FileId::as_str);
    let names: Vec<&str> = names.map(|id| if id.contains('\0') { "" } else { id }).collect();
    let sql = format!(
        "SELECT {} FROM (SELECT found.*, place, sum(cardinality(chunk_ids)) \
           OVER (ORDER BY place ROWS BETWEEN UNBOUNDED PRECEDING AND 1 PRECEDING) AS earlier_chunks \
           FROM unnest($1::text[]) WITH ORDINALITY AS wanted(id, place) \
           LEFT JOIN LATERAL (SELECT * FROM files WHERE file_id = wanted.id LIMIT 1) AS found ON true) AS counted \
         WHERE earlier_chunks IS NULL OR earlier_chunks < $2 ORDER BY place",
        files::COLUMNS
    );
    let rows = query(AssertSqlSafe(sql))
        .bind(names)
        .bind(to_bigint(max_chunks as u64));
    let read = |row: &PgRow| match row.try_get::<Option<&str>, _>("file_id")? {
        Some(_) => Ok(Some(files::read(row)?.1)),
        None => Ok(None),
    };
    rows.fetch_all(connection).await?.iter().map(read).collect()
}

/// Like [`files_after`], but jumps over the rest of a subfolder after its first file.
pub(super) async fn first_files(
    connection: &mut Session,
    prefix: &str,
    delimiter: &str,
    after: &str,
    limit: usize,
) -> Result<Page<FileId, FileRow>, StoreError> {
    let delimiter_at = "strpos(substr(id, length($3) + 1), $4)";
    let sql = format!(
        "WITH RECURSIVE firsts(id, place) AS ( \
           SELECT (SELECT file_id FROM files WHERE file_id > $1 AND file_id >= $3 ORDER BY file_id LIMIT 1), 1::bigint \
           UNION ALL \
           SELECT (SELECT file_id FROM files WHERE file_id > CASE WHEN {delimiter_at} = 0 THEN id \
             ELSE greatest(id, left(id, length($3) + {delimiter_at} + length($4) - 1) || $5) END \
             ORDER BY file_id LIMIT 1), place + 1 \
           FROM firsts WHERE starts_with(id, $3) AND place < $2) \
         SELECT {} FROM firsts, LATERAL (SELECT * FROM files WHERE file_id = firsts.id LIMIT 1) AS found \
         WHERE starts_with(id, $3) ORDER BY place",
        files::COLUMNS
    );
    let rows = query(AssertSqlSafe(sql))
        .bind(after)
        .bind(with_extra_row(limit))
        .bind(prefix)
        .bind(delimiter)
        .bind(char::MAX.to_string());
    page(&rows.fetch_all(connection).await?, limit, files::read)
}

/// Returns the first text after all that start with a prefix; `None` if there is none.
fn end_of(prefix: &str) -> Option<String> {
    let mut end = prefix.trim_end_matches(char::MAX).to_owned();
    let last = end.pop()?;
    end.extend((last..=char::MAX).nth(1));
    Some(end)
}

pub(super) async fn requests_after(
    connection: &mut Session,
    after: &str,
    limit: usize,
) -> Result<Page<String, Timestamp>, StoreError> {
    let sql = format!(
        "SELECT {} FROM requests WHERE request_key > $1 ORDER BY request_key LIMIT $2",
        requests::EXPIRY_COLUMNS
    );
    let rows = query(AssertSqlSafe(sql)).bind(after).bind(with_extra_row(limit));
    page(&rows.fetch_all(connection).await?, limit, requests::read_expiry)
}

pub(super) async fn tokens_after(
    connection: &mut Session,
    after: &str,
    limit: usize,
) -> Result<Page<String, NamedRow>, StoreError> {
    let sql = format!(
        "SELECT {} FROM tokens WHERE token_id > $1 ORDER BY token_id LIMIT $2",
        tokens::COLUMNS
    );
    let rows = query(AssertSqlSafe(sql)).bind(after).bind(with_extra_row(limit));
    page(&rows.fetch_all(connection).await?, limit, tokens::read)
}

pub(super) async fn releases_after(
    connection: &mut Session,
    after: Option<RequestId>,
    limit: usize,
) -> Result<Vec<RequestId>, StoreError> {
    let ids: Vec<Uuid> = query_scalar(
        "SELECT release_id FROM releases WHERE release_id > $1 OR $1 IS NULL ORDER BY release_id LIMIT $2",
    )
    .bind(after.map(|id| Uuid(*id.as_bytes())))
    .bind(to_bigint(limit as u64))
    .fetch_all(connection)
    .await?;
    Ok(ids.into_iter().map(|id| RequestId::from_bytes(id.0)).collect())
}

pub(super) async fn chunks_after(
    connection: &mut Session,
    after: &str,
    limit: usize,
    condition: &str,
) -> Result<Page<ChunkId, ChunkRow>, StoreError> {
    let sql = format!(
        "SELECT {} FROM {} WHERE chunks.chunk_id > $1 {condition} ORDER BY chunks.chunk_id LIMIT $2",
        chunks::COLUMNS,
        chunks::FROM
    );
    let rows = query(AssertSqlSafe(sql))
        .bind(after)
        .bind(with_extra_row(limit))
        .fetch_all(connection)
        .await?;
    page(&rows, limit, |row| {
        let stored = chunks::read(row)?;
        Ok((stored.id, stored.row))
    })
}

pub(super) async fn tasks_after(
    connection: &mut Session,
    node: Option<&NodeId>,
    after: Option<&TaskKey>,
    limit: usize,
) -> Result<Page<TaskKey, TaskRow>, StoreError> {
    let after_chunk = after.map_or("", |(_, chunk)| chunk.as_str());
    let rows = if let Some(node) = node {
        let sql = format!(
            "SELECT {} FROM tasks WHERE node_id = $1 AND chunk_id > $2 ORDER BY chunk_id LIMIT $3",
            tasks::COLUMNS
        );
        let rows = query(AssertSqlSafe(sql)).bind(node.as_str()).bind(after_chunk);
        rows.bind(with_extra_row(limit)).fetch_all(connection).await?
    } else {
        let sql = format!(
            "SELECT {} FROM tasks WHERE (node_id, chunk_id) > ($1, $2) ORDER BY node_id, chunk_id LIMIT $3",
            tasks::COLUMNS
        );
        let after_node = after.map_or("", |(node, _)| node.as_str());
        let rows = query(AssertSqlSafe(sql)).bind(after_node).bind(after_chunk);
        rows.bind(with_extra_row(limit)).fetch_all(connection).await?
    };
    page(&rows, limit, tasks::read)
}

pub(super) async fn dump_all(
    connection: &mut Session,
    take: &mut (dyn FnMut(Row) -> bool + Send),
) -> Result<AppliedIndex, StoreError> {
    let mut transaction = connection.begin_with(SNAPSHOT).await?;
    // The receiver may be slow, and a large table takes long anyway.
    for setting in [
        "SET LOCAL statement_timeout = 0",
        "SET LOCAL idle_in_transaction_session_timeout = 0",
    ] {
        transaction.execute(setting).await?;
    }
    let last_sequence = last_sequence(&mut transaction).await?;
    if dump::dump(&mut transaction, take).await? {
        transaction.commit().await?;
    }
    Ok(last_sequence)
}

/// Tables with rows of the service.
const TABLES: [&str; 9] = [
    "nodes",
    "heartbeats",
    "files",
    "chunks",
    "chunk_replicas",
    "chunk_sharers",
    "releases",
    "requests",
    "tasks",
];

/// Size in bytes up to which a table is counted.
const MAX_COUNTED_SIZE: i64 = 256 << 10;

/// Size and row counts. Those of larger tables are estimates of the database, because counting takes long.
pub(super) async fn storage(connection: &mut Session) -> Result<StorageReport, StoreError> {
    let size: i64 = query_scalar("SELECT pg_database_size(current_database())")
        .fetch_one(&mut *connection)
        .await?;
    let mut rows = Vec::with_capacity(TABLES.len());
    for table in TABLES {
        // `reltuples` is unknown until the first ANALYZE, and a crash resets the number of live tuples.
        let statement = format!(
            "SELECT CASE WHEN pg_relation_size(oid) <= $2 THEN (SELECT count(*) FROM {table}) \
             ELSE greatest(reltuples::bigint, pg_stat_get_live_tuples(oid)) END \
             FROM pg_class WHERE oid = to_regclass($1)"
        );
        let count: i64 = query_scalar(AssertSqlSafe(statement))
            .bind(table)
            .bind(MAX_COUNTED_SIZE)
            .fetch_one(&mut *connection)
            .await?;
        rows.push((table, from_bigint(count)?));
    }
    Ok(StorageReport {
        bytes_on_disk: vec![("database", from_bigint(size)?)],
        rows,
    })
}
