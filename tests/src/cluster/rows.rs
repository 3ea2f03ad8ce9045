//! Compares the rows of replicas. Each replica writes a backup and reports the number of rows, their digest and their
//! index.

use std::collections::BTreeMap;

use futures::future::join_all;
use serde_json::json;

use super::replica::TestReplica;
use crate::wait::until_ok;

/// Number and digest of a replica's rows at an index.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RowDigest {
    /// Applied index.
    pub index: u64,
    /// Number of rows.
    pub count: u64,
    /// Digest of all rows.
    pub digest: String,
}

async fn rows_of(replica: &TestReplica) -> Result<RowDigest, String> {
    let path = "/api/v1/admin/database/backup";
    let response = replica.rest().send("POST", path, Some(&json!({}))).await;
    let response = response.map_err(|error| format!("{} cannot write a backup: {error}", replica.name()))?;
    let read = || {
        Some(RowDigest {
            index: response.applied_index?,
            count: response.body["rows"].as_u64()?,
            digest: response.body["digest"].as_str().map(str::to_owned)?,
        })
    };
    read().ok_or_else(|| format!("{} cannot write a backup: {response:?}", replica.name()))
}

/// Waits until all running replicas report the same applied index, and returns the digest of their rows.
///
/// # Panics
/// If two replicas have different rows at the same index.
#[allow(clippy::panic, reason = "replicas with different rows fail the test")]
pub(super) async fn until_same(replicas: &[TestReplica]) -> RowDigest {
    let mut seen: BTreeMap<u64, (RowDigest, String)> = BTreeMap::new();
    until_ok("all replicas have the same rows at the same index", async || {
        let running: Vec<&TestReplica> = replicas.iter().filter(|replica| replica.is_running()).collect();
        // At the same time, because even an idle leader writes now and then, and a backup can take seconds.
        let reported = join_all(running.iter().copied().map(rows_of)).await;
        let mut indexes = Vec::new();
        for (replica, rows) in running.iter().zip(reported) {
            let rows = rows?;
            let index = rows.index;
            indexes.push(index);
            let (known, holder) = seen
                .entry(index)
                .or_insert_with(|| (rows.clone(), replica.name().to_owned()));
            if *known != rows {
                panic!("{holder} and {} differ: {known:?} and {rows:?}", replica.name());
            }
        }
        match indexes.as_slice() {
            [] => Err("no replica is running".to_owned()),
            [first, others @ ..] if others.iter().all(|index| index == first) => Ok(seen[first].0.clone()),
            _ => Err(format!("their indexes are {indexes:?}")),
        }
    })
    .await
}
