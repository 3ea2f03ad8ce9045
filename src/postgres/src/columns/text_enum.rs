//! Enums as text.

use zephyrfs_core::row::{AfterDrain, CopyState, TaskKind, TaskReason};

use crate::error::StoreError;

/// An enum that is stored as text. Stored rows depend on the names.
pub(crate) trait TextEnum: Copy + PartialEq + 'static {
    /// Each variant with its stored name.
    const NAMES: &'static [(Self, &'static str)];

    /// Description of the enum for error messages.
    const DESCRIPTION: &'static str;

    fn as_text(self) -> &'static str {
        let found = Self::NAMES.iter().find(|(value, _)| *value == self);
        // All variants have a name.
        found.map_or("", |(_, name)| name)
    }

    /// Fails for an unknown name, which a newer version may have written.
    fn from_text(name: &str) -> Result<Self, StoreError> {
        let found = Self::NAMES.iter().find(|(_, known)| *known == name);
        found
            .map(|(value, _)| *value)
            .ok_or_else(|| StoreError::corrupt(format!("unknown {} {name:?}", Self::DESCRIPTION)))
    }
}

impl TextEnum for CopyState {
    const DESCRIPTION: &'static str = "state of a copy";
    const NAMES: &'static [(Self, &'static str)] = &[
        (Self::Assigned, "assigned"),
        (Self::Stored, "stored"),
        (Self::Deleting, "deleting"),
        (Self::Fetching, "fetching"),
        (Self::Missing, "missing"),
    ];
}

impl TextEnum for TaskKind {
    const DESCRIPTION: &'static str = "kind of task";
    const NAMES: &'static [(Self, &'static str)] = &[
        (Self::Replicate, "replicate"),
        (Self::Delete, "delete"),
        (Self::Verify, "verify"),
    ];
}

impl TextEnum for TaskReason {
    const DESCRIPTION: &'static str = "reason of a task";
    const NAMES: &'static [(Self, &'static str)] = &[
        (Self::LastCopy, "last_copy"),
        (Self::FewCopies, "few_copies"),
        (Self::UnderTarget, "under_target"),
        (Self::Draining, "draining"),
        (Self::Unreferenced, "unreferenced"),
        (Self::Replaced, "replaced"),
        (Self::Unconfirmed, "unconfirmed"),
        (Self::Misplaced, "misplaced"),
        (Self::Surplus, "surplus"),
        (Self::Rebalance, "rebalance"),
        (Self::Audit, "audit"),
        (Self::Extra, "extra"),
        (Self::Coding, "coding"),
    ];
}

impl TextEnum for AfterDrain {
    const DESCRIPTION: &'static str = "action after a drain";
    const NAMES: &'static [(Self, &'static str)] = &[(Self::Stay, "stay"), (Self::Remove, "remove")];
}

#[cfg(test)]
mod tests {
    use std::fmt::Debug;

    use zephyrfs_core::row::{AfterDrain, CopyState, TaskKind, TaskReason};

    use super::TextEnum;

    fn assert_round_trip<W: TextEnum + Debug>() {
        for (value, name) in W::NAMES {
            assert_eq!(value.as_text(), *name);
            assert_eq!(W::from_text(name).unwrap(), *value);
        }
        assert!(W::from_text("unknown").is_err());
    }

    #[test]
    fn names_round_trip() {
        assert_round_trip::<CopyState>();
        assert_round_trip::<TaskKind>();
        assert_round_trip::<TaskReason>();
        assert_round_trip::<AfterDrain>();
    }
}
