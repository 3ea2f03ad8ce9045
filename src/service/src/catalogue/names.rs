//! The ids that an interface refuses. A name should not be a file and a folder at once, or `get` could not restore both.
//!
//! A refusal names a stored entry, so only those count that the caller may see.

use std::collections::{BTreeMap, BTreeSet};

use unicode_normalization::UnicodeNormalization as _;
use zephyrfs_core::command::PAGE;
use zephyrfs_core::id::{FileId, Stage};
use zephyrfs_tls::Permission;

use super::Catalogue;
use crate::base::validate::invalid;
use crate::base::{NameRefusal, RequestContext, ServiceError};

/// Limit for the spellings of one path that a search follows.
const MAX_SPELLINGS: usize = 8;

/// The interfaces differ on purpose.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum NameRules {
    /// S3 clients expect that any key can be stored.
    Any,
    /// A new file must not have the name of a folder. For an id that the user has spelled out.
    Literal,
    /// No file may be below a file, or have the name of a folder.
    Paths,
    /// As `Paths`, but a clash that exists already may stay. Special names and look-alikes are refused too.
    Browser,
    /// As `Browser`, for a file that returns to its own id. That may have a spelling which only other interfaces permit.
    Returning,
}

impl NameRules {
    pub(crate) fn parse(name: &str) -> Result<Self, ServiceError> {
        match name {
            "" => Ok(Self::Any),
            "literal" => Ok(Self::Literal),
            "paths" => Ok(Self::Paths),
            "browser" => Ok(Self::Browser),
            _ => invalid("names", "must be paths, browser, literal or empty"),
        }
    }
}

/// Returns the prefixes of the folders above an id, the outermost first.
pub(crate) fn folders_above(id: &str) -> impl DoubleEndedIterator<Item = &str> {
    id.match_indices('/').map(|(slash, _)| &id[..=slash])
}

fn has_special_name(id: &str) -> bool {
    let path = id.strip_suffix('/').unwrap_or(id);
    path.split('/').any(|name| matches!(name, "" | "." | ".."))
}

/// Returns the distinct forms of a name: its own, the composed and the decomposed one.
fn forms_of(name: &str) -> BTreeSet<String> {
    [name.to_owned(), name.nfc().collect(), name.nfd().collect()].into()
}

/// Returns true if the caller may list a file, or with a final slash all of a folder.
pub(crate) fn may_see(id: &str, context: &RequestContext) -> bool {
    let scope = &context.scope;
    if !scope.is_enforced() {
        return true;
    }
    let reach = scope
        .identity()
        .and_then(|identity| identity.reach(Permission::Read));
    reach.is_some_and(|reach| {
        if id.ends_with('/') {
            reach.includes_all(id)
        } else {
            reach.includes(id)
        }
    })
}

impl Catalogue {
    /// Returns the refusal of each id, if it has one. The ids share their reads, which all have the freshness of `context`.
    pub(crate) async fn check_names(
        &self,
        ids: &[FileId],
        rules: NameRules,
        context: &RequestContext,
    ) -> Result<Vec<Option<NameRefusal>>, ServiceError> {
        let files_above = match rules {
            NameRules::Any | NameRules::Literal => BTreeSet::new(),
            NameRules::Paths | NameRules::Browser | NameRules::Returning => {
                self.files_above(ids, context).await?
            }
        };
        let mut lookups = Lookups {
            catalogue: self,
            context,
            known: BTreeMap::new(),
        };
        if rules != NameRules::Any && ids.len() > 1 {
            lookups.find_folders(ids).await?;
        }
        let mut refusals = Vec::with_capacity(ids.len());
        for id in ids {
            refusals.push(lookups.refusal(id.as_str(), rules, &files_above).await?);
        }
        Ok(refusals)
    }

    /// Returns the stored spelling of an id, if that differs only in the Unicode form of its accents.
    pub(crate) async fn look_alike(
        &self,
        id: &str,
        context: &RequestContext,
    ) -> Result<Option<String>, ServiceError> {
        let mut lookups = Lookups {
            catalogue: self,
            context,
            known: BTreeMap::new(),
        };
        lookups.look_alike(id).await
    }

    /// Returns the files that have the name of a folder above one of the ids.
    async fn files_above(
        &self,
        ids: &[FileId],
        context: &RequestContext,
    ) -> Result<BTreeSet<String>, ServiceError> {
        let folders = ids.iter().flat_map(|id| folders_above(id.as_str()));
        let names: BTreeSet<&str> = folders.filter_map(|folder| folder.strip_suffix('/')).collect();
        let is_possible = |name: &&str| !name.is_empty() && may_see(name, context);
        let names = names.into_iter().filter(is_possible);
        let mut unread: Vec<_> = names.map(|name| vec![FileId::from(name)]).collect();
        let mut found = BTreeSet::new();
        while !unread.is_empty() {
            let reading = self
                .base
                .batch_of_files(&unread, context.freshness, context.deadline);
            let (count, rows) = reading.await?;
            unread.drain(..count);
            found.extend(rows.value.files.into_keys().map(String::from));
        }
        Ok(found)
    }

