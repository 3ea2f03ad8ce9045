//! Policies of files.

use sqlx::Row as _;
use sqlx::postgres::PgRow;
use zephyrfs_core::row::PolicyRow;

use super::usage::parse_sum;
use crate::columns::{decode, encode};
use crate::error::StoreError;
use crate::statement::{Column, Statement, Table, WriteMode, unnest};

const POLICIES: Table = Table {
    table: "policies",
    keys: 1,
    columns: &[Column("prefix", "text", ""), Column("policy", "bytea", "")],
};

/// Columns and tables for [`read`].
pub(crate) const WITH_USAGE: &str = "prefix, policy, added.*, history.* FROM policies LEFT JOIN LATERAL \
    (SELECT files AS added_files, bytes::text AS added_bytes, charged::text AS charged FROM policy_usage \
    WHERE policy_usage.prefix = policies.prefix LIMIT 1) AS added ON true LEFT JOIN LATERAL \
    (SELECT bytes::text AS added_history, charged::text AS budget_charged FROM policy_history \
    WHERE policy_history.prefix = policies.prefix LIMIT 1) AS history ON true";

/// The same for a database from before data version 17.
pub(crate) const WITHOUT_HISTORY: &str = "prefix, policy, added.*, NULL::text AS added_history FROM policies LEFT JOIN LATERAL \
    (SELECT files AS added_files, bytes::text AS added_bytes, charged::text AS charged FROM policy_usage \
    WHERE policy_usage.prefix = policies.prefix LIMIT 1) AS added ON true";

/// The same for a database from before data version 15.
pub(crate) const WITHOUT_USAGE: &str =
    "prefix, policy, NULL::bigint AS added_files, NULL::text AS added_history FROM policies";

/// A row of `policy_history`, or a change of it.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct AddedHistory {
    pub(crate) bytes: i128,
    pub(crate) charged: i128,
}

/// A row of `policy_usage` with that of `policy_history`, or a change of the first.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct AddedUsage {
    pub(crate) files: i64,
    pub(crate) bytes: i128,
    pub(crate) charged: i128,
    pub(crate) history: AddedHistory,
}

impl AddedUsage {
    /// Adds this to a policy, or subtracts it. The numbers wrap around, as they do in the rules.
    pub(crate) const fn count(self, policy: &mut PolicyRow, sign: i64) {
        policy.files = policy.files.wrapping_add_signed(self.files.wrapping_mul(sign));
        policy.bytes = policy
            .bytes
            .wrapping_add_signed((self.bytes as i64).wrapping_mul(sign));
        policy.history_bytes = policy
            .history_bytes
            .wrapping_add_signed((self.history.bytes as i64).wrapping_mul(sign));
    }
}

/// Returns a policy with its whole usage, and the part that was added to the stored row.
pub(crate) fn read(row: &PgRow) -> Result<(String, PolicyRow, AddedUsage), StoreError> {
    let mut policy = decode("a policy", row.try_get("policy")?)?;
    let history = match row.try_get("added_history")? {
        Some(bytes) => AddedHistory {
            bytes: parse_sum(bytes)?,
            charged: parse_sum(row.try_get("budget_charged")?)?,
        },
        None => AddedHistory::default(),
    };
    let added = match row.try_get("added_files")? {
        Some(files) => AddedUsage {
            files,
            bytes: parse_sum(row.try_get("added_bytes")?)?,
            charged: parse_sum(row.try_get("charged")?)?,
            history,
        },
        None => AddedUsage {
            history,
            ..AddedUsage::default()
        },
    };
    added.count(&mut policy, 1);
    Ok((row.try_get("prefix")?, policy, added))
}

/// Adds to the usage of policies. The statement fails if `charged` then exceeds the limit, where there is one.
pub(crate) fn add_usage(
    statement: &mut Statement,
    rows: &[(&str, AddedUsage, Option<i128>)],
) -> Result<(), StoreError> {
    if rows.is_empty() {
        return Ok(());
    }
    let each = || rows.iter().map(|(_, added, _)| added);
    let limits = statement.bind(
        rows.iter()
            .map(|(.., limit)| limit.map(|limit| limit.to_string()))
            .collect::<Vec<_>>(),
    )?;
    let prefixes = statement.bind(rows.iter().map(|(prefix, ..)| *prefix).collect::<Vec<_>>())?;
    statement.bind(each().map(|added| added.files).collect::<Vec<_>>())?;
    statement.bind(each().map(|added| added.bytes.to_string()).collect::<Vec<_>>())?;
    let last = statement.bind(each().map(|added| added.charged.to_string()).collect::<Vec<_>>())?;
    statement.add_query(&format!(
        "INSERT INTO policy_usage AS own SELECT prefix, files, bytes::numeric, charged::numeric FROM {} \
         ON CONFLICT (prefix) DO UPDATE SET files = own.files + excluded.files, bytes = own.bytes + excluded.bytes, \
         charged = own.charged + excluded.charged \
         RETURNING expect_current(charged <= coalesce((${limits})[array_position(${prefixes}, prefix)]::numeric, charged))",
unnest(last, &[("prefix", "text"), ("files", "bigint"), ("bytes", "text"), ("charged", "text")])));
    Ok(())
}

/// Like [`add_usage`], for the history of policies.
pub(crate) fn add_history(
    statement: &mut Statement,
    rows: &[(&str, AddedHistory, Option<i128>)],
) -> Result<(), StoreError> {
    if rows.is_empty() {
        return Ok(());
    }
    let each = || rows.iter().map(|(_, added, _)| added);
    let limits = rows
        .iter()
        .map(|(.., limit)| limit.map(|limit| limit.to_string()));
    let limits = statement.bind(limits.collect::<Vec<_>>())?;
    let prefixes = statement.bind(rows.iter().map(|(prefix, ..)| *prefix).collect::<Vec<_>>())?;
    statement.bind(each().map(|added| added.bytes.to_string()).collect::<Vec<_>>())?;
    let last = statement.bind(each().map(|added| added.charged.to_string()).collect::<Vec<_>>())?;
    let changes = unnest(
        last,
        &[("prefix", "text"), ("bytes", "text"), ("charged", "text")],
    );
    statement.add_query(&format!(
        "INSERT INTO policy_history AS own SELECT prefix, bytes::numeric, charged::numeric FROM {changes} \
         ON CONFLICT (prefix) DO UPDATE SET bytes = own.bytes + excluded.bytes, charged = own.charged + excluded.charged \
         RETURNING expect_current(charged <= coalesce((${limits})[array_position(${prefixes}, prefix)]::numeric, charged))"
    ));
    Ok(())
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
    if mode == WriteMode::Insert {
        // An earlier policy with the prefix may have left its usage.
        for table in ["policy_usage", "policy_history"] {
            statement.add(&format!("DELETE FROM {table} WHERE prefix = ANY(${})", last - 1));
        }
    }
    Ok(())
}

pub(crate) fn delete(statement: &mut Statement, prefixes: &[&String]) -> Result<(), StoreError> {
    if prefixes.is_empty() {
        return Ok(());
    }
    let at = statement.bind(prefixes)?;
    for table in ["policies", "policy_usage", "policy_history"] {
        statement.add(&format!("DELETE FROM {table} WHERE prefix = ANY(${at})"));
    }
    Ok(())
}
