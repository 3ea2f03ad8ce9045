//! A name should not be a file and a folder at once, or `get` could not restore both.

use std::collections::BTreeSet;

use futures::{StreamExt as _, TryStreamExt as _, stream};
use zephyrfs_api_client::{Api, ClientError};

use crate::catalog::folders::REQUESTS;

/// A stored entry that is in the way of a new one.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Clash {
    /// Its id. That of a folder ends with a slash.
    stored: String,
}

/// Returns the prefixes whose first entries decide about an id.
fn sought_prefixes(id: &str) -> impl Iterator<Item = String> {
    let above = parents(id).filter(|parent| !parent.is_empty()).map(str::to_owned);
    above.chain((!id.ends_with('/')).then(|| format!("{id}/")))
}

/// Returns the ids of the folders above an id, without their slashes.
fn parents(id: &str) -> impl DoubleEndedIterator<Item = &str> {
    id.match_indices('/').map(|(slash, _)| &id[..slash])
}

impl From<Clash> for ClientError {
    fn from(Clash { stored }: Clash) -> Self {
        let problem = if stored.ends_with('/') {
            "is a stored folder, so a file"
        } else {
            "is a stored file, so a folder"
        };
        Self::Refused(format!(
            "{stored} {problem} cannot have its name; use another name, or delete it first"
        ))
    }
}

/// Ids that are in use, for planning a mirror or a restore, whose files may also be in the way of each other.
#[derive(Debug, Default)]
pub(crate) struct Taken {
    /// Those of folders end with a slash.
    pub(crate) ids: BTreeSet<String>,
}

impl Taken {
    /// Finds what is in the way of these ids, without looking into folders.
    pub(crate) async fn around(api: &Api, ids: &[String]) -> Result<Self, ClientError> {
        let prefixes: BTreeSet<String> = ids.iter().flat_map(|id| sought_prefixes(id)).collect();
        // The answers keep their order, so that an error does not depend on which arrives first.
        let found: Vec<_> = stream::iter(prefixes)
            .map(|prefix: String| api.entries(&prefix).first())
            .buffered(REQUESTS)
            .try_collect()
            .await?;
        let ids = found.into_iter().flatten().map(|file| file.file_id).collect();
        Ok(Self { ids })
    }

    /// Returns a file with the name of one of the folders of an id, or a folder with its name.
    pub(crate) fn in_way_of(&self, id: &str) -> Option<Clash> {
        if let Some(file) = parents(id).find(|parent| self.ids.contains(*parent)) {
            let stored = file.to_owned();
            return Some(Clash { stored });
        }
        let stored = format!("{id}/");
        (!id.ends_with('/') && self.has_prefix(&stored)).then_some(Clash { stored })
    }

    pub(crate) fn has_prefix(&self, prefix: &String) -> bool {
        let next = self.ids.range::<String, _>(prefix..).next();
        next.is_some_and(|id| id.starts_with(prefix))
    }
}

#[cfg(test)]
mod tests {
    use zephyrfs_api_client::ClientError;

    use super::{Taken, sought_prefixes};

    fn taken() -> Taken {
        let ids = ["notes", "photos/2026/a.jpg", "empty/"];
        Taken {
            ids: ids.map(str::to_owned).into(),
        }
    }

    #[test]
    fn file_and_folder_with_one_name_clash() {
        for (id, expected) in [
            ("notes", None),
            ("notes2/a", None),
            ("notes/", Some("notes")),
            ("notes/a/b", Some("notes")),
            ("photo", None),
            ("photos/", None),
            ("photos/2026/b.jpg", None),
            ("photos", Some("photos/")),
            ("photos/2026", Some("photos/2026/")),
            ("empty", Some("empty/")),
        ] {
            let clash = taken().in_way_of(id).map(|clash| clash.stored);
            assert_eq!(clash.as_deref(), expected, "{id}");
        }
    }

    #[test]
    fn only_the_names_on_a_path_are_looked_up() {
        for (id, expected) in [("a/b/c", "a a/b a/b/c/"), ("a/b/", "a a/b"), ("/a", "/a/")] {
            assert_eq!(Vec::from_iter(sought_prefixes(id)).join(" "), expected, "{id}");
        }
    }

    #[test]
    fn refusal_names_the_stored_entry_and_its_kind() {
        for (id, start) in [
            (
                "notes/a",
                "notes is a stored file, so a folder cannot have its name;",
            ),
            (
                "photos",
                "photos/ is a stored folder, so a file cannot have its name;",
            ),
        ] {
            let error = ClientError::from(taken().in_way_of(id).unwrap());
            assert!(error.to_string().starts_with(start), "{error}");
        }
    }
}
