//! Tokens and the other named rows.

use sqlx::Row as _;
use sqlx::postgres::PgRow;
use zephyrfs_core::row::NamedRow;

use crate::columns::{decode, encode};
use crate::error::StoreError;
use crate::statement::Statement;

pub(crate) const COLUMNS: &str = "token_id, token";

pub(crate) fn read(row: &PgRow) -> Result<(String, NamedRow), StoreError> {
    Ok((
        row.try_get("token_id")?,
        decode("a token", row.try_get("token")?)?,
    ))
}

/// Adds a new token. This conflicts if another transaction has inserted the id since it was read.
pub(crate) fn insert(statement: &mut Statement, id: &str, row: &NamedRow) -> Result<(), StoreError> {
    let (id, token) = (statement.bind(id)?, statement.bind(encode(row)?)?);
    statement.add(&format!(
        "INSERT INTO tokens ({COLUMNS}) VALUES (${id}, ${token})"
    ));
    Ok(())
}

pub(crate) fn update(statement: &mut Statement, id: &str, row: &NamedRow) -> Result<(), StoreError> {
    let (id, token) = (statement.bind(id)?, statement.bind(encode(row)?)?);
    statement.add(&format!(
        "UPDATE tokens SET token = ${token} WHERE token_id = ${id}"
    ));
    Ok(())
}

pub(crate) fn delete(statement: &mut Statement, ids: &[&String]) -> Result<(), StoreError> {
    if ids.is_empty() {
        return Ok(());
    }
    let at = statement.bind(ids)?;
    statement.add(&format!("DELETE FROM tokens WHERE token_id = ANY(${at})"));
    Ok(())
}
