//! Storage usage per node handle. It is updated with every change of a chunk and stored with every commit.

use std::collections::BTreeSet;
use std::ops::Bound;

use zephyrfs_core::Usage;
use zephyrfs_core::event::Recorder;

use super::segment::Record;
use super::{decode, encode};
use crate::error::StoreError;
use crate::kv::{Layer, LayerMetadata, LayeredTables, Table};

#[derive(Debug, Default)]
pub(crate) struct Usages {
    by_handle: Vec<Usage>,
    /// Handles whose usage has changed since the last freeze.
    changed: BTreeSet<u32>,
}

/// Statistics to update when a chunk changes.
pub(super) struct Counts<'a> {
    pub(super) recorder: Recorder<'a>,
    pub(super) usages: &'a mut Usages,
}

impl Usages {
    pub(super) fn load(tables: &LayeredTables) -> Result<Self, StoreError> {
        let mut usages = Self::default();
        for pair in tables.range(Table::Usage, (Bound::Unbounded, Bound::Unbounded))? {
            let (key, value) = pair?;
            let handle = <[u8; 4]>::try_from(&*key)
                .map(u32::from_be_bytes)
                .map_err(|_| StoreError::corrupt(Table::Usage.name(), "key has the wrong length"))?;
            *usages.slot(handle) = decode(Table::Usage, &value)?;
        }
        Ok(usages)
    }

    /// Returns the usage of a node.
    pub(super) fn of(&self, handle: u32) -> Usage {
        self.by_handle.get(handle as usize).copied().unwrap_or_default()
    }

    /// Adds a written chunk.
    pub(super) fn add(&mut self, record: &Record) {
        for (handle, size) in record.uses() {
            self.slot(handle).add(size);
            self.changed.insert(handle);
        }
    }

    /// Subtracts a chunk that is deleted or about to be replaced.
    pub(super) fn remove(&mut self, record: &Record) {
        for (handle, size) in record.uses() {
            self.slot(handle).remove(size);
            self.changed.insert(handle);
        }
    }

    /// Called when the changed usage is part of a frozen layer.
    pub(super) fn clear_changed(&mut self) {
        self.changed.clear();
    }

    fn slot(&mut self, handle: u32) -> &mut Usage {
        let at = handle as usize;
        if self.by_handle.len() <= at {
            self.by_handle.resize(at + 1, Usage::default());
        }
        &mut self.by_handle[at]
    }
}

impl LayerMetadata for Usages {
    fn write_to(&self, layer: &mut Layer) -> Result<(), StoreError> {
        for &handle in &self.changed {
            let usage = encode(Table::Usage, &self.of(handle))?;
            layer.set(Table::Usage, &handle.to_be_bytes(), Some(usage.into()));
        }
        Ok(())
    }
}
