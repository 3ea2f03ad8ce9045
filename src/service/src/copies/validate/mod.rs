//! Validation of chunk reports from nodes.

mod tasks;

use zephyrfs_core::command::{HeldChunk, LocationChange, PAGE, Verification};
use zephyrfs_core::id::{ChunkId, ContentHash, NodeId};
use zephyrfs_core::row::{Cause, Form, Shard, ShardSet};
use zephyrfs_proto::coordinator as wire;

use crate::base::validate::{byte_size, invalid, node_ids, plain_text, quoted};
use crate::base::{Limits, ServiceError};

pub(super) use crate::base::validate::{at_most, count_or_all, id, optional_id, page_size};
pub(super) use tasks::{TaskState, task_state};

/// A validated location update.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct ValidLocationUpdate {
    pub(crate) chunk: ChunkId,
    pub(crate) nodes: Vec<NodeId>,
    pub(crate) change: LocationChange,
    /// Hash of the stored content, if it was given.
    pub(crate) hash: Option<ContentHash>,
}

/// Validates a location update.
pub(crate) fn location_update(
    limits: &Limits,
    update: wire::UpdateChunkLocationsRequest,
) -> Result<ValidLocationUpdate, ServiceError> {
    let wire::UpdateChunkLocationsRequest {
        chunk_id,
        node_ids: ids,
        operation,
        hash,
    } = update;
    let hash = optional_id(limits, "hash", hash)?;
    let chunk = id(limits, "chunk_id", chunk_id)?;
    if ids.is_empty() {
        return invalid("node_ids", "must name at least one node");
    }
    let nodes = node_ids(limits, "node_ids", ids)?;
    let change = match operation.as_str() {
        "add" => LocationChange::Add,
        "remove" => LocationChange::Remove,
        _ => {
            return Err(ServiceError::UnknownOperation {
                operation: quoted(&operation),
            });
        }
    };
    Ok(ValidLocationUpdate {
        chunk,
        nodes,
        change,
        hash,
    })
}

/// Validates chunks that a node has just stored.
pub(crate) fn stored_chunks(
    limits: &Limits,
    chunks: Vec<wire::HeldChunk>,
) -> Result<Vec<HeldChunk>, ServiceError> {
    at_most("chunks", "chunks", chunks.len(), PAGE)?;
    held_chunks(limits, chunks)
}

/// Validates the chunks that a node reported in its inventory.
pub(crate) fn held_chunks(
    limits: &Limits,
    chunks: Vec<wire::HeldChunk>,
) -> Result<Vec<HeldChunk>, ServiceError> {
    let mut held = Vec::with_capacity(chunks.len());
    for (position, chunk) in chunks.into_iter().enumerate() {
        let field = |name: &str| format!("chunks[{position}].{name}");
        let hash = plain_text(field("hash"), chunk.hash, limits.max_id_length)?;
        let id: ChunkId = id(limits, field("chunk_id"), chunk.chunk_id)?;
        let size = byte_size(field("size"), chunk.size, limits.max_chunk_size)?;
        let named = (!chunk.shard.is_empty()).then(|| shard(&field("shard"), &chunk.shard));
        let (hash, form) = match named.transpose()? {
            Some(shard) if hash.is_empty() => (ContentHash::from(&id), Form::Shard(shard)),
            Some(shard) => (hash.into(), Form::Split(shard)),
            None => (hash.into(), Form::Whole),
        };
        let is_new_shard = chunk.is_new_shard && form != Form::Whole;
        let mut further = ShardSet::EMPTY;
        for name in &chunk.further_shards {
            let Some(first) = form.named_shard() else {
                return invalid(field("further_shards"), "must be empty unless `shard` is set");
            };
            further = further
                .with(shard(&field("further_shards"), name)?)
                .without(first);
        }
        held.push(HeldChunk {
            chunk: id,
            hash,
            size,
            form,
            is_new_shard,
            further,
        });
    }
    Ok(held)
}

fn shard(field: &str, name: &str) -> Result<Shard, ServiceError> {
    let problem = "must be the number of data shards and an index, such as 4-0";
    Shard::named(name).map_or_else(|| invalid(field, problem), Ok)
}

