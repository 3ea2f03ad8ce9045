//! Commands with their metadata: proposals and log entries.

use serde::{Deserialize, Serialize};

use crate::command::Command;
use crate::id::RequestId;
use crate::row::Fingerprint;
use crate::units::{Millis, Timestamp};
use crate::view::ReadSet;

/// A command that is not ordered yet and has no timestamp.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct Proposal {
    /// Id of the proposal.
    pub id: RequestId,
    /// Idempotency key, if the client sent one.
    pub idempotency: Option<Idempotency>,
    /// Command to apply.
    pub command: Command,
}

/// Idempotency key: a client can retry a request with it without repeating the effect.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Idempotency {
    /// Key that the client chose.
    pub key: String,
    /// Digest of the request.
    pub fingerprint: Fingerprint,
    /// Retention period of the response.
    pub keep_for: Millis,
    /// Text to remember with the response.
    #[cfg(test)]
    #[serde(default, rename = "note@19")]
    pub note: Option<String>,
}

impl Idempotency {
    /// Follows the caller in a stored key. Keys of clients contain no control characters.
    pub(crate) const SEPARATOR: char = '\u{1}';

    /// Returns the stored form of a key that belongs to one caller.
    pub fn key_of(caller: &str, key: &str) -> String {
        format!("{caller}{}{key}", Self::SEPARATOR)
    }

    /// Creates a key for a request with this digest.
    pub const fn new(key: String, fingerprint: Fingerprint, keep_for: Millis) -> Self {
        Self {
            key,
            fingerprint,
            keep_for,
            #[cfg(test)]
            note: None,
        }
    }
}

/// A command as stored in the log.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct Envelope {
    /// Time of the proposal by the leader's clock. Decisions use [`crate::Context::now`] instead, which never runs
    /// backwards.
    pub proposed_at: Timestamp,
    /// Proposed command.
    pub proposal: Proposal,
}

impl Proposal {
    /// Returns the rows to load before the decision.
    pub fn reads(&self) -> ReadSet {
        let mut reads = self.command.reads();
        if let Some(idempotency) = &self.idempotency {
            reads.requests.push(idempotency.key.clone());
        }
        reads
    }
}
