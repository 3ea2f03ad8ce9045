//! Usage of each node: number and size of its stored copies. Every write updates it, because counting again takes long
//! on large nodes.
//!
//! A write records its change of the usage in its event, as it does for the totals. So writes that put copies on the
//! same node do not contend for a row. The leader adds the change to the node's row when it assigns the sequence number
//! of the event.

use std::collections::BTreeMap;

use sqlx::postgres::PgRow;
use sqlx::{Row as _, query};
use zephyrfs_core::id::NodeId;
use zephyrfs_core::row::{ChunkRow, Usage, uses};
use zephyrfs_core::units::ByteSize;
use zephyrfs_core::{Mutation, View};

use crate::columns::from_bigint;
use crate::error::StoreError;
use crate::session::Session;

/// Change of copies and bytes on each node.
#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) struct UsageDelta(BTreeMap<NodeId, (i64, i128)>);

impl UsageDelta {
    /// Computes the change of usage by mutations of the loaded rows.
    pub(crate) fn from_mutations(mutations: &[Mutation], view: &View) -> Self {
        let mut delta = Self::default();
        for mutation in mutations {
            let (id, new) = match mutation {
                Mutation::PutChunk(id, row) => (id, Some(row)),
                Mutation::DeleteChunk(id) => (id, None),
                _ => continue,
            };
            if let Some(old) = view.chunks.get(id) {
                delta.add(old, -1);
            }
            if let Some(new) = new {
                delta.add(new, 1);
            }
        }
        delta.0.retain(|_, added| *added != (0, 0));
        delta
    }

    /// Adds the stored copies of a chunk, multiplied by `times`.
    pub(crate) fn add(&mut self, chunk: &ChunkRow, times: i64) {
        for (node, size) in uses(chunk) {
            let (copies, bytes) = self.0.entry(node.clone()).or_default();
            *copies += times;
            *bytes += i128::from(times) * i128::from(size.get());
        }
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub(crate) fn nodes(&self) -> impl Iterator<Item = &str> {
        self.0.keys().map(NodeId::as_str)
    }

    /// Copies, in the order of the nodes.
    pub(crate) fn copies(&self) -> impl Iterator<Item = i64> {
        self.0.values().map(|(copies, _)| *copies)
    }

    /// Bytes, in the order of the nodes.
    pub(crate) fn bytes(&self) -> impl Iterator<Item = i128> {
        self.0.values().map(|(_, bytes)| *bytes)
    }
}

/// Returns a query for the usage of those nodes in an array that are registered. It is a single one, so an event that gets its
/// sequence number in the meantime is counted once.
pub(crate) fn of_nodes(ids: &str) -> String {
    format!(
        "SELECT node_id AS used_node, sum(copies)::bigint AS used_copies, sum(bytes)::text AS used_bytes FROM \
         (SELECT node_id, 0 AS copies, 0 AS bytes, true AS is_node FROM nodes WHERE node_id = ANY({ids}) UNION ALL \
         SELECT node_id, copies, bytes, false FROM node_usage WHERE node_id = ANY({ids}) UNION ALL \
         SELECT added.node_id, added.copies, added.bytes, false FROM events CROSS JOIN LATERAL \
         unnest(usage_nodes, usage_copies, usage_bytes) AS added(node_id, copies, bytes) \
         WHERE place IS NULL AND added.node_id = ANY({ids})) AS parts GROUP BY node_id HAVING bool_or(is_node)"
    )
}

pub(crate) fn read(row: &PgRow) -> Result<(NodeId, Usage), StoreError> {
    let bytes: u128 = parse_sum(row.try_get("used_bytes")?)?;
    let usage = Usage {
        copies: from_bigint(row.try_get("used_copies")?)?,
        bytes: ByteSize::new(u64::try_from(bytes).unwrap_or(u64::MAX)),
    };
    Ok((NodeId::new(row.try_get::<&str, _>("used_node")?), usage))
}

/// A sum of sizes may exceed `bigint`, so it is read as text.
pub(super) fn parse_sum<T: std::str::FromStr>(text: &str) -> Result<T, StoreError> {
    text.parse()
        .map_err(|_| StoreError::corrupt(format!("expected a sum of sizes, found {text}")))
}

/// Replaces the usage of all nodes. There must be no event without a sequence number.
pub(crate) async fn replace(connection: &mut Session, usage: &UsageDelta) -> Result<(), StoreError> {
    query("DELETE FROM node_usage").execute(&mut *connection).await?;
    let bytes: Vec<String> = usage.bytes().map(|bytes| bytes.to_string()).collect();
    query(
        "INSERT INTO node_usage (node_id, copies, bytes) \
         SELECT node_id, copies, bytes::numeric FROM unnest($1::text[], $2::bigint[], $3::text[]) AS new(node_id, copies, bytes)",
    )
    .bind(usage.nodes().collect::<Vec<_>>())
    .bind(usage.copies().collect::<Vec<_>>())
    .bind(bytes)
    .execute(connection)
    .await?;
    Ok(())
}
