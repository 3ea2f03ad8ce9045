//! Policies of files.

use sqlx::postgres::PgRow;
use sqlx::{Row as _, query};
use zephyrfs_core::row::{Policies, PolicyRow};

use crate::columns::{decode, encode};
use crate::error::StoreError;
use crate::session::Session;
use crate::statement::{Column, Statement, Table, WriteMode};

const POLICIES: Table = Table {
    table: "policies",
    keys: 1,
    columns: &[Column("prefix", "text", ""), Column("policy", "bytea", "")],
};

pub(crate) fn read(row: &PgRow) -> Result<(String, PolicyRow), StoreError> {
    Ok((
        row.try_get("prefix")?,
        decode("a policy", row.try_get("policy")?)?,
    ))
}

pub(crate) async fn all(connection: &mut Session) -> Result<Policies, StoreError> {
    // With an order, the index is used. A disabled sequential scan would count as costly enough to compile the query.
    let rows = query("SELECT prefix, policy FROM policies ORDER BY prefix").fetch_all(connection);
    rows.await?
        .iter()
        .map(read)
        .collect::<Result<_, _>>()
        .map(Policies)
}

pub(crate) fn put(
    statement: &mut Statement,
    rows: &[(&String, &PolicyRow)],
    mode: WriteMode,
) -> Result<(), StoreError> {
    if rows.is_empty() {
        return Ok(());
    }
    statement.bind(rows.iter().map(|(prefix, _)| prefix.as_str()).collect::<Vec<_>>())?;
    let encoded: Result<Vec<_>, _> = rows.iter().map(|(_, row)| encode(*row)).collect();
    let last = statement.bind(encoded?)?;
    POLICIES.put(statement, last, mode);
    Ok(())
}

pub(crate) fn delete(statement: &mut Statement, prefixes: &[&str]) -> Result<(), StoreError> {
    if prefixes.is_empty() {
        return Ok(());
    }
    let at = statement.bind(prefixes)?;
    statement.add(&format!("DELETE FROM policies WHERE prefix = ANY(${at})"));
    Ok(())
}
