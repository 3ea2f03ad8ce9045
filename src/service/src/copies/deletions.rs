//! Deletions that wait for an operator: chunks that no file ever referenced, as far as the state shows.
//!
//! The state may be wrong, not the nodes: the coordinator may have started with an empty disk, or an
//! old backup was imported.

use std::time::{Duration, Instant};

use zephyrfs_core::Usage;
use zephyrfs_core::command::{PAGE, ReviewDisks, UpdateCluster};
use zephyrfs_core::engine::At;
use zephyrfs_core::id::NodeId;
use zephyrfs_core::row::{ChunkRow, ClusterRow, DiskEvidence, RecoveryRow};
use zephyrfs_core::units::Timestamp;

use super::Copies;
use crate::base::{InvalidField, RequestContext, ServiceError, wait_until, with_margin};

/// Deletions that wait for a decision, and the reason why other copies are kept.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct DeletionStatus {
    /// Unknown chunks that are kept until an operator decides, as far as they were found before the deadline.
    pub waiting: Usage,
    /// Unknown chunks that an operator decided to keep.
    pub kept: Usage,
    /// Nodes that have not confirmed their copies since the state of the cluster was restored.
    pub unconfirmed: Vec<NodeId>,
    /// Nodes from another cluster.
    pub foreign: Vec<NodeId>,
    /// Time of the newest report or restore that is shown. It comes from the rows, so no replica's clock can make an
    /// approval cover more.
    pub as_of: Timestamp,
    /// All chunks were counted before the deadline.
    pub is_complete: bool,
    /// As [`ClusterRow::is_on_hold`].
    pub is_on_hold: bool,
}

/// Decision of an operator about deletions.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum DeletionDecision {
    /// Delete the unknown chunks that wait, and trust the restored state.
    Approve {
        /// Only what a status with this `as_of` showed.
        as_of: Option<Timestamp>,
        /// Also delete the chunks that an operator has kept.
        includes_kept: bool,
    },
    /// Keep the unknown chunks.
    Keep,
}

/// Returns true if a chunk is kept until an operator allows its deletion.
pub(crate) fn is_waiting(chunk: &ChunkRow, cluster: Option<&ClusterRow>) -> bool {
    match cluster {
        Some(cluster) => !cluster.may_delete(chunk) && !cluster.is_kept(chunk),
        None => chunk.is_unknown(),
    }
}

impl Copies {
    /// Returns the deletions that wait for an operator.
    ///
    /// # Errors
    /// [`ServiceError`].
    pub async fn deletion_status(&self, context: RequestContext) -> Result<At<DeletionStatus>, ServiceError> {
        self.deletions_until(None, &context).await
    }

    /// Counts what was reported up to `as_of`, or up to now.
    async fn deletions_until(
        &self,
        as_of: Option<Timestamp>,
        context: &RequestContext,
    ) -> Result<At<DeletionStatus>, ServiceError> {
        let _turn = self.base.search_turn(context).await?;
        // The count may miss a chunk that is reported while it runs, so all such chunks must have a later time.
        let began = self.base.now();
        tokio::time::sleep(Duration::from_millis(1)).await;
        let (
            node_map,
            At {
                index,
                value: cluster,
            },
        ) = self.placement.nodes_and_cluster(context).await?;
        let restored_at = cluster
            .as_ref()
            .map_or(Timestamp::EPOCH, |cluster| cluster.restored_at);
        if as_of.is_some_and(|as_of| as_of < restored_at) {
            return Err(InvalidField::new(
                "as_of",
                "the state was restored since then; read the status again",
            )
            .into());
        }
        let until = as_of.map_or(began, |as_of| as_of.min(began)).max(restored_at);
        let mut status = DeletionStatus {
            as_of: restored_at,
            is_on_hold: cluster.as_ref().is_some_and(|cluster| cluster.is_on_hold),
            ..DeletionStatus::default()
        };
        for node in node_map.nodes().filter(|node| !node.row.is_removed()) {
            match node.row.disk.foreign_since {
                Some(since) if since > until => continue,
                Some(since) => {
                    status.foreign.push(node.id.clone());
                    status.as_of = status.as_of.max(since);
                }
                None => {}
            }
            if node.row.disk.evidence == DiskEvidence::Restored {
                status.unconfirmed.push(node.id.clone());
            }
        }
        let search = self.count_unknown(&mut status, cluster.as_ref(), until, context.deadline);
        status.is_complete = wait_until(with_margin(context.deadline), search)
            .await
            .transpose()?
            .is_some();
        Ok(At { index, value: status })
    }

