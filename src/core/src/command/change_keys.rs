//! Stores the master secret, and changes which keys a top-level name owns.

use serde::{Deserialize, Serialize};

use super::{ChangeNamedRow, Command, NamedChange};
use crate::context::Context;
use crate::effects::{Effects, Mutation};
use crate::rejection::Rejection;
use crate::response::Response;
use crate::row::{FolderKey, FolderKeys, HandOver, KeyRecord, KeyRow, NamedRow, WrappedSecret};
use crate::view::View;

/// Limit for the keys of a name, and for those that it has handed over. Every write below the name reads them.
const MAX_KEYS: usize = 1_000;

/// A change of the keys that the cluster keeps.
///
/// The rules cannot derive a key. So a change brings each name with its first key, which counts if the name has no row.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum KeyChange {
    /// Creates the master secret, or changes its wraps. Nothing replaces the secret itself.
    Wrap {
        /// The row that the proposer has read.
        expected: Option<WrappedSecret>,
        /// The new row.
        new: WrappedSecret,
    },
    /// Gives a name a new key for writing.
    Replace {
        /// The name.
        folder: FolderKeys,
        /// Its new key.
        new: FolderKey,
    },
    /// Moves all keys of a name to another.
    HandOver {
        /// The name that loses them.
        from: FolderKeys,
        /// The name that gets them. It writes with the same key as `from` did.
        to: FolderKeys,
        /// The new key of `from`.
        new: FolderKey,
    },
}

fn refusal(reason: impl Into<String>) -> Rejection {
    Rejection::KeysUnchanged {
        reason: reason.into(),
    }
}

impl KeyChange {
    /// Returns the command that makes the change.
    pub fn into_command(self) -> Command {
        let id = match &self {
            Self::Wrap { .. } => WrappedSecret::ID.to_owned(),
            Self::Replace { folder, .. } | Self::HandOver { from: folder, .. } => {
                FolderKeys::id_of(&folder.name)
            }
        };
        let change = NamedChange::Keys(Box::new(self));
        Command::ChangeNamedRow(ChangeNamedRow { id, change })
    }

    pub(super) fn further_row(&self) -> Option<String> {
        match self {
            Self::HandOver { to, .. } => Some(FolderKeys::id_of(&to.name)),
            Self::Wrap { .. } | Self::Replace { .. } => None,
        }
    }

    pub(super) const fn adds_key(&self) -> bool {
        !matches!(self, Self::Wrap { .. })
    }

    pub(super) fn decide(&self, view: &View, context: &Context) -> Result<Effects, Rejection> {
        let put = |id, record| {
            let row = KeyRow {
                record: Box::new(record),
                written_at: context.now,
                expires_at: None,
            };
            Mutation::PutNamed(id, NamedRow::Keys(row))
        };
        let put_folder = |folder: FolderKeys| {
            let handed_over: usize = folder.handed_over.iter().map(|handed| handed.key_ids.len()).sum();
            if folder.keys.len().max(handed_over) > MAX_KEYS {
                let name = folder.name;
                return Err(refusal(format!(
                    "{name:?} has had {MAX_KEYS} keys, which is the limit; copy its files to another top-level folder"
                )));
            }
            Ok(put(FolderKeys::id_of(&folder.name), KeyRecord::Folder(folder)))
        };
        let current = |first: &FolderKeys| view.folder_keys(&first.name).unwrap_or(first).clone();
        let mutations = match self {
            Self::Wrap { expected, new } => {
                check_wraps(view.master_secret(), expected.as_ref(), new)?;
                vec![put(WrappedSecret::ID.to_owned(), KeyRecord::Master(new.clone()))]
            }
            Self::Replace { folder, new } => {
                let mut folder = current(folder);
                // A command that arrives twice has one effect.
                if has_seen(&folder, new) {
                    return Ok(Effects::answer(Response::TokenChanged));
                }
                folder.keys.insert(0, new.clone());
                vec![put_folder(folder)?]
            }
            Self::HandOver { from, to, new } => {
                let (mut from, mut to) = (current(from), current(to));
                if from.name == to.name || has_seen(&from, new) {
                    return Ok(Effects::answer(Response::TokenChanged));
                }
                hand_over(&mut from, &mut to, new.clone());
                vec![put_folder(from)?, put_folder(to)?]
            }
        };
        Ok(Effects {
            mutations,
            response: Response::TokenChanged,
        })
    }
}

