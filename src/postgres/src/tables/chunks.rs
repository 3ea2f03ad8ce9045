//! Chunks and their copies.

use serde::{Deserialize, Serialize};
use sqlx::Row;
use sqlx::postgres::PgRow;
use zephyrfs_core::id::{ChunkId, FileId, NodeId};
use zephyrfs_core::row::{ChunkCopy, ChunkRow, CopyState, Form, ShardSet};
use zephyrfs_core::units::ByteSize;

use super::nodes::size;
use crate::columns::{TextEnum, Time, hash_with, split_hash, u32_from_bigint};
use crate::error::StoreError;
use crate::statement::{Column, Statement, Table, WriteMode};

/// Columns of a chunk and its copies, to be selected from [`FROM`].
pub(crate) const COLUMNS: &str = "chunks.chunk_id, hash, size_bytes, created_at, home_file_id, chunk_index, sharers, \
    unreferenced_since, copies.nodes, copies.states, copies.positions";

const CHUNKS: Table = Table {
    table: "chunks",
    keys: 1,
    columns: &[
        Column("chunk_id", "text", ""),
        Column("hash", "text", ""),
        Column("size_bytes", "bigint", ""),
        Column("created_at", "timestamptz", ""),
        Column("home_file_id", "text", ""),
        Column("chunk_index", "bigint", ""),
        Column("sharers", "bigint", ""),
        Column("unreferenced_since", "timestamptz", ""),
    ],
};

const COPIES: Table = Table {
    table: "chunk_replicas",
    keys: 2,
    columns: &[
        Column("chunk_id", "text", ""),
        Column("node_id", "text", ""),
        Column("position", "bigint", ""),
        Column("state", "text", ""),
    ],
};

/// Chunks joined with their copies.
pub(crate) const FROM: &str = "chunks CROSS JOIN LATERAL (SELECT array_agg(node_id ORDER BY position) AS nodes, \
    array_agg(state ORDER BY position) AS states, array_agg(position ORDER BY position) AS positions \
    FROM chunk_replicas WHERE chunk_replicas.chunk_id = chunks.chunk_id) AS copies";

/// The fields that follow the hash.
#[derive(Default, PartialEq, Serialize, Deserialize)]
struct LaterFields {
    needs: Vec<(u32, u32)>,
    #[serde(default, rename = "other_sizes@15")]
    other_sizes: Vec<(NodeId, ByteSize)>,
    #[serde(default, rename = "codings@16")]
    codings: Vec<(u8, u32)>,
    /// The forms of the copies that are not plainly whole. A column for them would lock their table.
    #[serde(default, rename = "forms@16")]
    forms: Vec<(NodeId, Form)>,
    /// The further shards of the copies that have any.
    #[serde(default, rename = "further@17")]
    further: Vec<(NodeId, ShardSet)>,
}

/// A chunk with the positions of its copies.
pub(crate) struct StoredChunk {
    pub(crate) id: ChunkId,
    pub(crate) row: ChunkRow,
    pub(crate) positions: Vec<i64>,
}

pub(crate) fn read(row: &PgRow) -> Result<StoredChunk, StoreError> {
    let nodes: Vec<String> = row.try_get::<Option<_>, _>("nodes")?.unwrap_or_default();
    let states: Vec<String> = row.try_get::<Option<_>, _>("states")?.unwrap_or_default();
    let (
        hash,
        LaterFields {
            needs,
            other_sizes,
            codings,
            forms,
            further,
        },
    ) = split_hash(row.try_get("hash")?)?;
    let replicas = nodes.into_iter().zip(states).map(|(node, state)| {
        let form = forms.iter().find(|(other, _)| other.as_str() == node);
        let further = further.iter().find(|(other, _)| other.as_str() == node);
        Ok(ChunkCopy {
            further: further.map_or(ShardSet::EMPTY, |(_, shards)| *shards),
            form: form.map_or(Form::Whole, |(_, form)| *form),
            node: NodeId::new(node),
            state: CopyState::from_text(&state)?,
        })
    });
    let sharers: i64 = row.try_get("sharers")?;
    let is_lost = sharers < 0;
    let chunk = ChunkRow {
        hash,
        size: size(row.try_get("size_bytes")?)?,
        created_at: row.try_get::<Time, _>("created_at")?.0,
        home: row.try_get::<Option<&str>, _>("home_file_id")?.map(FileId::new),
        index: u32_from_bigint(row.try_get("chunk_index")?)?,
        sharers: u32_from_bigint(if is_lost { -1 - sharers } else { sharers })?,
        unreferenced_since: row
            .try_get::<Option<Time>, _>("unreferenced_since")?
            .map(|time| time.0),
        replicas: replicas.collect::<Result<_, StoreError>>()?,
        is_lost,
        needs,
        other_sizes,
        codings,
    };
    Ok(StoredChunk {
        id: ChunkId::new(row.try_get::<&str, _>("chunk_id")?),
        row: chunk,
        positions: row.try_get::<Option<_>, _>("positions")?.unwrap_or_default(),
    })
}

