//! Lookups and lists of current files.

use zephyrfs_core::engine::{At, Page};
use zephyrfs_core::id::{ChunkId, ContentHash, FileId, NodeId, Stage};
use zephyrfs_core::row::{Fate, FileChunk, FileKind, FileRow};
use zephyrfs_core::units::{AppliedIndex, ByteSize, Timestamp};
use zephyrfs_core::{ReadSet, Rejection, View};
use zephyrfs_runtime::prefix::END;

use super::Catalogue;
use super::request::FileListQuery;
use crate::base::{
    ListPage, RequestContext, ServiceError, decode_token, encode_token, inconsistent_state, local_at,
    validate,
};

/// A file with its chunks.
#[derive(Debug, Clone, PartialEq)]
pub struct FileDetails {
    /// File id.
    pub id: FileId,
    /// Stored row.
    pub file: FileRow,
    /// Chunks in ascending order of their index.
    pub chunks: Vec<FileChunkDetails>,
    /// Time of the last registration. The coordinator only hands out locations and does not see reads.
    pub last_accessed: Timestamp,
}

/// A chunk of a file.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct FileChunkDetails {
    /// Chunk id.
    pub id: ChunkId,
    /// Hash of the content.
    pub hash: ContentHash,
    /// Length.
    pub size: ByteSize,
    /// Index in the file.
    pub index: u32,
    /// Nodes that store the chunk, followed by assigned nodes.
    pub nodes: Vec<NodeId>,
    /// Their [shards](zephyrfs_core::row::ChunkRow::shard_names).
    pub shards: Vec<String>,
}

/// A file in a list, without its chunks.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct FileSummary {
    /// File id.
    pub id: FileId,
    /// Stored row.
    pub file: FileRow,
}

impl Catalogue {
    /// Returns one file with its chunks.
    ///
    /// # Errors
    /// [`ServiceError`]; `Rejected` if the file does not exist.
    pub async fn file(
        &self,
        file_id: String,
        context: RequestContext,
    ) -> Result<At<FileDetails>, ServiceError> {
        let id: FileId = validate::id(&self.base.limits.for_files(), "file_id", file_id)?;
        self.check_lookup(&id, &context)?;
        self.details(id, &context).await
    }

    /// Returns a file in any stage, under the id that clients know.
    pub(crate) async fn details(
        &self,
        id: FileId,
        context: &RequestContext,
    ) -> Result<At<FileDetails>, ServiceError> {
        let reads = ReadSet {
            file_chunks: vec![(id.clone(), usize::MAX)],
            files: vec![id.clone()],
            ..ReadSet::default()
        };
        let At { index, value: view } = self
            .base
            .view("the file", reads, context.freshness, context.deadline)
            .await?;
        details_in(&id, &view, index)
    }

    /// Checks that a request may read a file. A folder above its prefixes is no file, whatever is stored.
    pub(crate) fn check_lookup(&self, id: &FileId, context: &RequestContext) -> Result<(), ServiceError> {
        match (context.scope.is_parent(id), context.scope.is_enforced()) {
            (false, _) => context.scope.check_file(id),
            (true, false) => Ok(()),
            (true, true) => Err(ServiceError::Rejected {
                rejection: Rejection::missing(id),
                index: self.base.engine.totals().index,
            }),
        }
    }

    /// Returns a page of files, ordered by id.
    ///
    /// # Errors
    /// [`ServiceError`].
    pub async fn list_files(
        &self,
        FileListQuery {
            prefix,
            page,
            all_kinds,
            ..
        }: FileListQuery,
        context: RequestContext,
    ) -> Result<At<ListPage<FileSummary>>, ServiceError> {
        let limits = self.base.limits.for_files();
        let limit = validate::page_size(&limits, page.limit)?;
        let prefix = validate::plain_text("prefix", prefix, limits.max_id_length)?;
        let after: Option<FileId> = decode_token(&limits, &page.token)?;
        let files = self.visible_files((Stage::Current, &prefix), after, limit, &context);
        let At { index, value: page } = files.await?;
        let items = page.items.into_iter();
        let value = ListPage {
            items: items
                .filter(|(_, file)| all_kinds || *file.kind() == FileKind::Regular)
                .map(|(id, file)| FileSummary { id, file })
                .collect(),
            next_page_token: page.next.as_ref().map(|id| encode_token(id.as_str())),
        };
        Ok(At { index, value })
    }