fn has_seen(folder: &FolderKeys, key: &FolderKey) -> bool {
    folder.key(&key.id).is_some() || folder.heir_of(&key.id).is_some()
}

fn check_wraps(
    stored: Option<&WrappedSecret>,
    expected: Option<&WrappedSecret>,
    new: &WrappedSecret,
) -> Result<(), Rejection> {
    if stored != expected {
        Err(refusal(
            "another replica has just changed the master secret's wraps",
        ))
    } else if stored.is_some_and(|stored| stored.id != new.id) {
        Err(refusal("the master secret cannot be replaced"))
    } else if new.recovery_keys().is_empty() {
        Err(refusal("the master secret must be wrapped with a recovery key"))
    } else {
        Ok(())
    }
}

fn hand_over(from: &mut FolderKeys, to: &mut FolderKeys, new: FolderKey) {
    let moved = std::mem::replace(&mut from.keys, vec![new]);
    let key_ids = Vec::from_iter(moved.iter().map(|key| key.id.clone()));
    // A key that returns to a name must not point away from it.
    for handed in &mut to.handed_over {
        handed.key_ids.retain(|id| !key_ids.contains(id));
    }
    to.handed_over.retain(|handed| !handed.key_ids.is_empty());
    to.keys.splice(..0, moved);
    from.handed_over.push(HandOver {
        to: to.name.clone(),
        key_ids,
    });
}

#[cfg(test)]
mod tests {
    use super::{KeyChange, MAX_KEYS};
    use crate::command::{ChangeNamedRow, Command, ComposeFile, LocationChange, NamedChange, Source};
    use crate::rejection::Rejection;
    use crate::row::{FolderKey, FolderKeys, Wrap, WrapKind, WrappedSecret};
    use crate::testing::{NewFile, World, locations};
    use crate::units::Millis;
    use crate::view::View;

    fn key(id: &str) -> FolderKey {
        FolderKey {
            id: format!("k{id}"),
            seed: FolderKeys::first_seed(id),
        }
    }

    fn first(name: &str) -> FolderKeys {
        FolderKeys {
            name: name.to_owned(),
            keys: vec![key(name)],
            handed_over: Vec::new(),
        }
    }

    fn rename(world: &mut World, from: &str, to: &str, new: &str) {
        let change = KeyChange::HandOver {
            from: first(from),
            to: first(to),
            new: key(new),
        };
        world.apply(change.into_command()).unwrap();
    }

    fn replace(world: &mut World, name: &str, new: &str) -> Result<(), Rejection> {
        let change = KeyChange::Replace {
            folder: first(name),
            new: key(new),
        };
        world.apply(change.into_command()).map(drop)
    }

    fn stored(world: &World, name: &str) -> FolderKeys {
        let view = View {
            named: world.model().named_rows().clone(),
            ..View::default()
        };
        view.folder_keys(name).unwrap().clone()
    }

    fn ids(world: &World, name: &str) -> Vec<String> {
        stored(world, name).keys.into_iter().map(|key| key.id).collect()
    }

    fn secret(id: &str, kind: WrapKind) -> WrappedSecret {
        let wrap = Wrap {
            replica: "a".to_owned(),
            kind,
            key_id: "r".to_owned(),
            sealed: vec![1],
        };
        WrappedSecret {
            id: id.to_owned(),
            wraps: vec![wrap],
        }
    }