/// Adds chunks without their copies. Inserts and updates are separate, because checking whether a row exists costs as
/// much again.
pub(crate) fn put(
    statement: &mut Statement,
    rows: &[(&ChunkId, &ChunkRow)],
    mode: WriteMode,
) -> Result<(), StoreError> {
    if rows.is_empty() {
        return Ok(());
    }
    let each = || rows.iter().map(|(_, row)| *row);
    statement.bind(rows.iter().map(|(id, _)| id.as_str()).collect::<Vec<_>>())?;
    let hashes = each().map(|row| {
        let with_shards = row.replicas.iter().filter(|copy| copy.form != Form::Whole);
        let with_further = row.replicas.iter().filter(|copy| !copy.further.is_empty());
        let later = LaterFields {
            needs: row.needs.clone(),
            other_sizes: row.other_sizes.clone(),
            codings: row.codings.clone(),
            forms: with_shards.map(|copy| (copy.node.clone(), copy.form)).collect(),
            further: with_further
                .map(|copy| (copy.node.clone(), copy.further))
                .collect(),
        };
        hash_with(&row.hash, &later)
    });
    statement.bind(hashes.collect::<Result<Vec<_>, _>>()?)?;
    statement.bind(each().map(|row| row.size.to_wire()).collect::<Vec<_>>())?;
    statement.bind(each().map(|row| Time(row.created_at)).collect::<Vec<_>>())?;
    statement.bind(
        each()
            .map(|row| row.home.as_ref().map(FileId::as_str))
            .collect::<Vec<_>>(),
    )?;
    statement.bind(each().map(|row| i64::from(row.index)).collect::<Vec<_>>())?;
    // The number is negative for a lost chunk: adding a column would lock the table.
    let sharers = |row: &ChunkRow| {
        let sharers = i64::from(row.sharers);
        if row.is_lost { -1 - sharers } else { sharers }
    };
    statement.bind(each().map(sharers).collect::<Vec<_>>())?;
    let last = statement.bind(
        each()
            .map(|row| row.unreferenced_since.map(Time))
            .collect::<Vec<_>>(),
    )?;
    CHUNKS.put(statement, last, mode);
    Ok(())
}

/// Adds the deletion of chunks without their copies.
pub(crate) fn delete(statement: &mut Statement, ids: &[&ChunkId]) -> Result<(), StoreError> {
    if ids.is_empty() {
        return Ok(());
    }
    let at = statement.bind(ids.iter().map(|id| id.as_str()).collect::<Vec<_>>())?;
    statement.add(&format!("DELETE FROM chunks WHERE chunk_id = ANY(${at})"));
    Ok(())
}

/// Chunk, node, position and state of a copy.
type CopyRow<'r> = (&'r ChunkId, &'r NodeId, i64, CopyState);

/// Changes of the copies of chunks.
#[derive(Default)]
pub(crate) struct CopyChanges<'r> {
    new: Vec<CopyRow<'r>>,
    changed: Vec<CopyRow<'r>>,
    deleted: Vec<(&'r ChunkId, &'r NodeId)>,
}

