//! Receivers of messages, scheduled mirrors, and mass changes of folders.

use std::fmt;

use serde::{Deserialize, Serialize};

#[cfg(feature = "openapi")]
use super::bounded::{FileId, Span};
use crate::ToSchema;

/// The protocol of a receiver.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "snake_case")]
pub enum ReceiverKind {
    /// Gets a POST with JSON.
    Webhook,
    /// A topic of ntfy.
    Ntfy,
    /// An incoming webhook of Slack.
    Slack,
    /// An SMTP server.
    Mail,
    /// Gets no messages, but a GET at each interval.
    Monitor,
}

/// A receiver to add.
#[derive(Clone, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[schema(examples(json!({"url": "https://ntfy.example/ours"})))]
#[serde(deny_unknown_fields)]
pub struct AddReceiverRequest {
    /// An HTTP URL, or `smtps://USER:PASSWORD@HOST?to=ADDRESS`. It is never shown again.
    pub url: String,
    /// By default, it follows from the URL.
    #[serde(default)]
    pub kind: Option<ReceiverKind>,
    /// Time for which a problem must last before it is sent, 10m by default. For a monitor, the time between calls, 5m by default.
    #[serde(default)]
    #[schema(value_type = Option<Span>)]
    pub interval: Option<String>,
}

impl fmt::Debug for AddReceiverRequest {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("AddReceiverRequest")
            .field("kind", &self.kind)
            .finish_non_exhaustive()
    }
}

/// A receiver, without its URL.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct ReceiverRecord {
    pub id: String,
    /// `webhook`, `ntfy`, `slack`, `mail` or `monitor`.
    pub kind: String,
    /// The host in its URL.
    pub host: String,
    /// Time for which a problem must last, or between the calls of a monitor.
    pub interval_seconds: u64,
    /// Number of items that it has yet to get.
    pub waiting: u64,
    /// Reason why the last delivery failed. Null if it did not.
    #[schema(required)]
    pub failure: Option<String>,
}

/// A sign of life from a scheduled mirror.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[schema(examples(json!({"folder": "ana/Pictures/", "period": "1d", "has_succeeded": true})))]
#[serde(deny_unknown_fields)]
pub struct AnnounceMirrorRequest {
    /// Id of the folder or file that it writes.
    #[schema(value_type = FileId)]
    pub folder: String,
    /// Time between its runs.
    #[schema(value_type = Span)]
    pub period: String,
    /// A run has just succeeded.
    #[serde(default)]
    pub has_succeeded: bool,
}

/// A scheduled mirror.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct MirrorRecord {
    /// Id of the folder or file that it writes.
    pub folder: String,
    /// Time between its runs.
    pub period_seconds: u64,
    /// Time of its last success, in Unix seconds. Null before the first.
    #[schema(required)]
    pub succeeded_at: Option<i64>,
    /// It has not succeeded for two periods.
    pub is_missed: bool,
}

/// A large part of a folder was deleted or replaced in a short time.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct MassChangeRecord {
    /// The smallest folder that contains the change.
    pub folder: String,
    /// The last moment before it, in RFC 3339, as the parameter `at` takes it.
    pub moment: String,
    /// Number of deleted and replaced files that were not restored since.
    pub changed_files: u64,
    /// Number of files that the folder had at that moment.
    pub files: u64,
    /// The command that returns the folder to that moment.
    pub command: String,
}
