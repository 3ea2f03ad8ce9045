//! Locks, which keep a version whatever its retention is.

use serde::{Deserialize, Serialize};

use super::ClusterRow;
use crate::units::{Millis, Timestamp};

/// The protection of one version.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Lock {
    /// It stays for some time.
    pub term: Option<LockTerm>,
    /// It stays until an operator lifts this legal hold.
    pub is_held: bool,
}

/// Who can end a lock early.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum LockMode {
    /// An operator who asks for that.
    #[default]
    Governance,
    /// No one.
    Compliance,
}

/// The time for which a version is locked.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct LockTerm {
    /// Its mode.
    pub mode: LockMode,
    /// The date that clients see.
    pub until: Timestamp,
    /// Time of its last change.
    pub since: Timestamp,
    /// The supervised time from then on for which it lasts. A date alone would let a jump of the clock end it.
    pub lasts: Millis,
}

/// How far a caller may change locks.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum Authority {
    /// It may set and extend them up to the folder's maximum.
    #[default]
    Client,
    /// It may also exceed the maximum, and lift holds.
    Operator,
    /// An operator who has asked to ignore governance locks.
    Bypass,
}

impl LockMode {
    /// Returns the mode with this name.
    pub fn named(name: &str) -> Option<Self> {
        [Self::Governance, Self::Compliance]
            .into_iter()
            .find(|mode| mode.as_str() == name)
    }

    /// Returns its name in the API.
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Governance => "governance",
            Self::Compliance => "compliance",
        }
    }
}

impl LockTerm {
    /// Returns a term that begins now.
    pub const fn new(mode: LockMode, until: Timestamp, now: Timestamp) -> Self {
        Self {
            mode,
            until,
            since: now,
            lasts: until.since(now),
        }
    }

    /// Returns its end, as far as that is known now. Without the cluster's row, no time has been supervised.
    pub fn end(&self, cluster: Option<&ClusterRow>, now: Timestamp) -> Timestamp {
        let end = cluster.and_then(|cluster| cluster.after_supervised(self.since, self.lasts, now));
        end.unwrap_or(now.plus(self.lasts))
    }
}

impl Lock {
    /// Returns the part that is in force now, and that this caller cannot ignore. Even operators must lift a hold first.
    #[must_use]
    pub fn binding(self, authority: Authority, cluster: Option<&ClusterRow>, now: Timestamp) -> Self {
        let binds = |term: &LockTerm| {
            now < term.end(cluster, now)
                && (term.mode == LockMode::Compliance || authority != Authority::Bypass)
        };
        Self {
            term: self.term.filter(binds),
            is_held: self.is_held,
        }
    }

    /// Returns true if it has a term or a hold.
    pub const fn is_set(self) -> bool {
        self.term.is_some() || self.is_held
    }

    /// Says what keeps a version, and who can change that. The lock must be [binding](Self::binding).
    pub(crate) fn describe(self, cluster: Option<&ClusterRow>, now: Timestamp) -> String {
        let Some(term) = self.term else {
            return "it has a legal hold, which only an operator can lift".to_owned();
        };
        let left = crate::health::span(term.end(cluster, now).since(now));
        match term.mode {
            LockMode::Governance => {
                format!("its governance lock lasts for another {left}, and only an operator can bypass it")
            }
            LockMode::Compliance => {
                format!("its compliance lock lasts for another {left}, and no one can shorten it")
            }
        }
    }
}
