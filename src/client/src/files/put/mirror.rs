//! Compares local folders with the stored ones.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound;

use super::local_files::LocalFiles;
use crate::TransferError;
use crate::files::clashes::{self, Taken};
use crate::files::folders::{Entry, all_below};
use crate::files::transfer::Transfer;

/// Returns the stored entries that the local folders lack, unless they are excluded.
///
/// Local entries that clash with a stored one are turned into failures. With `mirror`, stored ones that are about to be deleted
/// do not count.
pub(super) async fn compare(
    transfer: &Transfer,
    local: &mut LocalFiles,
    mirror: bool,
) -> Result<Vec<Entry>, TransferError> {
    if local.has_literal_id {
        return Ok(Vec::new());
    }
    let (mut extra, mut staying) = (Vec::new(), Taken::around(transfer, named_ids(local)).await?);
    let ids: BTreeSet<&str> = local.files.iter().filter_map(|file| file.id.as_deref()).collect();
    for folder in &local.folders {
        let (id, before) = (folder.prefix.trim_end_matches('/'), extra.len());
        let sort = |file| {
            let entry = Entry::of(file);
            let below = entry.id.get(folder.prefix.len()..).unwrap_or_default();
            if ids.contains(entry.id.as_str()) {
            } else if mirror && !folder.exclusions.contains(below) && !folder.skipped.contains(&entry.id) {
                extra.push(entry);
            } else {
                staying.0.insert(entry.id);
            }
            true
        };
        transfer.visit(all_below(&folder.prefix), sort).await?;
        let after = ids.range::<str, _>((Bound::Excluded(folder.prefix.as_str()), Bound::Unbounded));
        // A new disk has this folder.
        let is_empty = after
            .map_while(|id| id.strip_prefix(&folder.prefix))
            .all(|name| name == "lost+found/");
        if extra.len() > before && is_empty {
            return Err(TransferError::Invalid(format!(
                "the local folder for {id} is empty, as if its disk were not mounted; to empty the stored one, delete it"
            )));
        }
    }
    // A folder with a spared file keeps its mode.
    extra.retain(|entry| {
        let mut later = staying
            .0
            .range::<str, _>((Bound::Excluded(entry.id.as_str()), Bound::Unbounded));
        !entry.id.ends_with('/') || later.next().is_none_or(|next| !next.starts_with(&entry.id))
    });
    let mut conflicts = BTreeMap::new();
    local.files.retain(|file| {
        let Some(other) = file.id.as_deref().and_then(|id| staying.in_way_of(id)) else {
            return true;
        };
        conflicts
            .entry(other)
            .or_insert_with(|| file.path.display().to_string());
        false
    });
    local.failures.extend(
        conflicts
            .into_iter()
            .map(|(other, path)| (path, clashes::refusal(&other))),
    );
    Ok(extra)
}

/// Returns the ids of the paths that the user has named.
fn named_ids(local: &LocalFiles) -> Vec<String> {
    let folders: BTreeSet<&str> = local
        .folders
        .iter()
        .map(|folder| folder.prefix.as_str())
        .collect();
    let is_in_folder = |id: &str| {
        id.trim_end_matches('/')
            .match_indices('/')
            .any(|(slash, _)| folders.contains(&id[..=slash]))
    };
    local
        .files
        .iter()
        .filter_map(|file| file.id.clone().filter(|id| !is_in_folder(id)))
        .collect()
}
