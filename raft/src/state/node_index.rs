//! Index from nodes to the segments with their replicas. See "Chunks of a node" in `DESIGN.md`.

use std::ops::{Bound, RangeInclusive};

use serde::{Deserialize, Serialize};
use zephyrfs_core::encoding::Version;
use zephyrfs_core::units::Timestamp;

use super::segment::{Segment, SegmentKey};
use super::{decode, encode};
use crate::error::StoreError;
use crate::kv::{LayeredTables, Pair, Table};

/// Older versions would change segments without updating the index.
pub(super) const FIRST_VERSION: Version = Version(7);

const TABLE: Table = Table::NodeIndex;
const BUCKETS: usize = 1 << u8::BITS;
const MAX_ROW_ENTRIES: usize = 128;

/// Segments per batch. Fewer would make short rows, and more would delay commands.
const BATCH: RangeInclusive<usize> = 256..=8_192;
const MIN_PAUSE_MILLIS: u64 = 50;
/// Faster than files are registered, but leaves most of the time to commands after an upgrade.
const SEGMENTS_PER_MILLI: u64 = 40;

/// A segment, and the handle of a node with a replica in it.
type Entry = (SegmentKey, u32);

/// Progress of the index.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct NodeIndex {
    /// Last indexed segment. Readers scan the later ones.
    pub(super) until: Option<SegmentKey>,
    checked_at: Timestamp,
}

impl NodeIndex {
    /// Indexes a batch if one is due. `now` is the time of the log, so that replaying it gives the same rows.
    pub(super) fn keep_up(&mut self, tables: &mut LayeredTables, now: Timestamp) -> Result<(), StoreError> {
        let pause = now.since(self.checked_at).get();
        if pause >= MIN_PAUSE_MILLIS {
            self.checked_at = now;
            let allowed = usize::try_from(pause.saturating_mul(SEGMENTS_PER_MILLI)).unwrap_or(usize::MAX);
            self.extend(tables, *BATCH.start()..=allowed.min(*BATCH.end()))?;
        }
        Ok(())
    }

    /// Indexes the next segments. Returns false if there are too few.
    pub(super) fn extend(
        &mut self,
        tables: &mut LayeredTables,
        count: RangeInclusive<usize>,
    ) -> Result<bool, StoreError> {
        let batch: Vec<Pair> = segments_after(tables, self.until)?
            .take(*count.end())
            .collect::<Result<_, _>>()?;
        if !count.contains(&batch.len()) {
            return Ok(false);
        }
        let mut buckets = vec![Vec::new(); BUCKETS];
        for (key, value) in batch {
            let key = SegmentKey::parse(&key)?;
            for node in distinct(decode::<Segment>(Table::Segments, &value)?.holders()) {
                buckets[usize::from(bucket(node))].push((key, node));
            }
            self.until = Some(key);
        }
        for entries in buckets {
            put_rows(tables, &entries)?;
        }
        Ok(true)
    }

    /// Updates the entries of a segment that had the `old` nodes.
    pub(super) fn update(
        &self,
        tables: &mut LayeredTables,
        key: SegmentKey,
        old: Vec<u32>,
        segment: &Segment,
    ) -> Result<(), StoreError> {
        if Some(key) > self.until {
            return Ok(());
        }
        let new = segment.holders();
        if old == new {
            return Ok(());
        }
        let (old, new) = (&distinct(old), &distinct(new));
        for (nodes, others, is_present) in [(old, new, false), (new, old, true)] {
            for node in nodes.iter().filter(|node| !others.contains(node)) {
                set(tables, (key, *node), is_present)?;
            }
        }
        Ok(())
    }
}

fn distinct(mut nodes: Vec<u32>) -> Vec<u32> {
    nodes.sort_unstable();
    nodes.dedup();
    nodes
}

/// Encoded segments after a key.
pub(super) fn segments_after(
    tables: &LayeredTables,
    after: Option<SegmentKey>,
) -> Result<impl Iterator<Item = Result<Pair, StoreError>>, StoreError> {
    let after = after.map(SegmentKey::to_bytes);
    let from = after
        .as_ref()
        .map_or(Bound::Unbounded, |key| Bound::Excluded(key.as_slice()));
    tables.range(Table::Segments, (from, Bound::Unbounded))
}

/// Returns up to `limit` indexed segments of a node, and the key after which to continue unless the index has no more.
pub(super) fn segments_of(
    tables: &LayeredTables,
    node: u32,
    after: Option<SegmentKey>,
    limit: usize,
) -> Result<(Vec<SegmentKey>, Option<SegmentKey>), StoreError> {
    let (mut found, mut last) = (Vec::new(), after);
    for (rows, row) in rows_from(tables, (after.unwrap_or_default(), node))?.enumerate() {
        for (key, holder) in row?.into_iter().filter(|(key, _)| Some(*key) > after) {
            // The rows may all belong to other nodes of the bucket.
            if found.len().max(rows) >= limit && last > after && Some(key) > last {
                return Ok((found, last));
            }
            last = Some(key);
            if holder == node {
                found.push(key);
            }
        }
    }
    Ok((found, None))
}

fn set(tables: &mut LayeredTables, entry: Entry, is_present: bool) -> Result<(), StoreError> {
    let mut entries = rows_from(tables, entry)?.next().transpose()?.unwrap_or_default();
    let last = entries.last().copied();
    entries.retain(|other| *other != entry);
    if is_present {
        entries.insert(entries.partition_point(|other| *other < entry), entry);
    } else if last == Some(entry) {
        tables.delete(TABLE, &row_key(entry));
    }
    put_rows(tables, &entries)
}

const fn bucket(node: u32) -> u8 {
    node.to_le_bytes()[0]
}

/// Key of the row that ends with this entry.
fn row_key((key, node): Entry) -> Vec<u8> {
    [[bucket(node)].as_slice(), &key.to_bytes(), &node.to_be_bytes()].concat()
}

/// Writes sorted entries of one bucket as rows of similar length. File handles are stored as differences, which are short.
fn put_rows(tables: &mut LayeredTables, entries: &[Entry]) -> Result<(), StoreError> {
    if entries.len() > MAX_ROW_ENTRIES {
        let (first, second) = entries.split_at(entries.len() / 2);
        put_rows(tables, first)?;
        return put_rows(tables, second);
    }
    let Some(last) = entries.last() else { return Ok(()) };
    let mut previous = 0;
    let stored: Vec<_> = entries
        .iter()
        .map(|(key, node)| {
            (
                key.handle - std::mem::replace(&mut previous, key.handle),
                key.segment,
                *node,
            )
        })
        .collect();
    tables.put(TABLE, &row_key(*last), encode(TABLE, &stored)?);
    Ok(())
}

/// Rows of a bucket, from the one in which an entry belongs.
fn rows_from(
    tables: &LayeredTables,
    entry: Entry,
) -> Result<impl Iterator<Item = Result<Vec<Entry>, StoreError>>, StoreError> {
    let next_bucket = bucket(entry.1).checked_add(1);
    let until = next_bucket.as_ref().map_or(Bound::Unbounded, |next| {
        Bound::Excluded(std::slice::from_ref(next))
    });
    let rows = tables.range(TABLE, (Bound::Included(&row_key(entry)), until))?;
    Ok(rows.map(|row| {
        let stored: Vec<(u64, u32, u32)> = decode(TABLE, &row?.1)?;
        let mut handle = 0_u64;
        let entries = stored.into_iter().map(|(difference, segment, node)| {
            handle = handle.saturating_add(difference);
            (SegmentKey { handle, segment }, node)
        });
        Ok(entries.collect())
    }))
}
