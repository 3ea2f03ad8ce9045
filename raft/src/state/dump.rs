//! Iteration over all rows.

use std::ops::Bound;

use itertools::Itertools as _;
use zephyrfs_core::EncodedRows;
use zephyrfs_core::id::RequestId;
use zephyrfs_core::row::{PolicyRow, Row};

use super::registry::Registry;
use super::segment::Segment;
use super::{decode, files, sharers, tasks, text_key};
use crate::error::StoreError;
use crate::kv::{LayeredTables, Table};

const ALL_KEYS: (Bound<&[u8]>, Bound<&[u8]>) = (Bound::Unbounded, Bound::Unbounded);

/// A batch ends with the row or segment that reaches this size.
const BATCH_BYTES: usize = if cfg!(test) { 4 << 10 } else { 192 << 10 };

/// Chunks stay in their segments, so that they can be encoded without building their rows.
#[expect(clippy::large_enum_variant, reason = "only one part exists at a time")]
enum Part {
    Row(Row),
    Chunks(Segment),
}

/// All rows in their encoded form.
pub(super) fn batches<'a>(
    tables: &'a LayeredTables,
    registry: &'a Registry,
) -> Result<impl Iterator<Item = Result<EncodedRows, StoreError>> + Send + 'a, StoreError> {
    let mut parts = parts(tables, registry)?;
    let mut next = move || {
        let mut batch = EncodedRows::default();
        while batch.bytes() < BATCH_BYTES
            && let Some(part) = parts.next()
        {
            match part? {
                Part::Row(row) => batch
                    .push(&row)
                    .map_err(|error| StoreError::corrupt("rows", error))?,
                Part::Chunks(segment) => segment.encode_rows(registry, &mut batch)?,
            }
        }
        Ok((batch.bytes() > 0).then_some(batch))
    };
    Ok(std::iter::from_fn(move || next().transpose()))
}

/// Passes all rows to `take`, until it returns false.
pub(super) fn visit(
    tables: &LayeredTables,
    registry: &Registry,
    take: &mut dyn FnMut(Row) -> bool,
) -> Result<(), StoreError> {
    for part in parts(tables, registry)? {
        let continues = match part? {
            Part::Row(row) => take(row),
            Part::Chunks(segment) => segment
                .records()
                .map(|record| segment.to_chunk(record, registry))
                .process_results(|mut chunks| chunks.all(|(id, row)| take(Row::Chunk(id, row))))?,
        };
        if !continues {
            break;
        }
    }
    Ok(())
}

/// The whole state, grouped by the kind of its rows.
fn parts<'a>(
    tables: &'a LayeredTables,
    registry: &'a Registry,
) -> Result<impl Iterator<Item = Result<Part, StoreError>> + Send + 'a, StoreError> {
    let nodes = registry
        .iter()
        .map(|(id, entry)| Ok(Row::Node(id.clone(), Box::new(entry.row.as_ref().clone()))));
    let beats = registry
        .iter()
        .filter_map(|(id, entry)| entry.beat.map(|beat| Ok(Row::Beat(id.clone(), beat))));
    let files = files::page(tables, "", None)?.map(|file| file.map(|(id, row)| Row::File(id, row)));
    let chunks = tables
        .range(Table::Segments, ALL_KEYS)?
        .map(|pair| decode(Table::Segments, &pair?.1).map(Part::Chunks));
    let sharers = tables.range(Table::Sharers, ALL_KEYS)?.map(|pair| {
        let (key, value) = pair?;
        let (chunk, file) = sharers::parse_key(&key)?;
        Ok(Row::Sharer(chunk, file, decode(Table::Sharers, &value)?))
    });
    let releases = tables.range(Table::Releases, ALL_KEYS)?.map(|pair| {
        let (key, value) = pair?;
        Ok(Row::Release(release_id(&key)?, decode(Table::Releases, &value)?))
    });
    let requests = tables.range(Table::Requests, ALL_KEYS)?.map(|pair| {
        let (key, value) = pair?;
        Ok(Row::Request(
            text_key(Table::Requests, &key)?.to_owned(),
            decode(Table::Requests, &value)?,
        ))
    });
    let tasks = tasks::after(tables, registry, None)?
        .map(|task| task.map(|(node, chunk, task)| Row::Task(node, chunk, task)));
    let tokens = tables.range(Table::Tokens, ALL_KEYS)?.map(|pair| {
        let (id, value) = pair?;
        Ok(Row::Named(
            text_key(Table::Tokens, &id)?.to_owned(),
            decode(Table::Tokens, &value)?,
        ))
    });
    let policies = policies(tables)?.map(|policy| policy.map(|(prefix, row)| Row::Policy(prefix, row)));
    // Rows are large, and a chain would copy each one through all its links.
    let kinds: [Box<dyn Iterator<Item = _> + Send>; 10] = [
        Box::new(nodes.map_ok(Part::Row)),
        Box::new(beats.map_ok(Part::Row)),
        Box::new(files.map_ok(Part::Row)),
        Box::new(chunks),
        Box::new(sharers.map_ok(Part::Row)),
        Box::new(releases.map_ok(Part::Row)),
        Box::new(requests.map_ok(Part::Row)),
        Box::new(tasks.map_ok(Part::Row)),
        Box::new(tokens.map_ok(Part::Row)),
        Box::new(policies.map_ok(Part::Row)),
    ];
    Ok(kinds.into_iter().flatten())
}

pub(super) fn policies(
    tables: &LayeredTables,
) -> Result<impl Iterator<Item = Result<(String, PolicyRow), StoreError>> + Send + '_, StoreError> {
    Ok(tables.range(Table::Policies, ALL_KEYS)?.map(|pair| {
        let (prefix, value) = pair?;
        Ok((
            text_key(Table::Policies, &prefix)?.to_owned(),
            decode(Table::Policies, &value)?,
        ))
    }))
}

pub(super) fn release_id(key: &[u8]) -> Result<RequestId, StoreError> {
    let bytes = key
        .try_into()
        .map_err(|_| StoreError::corrupt(Table::Releases.name(), "key has the wrong length"))?;
    Ok(RequestId::from_bytes(bytes))
}
