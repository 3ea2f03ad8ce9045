//! Loads the rows of a read set.

use std::sync::Arc;

use zephyrfs_core::id::{ChunkId, FileId, NodeId};
use zephyrfs_core::row::ReleaseRow;
use zephyrfs_core::{ReadSet, View};

use super::chunks::ChunkReader;
use super::registry::Registry;
use super::usages::Usages;
use super::{decode, decode_expiry, files, sharers, tasks};
use crate::error::StoreError;
use crate::kv::{LayeredTables, Table};

pub(super) struct Loader<'a> {
    pub(super) tables: &'a LayeredTables,
    pub(super) registry: &'a Registry,
    pub(super) usages: &'a Usages,
    pub(super) chunks: ChunkReader<'a>,
}

/// Rows to load together with each chunk.
struct RelatedRows<'a> {
    copy_nodes: bool,
    sharers: bool,
    sharing_files: Vec<&'a FileId>,
}

impl Loader<'_> {
    /// Loads the requested rows that exist.
    pub(super) fn view(&mut self, reads: &ReadSet) -> Result<View, StoreError> {
        let ReadSet {
            nodes,
            files,
            file_chunks,
            chunks,
            sharers,
            copy_nodes,
            releases,
            tasks: task_keys,
            node_tasks,
            usage,
            requests,
            request_expiries,
            named,
            // The state has them in memory.
            cluster: _,
            policies: _,
            file_policies: _,
        } = reads;
        let mut view = View::default();
        for id in nodes {
            self.load_node(id, &mut view);
        }
        for id in files {
            self.load_file(id, &mut view)?;
        }
        let mut release_rows = Vec::new();
        for (id, page) in releases {
            let Some(bytes) = self.tables.get(Table::Releases, id.as_bytes())? else {
                continue;
            };
            let row: ReleaseRow = decode(Table::Releases, &bytes)?;
            self.load_file(&row.file, &mut view)?;
            release_rows.push((*id, *page, row));
        }
        let mut related = RelatedRows {
            copy_nodes: *copy_nodes,
            sharers: sharers.is_some(),
            sharing_files: sharers.iter().flatten().collect(),
        };
        related
            .sharing_files
            .extend(release_rows.iter().map(|(_, _, row)| &row.file));
        for id in chunks {
            self.load_chunk(id, &related, &mut view)?;
        }
        for (id, page) in file_chunks {
            self.load_file(id, &mut view)?;
            let all_chunks = view
                .files
                .get(id)
                .map(|file| Arc::clone(&file.chunks))
                .unwrap_or_default();
            for chunk in all_chunks.iter().take(*page) {
                self.load_chunk(&chunk.id, &related, &mut view)?;
            }
        }
        for (_, page, row) in &release_rows {
            for chunk in row.next_page(*page) {
                self.load_chunk(&chunk.id, &related, &mut view)?;
            }
        }
        for (node, chunk) in task_keys {
            if let Some(task) = tasks::load(self.tables, self.registry, node, chunk)? {
                view.tasks.insert((node.clone(), chunk.clone()), task);
            }
        }
        for (node, limit) in node_tasks {
            for task in tasks::of_node(self.tables, self.registry, node, None)?.take(*limit) {
                let (node, chunk, task) = task?;
                self.load_chunk(&chunk, &related, &mut view)?;
                view.tasks.insert((node, chunk), task);
            }
        }
        drop(related);
        for id in usage {
            if self.registry.get(id).is_some() {
                let usage = self.usages.of(self.registry.handle_of(id)?);
                view.usage.insert(id.clone(), usage);
            }
        }
        view.releases = release_rows.into_iter().map(|(id, _, row)| (id, row)).collect();
        for key in requests {
            if let Some(bytes) = self.tables.get(Table::Requests, key.as_bytes())? {
                view.requests
                    .insert(key.clone(), decode(Table::Requests, &bytes)?);
            }
        }
        for key in request_expiries {
            if let Some(bytes) = self.tables.get(Table::Requests, key.as_bytes())? {
                view.request_expiries.insert(key.clone(), decode_expiry(&bytes)?);
            }
        }
        for id in named {
            if let Some(bytes) = self.tables.get(Table::Tokens, id.as_bytes())? {
                view.named.insert(id.clone(), decode(Table::Tokens, &bytes)?);
            }
        }
        Ok(view)
    }

    fn load_node(&self, id: &NodeId, view: &mut View) {
        if view.nodes.contains_key(id) {
            return;
        }
        let Some(entry) = self.registry.get(id) else {
            return;
        };
        view.nodes.insert(id.clone(), Arc::clone(&entry.row));
        if let Some(beat) = entry.beat {
            view.beats.insert(id.clone(), beat);
        }
    }

    fn load_chunk(
        &mut self,
        id: &ChunkId,
        related: &RelatedRows<'_>,
        view: &mut View,
    ) -> Result<(), StoreError> {
        if view.chunks.contains_key(id) {
            return Ok(());
        }
        let Some(row) = self.chunks.load(id)? else {
            return Ok(());
        };
        if related.copy_nodes {
            for replica in &row.replicas {
                self.load_node(&replica.node, view);
            }
        }
        if related.sharers && row.sharers > 0 {
            if let Some((file, index)) = sharers::first(self.tables, id)? {
                view.sharers.insert((id.clone(), file), index);
            }
            for &file in &related.sharing_files {
                if let Some(index) = sharers::index_in(self.tables, id, file)? {
                    view.sharers.insert((id.clone(), file.clone()), index);
                }
            }
        }
        view.chunks.insert(id.clone(), row);
        Ok(())
    }

    fn load_file(&self, id: &FileId, view: &mut View) -> Result<(), StoreError> {
        if !view.files.contains_key(id)
            && let Some(row) = files::load(self.tables, id)?
        {
            view.files.insert(id.clone(), row);
        }
        Ok(())
    }
}
