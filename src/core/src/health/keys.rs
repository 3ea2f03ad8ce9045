//! Decides when a cluster begins to encrypt, and names what keeps it from encrypting.

use super::{Details, Problem, ProblemKind};
use crate::row::{Policies, Publicity};

/// The state of the keys that the cluster keeps.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub enum KeyFacts {
    /// The cluster does not enforce authentication, or is about to encrypt.
    #[default]
    NotApplicable,
    /// It lacks only a recovery key.
    NoRecoveryKey,
    /// It [waits for its operator](encryption_needs_consent).
    Waiting,
    /// It encrypts.
    Encrypting {
        /// Names of the replicas that cannot open the master secret.
        locked: Vec<String>,
        /// Ids of the recovery keys that would open it.
        recovery_keys: Vec<String>,
    },
}

/// Returns true if only an operator may begin encryption. Public files then need gateways with a credential of their own, which
/// a cluster that has served them in plain may lack, and the step cannot be undone.
pub fn encryption_needs_consent(has_content: bool, policies: &Policies) -> bool {
    let mut rows = policies.0.values();
    has_content && rows.any(|row| row.settings.public > Some(Publicity::Off))
}

pub(super) fn problem(keys: &KeyFacts) -> Option<Problem> {
    match keys {
        KeyFacts::NotApplicable => None,
        KeyFacts::NoRecoveryKey => Some(Problem::single(ProblemKind::NoRecoveryKey, Details::None)),
        KeyFacts::Waiting => Some(Problem::single(ProblemKind::EncryptionWaits, Details::None)),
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
    use super::encryption_needs_consent;
    use crate::id::RequestId;
    use crate::row::{Policies, PolicyRow, Publicity};

    #[test]
    fn encryption_needs_consent_only_with_content_and_a_public_folder() {
        for (has_content, public, expected) in [
            (false, Some(Publicity::IncludingEncrypted), false),
            (true, None, false),
            (true, Some(Publicity::Off), false),
            (true, Some(Publicity::IncludingEncrypted), true),
        ] {
            let mut row = PolicyRow::new(RequestId::from_bytes([0; 16]));
            row.settings.public = public;
            let mut policies = Policies::default();
            policies.0.insert("folder/".to_owned(), row);
            assert_eq!(
                encryption_needs_consent(has_content, &policies),
                expected,
                "{public:?}"
            );
        }
    }
}