    #[test]
    fn master_secret_is_never_replaced_revoked_or_left_without_a_recovery_key() {
        let mut world = World::with_nodes([]);
        let master = secret("m", WrapKind::Recovery);
        let mut wrap = |expected: Option<&WrappedSecret>, new| {
            let expected = expected.cloned();
            world
                .apply(KeyChange::Wrap { expected, new }.into_command())
                .is_ok()
        };
        assert!(!wrap(None, secret("m", WrapKind::Tls)));
        assert!(wrap(None, master.clone()));
        assert!(!wrap(None, secret("other", WrapKind::Recovery)));
        assert!(!wrap(Some(&master), secret("other", WrapKind::Recovery)));
        assert!(!wrap(Some(&master), secret("m", WrapKind::Tls)));
        assert!(wrap(Some(&master), master.clone()));

        replace(&mut world, "a", "1").unwrap();
        for id in [WrappedSecret::ID.to_owned(), FolderKeys::id_of("a")] {
            let change = NamedChange::Revoke;
            world
                .apply(Command::ChangeNamedRow(ChangeNamedRow { id, change }))
                .unwrap_err();
        }
    }

    #[test]
    fn each_key_has_one_owner_and_a_trail_that_leads_there() {
        let mut world = World::with_nodes([]);
        for _ in 0..2 {
            replace(&mut world, "a", "1").unwrap();
            rename(&mut world, "a", "b", "2");
        }
        assert_eq!(ids(&world, "a"), ["k2"]);
        assert_eq!(ids(&world, "b"), ["k1", "ka", "kb"]);
        assert_eq!(stored(&world, "a").heir_of("ka"), Some("b"));

        rename(&mut world, "b", "a", "3");
        assert_eq!(ids(&world, "a"), ["k1", "ka", "kb", "k2"]);
        assert_eq!(ids(&world, "b"), ["k3"]);
        assert_eq!(stored(&world, "a").handed_over, []);
        assert_eq!(stored(&world, "b").heir_of("ka"), Some("a"));
    }

    #[test]
    fn keys_of_a_name_are_limited() {
        let mut world = World::with_nodes([]);
        let mut folder = first("a");
        folder
            .keys
            .extend((1..MAX_KEYS).map(|number| key(&number.to_string())));
        let new = key("new");
        world
            .apply(KeyChange::Replace { folder, new }.into_command())
            .unwrap_err();
    }

    #[test]
    fn file_enters_only_a_name_that_owns_its_key() {
        let mut world = World::with_nodes(["n1"]);
        world.apply(NewFile::new("a/plain", ["c"]).on(["n1"])).unwrap();
        world.apply(locations("c", LocationChange::Add, ["n1"])).unwrap();
        let copy = |world: &mut World, source: &str, target: &str, hash: Option<&str>| {
            let command = ComposeFile {
                hash: hash.map(Into::into),
                ..ComposeFile::new(vec![Source::new(source.into())], target.into(), Millis::new(1))
            };
            match world.apply(Command::ComposeFile(command)) {
                Ok(_) => true,
                Err(Rejection::OtherFolderKey { .. }) => false,
                Err(other) => panic!("{other}"),
            }
        };
        assert!(copy(&mut world, "a/plain", "a/kept", Some("enc1-ka-00")));
        assert!(copy(&mut world, "a/plain", "a/own", Some("enc1-0a-00")));
        for (source, target, is_composed) in [
            ("a/kept", "a/deep/f", true),
            ("a/kept", "a", true),
            ("a/kept", "b/f", false),
            ("a/kept", "/a/f", false),
            ("a/own", "b/own", true),
            ("a/plain", "b/plain", true),
        ] {
            assert_eq!(
                copy(&mut world, source, target, None),
                is_composed,
                "{source} {target}"
            );
        }
        assert!(!copy(&mut world, "a/kept", "b/f", Some("relabelled")));

        rename(&mut world, "a", "c", "1");
        assert!(copy(&mut world, "a/kept", "c/f", None));
        assert!(!copy(&mut world, "a/kept", "a/f", None));
        assert!(!copy(&mut world, "a/plain", "a/f", Some("enc1-ka-00")));
    }
}
