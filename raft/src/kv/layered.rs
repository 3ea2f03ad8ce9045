//! The current tables: layers in memory over the last commit.

use std::ops::Bound;
use std::sync::Arc;

use super::base::Base;
use super::delayed::DelayedChanges;
use super::layer::{Layer, Table};
use super::merged::{Merged, Pair, existing};
use crate::error::StoreError;

/// Data that a layer must contain before it is frozen.
pub(crate) trait LayerMetadata {
    fn write_to(&self, layer: &mut Layer) -> Result<(), StoreError>;
}

impl<A: LayerMetadata, B: LayerMetadata> LayerMetadata for (&A, &B) {
    fn write_to(&self, layer: &mut Layer) -> Result<(), StoreError> {
        self.0.write_to(layer)?;
        self.1.write_to(layer)
    }
}

/// The active layer, the frozen layer while it is being written, and the last commit.
pub(crate) struct LayeredTables {
    active: Layer,
    frozen: Option<Arc<Layer>>,
    base: Arc<Base>,
    /// Checksum of the writes since it was last taken.
    writes: u32,
}

impl LayeredTables {
    /// Creates tables without changes in memory.
    pub(crate) fn over(base: Arc<Base>) -> Self {
        Self {
            active: Layer::default(),
            frozen: None,
            base,
            writes: 0,
        }
    }

    pub(crate) fn get(&self, table: Table, key: &[u8]) -> Result<Option<Arc<[u8]>>, StoreError> {
        let hash = DelayedChanges::hash_of(table, key);
        for layer in [Some(&self.active), self.frozen.as_deref()].into_iter().flatten() {
            if let Some(value) = layer.change(table, key, hash) {
                return Ok(value.clone());
            }
        }
        self.base.get_hashed(table, key, hash)
    }

    pub(crate) fn put(&mut self, table: Table, key: &[u8], value: impl Into<Arc<[u8]>>) {
        self.set(table, key, Some(value.into()));
    }

    pub(crate) fn delete(&mut self, table: Table, key: &[u8]) {
        self.set(table, key, None);
    }

    fn set(&mut self, table: Table, key: &[u8], value: Option<Arc<[u8]>>) {
        let parts = [
            &[table as u8, value.is_some().into()],
            key,
            value.as_deref().unwrap_or_default(),
        ];
        self.writes = parts.into_iter().fold(self.writes, crc32c::crc32c_append);
        self.active.set(table, key, value);
    }

    /// Removes the rows that were put into a table since the last freeze, and returns them.
    pub(crate) fn take_unfrozen(&mut self, table: Table) -> impl Iterator<Item = Pair> + use<> {
        let changes = self.active.take(table).into_iter();
        changes.filter_map(|(key, value)| Some((key.as_slice().into(), value?)))
    }

    /// Returns a checksum of the writes since the last call.
    pub(crate) fn take_writes(&mut self) -> u32 {
        std::mem::take(&mut self.writes)
    }

    /// Key-value pairs in a range, in ascending order.
    pub(crate) fn range<'a>(
        &'a self,
        table: Table,
        range: (Bound<&[u8]>, Bound<&[u8]>),
    ) -> Result<impl Iterator<Item = Result<Pair, StoreError>> + use<'a>, StoreError> {
        let base = self
            .base
            .range(table, range)?
            .map(|pair| pair.map(|(key, value)| (key, Some(value))));
        let in_layer = |layer: Option<&'a Layer>| {
            let pairs = layer.map(|layer| layer.table(table).range::<[u8], _>(range));
            pairs
                .into_iter()
                .flatten()
                .map(|(key, value)| Ok((key.as_slice().into(), value.clone())))
        };
        let deep = Merged::new(in_layer(self.frozen.as_deref()), base);
        let all = Merged::new(in_layer(Some(&self.active)), deep);
        Ok(existing(all))
    }

    /// Approximate memory of the active layer.
    pub(crate) fn active_bytes(&self) -> usize {
        self.active.bytes()
    }

    /// The part of [`Self::active_bytes`] that a commit may copy into a run.
    pub(crate) fn delayable_bytes(&self) -> usize {
        self.active.delayable_bytes()
    }

    /// Returns true while a frozen layer is being written.
    pub(crate) const fn is_flushing(&self) -> bool {
        self.frozen.is_some()
    }

    /// Freezes the active layer and returns it. Returns `None` while the previous one is being written.
    pub(crate) fn freeze(&mut self, metadata: &impl LayerMetadata) -> Result<Option<Arc<Layer>>, StoreError> {
        if self.frozen.is_some() {
            return Ok(None);
        }
        metadata.write_to(&mut self.active)?;
        let frozen = Arc::new(std::mem::take(&mut self.active));
        self.frozen = Some(Arc::clone(&frozen));
        Ok(Some(frozen))
    }

    #[cfg(test)]
    pub(crate) fn frozen(&self) -> Option<Arc<Layer>> {
        self.frozen.clone()
    }

    /// Replaces the frozen layer by the commit that contains it.
    pub(crate) fn flushed(&mut self, base: Base) {
        self.base = Arc::new(base);
        self.frozen = None;
    }

    /// The last durable state.
    pub(crate) fn base(&self) -> Arc<Base> {
        Arc::clone(&self.base)
    }
}
