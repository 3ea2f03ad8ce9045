//! Receivers of messages, what they were told, and what the cluster watches for them.

use std::fmt;

use serde::{Deserialize, Serialize};

use crate::health::Severity;
use crate::units::{ByteSize, Millis, Timestamp};

/// A record of monitoring.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct MonitoringRow {
    /// The content.
    pub record: Box<MonitoringRecord>,
    /// Time of the last write.
    pub written_at: Timestamp,
}

/// The content of a [`MonitoringRow`].
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum MonitoringRecord {
    /// Written by an operator.
    Receiver(Receiver),
    /// Written by the leader, for one receiver.
    Ledger(Ledger),
    /// Written by the client that runs the mirror.
    Mirror(Mirror),
    /// Written by the leader: the used space of all nodes, once a day, the oldest first.
    UsedSpace(Vec<(Timestamp, ByteSize)>),
}

/// A destination of messages.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Receiver {
    /// Its protocol.
    pub kind: ReceiverKind,
    /// A secret: it has a password, or is one.
    pub url: String,
    /// Time for which a problem must last before it is sent. For a monitor, the time between calls.
    pub interval: Millis,
}

impl fmt::Debug for Receiver {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Receiver")
            .field("kind", &self.kind)
            .finish_non_exhaustive()
    }
}

/// The protocol of a [`Receiver`].
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum ReceiverKind {
    /// JSON over HTTP.
    Webhook,
    /// A topic of ntfy.
    Ntfy,
    /// An incoming webhook of Slack.
    Slack,
    /// SMTP.
    Mail,
    /// Gets no messages, but regular calls, and raises an alarm when they stop.
    Monitor,
}

impl ReceiverKind {
    /// Returns the name in the API.
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Webhook => "webhook",
            Self::Ntfy => "ntfy",
            Self::Slack => "slack",
            Self::Mail => "mail",
            Self::Monitor => "monitor",
        }
    }
}

/// What a receiver was told, and what it has yet to get.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Ledger {
    /// The announced problems that last, or have ended recently.
    pub incidents: Vec<Incident>,
    /// Undelivered news, the oldest first.
    pub outbox: Vec<News>,
    /// Number of news that did not fit into the outbox.
    pub dropped: u64,
    /// Reason why the last delivery failed. It contains no secret.
    pub failure: Option<String>,
}

/// An announced problem of one node, folder or other subject.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Incident {
    /// Name of the kind of problem.
    pub kind: String,
    /// Empty if the problem has no subjects.
    pub subject: String,
    /// The problem's summary without its details.
    pub title: String,
    /// Time of the last news about it.
    pub told_at: Timestamp,
    /// Time for which it must be absent to be over.
    pub quiet_time: Millis,
    /// Start of its absence.
    pub absent_since: Option<Timestamp>,
    /// Its end was announced.
    pub is_over: bool,
}

/// One paragraph of a message.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct News {
    /// Time at which it was found.
    pub at: Timestamp,
    /// What has happened to the problem.
    pub phase: Phase,
    /// Name of the kind of problem.
    pub kind: String,
    /// Its urgency. An end is a notice.
    pub severity: Severity,
    /// The summary without its details.
    pub title: String,
    /// The summary, as `status` has it.
    pub summary: String,
    /// The next step. Empty at the end.
    pub advice: String,
}

/// What has happened to a problem.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum Phase {
    /// It is new, or has a new subject.
    Began,
    /// It still exists.
    Lasts,
    /// It is over.
    Ended,
}

impl Phase {
    /// Returns the name in the body of a webhook.
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Began => "began",
            Self::Lasts => "lasts",
            Self::Ended => "ended",
        }
    }
}

/// A folder that a client uploads on a schedule.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Mirror {
    /// Id of the folder, or of a single file.
    pub folder: String,
    /// Time between its runs.
    pub period: Millis,
    /// Time of its first announcement.
    pub announced_at: Timestamp,
    /// End of its last successful run.
    pub succeeded_at: Option<Timestamp>,
}

impl Mirror {
    /// Returns true if it has not succeeded for two periods.
    pub fn is_missed(&self, now: Timestamp) -> bool {
        now.since(self.succeeded_at.unwrap_or(self.announced_at)) > self.period.times(2)
    }
}
