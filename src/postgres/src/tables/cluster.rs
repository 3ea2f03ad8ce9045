//! The state of the cluster that decides about deletions.

use sqlx::postgres::PgRow;
use sqlx::{Row as _, query};
use zephyrfs_core::row::ClusterRow;

use crate::columns::{decode, encode};
use crate::error::StoreError;
use crate::session::Session;
use crate::statement::Statement;

const NAME: &str = "the state of the cluster";

pub(crate) fn read(row: &PgRow) -> Result<ClusterRow, StoreError> {
    decode(NAME, row.try_get("state")?)
}

pub(crate) fn put(statement: &mut Statement, row: &ClusterRow, exists: bool) -> Result<(), StoreError> {
    let at = statement.bind(encode(row)?)?;
    statement.add(&if exists {
        format!("UPDATE cluster_state SET state = ${at}")
    } else {
        format!("INSERT INTO cluster_state (only_row, state) VALUES (true, ${at})")
    });
    Ok(())
}

/// Records that the rows of the service have lost changes.
pub(crate) async fn mark_restored(connection: &mut Session) -> Result<(), StoreError> {
    let row = load(connection).await?.unwrap_or_default();
    replace(connection, &row.restored()).await
}

pub(crate) async fn load(connection: &mut Session) -> Result<Option<ClusterRow>, StoreError> {
    let stored = query("SELECT state FROM cluster_state")
        .fetch_optional(connection)
        .await?;
    stored.as_ref().map(read).transpose()
}

pub(crate) async fn replace(connection: &mut Session, row: &ClusterRow) -> Result<(), StoreError> {
    query(
        "INSERT INTO cluster_state (only_row, state) VALUES (true, $1) \
         ON CONFLICT (only_row) DO UPDATE SET state = excluded.state",
    )
    .bind(encode(row)?)
    .execute(connection)
    .await?;
    Ok(())
}
