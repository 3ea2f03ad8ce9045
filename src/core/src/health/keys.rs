//! Decides when a cluster begins to encrypt, and names what keeps it from encrypting.

use super::{Details, Problem, ProblemKind};
use crate::units::{Millis, Timestamp};

/// The state of the keys that the cluster keeps.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub enum KeyFacts {
    /// The cluster does not enforce authentication, or its data version is too old.
    #[default]
    NotApplicable,
    /// It lacks only a recovery key.
    NoRecoveryKey,
    /// It could encrypt, but has not begun.
    Waiting(Readiness),
    /// It encrypts.
    Encrypting {
        /// Names of the replicas that cannot open the master secret.
        locked: Vec<String>,
        /// Ids of the recovery keys that would open it.
        recovery_keys: Vec<String>,
    },
}

/// The facts that decide when encryption begins.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Readiness {
    /// Time from which the replicas have watched for old callers.
    pub watching_since: Timestamp,
    /// Descriptions of the programs that could not read encrypted files, and have called within [`Self::QUIET_TIME`].
    pub old_callers: Vec<String>,
    /// The cluster has files or versions with content.
    pub has_content: bool,
}

impl Readiness {
    /// A program that is used once a week shows up within this time.
    pub const QUIET_TIME: Millis = Millis::from_seconds(7 * 86_400);

    /// Returns true if encryption should begin by itself.
    pub fn is_due(&self, now: Timestamp) -> bool {
        self.old_callers.is_empty()
            && (!self.has_content || now.since(self.watching_since) >= Self::QUIET_TIME)
    }
}

pub(super) fn problem(keys: &KeyFacts, now: Timestamp) -> Option<Problem> {
    match keys {
        KeyFacts::NotApplicable => None,
        KeyFacts::NoRecoveryKey => Some(Problem::single(ProblemKind::NoRecoveryKey, Details::None)),
        KeyFacts::Waiting(readiness) if readiness.is_due(now) => None,
        KeyFacts::Waiting(readiness) if readiness.old_callers.is_empty() => {
            let left = readiness.watching_since.plus(Readiness::QUIET_TIME).since(now);
            let days = left.get().div_ceil(86_400_000);
            Some(Problem::single(
                ProblemKind::EncryptionWaits,
                Details::DaysLeft(days),
            ))
        }
        KeyFacts::Waiting(Readiness { old_callers, .. }) => Some(Problem {
            kind: ProblemKind::OldClients,
            count: old_callers.len() as u64,
            details: Details::Callers(old_callers.clone()),
        }),
        KeyFacts::Encrypting {
            locked,
            recovery_keys,
        } => Some(Problem {
            kind: ProblemKind::KeysLocked,
            count: locked.len() as u64,
            details: Details::Locked {
                replicas: locked.clone(),
                recovery_keys: recovery_keys.clone(),
            },
        }),
    }
}

#[cfg(test)]
mod tests {
    use super::Readiness;
    use crate::units::{Millis, Timestamp};

    #[test]
    fn encryption_begins_at_once_without_content_and_otherwise_after_a_quiet_week() {
        let week = Readiness::QUIET_TIME;
        for (has_content, old_callers, waited, is_due) in [
            (false, 0, Millis::new(0), true),
            (false, 1, week, false),
            (true, 0, week.minus(Millis::new(1)), false),
            (true, 0, week, true),
            (true, 1, week.times(2), false),
        ] {
            let readiness = Readiness {
                watching_since: Timestamp::EPOCH,
                old_callers: vec!["old".to_owned(); old_callers],
                has_content,
            };
            assert_eq!(
                readiness.is_due(Timestamp::EPOCH.plus(waited)),
                is_due,
                "{readiness:?}"
            );
        }
    }
}
