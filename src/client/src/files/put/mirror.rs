//! Compares local folders with the stored ones.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound;

use super::local_files::{LocalFile, LocalFiles};
use crate::TransferError;
use crate::files::attributes::Kind;
use crate::files::folders::{Entry, all_below};
use crate::files::transfer::Transfer;

/// Returns the stored entries that the local folders lack, unless they are excluded.
///
/// An id cannot be a file and a folder at once, or `get` could not restore both. Local entries that would cause this are turned
/// into failures. With `mirror`, stored ones that are about to be deleted do not count.
pub(super) async fn compare(
    transfer: &Transfer,
    local: &mut LocalFiles,
    mirror: bool,
) -> Result<Vec<Entry>, TransferError> {
    let (mut extra, mut staying) = (Vec::new(), BTreeSet::new());
    let ids: BTreeSet<&str> = local.files.iter().filter_map(|file| file.id.as_deref()).collect();
    for folder in &local.folders {
        let (id, before) = (folder.prefix.trim_end_matches('/'), extra.len());
        if !id.is_empty() && transfer.file(id).await?.is_some() {
            staying.insert(id.to_owned());
        }
        let sort = |file| {
            let entry = Entry::of(file);
            let below = entry.id.get(folder.prefix.len()..).unwrap_or_default();
            if ids.contains(entry.id.as_str()) {
            } else if mirror && !folder.exclusions.contains(below) && !folder.skipped.contains(&entry.id) {
                extra.push(entry);
            } else {
                staying.insert(entry.id);
            }
            true
        };
        transfer.visit(all_below(&folder.prefix), sort).await?;
        let next = ids
            .range::<str, _>((Bound::Excluded(folder.prefix.as_str()), Bound::Unbounded))
            .next();
        if extra.len() > before && !next.is_some_and(|id| id.starts_with(&folder.prefix)) {
            return Err(TransferError::Invalid(format!(
                "the local folder for {id} is empty, as if its disk were not mounted; to empty the stored one, delete it"
            )));
        }
    }
    let mut conflicts = BTreeMap::new();
    local.files.retain(|file| {
        let Some(other) = conflict(file, &staying) else {
            return true;
        };
        conflicts
            .entry(other)
            .or_insert_with(|| file.path.display().to_string());
        false
    });
    local.failures.extend(conflicts.into_iter().map(|(other, path)| {
        let (stored, local) = if other.ends_with('/') { ("folder", "file") } else { ("file", "folder") };
        let problem = format!("{other} is a stored {stored}, so a {local} cannot have its name; delete it first, or mirror its folder");
        (path, TransferError::Rejected(problem))
    }));
    Ok(extra)
}

/// Returns a stored file that has the name of one of the folders of a local entry, or a stored folder with the name of a file.
fn conflict(file: &LocalFile, stored: &BTreeSet<String>) -> Option<String> {
    let id = file.id.as_deref()?;
    if let Some(other) = id
        .match_indices('/')
        .find_map(|(slash, _)| stored.get(&id[..slash]))
    {
        return Some(other.clone());
    }
    let folder = format!("{id}/");
    let next = stored.range::<String, _>(&folder..).next();
    (file.kind() != Kind::Folder && next.is_some_and(|other| other.starts_with(&folder))).then_some(folder)
}
