//! Pages of rows for lists and background jobs.

use std::ops::Bound;

use zephyrfs_core::copies::Sieve;
use zephyrfs_core::engine::{ChunkScan, Page, ScanCursor, TaskKey};
use zephyrfs_core::id::{ChunkId, FileId, NodeId, RequestId};
use zephyrfs_core::row::{ChunkRow, FileRow, NamedRow, TaskRow};
use zephyrfs_core::units::{ByteSize, Timestamp};

use super::chunks::ChunkReader;
use super::node_index::{self, NodeIndex};
use super::registry::Registry;
use super::segment::{Record, Segment, SegmentKey};
use super::{decode, decode_expiry, dump, files, tasks, text_key};
use crate::error::StoreError;
use crate::kv::{LayeredTables, Table};

/// A page of requests ends after the row that reaches this size. Writes wait while a page is read or deleted.
const REQUEST_PAGE_BYTES: usize = 4 << 20;

/// A page of files ends after the file that reaches this number of chunks.
const MAX_CHUNKS_PER_PAGE: usize = 1 << 16;

/// A page of chunks also ends after `limit / MIN_CHUNKS_PER_SEGMENT` segments, even if they contain few chunks.
const MIN_CHUNKS_PER_SEGMENT: usize = 4;

pub(crate) struct Pages<'a> {
    pub(super) tables: &'a LayeredTables,
    pub(super) registry: &'a Registry,
    pub(super) index: &'a NodeIndex,
}