impl<'r> CopyChanges<'r> {
    /// Compares the stored copies of a chunk, `old` at `positions`, with the new ones. Only the differences are
    /// written.
    pub(crate) fn add(
        &mut self,
        chunk: &'r ChunkId,
        old: &'r [ChunkCopy],
        positions: &[i64],
        new: &'r [ChunkCopy],
    ) {
        let stored = |node: &NodeId| {
            let at = old.iter().position(|replica| replica.node == *node)?;
            Some((old[at].state, positions.get(at).copied()?))
        };
        // Positions ascend but need not be contiguous. A copy keeps its position unless the order of the copies
        // changes.
        let mut last = -1;
        for replica in new {
            let known = stored(&replica.node);
            let position = match known {
                Some((_, position)) if position > last => position,
                Some(_) | None => last + 1,
            };
            last = position;
            let copy = (chunk, &replica.node, position, replica.state);
            match known {
                None => self.new.push(copy),
                Some(stored) if stored != (replica.state, position) => self.changed.push(copy),
                Some(_) => {}
            }
        }
        let is_removed = |replica: &&ChunkCopy| new.iter().all(|kept| kept.node != replica.node);
        let removed = old.iter().filter(is_removed);
        self.deleted.extend(removed.map(|replica| (chunk, &replica.node)));
    }

    pub(crate) fn insert(&self, statement: &mut Statement) -> Result<(), StoreError> {
        put_copies(statement, &self.new, WriteMode::Insert)
    }

    pub(crate) fn update(&self, statement: &mut Statement) -> Result<(), StoreError> {
        put_copies(statement, &self.changed, WriteMode::Update)
    }

    pub(crate) fn delete(&self, statement: &mut Statement) -> Result<(), StoreError> {
        if self.deleted.is_empty() {
            return Ok(());
        }
        let each = || self.deleted.iter();
        statement.bind(each().map(|(chunk, _)| chunk.as_str()).collect::<Vec<_>>())?;
        let last = statement.bind(each().map(|(_, node)| node.as_str()).collect::<Vec<_>>())?;
        COPIES.delete(statement, last);
        Ok(())
    }
}

fn put_copies(statement: &mut Statement, copies: &[CopyRow<'_>], mode: WriteMode) -> Result<(), StoreError> {
    if copies.is_empty() {
        return Ok(());
    }
    let each = || copies.iter();
    statement.bind(each().map(|(chunk, ..)| chunk.as_str()).collect::<Vec<_>>())?;
    statement.bind(each().map(|(_, node, ..)| node.as_str()).collect::<Vec<_>>())?;
    statement.bind(each().map(|(_, _, position, _)| *position).collect::<Vec<_>>())?;
    let last = statement.bind(each().map(|(.., state)| state.as_text()).collect::<Vec<_>>())?;
    COPIES.put(statement, last, mode);
    Ok(())
}

#[cfg(test)]
mod tests {
    use zephyrfs_core::id::ChunkId;
    use zephyrfs_core::row::{ChunkCopy, CopyState, Form};

    use super::CopyChanges;

    fn copies(nodes: &str) -> Vec<ChunkCopy> {
        let copy = |node: char| ChunkCopy {
            node: node.to_string().as_str().into(),
            state: CopyState::Stored,
            form: Form::Whole,
            further: Default::default(),
        };
        nodes.chars().map(copy).collect()
    }

    fn changes(old: &str, positions: &[i64], new: &str) -> (Vec<(String, i64)>, Vec<String>) {
        let (chunk, old, new) = (ChunkId::from("c"), copies(old), copies(new));
        let mut changes = CopyChanges::default();
        changes.add(&chunk, &old, positions, &new);
        let put = changes
            .new
            .iter()
            .chain(&changes.changed)
            .map(|(_, node, position, _)| (node.to_string(), *position));
        let deleted = changes.deleted.iter().map(|(_, node)| node.to_string());
        (put.collect(), deleted.collect())
    }

    #[test]
    fn only_changed_copies_are_written_and_order_is_kept() {
        let at = |node: &str, position| (node.to_owned(), position);
        assert_eq!(changes("", &[], "ab"), (vec![at("a", 0), at("b", 1)], vec![]));
        assert_eq!(
            changes("abc", &[0, 1, 2], "acd"),
            (vec![at("d", 3)], vec!["b".to_owned()])
        );
        assert_eq!(changes("ac", &[0, 2], "ac"), (vec![], vec![]));
        // A copy that is inserted before others moves them.
        assert_eq!(
            changes("ab", &[0, 5], "cab"),
            (vec![at("c", 0), at("a", 1)], vec![])
        );
    }
}
