//! Reads all rows of a snapshot.

use futures::TryStreamExt as _;
use sqlx::postgres::PgRow;
use sqlx::{AssertSqlSafe, Row as _, query, query_scalar};
use zephyrfs_core::id::NodeId;
use zephyrfs_core::row::Row;

use crate::error::StoreError;
use crate::session::Session;
use crate::tables::{chunks, files, heartbeats, nodes, policies, releases, requests, sharers, tasks, tokens};

/// Converts a database row.
type Read = fn(&PgRow) -> Result<Row, StoreError>;

/// Passes every row to `take`, table by table, until it returns false. All rows belong to the snapshot of the
/// transaction. Returns true if every row was passed.
pub(crate) async fn dump(
    connection: &mut Session,
    take: &mut (dyn FnMut(Row) -> bool + Send),
) -> Result<bool, StoreError> {
    let node_columns = if has_table(connection, "node_disks").await? {
        nodes::COLUMNS.to_owned()
    } else {
        nodes::columns_without_disks()
    };
    let policy_columns = if has_table(connection, "policy_history").await? {
        policies::WITH_USAGE
    } else if has_table(connection, "policy_usage").await? {
        policies::WITHOUT_HISTORY
    } else {
        policies::WITHOUT_USAGE
    };
    let policies = has_table(connection, "policies")
        .await?
        .then(|| -> (String, Read) { (format!("{policy_columns} ORDER BY prefix"), policy) });
    let tokens = has_table(connection, "tokens").await?.then(|| -> (String, Read) {
        (
            format!("{} FROM tokens ORDER BY token_id", tokens::COLUMNS),
            token,
        )
    });
    let kinds: [(String, Read); 8] = [
        (format!("{node_columns} FROM nodes ORDER BY node_id"), node),
        (
            format!(
                "node_id, {} FROM heartbeats ORDER BY node_id",
                heartbeats::COLUMNS
            ),
            beat,
        ),
        (format!("{} FROM files ORDER BY file_id", files::COLUMNS), file),
        (
            format!(
                "{} FROM {} ORDER BY chunks.chunk_id",
                chunks::COLUMNS,
                chunks::FROM
            ),
            chunk,
        ),
        (
            format!(
                "{} FROM chunk_sharers ORDER BY chunk_id, file_id",
                sharers::COLUMNS
            ),
            sharer,
        ),
        (
            format!("{} FROM releases ORDER BY release_id", releases::COLUMNS),
            release,
        ),
        (
            format!("{} FROM requests ORDER BY request_key", requests::COLUMNS),
            request,
        ),
        (
            format!("{} FROM tasks ORDER BY node_id, chunk_id", tasks::COLUMNS),
            task,
        ),
    ];
    for (selection, read) in kinds.into_iter().chain(tokens).chain(policies) {
        let statement = query(AssertSqlSafe(format!("SELECT {selection}")));
        let mut rows = statement.fetch(&mut *connection);
        while let Some(row) = rows.try_next().await? {
            if !take(read(&row)?) {
                return Ok(false);
            }
        }
    }
    Ok(true)
}

/// An export does not add the tables of later versions.
pub(crate) async fn has_table(connection: &mut Session, name: &str) -> Result<bool, StoreError> {
    let exists = query_scalar("SELECT to_regclass($1) IS NOT NULL").bind(name);
    Ok(exists.fetch_one(connection).await?)
}

fn policy(row: &PgRow) -> Result<Row, StoreError> {
    let (prefix, policy, _) = policies::read(row)?;
    Ok(Row::Policy(prefix, policy))
}

fn node_id(row: &PgRow) -> Result<NodeId, StoreError> {
    Ok(NodeId::new(row.try_get::<&str, _>("node_id")?))
}

fn node(row: &PgRow) -> Result<Row, StoreError> {
    Ok(Row::Node(node_id(row)?, Box::new(nodes::read(row)?)))
}

fn beat(row: &PgRow) -> Result<Row, StoreError> {
    let beat = heartbeats::read(row)?.ok_or_else(|| StoreError::corrupt("a heartbeat has no time"))?;
    Ok(Row::Beat(node_id(row)?, beat))
}

fn file(row: &PgRow) -> Result<Row, StoreError> {
    let (id, file) = files::read(row)?;
    Ok(Row::File(id, file))
}

fn chunk(row: &PgRow) -> Result<Row, StoreError> {
    let stored = chunks::read(row)?;
    Ok(Row::Chunk(stored.id, stored.row))
}

fn sharer(row: &PgRow) -> Result<Row, StoreError> {
    let ((chunk, file), index) = sharers::read(row)?;
    Ok(Row::Sharer(chunk, file, index))
}

fn release(row: &PgRow) -> Result<Row, StoreError> {
    let (id, release) = releases::read(row)?;
    Ok(Row::Release(id, release))
}

fn request(row: &PgRow) -> Result<Row, StoreError> {
    let (key, request) = requests::read(row)?;
    Ok(Row::Request(key, request))
}

fn token(row: &PgRow) -> Result<Row, StoreError> {
    let (id, token) = tokens::read(row)?;
    Ok(Row::Named(id, token))
}

fn task(row: &PgRow) -> Result<Row, StoreError> {
    let ((node, chunk), task) = tasks::read(row)?;
    Ok(Row::Task(node, chunk, task))
}
