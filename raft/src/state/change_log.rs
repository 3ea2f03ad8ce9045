//! The keys of the rows that the latest commands have changed, for the nodes that follow each change.
//!
//! The log is part of the state, so that neither a restart nor a new leader costs those nodes a whole backup.

use std::collections::BTreeSet;
use std::ops::Bound;

use serde::{Deserialize, Serialize};
use zephyrfs_core::changed_rows::{ChangeMark, MAX_KEYS, RowKey};
use zephyrfs_core::units::Timestamp;

use super::{decode, encode};
use crate::error::StoreError;
use crate::kv::{LayeredTables, Table};

const TABLE: Table = Table::ChangedRows;
const MAX_WEIGHT: u64 = if cfg!(test) { 256 } else { MAX_KEYS };
/// Old entries are deleted in batches of this weight.
const BATCH_WEIGHT: u64 = MAX_WEIGHT / 256;

/// The time of a command, and its keys.
type Entry = (Timestamp, Vec<RowKey>);

/// The end and the size of the log.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct ChangeLog {
    pub(crate) last: ChangeMark,
    /// Tells the commands of one index apart.
    next_number: u64,
    weight: u64,
}

/// One large command must not push out the entry before it, from which the nodes continue.
fn weight_of(keys: &[RowKey]) -> u64 {
    (keys.len() as u64).min(MAX_WEIGHT / 8)
}

impl ChangeLog {
    pub(super) fn add(
        &mut self,
        tables: &mut LayeredTables,
        mark: ChangeMark,
        keys: &[RowKey],
    ) -> Result<(), StoreError> {
        let key = [mark.index.get(), self.next_number].map(u64::to_be_bytes);
        tables.put(TABLE, key.as_flattened(), encode(TABLE, &(mark.at, keys))?);
        self.last = mark;
        self.next_number += 1;
        self.weight += weight_of(keys);
        if self.weight > MAX_WEIGHT + BATCH_WEIGHT {
            self.delete_oldest(tables)?;
        }
        Ok(())
    }

    fn delete_oldest(&mut self, tables: &mut LayeredTables) -> Result<(), StoreError> {
        let mut oldest = Vec::new();
        for pair in tables.range(TABLE, (Bound::Unbounded, Bound::Unbounded))? {
            if self.weight <= MAX_WEIGHT {
                break;
            }
            let (key, value) = pair?;
            let (_, keys): Entry = decode(TABLE, &value)?;
            self.weight = self.weight.saturating_sub(weight_of(&keys));
            oldest.push(key);
        }
        for key in oldest {
            tables.delete(TABLE, &key);
        }
        Ok(())
    }
}

/// The keys after a mark.
pub(crate) enum KeysAfter {
    Known(BTreeSet<RowKey>),
    /// There are more than the caller wants to read now.
    Many,
    /// The log lacks the mark.
    Unknown,
}

pub(super) fn keys_after(
    tables: &LayeredTables,
    mark: ChangeMark,
    limit: usize,
) -> Result<KeysAfter, StoreError> {
    let index = mark.index.get().to_be_bytes();
    let mut time_at_index = None;
    let mut found = BTreeSet::new();
    let mut read = 0;
    for pair in tables.range(TABLE, (Bound::Included(&index[..]), Bound::Unbounded))? {
        let (key, value) = pair?;
        let (at, keys): Entry = decode(TABLE, &value)?;
        if key.starts_with(&index) {
            time_at_index = Some(at);
            continue;
        }
        if time_at_index != Some(mark.at) {
            break;
        }
        read += keys.len();
        if read > limit {
            return Ok(KeysAfter::Many);
        }
        found.extend(keys);
    }
    Ok(if time_at_index == Some(mark.at) {
        KeysAfter::Known(found)
    } else {
        KeysAfter::Unknown
    })
}
