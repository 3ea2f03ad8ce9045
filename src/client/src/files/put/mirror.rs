//! Compares local folders with the stored ones.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::ops::Bound;

use futures::{TryStreamExt as _, stream};
use zephyrfs_proto::coordinator::{FileAttributes, FileSummary, FolderEntry};

use super::StoreOptions;
use super::content::HashedFile;
use super::local_files::LocalFiles;
use crate::TransferError;
use crate::api::FolderQuery;
use crate::files::attributes::Kind;
use crate::files::folders::{Entry, REQUESTS};
use crate::files::rules::{Taken, require_plain};
use crate::files::transfer::Transfer;

/// The stored side of the local folders.
#[derive(Default)]
pub(super) struct Comparison {
    /// Entries that a mirror deletes.
    pub(super) extra: Vec<Entry>,
    /// Entries that exist on both sides and have all their copies.
    pub(super) healthy: HashMap<String, Healthy>,
}

/// A stored entry that needs no upload if the local one is equal.
pub(super) struct Healthy {
    content: blake3::Hash,
    attributes: Option<FileAttributes>,
    expires: bool,
}

fn digest(content_id: &str, hash: &str) -> blake3::Hash {
    blake3::Hasher::new()
        .update(content_id.as_bytes())
        .update(hash.as_bytes())
        .finalize()
}

impl Healthy {
    pub(super) fn has_content_of(&self, file: &HashedFile) -> bool {
        self.content == digest(&file.content_id(), &file.hash)
    }

    /// Returns true if a write of equal content has an effect. A file that expires gets a new age.
    pub(super) fn needs_write(&self, file: &HashedFile) -> bool {
        self.expires || self.attributes != file.attributes
    }
}

/// Passes the entries below a prefix to `visit`. Older coordinators do not tell their health.
async fn visit_stored(
    transfer: &Transfer,
    prefix: &str,
    mut visit: impl FnMut(FileSummary, FolderEntry),
) -> Result<(), TransferError> {
    let mut last = String::new();
    let note = |file: FileSummary, entry| {
        last.clone_from(&file.file_id);
        visit(file, entry);
    };
    let query = FolderQuery {
        prefix,
        with_copies: true,
        ..FolderQuery::default()
    };
    match transfer.browse(query, note).await {
        Ok(_) => return Ok(()),
        Err(error) if error.is_unknown_route() => {}
        Err(error) => return Err(error.into()),
    }
    let mut entries = transfer.api.entries(prefix).items();
    while let Some(file) = entries.try_next().await? {
        if file.file_id > last {
            visit(file, FolderEntry::default());
        }
    }
    Ok(())
}

/// Reads the stored folders.
///
/// Local entries that clash with a stored one are turned into failures. In a mirror, stored ones that are about to be deleted
/// do not count.
pub(super) async fn compare(
    transfer: &Transfer,
    local: &mut LocalFiles,
    options: &StoreOptions,
) -> Result<Comparison, TransferError> {
    if options.keep_encrypted {
        let files = named_ids(local)
            .into_iter()
            .filter(|id| !id.ends_with('/'))
            .map(Ok)
            .collect::<Vec<_>>();
        stream::iter(files)
            .try_for_each_concurrent(REQUESTS, |id| async move { transfer.require_plain(&id).await })
            .await?;
    }
    if local.has_literal_id {
        return Ok(Comparison::default());
    }
    let mut extra = Vec::new();
    let mut staying = Taken::around(&transfer.api, &named_ids(local)).await?;
    let ids: BTreeSet<&str> = local.files.iter().filter_map(|file| file.id.as_deref()).collect();
    let mut healthy = HashMap::new();
    for folder in &local.folders {
        let id = folder.prefix.trim_end_matches('/');
        let before = extra.len();
        let mut stored = 0;
        let mut plain = Ok(());
        let sort = |file: FileSummary, entry: FolderEntry| {
            stored += usize::from(Kind::of(file.attributes.as_ref()) != Kind::Folder);
            if ids.contains(file.file_id.as_str()) {
                if options.keep_encrypted && plain.is_ok() {
                    plain = require_plain(&file);
                }
                let needed = if file.chunk_count > 0 {
                    options.durability.unwrap_or(1)
                } else {
                    1
                };
                if !options.verify && entry.safe_copies as usize >= needed {
                    let content = digest(&entry.content_id, &file.file_hash);
                    healthy.insert(
                        file.file_id,
                        Healthy {
                            content,
                            attributes: file.attributes,
                            expires: entry.expires_at > 0,
                        },
                    );
                }
            } else if options.mirror && !folder.spares(&file.file_id) {
                extra.push(Entry::of(file));
            } else {
                staying.ids.insert(file.file_id);
            }
        };
        visit_stored(transfer, &folder.prefix, sort).await?;
        plain?;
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
        if !options.dry_run && options.max_delete.is_none() {
            transfer.confirm_deletion(id, &extra[before..], stored)?;
        }
    }
    // A folder with a spared file keeps its mode.
    extra.retain(|entry| {
        let mut later = staying
            .ids
            .range::<str, _>((Bound::Excluded(entry.id.as_str()), Bound::Unbounded));
        !entry.id.ends_with('/') || later.next().is_none_or(|next| !next.starts_with(&entry.id))
    });
    let mut conflicts = BTreeMap::new();
    local.files.retain(|file| {
        let Some(clash) = file.id.as_deref().and_then(|id| staying.in_way_of(id)) else {
            return true;
        };
        conflicts
            .entry(clash)
            .or_insert_with(|| file.path.display().to_string());
        false
    });
    local
        .failures
        .extend(conflicts.into_iter().map(|(clash, path)| (path, clash.into())));
    Ok(Comparison { extra, healthy })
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
