//! Stored responses to requests with an idempotency key.

use sqlx::Row;
use sqlx::postgres::PgRow;
use zephyrfs_core::row::{Fingerprint, RequestRow};
use zephyrfs_core::units::Timestamp;

use crate::columns::{Time, decode, encode};
use crate::error::StoreError;
use crate::statement::{Column, Statement, Table, WriteMode};

pub(crate) const COLUMNS: &str = "request_key, fingerprint, response, expires_at";

pub(crate) const EXPIRY_COLUMNS: &str = "request_key AS expiring_key, expires_at AS expiry";

pub(crate) fn read_expiry(row: &PgRow) -> Result<(String, Timestamp), StoreError> {
    Ok((row.try_get("expiring_key")?, row.try_get::<Time, _>("expiry")?.0))
}

pub(crate) fn read(row: &PgRow) -> Result<(String, RequestRow), StoreError> {
    let fingerprint: &[u8] = row.try_get("fingerprint")?;
    let fingerprint = fingerprint
        .try_into()
        .map_err(|_| StoreError::corrupt("the fingerprint of a request does not have 32 bytes"))?;
    let response = decode("a stored response", row.try_get("response")?)?;
    let (key, expires_at) = (
        row.try_get("request_key")?,
        row.try_get::<Time, _>("expires_at")?.0,
    );
    let request = RequestRow::new(Fingerprint::from_bytes(fingerprint), response, expires_at);
    Ok((key, request))
}

pub(crate) fn put(
    statement: &mut Statement,
    rows: &[(&String, &RequestRow)],
    mode: WriteMode,
) -> Result<(), StoreError> {
    const REQUESTS: Table = Table {
        table: "requests",
        keys: 1,
        columns: &[
            Column("request_key", "text", ""),
            Column("fingerprint", "bytea", ""),
            Column("response", "bytea", ""),
            Column("expires_at", "timestamptz", ""),
        ],
    };
    if rows.is_empty() {
        return Ok(());
    }
    let each = || rows.iter().map(|(_, row)| *row);
    statement.bind(rows.iter().map(|(key, _)| key.as_str()).collect::<Vec<_>>())?;
    statement.bind(
        each()
            .map(|row| row.fingerprint.as_bytes().as_slice())
            .collect::<Vec<_>>(),
    )?;
    statement.bind(
        each()
            .map(|row| encode(&row.response))
            .collect::<Result<Vec<_>, _>>()?,
    )?;
    let last = statement.bind(each().map(|row| Time(row.expires_at)).collect::<Vec<_>>())?;
    REQUESTS.put(statement, last, mode);
    Ok(())
}

pub(crate) fn delete(statement: &mut Statement, keys: &[&String]) -> Result<(), StoreError> {
    if keys.is_empty() {
        return Ok(());
    }
    let at = statement.bind(keys)?;
    statement.add(&format!("DELETE FROM requests WHERE request_key = ANY(${at})"));
    Ok(())
}
