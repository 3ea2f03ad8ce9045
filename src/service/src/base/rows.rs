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
