//! Listed versions and locks.

use zephyrfs_core::command::{ChangeLock, ComposeFile, NewVersion, Position, Seen, WithdrawVersion};
use zephyrfs_core::row::{
    Authority, Edition, Lock, LockMode, LockTerm, PolicySettings, Provenance, Stamp, Standing, VersionId,
    VersionSettings, Versioning,
};
use zephyrfs_core::units::{AppliedIndex, Millis, Timestamp};

const STAMP: Stamp = Stamp {
    at: Timestamp::from_millis(1),
    index: AppliedIndex::new(2),
    step: 3,
    unique: 4,
};

fn seen(standing: Standing) -> Seen {
    Seen {
        row: "a".into(),
        stamp: STAMP,
        standing,
    }
}

pub(crate) fn withdrawal() -> WithdrawVersion {
    WithdrawVersion {
        version: seen(Standing::Listed),
        position: Position::Below(seen(Standing::Unlisted)),
        hidden: vec!["b".into()],
        keep_for: Millis::new(5),
        authority: Authority::Bypass,
    }
}

pub(crate) fn lock_change() -> ChangeLock {
    ChangeLock {
        version: seen(Standing::Listed),
        retention: Some(Some((LockMode::Governance, Timestamp::from_millis(6)))),
        is_held: Some(false),
        authority: Authority::Operator,
    }
}

golden!(editions, "edition_17", Provenance {
    Provenance { .. } => Provenance {
        edition: Some(Box::new(Edition {
            stamp: STAMP,
            has_id: true,
            is_marker: false,
            standing: Standing::Listed,
            lock: Lock {
                term: Some(LockTerm::new(LockMode::Compliance, Timestamp::from_millis(12), Timestamp::from_millis(5))),
                is_held: true,
            },
        })),
        ..Provenance::default()
    },
});

golden!(standings, "standing", Standing {
    Standing::Unlisted => Standing::Unlisted,
    Standing::Listed => Standing::Listed,
    Standing::Withdrawn(_) => Standing::Withdrawn(Timestamp::from_millis(7)),
    Standing::Continued => Standing::Continued,
});

golden!(positions, "position", Position {
    Position::Below(_) => Position::Below(seen(Standing::Listed)),
    Position::Top(_) => Position::Top(Some(seen(Standing::Listed))),
});

golden!(states_of_versioning, "versioning", Versioning {
    Versioning::Off => Versioning::Off,
    Versioning::Suspended => Versioning::Suspended,
    Versioning::On => Versioning::On,
    Versioning::Lockable => Versioning::Lockable,
});

golden!(settings_for_versions, "version_settings_17", PolicySettings {
    PolicySettings { .. } => PolicySettings {
        versions: VersionSettings {
            versioning: Some(Versioning::On),
            keep_versions: Some(Millis::new(5)),
            lock_for: Some(Millis::new(6)),
            lock_mode: Some(LockMode::Compliance),
            max_lock: Some(Millis::new(7)),
        },
        ..PolicySettings::default()
    },
});

golden!(writes_with_a_lock, "new_version_17", ComposeFile {
    ComposeFile { .. } => ComposeFile {
        new_version: Some(Box::new(NewVersion {
            retention: Some((LockMode::Compliance, Timestamp::from_millis(8))),
            is_held: true,
            authority: Authority::Client,
        })),
        ..ComposeFile::new(Vec::new(), "b".into(), Millis::new(3))
    },
});

golden!(ids_of_versions, "version_id", VersionId {
    VersionId::Null => VersionId::Null,
    VersionId::Of(_) => VersionId::Of(STAMP),
});