/// Validates the ids of chunks that a node no longer has.
pub(crate) fn removed_chunks(limits: &Limits, ids: Vec<String>) -> Result<Vec<ChunkId>, ServiceError> {
    at_most("removed", "chunks", ids.len(), PAGE)?;
    ids.into_iter().map(|text| id(limits, "removed", text)).collect()
}

/// Validates the results of tasks to verify copies.
pub(crate) fn verifications(
    limits: &Limits,
    reports: Vec<wire::Verification>,
) -> Result<Vec<Verification>, ServiceError> {
    at_most("verifications", "results", reports.len(), PAGE)?;
    let check = |report: wire::Verification| {
        let causes = report.unreachable.iter().zip(&report.causes);
        let mut addresses = Vec::new();
        for (node, address) in report.good.iter().zip(report.addresses) {
            if !address.is_empty() {
                addresses.push((
                    id(limits, "verifications.good", node.clone())?,
                    plain_text("verifications.addresses", address, limits.max_address_length)?,
                ));
            }
        }
        at_most(
            "verifications.shards",
            "nodes",
            report.shards.len(),
            limits.max_node_ids_per_request,
        )?;
        let mut shards = Vec::new();
        for (node, name) in report.shard_nodes.into_iter().zip(report.shards) {
            let node = id(limits, "verifications.shard_nodes", node)?;
            shards.push((node, shard("verifications.shards", &name)?));
        }
        Ok(Verification {
            chunk: id(limits, "verifications.chunk_id", report.chunk_id)?,
            task: report
                .task_id
                .parse()
                .or_else(|_| invalid("verifications.task_id", "must be the id of a task"))?,
            deadline: report.deadline,
            addresses,
            shards,
            refuted: node_ids(limits, "verifications.refuted", report.refuted)?,
            good: node_ids(limits, "verifications.good", report.good)?,
            bad: node_ids(limits, "verifications.bad", report.bad)?,
            causes: causes
                .map(|(node, name)| {
                    Ok((
                        id(limits, "verifications.unreachable", node.clone())?,
                        Cause::named(name),
                    ))
                })
                .collect::<Result<_, ServiceError>>()?,
            unreachable: node_ids(limits, "verifications.unreachable", report.unreachable)?,
        })
    };
    reports.into_iter().map(check).collect()
}

#[cfg(test)]
mod tests {
    use zephyrfs_core::command::LocationChange;
    use zephyrfs_proto::coordinator as wire;

    use super::location_update;
    use crate::base::{Limits, ServiceError};

    fn update(operation: &str) -> wire::UpdateChunkLocationsRequest {
        wire::UpdateChunkLocationsRequest {
            chunk_id: "chunk-1".to_owned(),
            node_ids: vec!["node-1".to_owned()],
            operation: operation.to_owned(),
            hash: String::new(),
        }
    }

    #[test]
    fn only_add_and_remove_are_valid_operations() {
        let change =
            |operation| location_update(&Limits::default(), update(operation)).map(|valid| valid.change);
        assert_eq!(change("add"), Ok(LocationChange::Add));
        assert_eq!(change("remove"), Ok(LocationChange::Remove));
        for operation in ["", "Add", "move"] {
            let expected = ServiceError::UnknownOperation {
                operation: operation.to_owned(),
            };
            assert_eq!(change(operation), Err(expected));
        }
        let endless = change(&"x".repeat(10_000))
            .expect_err("no such operation")
            .to_string();
        assert!(endless.len() < 200, "{endless}");
    }

    #[test]
    fn location_update_without_nodes_or_chunk_is_rejected() {
        let no_nodes = wire::UpdateChunkLocationsRequest {
            node_ids: Vec::new(),
            ..update("add")
        };
        let error = location_update(&Limits::default(), no_nodes).expect_err("no nodes");
        assert_eq!(error.to_string(), "node_ids: must name at least one node");
        let no_chunk = wire::UpdateChunkLocationsRequest {
            chunk_id: String::new(),
            ..update("add")
        };
        let error = location_update(&Limits::default(), no_chunk).expect_err("no chunk");
        assert_eq!(error.to_string(), "chunk_id: must not be empty");
    }
}
