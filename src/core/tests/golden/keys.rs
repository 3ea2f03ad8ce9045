//! The rows and commands of the keys that the cluster keeps.

use zephyrfs_core::command::KeyChange;
use zephyrfs_core::row::{
    Fingerprint, FolderKey, FolderKeys, HandOver, KeyNote, KeyRecord, Wrap, WrapKind, WrappedSecret,
};

fn secret() -> WrappedSecret {
    let wrap = |kind| Wrap {
        replica: "a".to_owned(),
        kind,
        key_id: "b".to_owned(),
        sealed: vec![1, 2],
    };
    WrappedSecret {
        id: "m".to_owned(),
        wraps: [WrapKind::Recovery, WrapKind::NodeCa, WrapKind::Tls]
            .map(wrap)
            .into(),
    }
}

fn key() -> FolderKey {
    FolderKey {
        id: "k1".to_owned(),
        seed: Fingerprint::from_bytes([3; 32]),
    }
}

/// The seed of its key is part of the format too: every file of a name without a row depends on it.
fn folder(name: &str) -> FolderKeys {
    let handed = HandOver {
        to: "t".to_owned(),
        key_ids: vec!["k2".to_owned()],
    };
    FolderKeys {
        name: name.to_owned(),
        keys: vec![FolderKey {
            seed: FolderKeys::first_seed(name),
            ..key()
        }],
        handed_over: vec![handed],
    }
}

golden!(key_records, "key_record", KeyRecord {
    KeyRecord::Master(_) => KeyRecord::Master(secret()),
    KeyRecord::Folder(_) => KeyRecord::Folder(folder("f")),
    KeyRecord::Note(KeyNote::Watching) => KeyRecord::Note(KeyNote::Watching),
    KeyRecord::Note(KeyNote::OldCaller(_)) => KeyRecord::Note(KeyNote::OldCaller("c".to_owned())),
    KeyRecord::Note(KeyNote::Locked(_)) => KeyRecord::Note(KeyNote::Locked("r".to_owned())),
    KeyRecord::Saved(_) => KeyRecord::Saved(zephyrfs_core::row::SavedKeys { recovery_key: "r".to_owned(), ca: Some("c".to_owned()) }),
});

#[test]
fn commands_of_keys() {
    let changes = [
        KeyChange::Wrap {
            expected: Some(secret()),
            new: secret(),
        },
        KeyChange::Replace {
            folder: folder("f"),
            new: key(),
        },
        KeyChange::HandOver {
            from: folder("f"),
            to: folder("g"),
            new: key(),
        },
    ];
    crate::fixture::compare(
        include_str!("key_change.hex"),
        &changes.map(|change| ("ChangeNamedRow".to_owned(), change.into_command())),
    );
}
