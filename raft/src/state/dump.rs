//! Iteration over all rows.

use std::ops::Bound;

use zephyrfs_core::id::RequestId;
use zephyrfs_core::row::{PolicyRow, Row};

use super::registry::Registry;
use super::segment::Segment;
use super::{decode, files, sharers, tasks, text_key};
use crate::error::StoreError;
use crate::kv::{LayeredTables, Pair, Table};

const ALL_KEYS: (Bound<&[u8]>, Bound<&[u8]>) = (Bound::Unbounded, Bound::Unbounded);

/// All rows, grouped by kind.
pub(super) fn rows<'a>(
    tables: &'a LayeredTables,
    registry: &'a Registry,
) -> Result<impl Iterator<Item = Result<Row, StoreError>> + Send + 'a, StoreError> {
    let nodes = registry
        .iter()
        .map(|(id, entry)| Ok(Row::Node(id.clone(), Box::new(entry.row.as_ref().clone()))));
    let beats = registry
        .iter()
        .filter_map(|(id, entry)| entry.beat.map(|beat| Ok(Row::Beat(id.clone(), beat))));
    let files = files::page(tables, "", None)?.map(|file| file.map(|(id, row)| Row::File(id, row)));
    let chunks = tables
        .range(Table::Segments, ALL_KEYS)?
        .flat_map(|pair| chunks_of(pair, registry));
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
        Ok(Row::Token(
            text_key(Table::Tokens, &id)?.to_owned(),
            decode(Table::Tokens, &value)?,
        ))
    });
    let policies = policies(tables)?.map(|policy| policy.map(|(prefix, row)| Row::Policy(prefix, row)));
    // Rows are large, and a chain would copy each one through all its links.
    let kinds: [Box<dyn Iterator<Item = _> + Send>; 10] = [
        Box::new(nodes),
        Box::new(beats),
        Box::new(files),
        Box::new(chunks),
        Box::new(sharers),
        Box::new(releases),
        Box::new(requests),
        Box::new(tasks),
        Box::new(tokens),
        Box::new(policies),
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

fn chunks_of(
    pair: Result<Pair, StoreError>,
    registry: &Registry,
) -> impl Iterator<Item = Result<Row, StoreError>> {
    let chunks = match pair.and_then(|(_, value)| decode::<Segment>(Table::Segments, &value)) {
        Ok(segment) => {
            let mut chunks = Vec::with_capacity(segment.entries.len());
            chunks.extend(segment.records().map(|record| segment.to_chunk(record, registry)));
            chunks
        }
        Err(error) => vec![Err(error)],
    };
    chunks
        .into_iter()
        .map(|chunk| chunk.map(|(id, row)| Row::Chunk(id, row)))
}

pub(super) fn release_id(key: &[u8]) -> Result<RequestId, StoreError> {
    let bytes = key
        .try_into()
        .map_err(|_| StoreError::corrupt(Table::Releases.name(), "key has the wrong length"))?;
    Ok(RequestId::from_bytes(bytes))
}