    /// Returns true if an entry has this id, or with a final slash if any id starts with it.
    pub(crate) async fn is_used(&self, id: &str, context: &RequestContext) -> Result<bool, ServiceError> {
        let reading =
            self.base
                .files_below((Stage::Current, id), None, 1, context.freshness, context.deadline);
        let first = reading.await?.value.items.pop();
        // An id sorts before all others that start with it.
        Ok(first.is_some_and(|(first, _)| id.ends_with('/') || first.as_str() == id))
    }
}

/// The answers that one check has read so far.
struct Lookups<'l> {
    catalogue: &'l Catalogue,
    context: &'l RequestContext,
    known: BTreeMap<String, bool>,
}

impl Lookups<'_> {
    /// As [`Catalogue::is_used`], for what the caller may see.
    async fn is_used(&mut self, id: &str) -> Result<bool, ServiceError> {
        if let Some(is_used) = self.known.get(id) {
            return Ok(*is_used);
        }
        let is_used = may_see(id, self.context) && self.catalogue.is_used(id, self.context).await?;
        self.known.insert(id.to_owned(), is_used);
        Ok(is_used)
    }

    /// Finds out which of many ids are the names of folders. One page answers for all ids up to its end.
    async fn find_folders(&mut self, ids: &[FileId]) -> Result<(), ServiceError> {
        let context = self.context;
        let files = ids.iter().filter(|id| !id.as_str().ends_with('/'));
        let folders = files.map(|id| format!("{id}/"));
        let mut open: BTreeSet<String> = folders.filter(|folder| may_see(folder, context)).collect();
        while let (Some(first), Some(last)) = (open.first(), open.last()) {
            let common = folders_above(first).rfind(|folder| last.starts_with(folder));
            let below = (Stage::Current, common.unwrap_or_default());
            // The dot sorts just before the slash.
            let after = FileId::from(format!("{}.{}", &first[..first.len() - 1], char::MAX));
            let after = Some(after).filter(|after| after.as_str().starts_with(below.1));
            let limit = open.len().min(PAGE);
            let base = &self.catalogue.base;
            let reading = base.files_below(below, after, limit, context.freshness, context.deadline);
            let page = reading.await?.value;
            let open_before = open.len();
            for folder in std::mem::take(&mut open) {
                let next = page
                    .items
                    .partition_point(|(id, _)| id.as_str() < folder.as_str());
                match page.items.get(next) {
                    None if page.next.is_some() => drop(open.insert(folder)),
                    next => {
                        let is_used = next.is_some_and(|(id, _)| id.as_str().starts_with(&folder));
                        self.known.insert(folder, is_used);
                    }
                }
            }
            // The rest is looked up one by one.
            if open.len() == open_before {
                break;
            }
        }
        Ok(())
    }

    async fn refusal(
        &mut self,
        id: &str,
        rules: NameRules,
        files_above: &BTreeSet<String>,
    ) -> Result<Option<NameRefusal>, ServiceError> {
        match rules {
            NameRules::Any => return Ok(None),
            NameRules::Browser if has_special_name(id) => return Ok(Some(NameRefusal::Special)),
            NameRules::Browser => {
                if let Some(stored) = self.look_alike(id).await? {
                    return Ok(Some(NameRefusal::LookAlike { stored }));
                }
            }
            NameRules::Literal | NameRules::Paths | NameRules::Returning => {}
        }
        let spares_existing_clash = rules != NameRules::Paths;
        for folder in folders_above(id) {
            let name = &folder[..folder.len() - 1];
            if files_above.contains(name) && !(spares_existing_clash && self.is_used(folder).await?) {
                let stored = name.to_owned();
                return Ok(Some(NameRefusal::BelowFile { stored }));
            }
        }
        let stored = format!("{id}/");
        let is_folder = !id.ends_with('/') && self.is_used(&stored).await?;
        if is_folder && !(spares_existing_clash && self.is_used(id).await?) {
            return Ok(Some(NameRefusal::IsFolder { stored }));
        }
        Ok(None)
    }

    /// Follows a path name by name, because a folder from a Mac can hold a typed name.
    async fn look_alike(&mut self, path: &str) -> Result<Option<String>, ServiceError> {
        if path.is_ascii() {
            return Ok(None);
        }
        let mut starts = vec![String::new()];
        let mut done = 0;
        for name in path.split_inclusive('/') {
            let forms = forms_of(name);
            let typed = &path[..done + name.len()];
            // Credentials for a subfolder fix the spelling of the folders around it.
            let is_fixed = name.ends_with('/') && !may_see(typed, self.context);
            let mut found = Vec::new();
            if is_fixed || forms.len() == 1 && starts.len() == 1 {
                found.extend(starts.iter().map(|start| format!("{start}{name}")));
            } else {
                for start in &starts {
                    for form in &forms {
                        let id = format!("{start}{form}");
                        if self.is_used(&id).await?
                            || !id.ends_with('/') && self.is_used(&format!("{id}/")).await?
                        {
                            found.push(id);
                        }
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
        Ok(match &starts[..] {
            [only] if only != typed => Some(format!("{only}{rest}")),
            _ => None,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::has_special_name;

    #[test]
    fn only_empty_names_and_dots_are_special() {
        for id in ["a", "a/b", "a/", "a/.b/..c", "..."] {
            assert!(!has_special_name(id), "{id}");
        }
        for id in ["", "/", "/a", "a//b", "a//", ".", "a/./b", "a/..", "../"] {
            assert!(has_special_name(id), "{id}");
        }
    }
}
