//! The operator's commands for receivers. No result or error here contains a receiver's URL.

use std::time::Duration;

use zephyrfs_core::engine::At;
use zephyrfs_core::health::messages::Message;
use zephyrfs_core::row::{Ledger, MonitoringRecord, Receiver, ReceiverKind};
use zephyrfs_proto::rest;

use super::destination::Destination;
use super::{Monitoring, refusal};
use crate::base::{InvalidField, RequestContext, ServiceError, validate};

/// Start of the row ids of receivers and their ledgers, which the leader reads together.
pub(super) const START: &str = "notify-";

/// End of the row id of a ledger.
pub(super) const LEDGER: &str = "-ledger";

const MAX_RECEIVERS: usize = 12;
const MAX_URL_LENGTH: usize = 2_000;

/// Longer than a machine needs for a restart.
const DEFAULT_DELAY: Duration = Duration::from_secs(10 * 60);
const DEFAULT_CALL_INTERVAL: Duration = Duration::from_secs(5 * 60);

/// A receiver with its id and its ledger.
pub(super) struct StoredReceiver {
    pub(super) id: String,
    pub(super) receiver: Receiver,
    pub(super) ledger: Ledger,
}

impl StoredReceiver {
    /// Pairs the records below [`START`].
    pub(super) fn all_in(records: &[(String, MonitoringRecord)]) -> Vec<Self> {
        let ledger_of = |receiver: &str| {
            records.iter().find_map(|(id, record)| match record {
                MonitoringRecord::Ledger(ledger) if id.strip_suffix(LEDGER) == Some(receiver) => Some(ledger),
                _ => None,
            })
        };
        let receivers = records.iter().filter_map(|(id, record)| match record {
            MonitoringRecord::Receiver(receiver) => Some(Self {
                id: id.clone(),
                receiver: receiver.clone(),
                ledger: ledger_of(id).cloned().unwrap_or_default(),
            }),
            _ => None,
        });
        receivers.collect()
    }

    fn into_record(self) -> rest::ReceiverRecord {
        rest::ReceiverRecord {
            id: self.id,
            kind: self.receiver.kind.as_str().to_owned(),
            host: Destination::host_of(&self.receiver),
            interval_seconds: self.receiver.interval.get().div_ceil(1_000),
            waiting: self.ledger.outbox.len() as u64,
            failure: self.ledger.failure,
        }
    }
}

const fn stored_kind(kind: rest::ReceiverKind) -> ReceiverKind {
    match kind {
        rest::ReceiverKind::Webhook => ReceiverKind::Webhook,
        rest::ReceiverKind::Ntfy => ReceiverKind::Ntfy,
        rest::ReceiverKind::Slack => ReceiverKind::Slack,
        rest::ReceiverKind::Mail => ReceiverKind::Mail,
        rest::ReceiverKind::Monitor => ReceiverKind::Monitor,
    }
}

impl Monitoring {
    /// Adds a receiver. If one has this URL already, it gets the new kind and interval.
    ///
    /// # Errors
    /// [`ServiceError`]; `ClusterRefused` if there are too many.
    pub async fn add_receiver(
        &self,
        request: rest::AddReceiverRequest,
        interval: Option<Duration>,
        context: RequestContext,
    ) -> Result<At<rest::ReceiverRecord>, ServiceError> {
        let url = validate::plain_text("url", request.url.trim().to_owned(), MAX_URL_LENGTH)?;
        let invalid = |problem| InvalidField::new("url", problem);
        let kind = match request.kind {
            Some(kind) => stored_kind(kind),
            None => Destination::kind_of(&url).map_err(invalid)?,
        };
        let default_interval = match kind {
            ReceiverKind::Monitor => DEFAULT_CALL_INTERVAL,
            _ => DEFAULT_DELAY,
        };
        let receiver = Receiver {
            kind,
            url,
            interval: interval.unwrap_or(default_interval).into(),
        };
        Destination::of(&receiver).map_err(invalid)?;

        let known = self.receivers(&context).await?.value;
        let is_full = known.len() >= MAX_RECEIVERS;
        let stored = match known.into_iter().find(|known| known.receiver.url == receiver.url) {
            Some(known) => StoredReceiver { receiver, ..known },
            None if is_full => {
                return Err(refusal(format!(
                    "the cluster has {MAX_RECEIVERS} receivers; remove one with `coordinator notify remove ID`"
                )));
            }
            None => StoredReceiver {
                id: format!("{:08x}", rand::random::<u32>()),
                receiver,
                ledger: Ledger::default(),
            },
        };
        context.scope.describe(format_args!("id {}", stored.id));
        let record = MonitoringRecord::Receiver(stored.receiver.clone());
        let index = self
            .write(format!("{START}{}", stored.id), record, &context)
            .await?;
        Ok(At {
            index,
            value: stored.into_record(),
        })
    }

    /// Returns all receivers.
    ///
    /// # Errors
    /// [`ServiceError`].
    pub async fn list_receivers(
        &self,
        context: RequestContext,
    ) -> Result<At<Vec<rest::ReceiverRecord>>, ServiceError> {
        let At { index, value } = self.receivers(&context).await?;
        let value = value.into_iter().map(StoredReceiver::into_record).collect();
        Ok(At { index, value })
    }

    /// Removes a receiver. The leader then deletes its ledger.
    ///
    /// # Errors
    /// [`ServiceError`]; `NoSuchItem` if it does not exist.
    pub async fn remove_receiver(&self, id: &str, context: RequestContext) -> Result<At<()>, ServiceError> {
        let stored = self.receiver(id, &context).await?.value;
        let index = self.delete(format!("{START}{}", stored.id), &context).await?;
        Ok(At { index, value: () })
    }

    /// Sends a test message from this replica, or calls a monitor.
    ///
    /// # Errors
    /// [`ServiceError`]; `ClusterRefused` with the reason if the receiver has not taken it.
    pub async fn test_receiver(&self, id: &str, context: RequestContext) -> Result<At<()>, ServiceError> {
        let At { index, value: stored } = self.receiver(id, &context).await?;
        let status = self.health.repair_status(context).await?.value;
        let message = Message::test(&status.summary.answers);
        let cluster = self.base.engine.status().cluster_id;
        let sent = Destination::send(&stored.receiver, &message, &cluster).await;
        sent.map_err(|reason| refusal(format!("the test of receiver {id} has failed: {reason}")))?;
        Ok(At { index, value: () })
    }

    async fn receivers(&self, context: &RequestContext) -> Result<At<Vec<StoredReceiver>>, ServiceError> {
        let At { index, value } = self.records(START, context).await?;
        let value = StoredReceiver::all_in(&value);
        Ok(At { index, value })
    }

    async fn receiver(&self, id: &str, context: &RequestContext) -> Result<At<StoredReceiver>, ServiceError> {
        let At { index, value } = self.receivers(context).await?;
        match value.into_iter().find(|stored| stored.id == id) {
            Some(value) => Ok(At { index, value }),
            // The id is not repeated, because it may be a URL that was given by mistake.
            None => Err(ServiceError::NoSuchItem {
                reason: "no receiver has this id; see `coordinator notify list`".to_owned(),
            }),
        }
    }
}
