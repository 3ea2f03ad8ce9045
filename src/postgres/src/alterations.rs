//! Changes of the first tables. New tables get them at once, and those of an old release when an instance opens them.

use std::time::Duration;

use sqlx::{AssertSqlSafe, Executor as _, query_scalar};

use crate::connect::Connector;
use crate::error::StoreError;
use crate::session::Session;

/// Table, column and its values since data version 7.
const CHECKS: [(&str, &str, &str); 2] = [
    (
        "chunk_replicas",
        "state",
        "'assigned', 'stored', 'deleting', 'fetching', 'missing'",
    ),
    ("tasks", "kind", "'replicate', 'delete', 'verify'"),
];

/// Key in the index of copies by node. The ids themselves would make registering files much slower.
pub(crate) const COPY_KEY: &str = "((hashtext(node_id)::bigint << 32) + 2147483648 + hashtext(chunk_id))";
const NODE_INDEX: &str = "chunk_replicas_by_node ON chunk_replicas";

/// Alters tables that the current transaction has created.
pub(crate) async fn alter_new_tables(transaction: &mut Session) -> Result<(), StoreError> {
    allow_new_values(transaction).await?;
    if can_hash(transaction).await? {
        let statement = format!("CREATE INDEX {NODE_INDEX} ({COPY_KEY})");
        transaction.execute(AssertSqlSafe(statement)).await?;
    }
    Ok(())
}

/// Compatible databases may lack the function, and work without the index.
async fn can_hash(connection: &mut Session) -> Result<bool, StoreError> {
    let exists = query_scalar("SELECT EXISTS (SELECT 1 FROM pg_catalog.pg_proc WHERE proname = 'hashtext')");
    Ok(exists.fetch_one(connection).await?)
}

/// Returns true if the tables have all changes that this database supports.
pub(crate) async fn are_made(connection: &mut Session) -> Result<bool, StoreError> {
    for (table, ..) in CHECKS {
        if !has_new_check(connection, table).await? {
            return Ok(false);
        }
    }
    Ok(has_node_index(connection).await? || !can_hash(connection).await?)
}

/// Makes the missing changes on a connection of its own. Other instances may be running, or doing the same.
///
/// # Errors
/// [`StoreError::Conflict`] while another session, such as that of a backup, holds a table.
pub(crate) async fn alter_old_tables(connector: &Connector) -> Result<(), StoreError> {
    let connection = &mut connector.connect(Duration::ZERO).await?;
    // Requests queue behind a statement that waits for its table.
    connection.set(&[("lock_timeout", "100".to_owned())]).await?;
    allow_new_values(connection).await?;
    match build_node_index(connection).await {
        Err(error) if !matches!(error, StoreError::Conflict(_)) => {
            tracing::warn!(%error, "Cannot build the index of copies by node; drains are slow until a later start builds it");
            Ok(())
        }
        built => built,
    }
}

async fn build_node_index(connection: &mut Session) -> Result<(), StoreError> {
    // Another instance may be building it.
    let is_building: bool = query_scalar(
        "SELECT EXISTS (SELECT 1 FROM pg_catalog.pg_stat_progress_create_index \
         WHERE datname = current_database() AND relid = to_regclass('chunk_replicas'))",
    )
    .fetch_one(&mut *connection)
    .await?;
    if is_building || has_node_index(connection).await? {
        return Ok(());
    }
    tracing::info!("Building the index of copies by node");
    connection.set(&[("lock_timeout", "0".to_owned())]).await?;
    // An interrupted build leaves an invalid index.
    connection
        .execute_outside_transaction("DROP INDEX CONCURRENTLY IF EXISTS chunk_replicas_by_node")
        .await?;
    connection
        .execute_outside_transaction(&format!("CREATE INDEX CONCURRENTLY {NODE_INDEX} ({COPY_KEY})"))
        .await?;
    tracing::info!("Built the index of copies by node");
    Ok(())
}

/// Replaces the constraints of the first version. Existing rows satisfy the new ones and are not read.
pub(crate) async fn allow_new_values(connection: &mut Session) -> Result<(), StoreError> {
    for (table, column, values) in CHECKS {
        if !has_new_check(connection, table).await? {
            let statement = format!(
                "ALTER TABLE {table} DROP CONSTRAINT IF EXISTS {table}_{column}_check, \
                 DROP CONSTRAINT IF EXISTS {table}_values_7, \
                 ADD CONSTRAINT {table}_values_7 CHECK ({column} IN ({values})) NOT VALID"
            );
            connection.execute(AssertSqlSafe(statement)).await?;
        }
    }
    Ok(())
}

async fn has_new_check(connection: &mut Session, table: &str) -> Result<bool, StoreError> {
    let exists = query_scalar(
        "SELECT EXISTS (SELECT 1 FROM pg_catalog.pg_constraint \
         WHERE conrelid = to_regclass($1) AND conname = $1 || '_values_7')",
    );
    Ok(exists.bind(table).fetch_one(connection).await?)
}

/// Returns true if the index of copies by node is complete.
pub(crate) async fn has_node_index(connection: &mut Session) -> Result<bool, StoreError> {
    let exists = query_scalar(
        "SELECT EXISTS (SELECT 1 FROM pg_catalog.pg_index \
         WHERE indexrelid = to_regclass('chunk_replicas_by_node') AND indisvalid)",
    );
    Ok(exists.fetch_one(connection).await?)
}