    async fn count_unknown(
        &self,
        status: &mut DeletionStatus,
        cluster: Option<&ClusterRow>,
        until: Timestamp,
        deadline: Option<Instant>,
    ) -> Result<(), ServiceError> {
        let mut scan = self.base.scan_unreferenced(deadline);
        while let Some(page) = scan.next_page().await? {
            for (_, row) in &page {
                let since = cluster
                    .and_then(|cluster| cluster.unknown_since(row))
                    .unwrap_or(row.created_at);
                let count = if is_waiting(row, cluster) {
                    &mut status.waiting
                } else if cluster.is_some_and(|cluster| cluster.is_kept(row)) {
                    &mut status.kept
                } else {
                    continue;
                };
                if since <= until {
                    count.add(row.size);
                    status.as_of = status.as_of.max(since);
                }
            }
        }
        Ok(())
    }

    /// Deletes or keeps the unknown chunks that nodes have reported so far.
    ///
    /// # Errors
    /// [`ServiceError`]; the same request can be sent again.
    pub async fn decide_deletions(
        &self,
        decision: DeletionDecision,
        context: RequestContext,
    ) -> Result<At<String>, ServiceError> {
        let (as_of, includes_kept) = match decision {
            DeletionDecision::Approve { as_of, includes_kept } => (as_of, includes_kept),
            DeletionDecision::Keep => (None, true),
        };
        let status = self.deletions_until(as_of, &context).await?.value;
        let spared = if includes_kept { 0 } else { status.kept.copies };
        let chunks = status.waiting.copies + status.kept.copies - spared;
        let (update, mut message) = if decision == DeletionDecision::Keep {
            let bound = if status.is_complete { "" } else { "At least " };
            (
                UpdateCluster::KeepUnknown {
                    until: self.base.now(),
                },
                format!("{bound}{chunks} unknown chunks are kept"),
            )
        } else if status.is_complete {
            let mut message = format!(
                "{chunks} unknown chunks will be deleted after their quarantine; nodes that no longer need to send an \
                 inventory: {}",
                status.unconfirmed.len()
            );
            if !status.foreign.is_empty() {
                message += &format!(
                    "; {} nodes of another cluster now belong to this one",
                    status.foreign.len()
                );
            }
            if spared > 0 {
                message += &format!("; {spared} kept chunks stay");
            }
            let until = status.as_of;
            let update = if includes_kept {
                UpdateCluster::DeleteUnknown {
                    until,
                    by_operator: true,
                }
            } else {
                UpdateCluster::DeleteWaiting { until }
            };
            (update, message)
        } else {
            let reason =
                "cannot count the unknown chunks in time; nothing was approved, use a longer timeout";
            return Err(ServiceError::DeadlineExceeded {
                reason: reason.to_owned(),
            });
        };
        if status.is_on_hold {
            // First, so that a repeated request still finds the hold.
            self.base.delete_named_row(RecoveryRow::ID.to_owned()).await?;
            message += "; trimming, expiry and garbage collection resume";
        }
        let command = update;
        let At { mut index, .. } = self.base.propose(command, None, context.deadline).await?;
        if decision != DeletionDecision::Keep {
            for trusted in [status.unconfirmed, status.foreign].concat().chunks(PAGE) {
                let command = ReviewDisks {
                    trusted: trusted.to_vec(),
                    ..ReviewDisks::default()
                };
                index = self.base.propose(command, None, context.deadline).await?.index;
            }
        }
        tracing::warn!(decision = message, "An operator decided on pending deletions");
        Ok(At {
            index,
            value: message,
        })
    }
}
