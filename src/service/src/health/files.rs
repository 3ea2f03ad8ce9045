//! Health of single files.

use std::time::Instant;

use zephyrfs_core::copies::{Condition, readable_on};
use zephyrfs_core::engine::At;
use zephyrfs_core::health::{condition_by_tickets, nodes_without_tickets};
use zephyrfs_core::id::{ChunkId, FileId};
use zephyrfs_core::row::{ChunkRow, FileRow};
use zephyrfs_core::{NodeMap, ReadSet, View};

use super::Health;
use crate::base::{
    ListPage, RequestContext, ServiceError, encode_token, encode_token_pair, inconsistent_state, local_at,
};
use crate::catalogue::{FileListQuery, FileSummary};

/// A page ends with the file that reaches this number of chunks that are loaded. Those of settled files are not.
const CHUNKS_PER_PAGE: usize = 5_000;

/// Health of a file.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct FileHealth {
    /// Id of the file or the version.
    pub id: FileId,
    /// Condition of its worst chunk.
    pub condition: Condition,
    /// Number of chunks.
    pub chunks: usize,
    /// Number of chunks that are not healthy.
    pub affected: usize,
    /// A level, such as `zone`, at which the copies of a chunk are spread worse than the network allows.
    pub shared_domain: Option<&'static str>,
}

/// Returns the token of the page that follows a file or a version.
fn token_after(id: &FileId) -> String {
    match id.parts() {
        (file, "") => encode_token(file),
        (file, version) => encode_token_pair(file, version),
    }
}

impl Health {
    /// Returns the health of a page of files or of kept versions, ordered by id. Pages of large files are shorter than the limit.
    ///
    /// # Errors
    /// [`ServiceError`].
    pub async fn check_files(
        &self,
        query: FileListQuery,
        of_versions: bool,
        context: RequestContext,
    ) -> Result<At<ListPage<FileHealth>>, ServiceError> {
        let _turn = self.base.search_turn(&context).await?;
        let deadline = context.deadline;
        let is_first = query.page.token.is_empty();
        let page = if of_versions {
            self.history.list_kept_versions(query, context).await?
        } else {
            let At { index, value: page } = self.catalogue.list_files(query, context).await?;
            let with_id = |file: FileSummary| {
                let stored = file.id.clone();
                (file, stored)
            };
            let value = ListPage {
                items: page.items.into_iter().map(with_id).collect(),
                next_page_token: page.next_page_token,
            };
            At { index, value }
        };
        self.check_page(page, is_first, deadline).await
    }

    /// Each file comes with the id under which it is stored.
    async fn check_page(
        &self,
        At { index, value: page }: At<ListPage<(FileSummary, FileId)>>,
        is_first: bool,
        deadline: Option<Instant>,
    ) -> Result<At<ListPage<FileHealth>>, ServiceError> {
        // Otherwise each page would read all nodes.
        let node_map = if is_first {
            self.placement.fresh_node_map(local_at(index), deadline).await?
        } else {
            self.placement.cached_node_map(deadline).await?
        };
        let (ids, factor) = (
            page.items.iter().map(|(_, stored)| stored.clone()),
            self.base.settings().replication_factor as usize,
        );
        let sifting = self
            .base
            .engine
            .are_settled(node_map.sieve(), factor, ids.collect());
        let mut are_settled = self
            .base
            .read("the files' chunks", deadline, sifting)
            .await?
            .into_iter();
        // The engine counts the copies on those nodes.
        let has_old_nodes = self.base.settings().is_secure && !nodes_without_tickets(&node_map).is_empty();
        let mut settled = Vec::new();
        let mut loaded: Vec<(FileId, FileId)> = Vec::new();
        let (mut reads, mut chunks, mut next_page_token) = (ReadSet::default(), 0, page.next_page_token);
        for (item, stored) in page.items {
            if chunks >= CHUNKS_PER_PAGE {
                next_page_token = loaded.last().map(|(id, _)| token_after(id));
                break;
            }
            if are_settled.next() == Some(true) && !has_old_nodes {
                settled.push((item.id, item.file.chunks.len()));
                continue;
            }
            chunks += item.file.chunks.len();
            reads.file_chunks.push((stored.clone(), usize::MAX));
            loaded.push((item.id, stored));
        }
        reads.cluster = true;
        let At { index, value: view } = self
            .base
            .view("the files' chunks", reads, local_at(index), deadline)
            .await?;
        let (mut items, is_restoring) = (Vec::new(), self.base.is_restoring(view.cluster.as_ref()));
        for (id, stored) in loaded {
            let Some(file) = view.files.get(&stored) else {
                continue;
            };
            let affected = self.affected_chunks(file, &view, &node_map, is_restoring)?;
            items.push(FileHealth {
                id,
                condition: affected.first().map_or(Condition::Healthy, |(worst, ..)| *worst),
                chunks: file.chunks.len(),
                affected: affected.len(),
                shared_domain: self.shared_domain_of(file, &view, &node_map),
            });
        }
        items.extend(settled.into_iter().map(|(id, chunks)| {
            let affected = if is_restoring { chunks } else { 0 };
            FileHealth {
                id,
                condition: if affected > 0 {
                    Condition::Unconfirmed
                } else {
                    Condition::Healthy
                },
                chunks,
                affected,
                shared_domain: None,
            }
        }));
        items.sort_by(|one, other| one.id.cmp(&other.id));
        let value = ListPage {
            items,
            next_page_token,
        };
        Ok(At { index, value })
    }

    pub(super) fn shared_domain_of(
        &self,
        file: &FileRow,
        view: &View,
        node_map: &NodeMap,
    ) -> Option<&'static str> {
        file.chunks
            .iter()
            .find_map(|entry| self.shared_domain(view.chunks.get(&entry.id)?, node_map))
    }

    pub(super) fn shared_domain(&self, row: &ChunkRow, node_map: &NodeMap) -> Option<&'static str> {
        let settings = self.base.settings();
        let readable = readable_on(row, node_map);
        let factor = settings.replication_factor as usize;
        node_map
            .topology
            .shared_domain_of(row, &readable, factor, settings.placement())
    }

    /// Returns the chunks of a file that are not healthy, the worst first.
    pub(super) fn affected_chunks<'v>(
        &self,
        file: &FileRow,
        view: &'v View,
        node_map: &NodeMap,
        is_restoring: bool,
    ) -> Result<Vec<(Condition, &'v ChunkId, &'v ChunkRow)>, ServiceError> {
        let settings = self.base.settings();
        let wanted = settings.replication_factor as usize;
        let mut affected = Vec::new();
        for entry in file.chunks.iter() {
            let (id, row) = view
                .chunks
                .get_key_value(&entry.id)
                .ok_or_else(|| inconsistent_state(&format!("chunk {} of a file does not exist", entry.id)))?;
            let mut condition = Condition::of(row, node_map, wanted);
            if settings.is_secure {
                condition = condition.max(condition_by_tickets(row, node_map));
            }
            match condition {
                condition if is_restoring => affected.push((condition.max(Condition::Unconfirmed), id, row)),
                Condition::Healthy => {}
                condition => affected.push((condition, id, row)),
            }
        }
        affected.sort_by_key(|(condition, ..)| std::cmp::Reverse(*condition));
        Ok(affected)
    }
}