impl Pages<'_> {
    /// Returns the number of chunks of these files, without reading the chunks.
    pub(crate) fn count_chunks<'f>(
        &self,
        ids: impl Iterator<Item = &'f FileId>,
    ) -> Result<usize, StoreError> {
        ids.map(|id| files::count_chunks(self.tables, id)).sum()
    }

    /// Returns files with a prefix after an id, and true if there are more. A page with very many chunks ends early to limit memory.
    pub(crate) fn files_after(
        &self,
        prefix: &str,
        after: Option<&FileId>,
        limit: usize,
    ) -> Result<(Vec<(FileId, FileRow)>, bool), StoreError> {
        let mut page = Vec::new();
        let mut chunks = 0;
        for file in files::page(self.tables, prefix, after)? {
            if page.len() >= limit || chunks >= MAX_CHUNKS_PER_PAGE {
                return Ok((page, true));
            }
            let (id, row) = file?;
            chunks += row.chunks.len();
            page.push((id, row));
        }
        Ok((page, false))
    }

    /// Returns the sizes of files with a prefix after an id. Folders count towards the limit, but are left out.
    pub(crate) fn sizes_after(
        &self,
        prefix: &str,
        after: &FileId,
        limit: usize,
    ) -> Result<Page<FileId, ByteSize>, StoreError> {
        let (mut items, mut next) = (Vec::new(), None);
        for (count, file) in (1..=limit).zip(files::sizes(self.tables, prefix, after)?) {
            let (id, size) = file?;
            next = (count == limit).then(|| id.clone());
            items.extend(size.map(|size| (id, size)));
        }
        Ok(Page { items, next })
    }

    /// Returns unreferenced chunks after an id.
    pub(crate) fn orphans_after(
        &self,
        after: Option<&ChunkId>,
        limit: usize,
    ) -> Result<Vec<(ChunkId, ChunkRow)>, StoreError> {
        let (mut orphans, mut reader) = (Vec::new(), ChunkReader::new(self.tables, self.registry));
        for pair in self
            .tables
            .range(Table::Orphans, after_text(after.map(ChunkId::as_str)))?
            .take(limit)
        {
            let id = ChunkId::from(text_key(Table::Orphans, &pair?.0)?);
            let row = reader.load(&id)?.ok_or_else(|| {
                StoreError::corrupt(Table::Orphans.name(), format!("chunk {id} does not exist"))
            })?;
            orphans.push((id, row));
        }
        Ok(orphans)
    }

    /// Returns the expiry times of remembered requests after an idempotency key.
    pub(crate) fn expiries_after(
        &self,
        after: Option<&str>,
        limit: usize,
    ) -> Result<Page<String, Timestamp>, StoreError> {
        let (mut items, mut bytes) = (Vec::<(String, Timestamp)>::new(), 0);
        for pair in self.tables.range(Table::Requests, after_text(after))? {
            if items.len() >= limit || bytes >= REQUEST_PAGE_BYTES {
                let next = items.last().map(|(key, _)| key.clone());
                return Ok(Page { items, next });
            }
            let (key, value) = pair?;
            bytes += value.len();
            items.push((
                text_key(Table::Requests, &key)?.to_owned(),
                decode_expiry(&value)?,
            ));
        }
        Ok(Page { items, next: None })
    }

    /// Returns tokens after an id.
    pub(crate) fn tokens_after(
        &self,
        after: Option<&str>,
        limit: usize,
    ) -> Result<Vec<(String, NamedRow)>, StoreError> {
        let page = self.tables.range(Table::Tokens, after_text(after))?.take(limit);
        page.map(|pair| {
            let (id, value) = pair?;
            Ok((
                text_key(Table::Tokens, &id)?.to_owned(),
                decode(Table::Tokens, &value)?,
            ))
        })
        .collect()
    }

    /// Returns the first unfinished releases after an id.
    pub(crate) fn releases(
        &self,
        after: Option<RequestId>,
        limit: usize,
    ) -> Result<Vec<RequestId>, StoreError> {
        let after = after.as_ref().map(RequestId::as_bytes);
        let from = after.map_or(Bound::Unbounded, |id| Bound::Excluded(id.as_slice()));
        let page = self
            .tables
            .range(Table::Releases, (from, Bound::Unbounded))?
            .take(limit);
        page.map(|pair| dump::release_id(&pair?.0)).collect()
    }

    /// Returns tasks of one node or of all nodes.
    pub(crate) fn tasks_after(
        &self,
        node: Option<&NodeId>,
        after: Option<&TaskKey>,
        limit: usize,
    ) -> Result<Vec<(TaskKey, TaskRow)>, StoreError> {
        let keyed = |task: Result<(NodeId, ChunkId, TaskRow), StoreError>| {
            task.map(|(node, chunk, task)| ((node, chunk), task))
        };
        let Some(node) = node else {
            let page = tasks::after(self.tables, self.registry, after)?;
            return page.map(keyed).take(limit).collect();
        };
        let after = after.map(|(_, chunk)| chunk);
        let page = tasks::of_node(self.tables, self.registry, node, after)?;
        page.map(keyed).take(limit).collect()
    }

    /// Returns the chunks with a replica on a node in storage order, and the cursor of the next page.
    pub(crate) fn chunks_on(
        &self,
        node: &NodeId,
        cursor: Option<&ScanCursor>,
        limit: usize,
    ) -> Result<ChunkScan, StoreError> {
        let mut items = Vec::new();
        if self.registry.get(node).is_none() {
            return Ok(ChunkScan { items, next: None });
        }
        let node = self.registry.handle_of(node)?;
        let after = cursor
            .map(|cursor| SegmentKey::parse(cursor.as_bytes()))
            .transpose()?;
        let max_segments = limit.div_ceil(MIN_CHUNKS_PER_SEGMENT);
        let (indexed, mut next) = node_index::segments_of(self.tables, node, after, max_segments)?;
        let indexed = indexed.into_iter().map(|key| {
            let missing = || StoreError::corrupt(Table::NodeIndex.name(), "a segment does not exist");
            Ok::<_, StoreError>((
                key,
                self.tables
                    .get(Table::Segments, &key.to_bytes())?
                    .ok_or_else(missing)?,
            ))
        });
        let rest = next
            .is_none()
            .then(|| node_index::segments_after(self.tables, after.max(self.index.until)))
            .transpose()?;
        let rest = rest.into_iter().flatten().map(|pair| {
            let (key, value) = pair?;
            Ok((SegmentKey::parse(&key)?, value))
        });
        for (count, pair) in (1..).zip(indexed.chain(rest)) {
            let (key, value) = pair?;
            let segment: Segment = decode(Table::Segments, &value)?;
            for record in segment
                .records()
                .filter(|record| record.nodes().any(|other| other == node))
            {
                items.push(segment.to_chunk(record, self.registry)?);
            }
            if items.len() >= limit || count >= max_segments {
                next = Some(key);
                break;
            }
        }
        let next = next.map(|key| ScanCursor::new(key.to_bytes().to_vec()));
        Ok(ChunkScan { items, next })
    }

    /// Returns the number of chunks that were read, and true if all chunks of a file are settled.
    pub(crate) fn is_settled(
        &self,
        file: &FileId,
        sieve: &Sieve,
        factor: usize,
    ) -> Result<(usize, bool), StoreError> {
        let mut chunks = 0;
        let is_settled = files::all_records(self.tables, file, |record| {
            chunks += 1;
            record.is_settled(sieve, factor, self.registry)
        })?;
        Ok((chunks, is_settled))
    }

    /// Like [`Self::chunks_after`], without the chunks that are settled with the replication factor. Also returns their number.
    pub(crate) fn unsettled_after(
        &self,
        sieve: &Sieve,
        factor: usize,
        cursor: Option<&ScanCursor>,
        limit: usize,
    ) -> Result<(ChunkScan, u64), StoreError> {
        let mut settled = 0;
        let scan = self.select(cursor, limit, |record| {
            let is_settled =
                record.wanted(factor) == factor && record.is_settled(sieve, factor, self.registry);
            settled += u64::from(is_settled);
            !is_settled
        })?;
        Ok((scan, settled))
    }

    /// Returns chunks in storage order, and the cursor of the next page.
    pub(crate) fn chunks_after(
        &self,
        cursor: Option<&ScanCursor>,
        limit: usize,
    ) -> Result<ChunkScan, StoreError> {
        self.select(cursor, limit, |_| true)
    }

    fn select(
        &self,
        cursor: Option<&ScanCursor>,
        limit: usize,
        mut is_wanted: impl FnMut(&Record) -> bool,
    ) -> Result<ChunkScan, StoreError> {
        let mut page = Vec::new();
        let mut segments = 0;
        let start = cursor.map_or(Bound::Unbounded, |cursor| Bound::Excluded(cursor.as_bytes()));
        for pair in self.tables.range(Table::Segments, (start, Bound::Unbounded))? {
            let (key, value) = pair?;
            let segment: Segment = decode(Table::Segments, &value)?;
            for record in segment.records().filter(|record| is_wanted(record)) {
                page.push(segment.to_chunk(record, self.registry)?);
            }
            segments += 1;
            // Segments that contain only references cost as much to read.
            if page.len() >= limit || segments >= limit.div_ceil(MIN_CHUNKS_PER_SEGMENT) {
                let next = Some(ScanCursor::new(key.into_vec()));
                return Ok(ChunkScan { items: page, next });
            }
        }
        Ok(ChunkScan {
            items: page,
            next: None,
        })
    }
}

fn after_text(after: Option<&str>) -> (Bound<&[u8]>, Bound<&[u8]>) {
    (
        after.map_or(Bound::Unbounded, |text| Bound::Excluded(text.as_bytes())),
        Bound::Unbounded,
    )
}
