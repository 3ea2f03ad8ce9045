//! The state as a row store for the rules.

use std::sync::Arc;

use zephyrfs_core::changed_rows::{ChangeMark, RowKey};
use zephyrfs_core::event::{Change, Recorder};
use zephyrfs_core::row::{ClusterRow, Policies, Row};
use zephyrfs_core::store::RowStore;
use zephyrfs_core::{Dumper, EncodedRows, Mutation, ReadSet, View};

use super::change_log::{self, KeysAfter};
use super::chunks::{ChunkReader, LoadedSegments, SegmentChanges};
use super::dump;
use super::files::{self, PendingChunks};
use super::header::{Header, LogIdRecord};
use super::load::Loader;
use super::pages::Pages;
use super::registry::Registry;
use super::usages::{Counts, Usages};
use super::{encode, node_index, sharers, tasks};
use crate::error::StoreError;
use crate::kv::{Base, Layer, LayeredTables, Pair, Table};

/// All rows, and the last log entry that is applied to them.
pub(crate) struct State {
    tables: LayeredTables,
    registry: Registry,
    usages: Usages,
    /// Copy of their table, because each write of a file reads them.
    policies: Policies,
    header: Header,
    /// Last applied entry on disk, and last applied entry of the layer that is being flushed.
    durable: Option<LogIdRecord>,
    flushing: Option<LogIdRecord>,
    /// A checkpoint was applied since the state was opened.
    has_checkpoint: bool,
}

impl State {
    /// Opens the last durable state.
    pub(crate) fn open(base: Arc<Base>, path: &str) -> Result<Self, StoreError> {
        let tables = LayeredTables::over(base);
        let header = Header::load(&tables, path)?;
        let registry = Registry::load(&tables)?;
        let usages = Usages::load(&tables)?;
        let policies = Policies(dump::policies(&tables)?.collect::<Result<_, _>>()?);
        let durable = header.applied;
        Ok(Self {
            tables,
            registry,
            usages,
            policies,
            header,
            durable,
            flushing: durable,
            has_checkpoint: false,
        })
    }

    /// Reads the header of a durable state.
    pub(crate) fn read_header(base: &Arc<Base>, path: &str) -> Result<Header, StoreError> {
        Header::load(&LayeredTables::over(Arc::clone(base)), path)
    }

    pub(crate) const fn header(&self) -> &Header {
        &self.header
    }

    pub(crate) const fn header_mut(&mut self) -> &mut Header {
        &mut self.header
    }

    pub(crate) const fn registry(&self) -> &Registry {
        &self.registry
    }

    /// Freezes the active layer, including header and usage, so that it can be written to disk. Returns `None` if the
    /// previous layer is still being written.
    pub(crate) fn freeze(&mut self) -> Result<Option<Arc<Layer>>, StoreError> {
        let frozen = self.tables.freeze(&(&self.header, &self.usages))?;
        if frozen.is_some() {
            self.usages.clear_changed();
            self.flushing = self.header.applied;
        }
        Ok(frozen)
    }

    /// Returns a digest of the writes since the last checkpoint; empty if some of them were made before the state was opened.
    pub(crate) fn checkpoint(&mut self) -> Result<Vec<u8>, StoreError> {
        let writes = self.tables.take_writes();
        if !std::mem::replace(&mut self.has_checkpoint, true) {
            return Ok(Vec::new());
        }
        self.digest_with(&writes.to_le_bytes())
    }

    /// Returns a digest of all rows, or `None` as soon as it is not wanted any more. Programs with different layouts agree on it.
    pub(crate) fn digest(&self, is_wanted: impl Fn() -> bool) -> Result<Option<Vec<u8>>, StoreError> {
        let mut dumper = Dumper::default();
        for batch in self.encoded_rows()? {
            if !is_wanted() {
                return Ok(None);
            }
            dumper.add_all(&batch?);
        }
        self.digest_with(dumper.digest().to_string().as_bytes()).map(Some)
    }

    /// Adds what the rules keep outside of the tables to a digest.
    fn digest_with(&self, tables: &[u8]) -> Result<Vec<u8>, StoreError> {
        let Header {
            last_time,
            totals,
            cluster,
            ..
        } = &self.header;
        let header = encode(Table::Meta, &(last_time, totals, cluster))?;
        Ok(blake3::Hasher::new()
            .update(tables)
            .update(&header)
            .finalize()
            .as_bytes()
            .to_vec())
    }

    /// The layer that is being written.
    #[cfg(test)]
    pub(crate) fn frozen(&self) -> Option<Arc<Layer>> {
        self.tables.frozen()
    }

