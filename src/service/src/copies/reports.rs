//! Records chunks that a node has just stored, removed or verified, many with one command.

use std::collections::BTreeSet;

use zephyrfs_core::command::{HeldChunk, RecordInventory, RecordVerifications, ReportOrder};
use zephyrfs_core::engine::{At, Freshness};
use zephyrfs_core::id::{ChunkId, NodeId};
use zephyrfs_core::row::CopyState;
use zephyrfs_core::units::AppliedIndex;
use zephyrfs_core::{ReadSet, Rejection};
use zephyrfs_proto::coordinator as wire;

use super::{Copies, validate};
use crate::base::commands::RecordedInventory;
use crate::base::{RequestContext, ServiceError, local, local_at};

/// Chunks whose copy on the node does not count.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct RejectedCopies(pub Vec<ChunkId>);

/// Changes on a node, as received.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct ChangeReport {
    /// Chunks that it has stored.
    pub chunks: Vec<wire::HeldChunk>,
    /// Ids of chunks that it no longer has.
    pub removed: Vec<String>,
    /// Results of its tasks to verify copies.
    pub verifications: Vec<wire::Verification>,
    /// It has given vouchers for the chunks, so commits have probably recorded them.
    pub has_vouched: bool,
    /// If it has given vouchers for only some of them, their ids.
    pub vouched_ids: Vec<String>,
}

impl Copies {
    /// Records that a node has stored chunks. Repeating it changes nothing.
    ///
    /// # Errors
    /// [`ServiceError`]; `Rejected` if the node does not exist or was unregistered.
    pub async fn report_chunks(
        &self,
        node_id: String,
        chunks: Vec<wire::HeldChunk>,
        context: RequestContext,
    ) -> Result<At<RejectedCopies>, ServiceError> {
        self.report_changes(
            node_id,
            ChangeReport {
                chunks,
                ..ChangeReport::default()
            },
            context,
        )
        .await
    }

    /// Records changes on a node, unless it has reported newer ones.
    ///
    /// # Errors
    /// As for [`Self::report_chunks`]; also `Rejected` if another process has registered under the id.
    pub async fn report_changes(
        &self,
        node_id: String,
        ChangeReport {
            chunks,
            removed,
            verifications,
            has_vouched,
            vouched_ids,
        }: ChangeReport,
        context: RequestContext,
    ) -> Result<At<RejectedCopies>, ServiceError> {
        let node: NodeId = validate::id(&self.base.limits, "node_id", node_id)?;
        context.scope.check(node.as_str())?;
        let held = validate::stored_chunks(&self.base.limits, chunks)?;

        let settings = self.base.settings();
        let removed = validate::removed_chunks(&self.base.limits, removed)?;
        let results = validate::verifications(&self.base.limits, verifications)?;
        let named: BTreeSet<String> = vouched_ids.into_iter().collect();
        let ids = held.iter().map(|held| &held.chunk);
        let vouched = ids
            .filter(|id| has_vouched || named.contains(id.as_str()))
            .cloned()
            .collect();
        let report = RecordInventory {
            vouched,
            node: node.clone(),
            held: held.clone(),
            missing: Vec::new(),
            removed,
            is_verified: true,
            order: self.base.order_of(context.process.as_deref())?,
            quarantine: settings.quarantine.into(),
            max_copies: settings.max_nodes_per_chunk,
        };
        let (mut index, recorded) = match self.record(report, has_vouched, &context).await {
            Ok(At { index, value }) => (index, value.found + value.quarantined),
            // Only the sender of a repeated request still waits for the answer.
            Err(ServiceError::Rejected {
                rejection: Rejection::OutdatedReport { .. },
                index,
            }) => (index, 0),
            Err(error) => return Err(error),
        };
        if !results.is_empty() {
            let command = RecordVerifications {
                node: node.clone(),
                results,
                wanted: settings.replication_factor,
                time: settings.task_time(),
            };
            index = self.base.propose(command, None, context.deadline).await?.index;
        }
        if recorded == held.len() as u64 {
            return Ok(At {
                index,
                value: RejectedCopies::default(),
            });
        }
        // Some copies counted before, or do not count.
        let ids: BTreeSet<ChunkId> = held.iter().map(|held| held.chunk.clone()).collect();
        let reads = ReadSet {
            chunks: ids.iter().cloned().collect(),
            ..ReadSet::default()
        };
        let rows = self
            .base
            .view("the chunks", reads, local_at(index), context.deadline)
            .await?
            .value
            .chunks;
        let rules = self.base.rules_context();
        let counts = |held: &&HeldChunk| {
            rows.get(&held.chunk).is_some_and(|row| {
                let replica = row.copy_on(&node);
                rules.has_content(row, &held.hash, held.size)
                    && replica.is_some_and(|replica| replica.state == CopyState::Stored)
            })
        };
        let counted: BTreeSet<&ChunkId> = held.iter().filter(counts).map(|held| &held.chunk).collect();
        let rejected = ids.iter().filter(|id| !counted.contains(id));
        Ok(At {
            index,
            value: RejectedCopies(rejected.cloned().collect()),
        })
    }

    /// Proposes a report, unless it only repeats what vouchers or earlier reports have said.
    async fn record(
        &self,
        report: RecordInventory,
        has_vouched: bool,
        context: &RequestContext,
    ) -> Result<At<RecordedInventory>, ServiceError> {
        // Other reports are mostly news, which this replica can tell without a round trip.
        let may_repeat = report.removed.is_empty()
            && (has_vouched || self.repeated_at(&report, local(), context).await?.is_some());
        if may_repeat && let Some(index) = self.repeated_at(&report, Freshness::default(), context).await? {
            let value = RecordedInventory::default();
            return Ok(At { index, value });
        }
        self.base.propose(report, None, context.deadline).await
    }

    /// Returns the index of a state that a report would not change. Only the rules can refuse one of a wrong process.
    async fn repeated_at(
        &self,
        report: &RecordInventory,
        freshness: Freshness,
        context: &RequestContext,
    ) -> Result<Option<AppliedIndex>, ServiceError> {
        let reading = self
            .base
            .view("the chunks", report.reads(), freshness, context.deadline);
        let At { index, value: view } = reading.await?;
        let is_in_order = view.nodes.get(&report.node).is_some_and(|node| {
            let is_known = |order: &ReportOrder| {
                order.incarnation == node.incarnation() && order.last_removal <= node.disk.last_removal
            };
            !node.is_removed() && report.order.as_ref().is_none_or(is_known)
        });
        let is_repeated = is_in_order && report.news(&view, &self.base.rules_context()).is_empty();
        Ok(is_repeated.then_some(index))
    }
}
