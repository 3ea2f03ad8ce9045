//! A name should not be a file and a folder at once, or `get` could not restore both.

use std::collections::BTreeSet;

use futures::future::join;
use futures::{StreamExt as _, TryStreamExt as _, stream};
use zephyrfs_api_client::{Api, ClientError};

use super::look_alikes::stored_spelling;
use crate::catalog::folders::REQUESTS;

/// The ids that an interface refuses for new entries.
#[derive(Debug, Clone, Copy)]
pub struct NameRules {
    /// Refuse a path with a name that is empty, `.` or `..`.
    refuses_special_names: bool,
    /// Refuse an entry below a file.
    refuses_file_as_parent: bool,
    /// Refuse a file with the name of a folder.
    refuses_name_of_folder: bool,
    /// Permit a write if the file and the folder both exist already, because it adds no clash.
    spares_existing_clash: bool,
    /// Refuse a new name that differs from a stored one only in the Unicode form of its accents.
    refuses_look_alike: bool,
}

/// A stored entry that is in the way of a new one.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct Clash {
    /// Its id. That of a folder ends with a slash.
    stored: String,
}

impl Clash {
    /// Returns the id of the stored entry. That of a folder ends with a slash.
    pub fn stored(&self) -> &str {
        &self.stored
    }
}

impl NameRules {
    /// The rules of the command line and of [`Files`].
    pub const COMMAND_LINE: Self = Self {
        refuses_special_names: false,
        refuses_file_as_parent: true,
        refuses_name_of_folder: true,
        spares_existing_clash: false,
        refuses_look_alike: false,
    };

    /// The rules of the gateway's HTTP API and file manager.
    pub const BROWSER: Self = Self {
        refuses_special_names: true,
        refuses_file_as_parent: true,
        refuses_name_of_folder: true,
        spares_existing_clash: true,
        refuses_look_alike: true,
    };

    /// S3 clients expect that any key can be stored.
    pub const S3: Self = Self {
        refuses_special_names: false,
        refuses_file_as_parent: false,
        refuses_name_of_folder: false,
        spares_existing_clash: false,
        refuses_look_alike: false,
    };

    /// Returns false if an id is refused whatever is stored.
    pub fn permits_spelling(self, id: &str) -> bool {
        let path = id.strip_suffix('/').unwrap_or(id);
        let has_special_name = path.split('/').any(|name| matches!(name, "" | "." | ".."));
        !(self.refuses_special_names && has_special_name)
    }

    /// Returns true if a stored entry could be in the way of an id. Otherwise, [`Self::find_clash`] makes no request.
    pub fn may_clash(self, id: &str) -> bool {
        let can_be_below_file = self.refuses_file_as_parent && id.contains('/');
        let can_be_folder = self.refuses_name_of_folder && !id.ends_with('/');
        can_be_below_file || can_be_folder
    }

    /// Returns the stored spelling of an id, if these rules refuse to add another one.
    pub async fn find_look_alike(self, api: &Api, id: &str) -> Result<Option<String>, ClientError> {
        if !self.refuses_look_alike {
            return Ok(None);
        }
        let stored = stored_spelling(api, id).await?;
        Ok((stored != id).then_some(stored))
    }

    /// Asks the coordinator for an entry that is in the way of an id.
    pub async fn find_clash(self, api: &Api, id: &str) -> Result<Option<Clash>, ClientError> {
        if self.spares_existing_clash {
            // Both answers are awaited, so that the error does not depend on which arrives first.
            let (file, folder) = join(
                self.file_above_new_folder(api, id),
                self.folder_at_new_file(api, id),
            )
            .await;
            return Ok(file?.or(folder?));
        }
        let taken = Taken::find(api, self.sought_prefixes(id).collect()).await?;
        Ok(self.clash(id, &taken))
    }

    /// Finds a file with the name of a folder that an id would create.
    ///
    /// The search goes upwards and ends at the first folder that exists, so it usually takes one request. It uses lists, which
    /// a caller who is limited to a prefix may also request for the folders above that prefix.
    async fn file_above_new_folder(self, api: &Api, id: &str) -> Result<Option<Clash>, ClientError> {
        if !self.refuses_file_as_parent {
            return Ok(None);
        }
        for parent in parents(id).rev() {
            if parent.is_empty() {
                break;
            }
            // A file with this name sorts before all other ids that start with it.
            let Some(first) = api.entries(parent).first().await? else {
                continue;
            };
            let folder = format!("{parent}/");
            if first.file_id.starts_with(&folder) {
                break;
            }
            if first.file_id == parent {
                if api.entries(&folder).has_items().await? {
                    break;
                }
                return Ok(Some(Clash {
                    stored: first.file_id,
                }));
            }
        }
        Ok(None)
    }

