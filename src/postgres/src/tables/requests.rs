//! Stored responses to requests with an idempotency key.

use sqlx::Row;
use sqlx::postgres::PgRow;
use zephyrfs_core::row::{Fingerprint, RequestRow};
use zephyrfs_core::units::Timestamp;

use crate::columns::{Time, decode, encode};
use crate::error::StoreError;
use crate::statement::Statement;

pub(crate) const COLUMNS: &str = "request_key, fingerprint, response, expires_at";

pub(crate) const EXPIRY_COLUMNS: &str = "request_key, expires_at";

pub(crate) fn read_expiry(row: &PgRow) -> Result<(String, Timestamp), StoreError> {
    Ok((
        row.try_get("request_key")?,
        row.try_get::<Time, _>("expires_at")?.0,
    ))
}

pub(crate) fn read(row: &PgRow) -> Result<(String, RequestRow), StoreError> {
    let fingerprint: &[u8] = row.try_get("fingerprint")?;
    let fingerprint = fingerprint
        .try_into()
        .map_err(|_| StoreError::corrupt("the fingerprint of a request does not have 32 bytes"))?;
    let response = decode("a stored response", row.try_get("response")?)?;
    let (key, expires_at) = read_expiry(row)?;
    let request = RequestRow::new(Fingerprint::from_bytes(fingerprint), response, expires_at);
    Ok((key, request))
}

/// Adds a new response. This conflicts if another transaction has inserted the key since it was read.
pub(crate) fn insert(statement: &mut Statement, key: &str, row: &RequestRow) -> Result<(), StoreError> {
    let [key, fingerprint, response, expires] = bind(statement, key, row)?;
    statement.add(&format!(
        "INSERT INTO requests ({COLUMNS}) VALUES (${key}, ${fingerprint}, ${response}, ${expires})"
    ));
    Ok(())
}

/// Adds another response for an existing key.
pub(crate) fn update(statement: &mut Statement, key: &str, row: &RequestRow) -> Result<(), StoreError> {
    let [key, fingerprint, response, expires] = bind(statement, key, row)?;
    statement.add(&format!(
        "UPDATE requests SET fingerprint = ${fingerprint}, response = ${response}, expires_at = ${expires} \
         WHERE request_key = ${key}"
    ));
    Ok(())
}

fn bind(statement: &mut Statement, key: &str, row: &RequestRow) -> Result<[usize; 4], StoreError> {
    Ok([
        statement.bind(key)?,
        statement.bind(row.fingerprint.as_bytes().as_slice())?,
        statement.bind(encode(&row.response)?)?,
        statement.bind(Time(row.expires_at))?,
    ])
}

pub(crate) fn delete(statement: &mut Statement, keys: &[&str]) -> Result<(), StoreError> {
    if keys.is_empty() {
        return Ok(());
    }
    let at = statement.bind(keys)?;
    statement.add(&format!("DELETE FROM requests WHERE request_key = ANY(${at})"));
    Ok(())
}