    /// Replaces the frozen layer by the commit that contains it.
    pub(crate) fn flushed(&mut self, base: Base) {
        self.tables.flushed(base);
        self.durable = self.flushing;
    }

    /// Returns true if applied entries are not on disk yet.
    pub(crate) fn is_dirty(&self) -> bool {
        self.durable != self.header.applied
    }

    /// Approximate memory of the active layer.
    pub(crate) fn unflushed_bytes(&self) -> usize {
        self.tables.active_bytes()
    }

    /// The part of [`Self::unflushed_bytes`] that a commit may copy into a run.
    pub(crate) fn delayable_bytes(&self) -> usize {
        self.tables.delayable_bytes()
    }

    /// Returns true while a frozen layer is being written.
    pub(crate) const fn is_flushing(&self) -> bool {
        self.tables.is_flushing()
    }

    pub(crate) fn base(&self) -> Arc<Base> {
        self.tables.base()
    }

    /// Continues the version of the nodes of the state that this one replaces.
    pub(crate) const fn continue_version(&mut self, before: &Self) {
        self.registry.continue_version(&before.registry);
    }

    pub(crate) const fn pages(&self) -> Pages<'_> {
        Pages {
            tables: &self.tables,
            registry: &self.registry,
            index: &self.header.node_index,
        }
    }

    /// Adds up to `limit` segments to the index of nodes, without waiting for commands. Returns false if none were left.
    pub(crate) fn extend_node_index(&mut self, limit: usize) -> Result<bool, StoreError> {
        self.header.node_index.extend(&mut self.tables, 1..=limit)
    }

    /// Removes the new entries of the chunk index, so that an import can sort them. Their chunks cannot be found until
    /// [`Self::put_index_entry`] adds them again.
    pub(crate) fn take_index_entries(&mut self) -> impl Iterator<Item = Pair> + use<> {
        self.tables.take_unfrozen(Table::ChunkIndex)
    }

    pub(crate) fn put_index_entry(&mut self, (key, value): Pair) {
        self.tables.put(Table::ChunkIndex, &key, value);
    }

    /// All rows, grouped by kind, in batches that are not empty.
    pub(crate) fn encoded_rows(
        &self,
    ) -> Result<impl Iterator<Item = Result<EncodedRows, StoreError>> + Send + '_, StoreError> {
        dump::batches(&self.tables, &self.registry)
    }

    /// Number of rows per table in the last durable state; an estimate for large tables.
    pub(crate) fn rows(&self) -> Result<Vec<(&'static str, u64)>, StoreError> {
        let base = self.tables.base();
        Table::ALL
            .into_iter()
            .map(|table| Ok((table.name(), base.estimate_rows(table)?)))
            .collect()
    }

    /// Loads rows. The segments are valid until the next write.
    pub(crate) fn load_for_write(&self, reads: &ReadSet) -> Result<(View, LoadedSegments), StoreError> {
        let mut loader = Loader {
            chunks: ChunkReader::new(&self.tables, &self.registry),
            tables: &self.tables,
            registry: &self.registry,
            usages: &self.usages,
        };
        let mut view = loader.view(reads)?;
        if reads.cluster {
            view.cluster = self.header.cluster.clone();
        }
        view.policies = self.policies.selected_by(reads);
        Ok((view, loader.chunks.loaded))
    }

    /// Returns true if [`Self::log_keys`] may need the keys of a decision with these mutations.
    pub(crate) fn may_log_keys(&self, mutations: &[Mutation]) -> bool {
        let has_holders =
            |mutation: &Mutation| matches!(mutation, Mutation::PutCluster(row) if !row.holders.is_empty());
        self.header.change_log.is_some() || mutations.iter().any(has_holders)
    }

    /// Adds the keys of a written decision to the log of changed rows.
    pub(crate) fn log_keys(&mut self, mark: ChangeMark, keys: &[RowKey]) -> Result<(), StoreError> {
        if keys.is_empty() {
            return Ok(());
        }
        let log = self.header.change_log.get_or_insert_default();
        log.add(&mut self.tables, mark, keys)
    }

    /// Returns the keys in that log after a mark, if they are at most `limit`.
    pub(crate) fn keys_after(&self, mark: ChangeMark, limit: usize) -> Result<KeysAfter, StoreError> {
        change_log::keys_after(&self.tables, mark, limit)
    }

    /// Returns the newest entry of that log.
    pub(crate) fn last_change(&self) -> Option<ChangeMark> {
        Some(self.header.change_log?.last)
    }

    /// Like [`RowStore::write`], with the segments of the last load.
    pub(crate) fn write_loaded(
        &mut self,
        mutations: &[Mutation],
        loaded: LoadedSegments,
    ) -> Result<Vec<Change>, StoreError> {
        let Self {
            tables,
            registry,
            usages,
            policies,
            header,
            ..
        } = self;
        let has_index = header.version() >= node_index::FIRST_VERSION;
        let mut changes = SegmentChanges::new(header.version(), loaded);
        let Header {
            totals,
            next_handle,
            cluster,
            node_index,
            last_time,
            ..
        } = header;
        let mut counts = Counts {
            recorder: Recorder::new(totals),
            usages,
        };
        let mut pending: PendingChunks<'_> = mutations
            .iter()
            .filter_map(|mutation| match mutation {
                Mutation::PutChunk(id, row) => Some((id, row)),
                _ => None,
            })
            .collect();
        for mutation in mutations {
            match mutation {
                Mutation::PutNode(id, row) => {
                    let before = registry.put_node(tables, id, row)?;
                    counts.recorder.node_changed(id, before.as_deref(), row);
                }
                Mutation::PutBeat(id, beat) => registry.put_beat(tables, id, *beat)?,
                Mutation::PutFile(id, row) => {
                    let file = (id, row);
                    files::put(
                        tables,
                        registry,
                        &mut counts,
                        &mut changes,
                        next_handle,
                        file,
                        &mut pending,
                    )?;
                }
                Mutation::DeleteFile(id) => files::delete(tables, &mut counts, &mut changes, id)?,
                // New chunks are written with their file, the others below.
                Mutation::PutChunk(..) => {}
                Mutation::DeleteChunk(id) => changes.remove(tables, registry, &mut counts, id)?,
                Mutation::PutSharer(chunk, file, index) => sharers::put(tables, chunk, file, *index)?,
                Mutation::DeleteSharer(chunk, file) => sharers::delete(tables, chunk, file),
                Mutation::PutRelease(id, row) => {
                    tables.put(Table::Releases, id.as_bytes(), encode(Table::Releases, row)?);
                }
                Mutation::DeleteRelease(id) => tables.delete(Table::Releases, id.as_bytes()),
                Mutation::PutRequest(key, row) => {
                    tables.put(Table::Requests, key.as_bytes(), encode(Table::Requests, row)?);
                }
                Mutation::DeleteRequest(key) => tables.delete(Table::Requests, key.as_bytes()),
                Mutation::PutTask(node, chunk, row) => {
                    tasks::put(tables, registry, &mut counts.recorder, (node, chunk), row)?;
                }
                Mutation::DeleteTask(node, chunk) => {
                    tasks::delete(tables, registry, &mut counts.recorder, (node, chunk))?;
                }
                Mutation::PutNamed(id, row) => {
                    tables.put(Table::Tokens, id.as_bytes(), encode(Table::Tokens, row)?);
                }
                Mutation::DeleteNamed(id) => tables.delete(Table::Tokens, id.as_bytes()),
                Mutation::PutPolicy(prefix, row) => {
                    tables.put(Table::Policies, prefix.as_bytes(), encode(Table::Policies, row)?);
                    policies.0.insert(prefix.clone(), row.clone());
                }
                Mutation::DeletePolicy(prefix) => {
                    tables.delete(Table::Policies, prefix.as_bytes());
                    policies.0.remove(prefix);
                }
                Mutation::PutCluster(row) => *cluster = Some(ClusterRow::clone(row)),
            }
        }
        for (id, row) in pending {
            if !changes.update(tables, registry, &mut counts, id, row)? {
                files::put_chunk(
                    tables,
                    registry,
                    &mut counts,
                    &mut changes,
                    next_handle,
                    (id, row),
                )?;
            }
        }
        changes.write(tables, node_index)?;
        if has_index {
            node_index.keep_up(tables, *last_time)?;
        }
        Ok(counts.recorder.into_changes())
    }
}

impl RowStore for State {
    type Error = StoreError;

    fn load(&self, reads: &ReadSet) -> Result<View, StoreError> {
        self.load_for_write(reads).map(|(view, _)| view)
    }

    fn write(&mut self, mutations: &[Mutation]) -> Result<Vec<Change>, StoreError> {
        self.write_loaded(mutations, LoadedSegments::default())
    }

    fn dump(&self, take: &mut dyn FnMut(Row) -> bool) -> Result<(), StoreError> {
        dump::visit(&self.tables, &self.registry, take)
    }
}
