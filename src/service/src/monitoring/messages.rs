//! The leader's job that sends messages, and calls monitors.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use async_trait::async_trait;
use futures::future::join_all;
use zephyrfs_core::health::messages::{Finding, Notifier};
use zephyrfs_core::health::{Answers, ReplicaFacts, replica_problems};
use zephyrfs_core::row::{Ledger, MonitoringRecord, Receiver, ReceiverKind};
use zephyrfs_runtime::clock;

use super::destination::Destination;
use super::receivers::{LEDGER, START, StoredReceiver};
use super::{Monitoring, creation};
use crate::base::{Job, JobError, RequestContext, ServiceError};

/// The pause after a failed delivery doubles between these limits.
const FIRST_RETRY: Duration = Duration::from_secs(1);
const LAST_RETRY: Duration = Duration::from_secs(15 * 60);

/// A diagnosis reads all nodes, so it is made only this many times within a delay, but at least after the longest pause.
const OBSERVATIONS_PER_DELAY: u32 = 20;
const LONGEST_PAUSE: Duration = Duration::from_secs(30);

/// The leader's state for one receiver.
struct Channel {
    receiver: Receiver,
    notifier: Notifier,
    /// The ledger as the engine has it.
    stored: Ledger,
    next_attempt: Instant,
    backoff: Duration,
}

impl Channel {
    fn new(receiver: Receiver, ledger: Ledger) -> Self {
        Self {
            notifier: Notifier::new(ledger.clone(), receiver.interval),
            receiver,
            stored: ledger,
            next_attempt: clock::now(),
            backoff: FIRST_RETRY,
        }
    }

    const fn interval(&self) -> Duration {
        Duration::from_millis(self.receiver.interval.get())
    }

    fn is_monitor(&self) -> bool {
        self.receiver.kind == ReceiverKind::Monitor
    }

    /// Sends the next message or calls the monitor, if that is due.
    async fn attempt(&mut self, id: &str, answers: Option<&Answers>, cluster: &str) {
        if clock::now() < self.next_attempt {
            return;
        }
        let result = if self.is_monitor() {
            self.next_attempt = clock::now() + self.interval();
            Destination::call(&self.receiver).await
        } else {
            let Some(message) = answers.and_then(|answers| self.notifier.next_message(answers)) else {
                return;
            };
            let sent = Destination::send(&self.receiver, &message, cluster).await;
            sent.inspect(|()| {
                tracing::info!(receiver = id, title = message.title, "Message sent");
                self.notifier.delivered(&message);
            })
        };
        if let Err(reason) = &result {
            if self.notifier.ledger().failure.is_none() {
                tracing::warn!(
                    receiver = id,
                    reason,
                    "Cannot reach a receiver; it will be retried"
                );
            }
            self.next_attempt = clock::now() + self.backoff.min(self.interval());
            self.backoff = LAST_RETRY.min(self.backoff * 2);
        } else {
            self.backoff = FIRST_RETRY;
        }
        self.notifier.set_failure(result.err());
    }
}

/// Sends messages about problems, and calls monitors.
pub struct Messages {
    monitoring: Arc<Monitoring>,
    /// The term for which the channels were loaded. Within it, their ledgers are newer than the stored ones.
    term: Option<u64>,
    channels: BTreeMap<String, Channel>,
    observed: Option<(Instant, Answers)>,
}

impl Messages {
    /// Creates a job that looks for receivers every second.
    pub const fn new(monitoring: Arc<Monitoring>) -> Self {
        Self {
            monitoring,
            term: None,
            channels: BTreeMap::new(),
            observed: None,
        }
    }

