//! Tells people about the problems of `status`, and keeps the records from which some of them follow.

mod destination;
mod mail;
mod messages;
mod mirrors;
mod receivers;
mod space;

use std::sync::Arc;

use zephyrfs_core::ReadSet;
use zephyrfs_core::command::{ChangeNamedRow, NamedChange};
use zephyrfs_core::engine::At;
use zephyrfs_core::row::{MonitoringRecord, MonitoringRow, NewRow};
use zephyrfs_core::units::AppliedIndex;

use crate::base::{Base, RequestContext, ServiceError};
use crate::health::Health;
use crate::repair::Repairer;

pub use messages::Messages;
pub use mirrors::MirrorWatch;
pub use space::SpaceWatch;

/// Receivers of messages, and scheduled mirrors.
pub struct Monitoring {
    base: Arc<Base>,
    repair: Arc<Repairer>,
    health: Arc<Health>,
}

impl Monitoring {
    pub(crate) fn new(base: &Arc<Base>, repair: &Arc<Repairer>, health: &Arc<Health>) -> Arc<Self> {
        Arc::new(Self {
            base: Arc::clone(base),
            repair: Arc::clone(repair),
            health: Arc::clone(health),
        })
    }

    /// Returns this replica's records whose row ids have a start, each with the rest of its id.
    async fn local_records(&self, start: &str) -> Result<Vec<(String, MonitoringRecord)>, ServiceError> {
        let mut records = Vec::new();
        for (id, row) in self.base.named_rows::<MonitoringRow>(start).await? {
            if let Some(rest) = id.strip_prefix(start) {
                records.push((rest.to_owned(), *row.record));
            }
        }
        Ok(records)
    }

    /// Like [`Self::local_records`], but as fresh as a request demands.
    async fn records(
        &self,
        start: &str,
        context: &RequestContext,
    ) -> Result<At<Vec<(String, MonitoringRecord)>>, ServiceError> {
        let what = "the receivers and mirrors";
        let view = self
            .base
            .view(what, ReadSet::default(), context.freshness, context.deadline);
        let index = view.await?.index;
        let value = self.local_records(start).await?;
        Ok(At { index, value })
    }

    /// Creates or replaces a record for a request.
    async fn write(
        &self,
        id: String,
        record: MonitoringRecord,
        context: &RequestContext,
    ) -> Result<AppliedIndex, ServiceError> {
        let written = self.base.propose(creation(id, record), None, context.deadline);
        Ok(written.await?.index)
    }

    /// Deletes a record for a request. If it is gone already, a retry or another caller was faster.
    async fn delete(&self, id: String, context: &RequestContext) -> Result<AppliedIndex, ServiceError> {
        let change = NamedChange::Revoke;
        let command = ChangeNamedRow { id, change };
        match self.base.propose(command, None, context.deadline).await {
            Ok(At { index, .. }) | Err(ServiceError::Rejected { index, .. }) => Ok(index),
            Err(error) => Err(error),
        }
    }
}

fn creation(id: String, record: MonitoringRecord) -> ChangeNamedRow {
    let change = NamedChange::Create(NewRow::monitoring(record));
    ChangeNamedRow { id, change }
}

const fn refusal(reason: String) -> ServiceError {
    ServiceError::ClusterRefused { reason }
}