    /// Finds a folder with the name of a file that does not exist yet.
    async fn folder_at_new_file(self, api: &Api, id: &str) -> Result<Option<Clash>, ClientError> {
        if !self.refuses_name_of_folder || id.ends_with('/') {
            return Ok(None);
        }
        let folder = format!("{id}/");
        if !api.entries(&folder).has_items().await? || api.file_summary(id).await?.is_some() {
            return Ok(None);
        }
        Ok(Some(Clash { stored: folder }))
    }

    /// Returns the prefixes whose first entries decide about an id.
    fn sought_prefixes(self, id: &str) -> impl Iterator<Item = String> {
        let mut prefixes = Vec::new();
        if self.refuses_file_as_parent {
            prefixes.extend(parents(id).filter(|parent| !parent.is_empty()).map(str::to_owned));
        }
        if self.refuses_name_of_folder && !id.ends_with('/') {
            prefixes.push(format!("{id}/"));
        }
        prefixes.into_iter()
    }

    fn clash(self, id: &str, taken: &Taken) -> Option<Clash> {
        if self.refuses_file_as_parent
            && let Some(file) = parents(id).find(|parent| taken.ids.contains(*parent))
        {
            return Some(Clash {
                stored: file.to_owned(),
            });
        }
        let folder = format!("{id}/");
        if self.refuses_name_of_folder && !id.ends_with('/') && taken.has_prefix(&folder) {
            return Some(Clash { stored: folder });
        }
        None
    }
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

/// Ids that are in use, for checking many new ones by the [rules of the command line](NameRules::COMMAND_LINE).
#[derive(Debug, Default)]
pub(crate) struct Taken {
    /// Those of folders end with a slash.
    pub(crate) ids: BTreeSet<String>,
}

impl Taken {
    /// Finds what is in the way of these ids, without looking into folders.
    pub(crate) async fn around(api: &Api, ids: &[String]) -> Result<Self, ClientError> {
        let prefixes = ids
            .iter()
            .flat_map(|id| NameRules::COMMAND_LINE.sought_prefixes(id))
            .collect();
        Self::find(api, prefixes).await
    }

    /// Finds the first entry with each prefix.
    async fn find(api: &Api, prefixes: BTreeSet<String>) -> Result<Self, ClientError> {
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
        NameRules::COMMAND_LINE.clash(id, self)
    }

    pub(crate) fn has_prefix(&self, prefix: &String) -> bool {
        let next = self.ids.range::<String, _>(prefix..).next();
        next.is_some_and(|id| id.starts_with(prefix))
    }
}

#[cfg(test)]
mod tests {
    use zephyrfs_api_client::ClientError;

    use super::{NameRules, Taken};

    const INTERFACES: [NameRules; 3] = [NameRules::COMMAND_LINE, NameRules::BROWSER, NameRules::S3];

    fn taken() -> Taken {
        let ids = ["notes", "photos/2026/a.jpg", "empty/"];
        Taken {
            ids: ids.map(str::to_owned).into(),
        }
    }

    #[test]
    fn only_the_browser_refuses_special_names() {
        for id in ["a", "a/b", "a/", "a/.b/..c", "..."] {
            assert_eq!(
                INTERFACES.map(|rules| rules.permits_spelling(id)),
                [true; 3],
                "{id}"
            );
        }
        for id in ["", "/", "/a", "a//b", "a//", ".", "a/./b", "a/..", "../"] {
            let permitted = INTERFACES.map(|rules| rules.permits_spelling(id));
            assert_eq!(permitted, [true, false, true], "{id}");
        }
    }

    #[test]
    fn each_interface_finds_its_clashes() {
        for (id, expected) in [
            ("notes", [None, None, None]),
            ("notes2/a", [None, None, None]),
            ("notes/", [Some("notes"), Some("notes"), None]),
            ("notes/a/b", [Some("notes"), Some("notes"), None]),
            ("photo", [None, None, None]),
            ("photos/", [None, None, None]),
            ("photos/2026/b.jpg", [None, None, None]),
            ("photos", [Some("photos/"), Some("photos/"), None]),
            ("photos/2026", [Some("photos/2026/"), Some("photos/2026/"), None]),
            ("empty", [Some("empty/"), Some("empty/"), None]),
        ] {
            let clashes = INTERFACES.map(|rules| rules.clash(id, &taken()).map(|clash| clash.stored));
            assert_eq!(clashes.each_ref().map(Option::as_deref), expected, "{id}");
        }
    }

    #[test]
    fn interfaces_look_up_only_what_their_rules_need() {
        for (id, expected) in [
            ("a/b/c", ["a a/b a/b/c/", ""]),
            ("a/b/", ["a a/b", ""]),
            ("/a", ["/a/", ""]),
        ] {
            let sought = [NameRules::COMMAND_LINE, NameRules::S3]
                .map(|rules| Vec::from_iter(rules.sought_prefixes(id)).join(" "));
            assert_eq!(sought, expected, "{id}");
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