    async fn load_receivers(&mut self) -> Result<(), ServiceError> {
        let monitoring = &self.monitoring;
        let term = monitoring.base.engine.status().term;
        let mut records = monitoring.local_records(START).await?;
        if self.term != Some(term) && !records.is_empty() {
            // A new leader may not have applied the last writes of the previous one.
            records = monitoring.records(START, &RequestContext::default()).await?.value;
            self.channels.clear();
            self.observed = None;
            self.term = Some(term);
        }
        let mut earlier = std::mem::take(&mut self.channels);
        for StoredReceiver { id, receiver, ledger } in StoredReceiver::all_in(&records) {
            let channel = earlier.remove(&id).filter(|channel| channel.receiver == receiver);
            let channel = channel.unwrap_or_else(|| Channel::new(receiver, ledger));
            self.channels.insert(id, channel);
        }
        for (id, _) in &records {
            let owner = id.strip_suffix(LEDGER);
            if owner.is_some_and(|owner| !self.channels.contains_key(owner)) {
                monitoring.base.delete_named_row(format!("{START}{id}")).await?;
            }
        }
        Ok(())
    }

    fn shortest_delay(&self) -> Option<Duration> {
        let channels = self.channels.values().filter(|channel| !channel.is_monitor());
        channels.map(Channel::interval).min()
    }

    fn observe(&mut self) {
        let Some(shortest_delay) = self.shortest_delay() else {
            return;
        };
        let pause = LONGEST_PAUSE.min(shortest_delay / OBSERVATIONS_PER_DELAY);
        if self
            .observed
            .as_ref()
            .is_some_and(|(at, _)| clock::since(*at) < pause)
        {
            return;
        }
        let Some(diagnosis) = self.monitoring.health.known_diagnosis() else {
            return;
        };
        let base = &self.monitoring.base;
        let of_replicas = replica_problems(&ReplicaFacts {
            status: &base.engine.status(),
            // That is only a notice.
            open_addresses: &[],
        });
        let mut findings: Vec<Finding> = diagnosis.problems.iter().map(Finding::from).collect();
        findings.extend(of_replicas.iter().map(Finding::from));
        let now = base.now();
        for (id, channel) in self
            .channels
            .iter_mut()
            .filter(|(_, channel)| !channel.is_monitor())
        {
            let own = findings.iter().map(|finding| finding.clone().for_receiver(id));
            channel.notifier.observe(&Vec::from_iter(own), now);
        }
        self.observed = Some((clock::now(), diagnosis.answers));
    }

    async fn store_ledgers(&mut self) -> Result<(), ServiceError> {
        for (id, channel) in &mut self.channels {
            let ledger = channel.notifier.ledger();
            if *ledger != channel.stored {
                let record = MonitoringRecord::Ledger(ledger.clone());
                let command = creation(format!("{START}{id}{LEDGER}"), record);
                self.monitoring.base.propose_internal(command).await?;
                channel.stored = ledger.clone();
            }
        }
        Ok(())
    }

    fn report_failures(&self) {
        let failure = |(id, channel): (&String, &Channel)| {
            let reason = channel.notifier.ledger().failure.clone()?;
            Some((id.clone(), reason))
        };
        let failing = self.channels.iter().filter_map(failure).collect();
        self.monitoring
            .repair
            .report_watched(|facts| facts.failing_receivers = failing);
    }
}

#[async_trait]
impl Job for Messages {
    fn name(&self) -> &'static str {
        "delivery of messages"
    }

    fn interval(&self) -> Duration {
        Duration::from_secs(1)
    }

    async fn run(&mut self, _led_for: Duration) -> Result<(), JobError> {
        self.load_receivers().await?;
        self.report_failures();
        self.monitoring.health.set_message_delay(self.shortest_delay());
        if self.channels.is_empty() {
            return Ok(());
        }
        self.observe();
        // The messages go out even if this fails: they may be about a database that takes no writes.
        let stored = self.store_ledgers().await;
        let cluster = self.monitoring.base.engine.status().cluster_id;
        let answers = self.observed.as_ref().map(|(_, answers)| answers);
        let mut attempts = Vec::new();
        for (id, channel) in &mut self.channels {
            attempts.push(channel.attempt(id, answers, &cluster));
        }
        join_all(attempts).await;
        stored?;
        Ok(self.store_ledgers().await?)
    }
}
