//! Reads that several components need.

use std::time::Instant;

use zephyrfs_core::engine::{At, Freshness, Page};
use zephyrfs_core::id::{FileId, NodeId, Stage};
use zephyrfs_core::row::{FileRow, Policies};
use zephyrfs_core::{ReadSet, Usage, View};

use super::Base;
use super::engine::{local, local_at};
use super::error::ServiceError;
use super::request::RequestContext;

/// The files that are read for one batch list about this many chunks at most.
const BATCH_CHUNKS: usize = 8_000;

impl Base {
    /// Reads the recorded rows of a node.
    pub(crate) async fn view_of_node(
        &self,
        node: &NodeId,
        freshness: Freshness,
        deadline: Option<Instant>,
    ) -> Result<At<View>, ServiceError> {
        let reads = ReadSet {
            nodes: vec![node.clone()],
            ..ReadSet::default()
        };
        self.view("the node", reads, freshness, deadline).await
    }

    pub(crate) async fn view_of_files(
        &self,
        files: &[&FileId],
        context: &RequestContext,
    ) -> Result<At<View>, ServiceError> {
        let reads = ReadSet {
            files: files.iter().copied().cloned().collect(),
            ..ReadSet::default()
        };
        self.view("the file", reads, Freshness::default(), context.deadline)
            .await
    }

    /// Reads the files of as many groups as fit into one batch, and at least those of the first. Returns the number of groups.
    pub(crate) async fn batch_of_files(
        &self,
        groups: &[Vec<FileId>],
        freshness: Freshness,
        deadline: Option<Instant>,
    ) -> Result<(usize, At<View>), ServiceError> {
        let ids = groups.concat();
        let reading = self.engine.file_rows(&ids, BATCH_CHUNKS, freshness);
        let At { index, value: rows } = self.read("the files", deadline, reading).await?;
        let mut needed = 0;
        let is_complete = |group: &&Vec<FileId>| {
            needed += group.len();
            needed <= rows.len()
        };
        let complete = groups.iter().take_while(is_complete).count();
        if let Some(first) = groups.first().filter(|_| complete == 0) {
            let reads = ReadSet {
                files: first.clone(),
                ..ReadSet::default()
            };
            return Ok((1, self.view("the files", reads, freshness, deadline).await?));
        }
        let found = ids.into_iter().zip(rows);
        let value = View {
            files: found.filter_map(|(id, row)| Some((id, row?))).collect(),
            ..View::default()
        };
        Ok((complete, At { index, value }))
    }

    /// Returns a page of the current files below a prefix, with only the first of each subfolder. `None` if the engine prefers a
    /// read for each subfolder.
    pub(crate) async fn first_files(
        &self,
        (prefix, delimiter): (&str, &str),
        after: Option<FileId>,
        limit: usize,
        deadline: Option<Instant>,
    ) -> Result<Option<Page<FileId, FileRow>>, ServiceError> {
        let read = |after| {
            let reading = self.engine.first_files(prefix, delimiter, after, limit);
            self.read("the list of files", deadline, reading)
        };
        let Some(mut page) = read(after).await? else {
            return Ok(None);
        };
        if page.next.as_ref().is_some_and(|id| !id.is_current())
            && let Some(rest) = read(Some(Stage::AFTER_MARKS.into())).await?
        {
            page.items.extend(rest.items);
            page.next = rest.next;
        }
        page.items.retain(|(id, _)| id.is_current());
        Ok(Some(page))
    }

    pub(crate) async fn usage_of(&self, node: &NodeId) -> Result<Usage, ServiceError> {
        Ok(self
            .view(
                "the usage of a node",
                ReadSet {
                    usage: vec![node.clone()],
                    ..ReadSet::default()
                },
                local(),
                None,
            )
            .await?
            .value
            .usage
            .remove(node)
            .unwrap_or_default())
    }

    pub(crate) async fn policies(
        &self,
        freshness: Freshness,
        deadline: Option<Instant>,
    ) -> Result<At<Policies>, ServiceError> {
        let reads = ReadSet {
            policies: true,
            ..ReadSet::default()
        };
        let At { index, value } = self.view("the policies", reads, freshness, deadline).await?;
        Ok(At {
            index,
            value: value.policies,
        })
    }

    /// Returns a page of the files in a stage whose public ids start with a prefix.
    pub(crate) async fn files_below(
        &self,
        (stage, prefix): (Stage, &str),
        after: Option<FileId>,
        limit: usize,
        freshness: Freshness,
        deadline: Option<Instant>,
    ) -> Result<At<Page<FileId, FileRow>>, ServiceError> {
        let prefix = format!("{}{prefix}", stage.mark());
        let read = |after, limit, freshness| {
            self.read(
                "the list of files",
                deadline,
                self.engine.files(&prefix, after, limit, freshness),
            )
        };

        let At {
            index,
            value: mut page,
        } = read(after, limit, freshness).await?;

        if stage == Stage::Current && page.next.as_ref().is_some_and(|id| !id.is_current()) {
            // A few ids of clients sort after those of the other stages.
            page.items.retain(|(id, _)| id.is_current());
            let left = limit.saturating_sub(page.items.len()).max(1);
            let rest = read(Some(Stage::AFTER_MARKS.into()), left, local_at(index))
                .await?
                .value;
            page.items.extend(rest.items);
            page.next = rest.next;
        }

        page.items.retain(|(id, _)| id.stage() == stage);
        Ok(At { index, value: page })
    }
}
