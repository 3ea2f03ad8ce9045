//! Names that look equal, but differ in the Unicode form of their accents. Stored names keep their bytes.

use std::collections::{BTreeSet, HashMap};

use futures::TryStreamExt as _;
use zephyrfs_api_client::{Api, ClientError};

use crate::content::names::{composed, has_other_forms, other_forms};
use crate::transfer::files::Files;

/// Limit for the spellings of one path that a search follows.
const MAX_SPELLINGS: usize = 8;

/// The entries that a search considers.
#[derive(Clone, Copy)]
enum Among {
    Current,
    Deleted,
}

/// The result of a search.
struct Spelling {
    id: String,
    /// Every name with an accent was found.
    is_complete: bool,
}

/// Returns true if a folder has this prefix, or a file this id.
async fn is_used(api: &Api, id: &str, among: Among) -> Result<bool, ClientError> {
    let first = match among {
        Among::Current => api.entries(id).first().await,
        Among::Deleted => {
            let first = api.deleted_files(id).items().try_next().await;
            first.map(|version| version.and_then(|version| version.file))
        }
    };
    match first {
        // An id sorts before all others that start with it.
        Ok(first) => Ok(first.is_some_and(|file| id.ends_with('/') || file.file_id == id)),
        // The caller may not list it, or the other form is too long.
        Err(error) if super::encryption::is_refused_lookup(&error) => Ok(false),
        Err(error) => Err(error),
    }
}

/// Follows a path name by name, because a folder from a Mac can hold a typed name.
async fn search(api: &Api, path: &str, among: Among) -> Result<Spelling, ClientError> {
    let mut starts = vec![String::new()];
    let mut done = 0;
    for name in path.split_inclusive('/') {
        let mut forms = other_forms(name);
        let has_choice = !forms.is_empty() || starts.len() > 1;
        forms.push(name.to_owned());
        let mut found = Vec::new();
        for start in &starts {
            for form in &forms {
                let id = format!("{start}{form}");
                if !has_choice
                    || is_used(api, &id, among).await?
                    || !id.ends_with('/') && is_used(api, &format!("{id}/"), among).await?
                {
                    found.push(id);
                }
            }
        }
        if found.is_empty() {
            break;
        }
        found.truncate(MAX_SPELLINGS);
        starts = found;
        done += name.len();
    }
    let (typed, rest) = path.split_at(done);
    let start = match &starts[..] {
        [only] => only.as_str(),
        _ => typed,
    };
    Ok(Spelling {
        id: format!("{start}{rest}"),
        is_complete: rest.is_empty(),
    })
}

/// Returns a path in which each name that is not stored is replaced by its only look-alike. A path without accents needs no request.
pub(crate) async fn stored_spelling(api: &Api, path: &str) -> Result<String, ClientError> {
    Ok(search(api, path, Among::Current).await?.id)
}

/// Like [`stored_spelling`]. If no current entry fits, a deleted one may.
pub(crate) async fn known_spelling(api: &Api, path: &str) -> Result<String, ClientError> {
    let current = search(api, path, Among::Current).await?;
    if current.is_complete {
        return Ok(current.id);
    }
    let deleted = search(api, path, Among::Deleted).await?;
    Ok(if deleted.is_complete {
        deleted.id
    } else {
        current.id
    })
}

fn notice(id: &str) -> String {
    format!(
        "{id} looks like another name, whose accents are encoded differently, as macOS does; they are separate names, and \
         `coordinator file move` can join them"
    )
}

/// Finds the look-alikes among the files and folders of many ids.
#[derive(Default)]
pub(crate) struct LookAlikes {
    /// The new paths with an accent in their last name, by their parent and the composed form of that name.
    new: HashMap<String, String>,
    found: BTreeSet<String>,
}

/// Returns the paths on the way to an id whose last name has other forms, each with its key.
fn accented_paths(id: &str) -> impl Iterator<Item = (String, &str)> {
    let mut end = 0;
    id.split_inclusive('/').filter_map(move |name| {
        let parent = &id[..end];
        end += name.len();
        has_other_forms(name).then(|| (format!("{parent}{}", composed(name)), &id[..end]))
    })
}

impl LookAlikes {
    pub(crate) fn among<'i>(new_ids: impl Iterator<Item = &'i str>) -> Self {
        let mut all = Self::default();
        for (key, path) in new_ids.flat_map(accented_paths) {
            if *all.new.entry(key).or_insert_with(|| path.to_owned()) != path {
                all.found.insert(path.to_owned());
            }
        }
        all
    }

    pub(crate) fn add_stored(&mut self, id: &str) {
        for (key, path) in accented_paths(id) {
            self.found
                .extend(self.new.get(&key).filter(|new| *new != path).cloned());
        }
    }

    pub(crate) fn notices(&self) -> impl Iterator<Item = String> {
        self.found.iter().map(|id| notice(id))
    }
}

impl Files {
    /// Returns the id that a user means by the path of a new file: a name that is not stored becomes its only look-alike, which
    /// differs just in the Unicode form of its accents.
    ///
    /// # Errors
    /// The error of a request.
    pub async fn stored_spelling(&self, path: &str) -> Result<String, ClientError> {
        stored_spelling(&self.api(), path).await
    }
}

#[cfg(test)]
mod tests {
    use super::LookAlikes;

    #[test]
    fn only_the_outermost_look_alike_is_reported() {
        let new = [
            "d/\u{e4}/\u{f6}",
            "d/\u{e4}/x",
            "d/\u{fc}",
            "d/u\u{308}",
            "d/\u{e9}",
        ];
        let mut all = LookAlikes::among(new.into_iter());
        for stored in ["d/a\u{308}/o\u{308}", "d/\u{e9}", "e/e\u{301}"] {
            all.add_stored(stored);
        }
        assert_eq!(Vec::from_iter(all.found), ["d/u\u{308}", "d/\u{e4}/"]);
    }
}