    /// Like `Base::files_below`, with only the files that a request may see.
    pub(crate) async fn visible_files(
        &self,
        (stage, prefix): (Stage, &str),
        after: Option<FileId>,
        limit: usize,
        context: &RequestContext,
    ) -> Result<At<Page<FileId, FileRow>>, ServiceError> {
        let (mut items, mut index) = (Vec::<(FileId, FileRow)>::new(), None);
        let mut next = None;
        for prefix in context.scope.narrow(prefix)? {
            if items.len() >= limit {
                next = items.last().map(|(id, _)| id.clone());
                break;
            }
            let freshness = index.map_or(context.freshness, local_at);
            if let Some(name) = prefix.strip_suffix(END).filter(|_| stage == Stage::Current) {
                // An id sorts before all others that start with it.
                let first = self
                    .base
                    .files_below((stage, name), None, 1, freshness, context.deadline);
                let first = first.await?;
                let is_due =
                    |id: &FileId| id.as_str() == name && after.as_ref().is_none_or(|after| after < id);
                items.extend(first.value.items.into_iter().filter(|(id, _)| is_due(id)));
                index = Some(first.index);
                continue;
            }
            // The whole id counts, because the prefix of one file's versions is longer than that file's name.
            let start = format!("{}{prefix}", stage.mark());
            let after = after.clone().filter(|after| after.as_str() >= start.as_str());
            let page = self
                .base
                .files_below(
                    (stage, prefix),
                    after,
                    limit - items.len(),
                    freshness,
                    context.deadline,
                )
                .await?;
            items.extend(page.value.items);
            (index, next) = (Some(page.index), page.value.next);
            if next.is_some() {
                break;
            }
        }
        Ok(At {
            index: index.unwrap_or_default(),
            value: Page { items, next },
        })
    }
}

/// Returns a file whose chunks were loaded, under the id that clients know.
pub(crate) fn details_in(
    id: &FileId,
    view: &View,
    index: AppliedIndex,
) -> Result<At<FileDetails>, ServiceError> {
    let file = view.files.get(id);
    let Some(file) = file.filter(|file| file.provenance.fate != Fate::Purged) else {
        let rejection = Rejection::missing(id);
        return Err(ServiceError::Rejected { rejection, index });
    };
    let value = FileDetails {
        chunks: chunks_of(id, file, file.chunks.iter(), view)?,
        last_accessed: file.created_at,
        file: file.clone(),
        id: id.public(),
    };
    Ok(At { index, value })
}

/// Returns these chunks of a file with their nodes.
pub(super) fn chunks_of<'f>(
    id: &FileId,
    file: &FileRow,
    entries: impl Iterator<Item = &'f FileChunk>,
    view: &View,
) -> Result<Vec<FileChunkDetails>, ServiceError> {
    entries
        .map(|entry| {
            let chunk = view.chunks.get(&entry.id).ok_or_else(|| {
                inconsistent_state(&format!(
                    "file {id} contains chunk {}, which does not exist",
                    entry.id
                ))
            })?;
            Ok(FileChunkDetails {
                id: entry.id.clone(),
                hash: chunk.hash.clone(),
                size: file.size_of(&entry.id, chunk),
                index: entry.index,
                nodes: chunk.nodes_stored_first().cloned().collect(),
                shards: chunk.shard_names(chunk.nodes_stored_first()),
            })
        })
        .collect()
}
