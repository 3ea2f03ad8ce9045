//! Compares local folders with the stored ones.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::ops::Bound;

use zephyrfs_api_client::ClientError;
use zephyrfs_api_client::api::FolderQuery;
use zephyrfs_cipher::key_id_of;
use zephyrfs_proto::coordinator::{FileAttributes, FileSummary, FolderEntry};

use super::local_files::{LocalFiles, LocalFolder};
use super::named;
use super::other_keys::{KeyName, OtherKeys, StoredKeys};
use super::private_content::PrivateContent;
use super::stamps::Stamps;
use super::unmounted::{Emptied, Losses, MountPoints, is_users_file};
use crate::catalog::folders::Entry;
use crate::catalog::rules::encryption::{folder_of, is_encrypted, refuse_exchange, require_plain};
use crate::catalog::rules::look_alikes::LookAlikes;
use crate::catalog::rules::names::Taken;
use crate::content::attributes::Kind;
use crate::put::content::HashedFile;
use crate::put::writer::Writer;

/// The stored side of the local folders.
#[derive(Default)]
pub(super) struct Comparison {
    /// Entries that a mirror deletes.
    pub(super) extra: Vec<Entry>,
    /// Entries that it deletes only with a confirmation, by the local subfolder that has become empty.
    pub(super) emptied: BTreeMap<String, Emptied>,
    /// Entries that exist on both sides and have all their copies.
    pub(super) healthy: HashMap<String, Healthy>,
    pub(super) private_content: PrivateContent,
    pub(super) other_keys: OtherKeys,
    /// A failure for each name that is already stored as both a file and a folder.
    pub(super) clashes: Vec<(String, ClientError)>,
    pub(super) notices: Vec<String>,
}

/// A stored entry that needs no upload if the local one is equal.
pub(super) struct Healthy {
    /// As from [`content_of`].
    pub(super) content: blake3::Hash,
    pub(super) size: u64,
    /// `None` if only a user's own key can tell its content.
    pub(super) key: Option<KeyName>,
    attributes: Option<FileAttributes>,
    expires: bool,
}

fn digest(content_id: &str, hash: &str) -> blake3::Hash {
    blake3::Hasher::new()
        .update(content_id.as_bytes())
        .update(hash.as_bytes())
        .finalize()
}

/// Returns a digest that is equal for files with the same content in the same chunks.
pub(super) fn content_of(file: &HashedFile) -> blake3::Hash {
    digest(&file.content_id(), &file.hash)
}

/// Like [`content_of`], for a listed file. With a short seal, the coordinator has computed the same digest.
fn listed_content(file: &FileSummary, entry: &FolderEntry) -> blake3::Hash {
    let shortened = key_id_of(&file.file_hash).and(entry.content_id.strip_prefix("sealed-"));
    shortened
        .and_then(|hex| blake3::Hash::from_hex(hex).ok())
        .unwrap_or_else(|| digest(&entry.content_id, &file.file_hash))
}

impl Healthy {
    pub(super) fn has_content_of(&self, file: &HashedFile) -> bool {
        self.content == content_of(file)
    }

    /// Returns true if a write of equal content has an effect. A file that expires gets a new age.
    pub(super) fn needs_write(&self, attributes: Option<&FileAttributes>) -> bool {
        self.expires || self.attributes.as_ref() != attributes
    }
}

/// Finds the names that are both a file and a folder, in ids that arrive in ascending order.
#[derive(Default)]
struct DoubleNames {
    /// The files whose ids begin the latest one. Other ids, such as `a.txt`, sort between `a` and `a/`.
    candidates: Vec<String>,
    found: BTreeSet<String>,
}

impl DoubleNames {
    fn add(&mut self, id: &str) {
        self.candidates.retain(|file| id.starts_with(file));
        for file in &self.candidates {
            if id[file.len()..].starts_with('/') {
                self.found.insert(file.clone());
            }
        }
        if !id.ends_with('/') {
            self.candidates.push(id.to_owned());
        }
    }
}

/// One comparison in progress.
struct Comparing<'c> {
    writer: &'c Writer,
    /// Ids of the local entries.
    local_ids: &'c BTreeSet<&'c str>,
    mount_points: MountPoints<'c>,
    /// Some of them are regular files.
    has_content: bool,
    /// Stored entries without a local one that are not deleted.
    staying: Taken,
    /// Names that are stored as both a file and a folder.
    double_names: BTreeSet<String>,
    look_alikes: LookAlikes,
    stored_keys: StoredKeys,
    result: Comparison,
}

/// The findings in one stored folder.
#[derive(Default)]
struct StoredFolder<'c> {
    /// Number of its files and links.
    files: usize,
    /// Ids of its entries that also exist locally.
    common: BTreeSet<&'c str>,
    extra: Vec<Entry>,
    /// The contents of the users' files among them.
    extra_contents: HashMap<String, blake3::Hash>,
    losses: Losses,
    /// Ids of the encrypted files among them.
    encrypted_extra: BTreeSet<String>,
    double_names: DoubleNames,
    /// For each folder in it, the first file whose key the writer lacks.
    with_other_key: BTreeMap<String, FileSummary>,
    has_plain_content: bool,
    refusal: Option<ClientError>,
}

impl<'c> Comparing<'c> {
    async fn compare_folder(&mut self, folder: &LocalFolder) -> Result<(), ClientError> {
        let writer = self.writer;
        let Writer {
            transfer, options, ..
        } = writer;
        let mut stored = StoredFolder::default();
        let sort = |file, entry: FolderEntry| self.sort(folder, file, &entry, &mut stored);
        let query = FolderQuery {
            prefix: &folder.prefix,
            with_copies: true,
            short_seals: true,
            ..FolderQuery::default()
        };
        transfer.browse(query, sort).await?;
        if let Some(refusal) = stored.refusal {
            return Err(refusal);
        }

        let with_other_key = self.file_with_other_key(folder, &stored).cloned();
        let id = folder.prefix.trim_end_matches('/');
        if !stored.extra.is_empty() && self.is_locally_empty(&folder.prefix) {
            return Err(ClientError::Invalid(format!(
                "the local folder for {id} is empty, as if its disk were not mounted; to empty the stored one, delete it"
            )));
        }

        let mut double_names = stored.double_names.found;
        double_names.extend(self.double_names_above(&folder.prefix).await?);
        self.keep_both(double_names, &mut stored.extra);
        let mut deleted_ids = stored.extra.iter().map(|entry| &entry.id);
        if self.has_content
            && let Some(encrypted) = deleted_ids.find(|id| stored.encrypted_extra.contains(*id))
        {
            return Err(refuse_exchange(encrypted));
        }
        if let Some(file) = &with_other_key
            && self.has_content
        {
            self.result.notices.push(transfer.key_notice(file, options)?);
        }
        self.mount_points.add_depleted(stored.losses);
        self.set_emptied_aside(&mut stored.extra, &stored.extra_contents);
        if !options.dry_run && options.max_delete.is_none() {
            transfer.confirm_deletion(id, &stored.extra, stored.files)?;
        }
        self.result.extra.append(&mut stored.extra);
        Ok(())
    }

    /// Returns a stored file which suggests that the writer has forgotten a key, or named a wrong one.
    fn file_with_other_key<'s>(
        &self,
        folder: &LocalFolder,
        stored: &'s StoredFolder<'_>,
    ) -> Option<&'s FileSummary> {
        let gets_new_names = |prefix: &str| {
            let later = self
                .local_ids
                .range::<str, _>((Bound::Excluded(prefix), Bound::Unbounded));
            let mut inside = later.take_while(|id| id.starts_with(prefix));
            inside.any(|id| !stored.common.contains(*id))
        };
        let (_, first) = stored.with_other_key.first_key_value()?;
        if self.writer.own_key().is_some() {
            return Some(first);
        }
        if !stored.has_plain_content {
            return gets_new_names(&folder.prefix).then_some(first);
        }
        // An encrypted subfolder among plain files says nothing about the rest.
        let found = stored
            .with_other_key
            .iter()
            .find(|(prefix, _)| gets_new_names(prefix));
        found.map(|(_, file)| file)
    }

    /// Returns the paths of the local entries in a folder.
    fn local_names<'s>(&'s self, prefix: &'s str) -> impl Iterator<Item = &'s str> {
        let later = self
            .local_ids
            .range::<str, _>((Bound::Excluded(prefix), Bound::Unbounded));
        later.map_while(move |id| id.strip_prefix(prefix))
    }

    /// Returns true if a local folder has no entry at all.
    fn is_locally_empty(&self, prefix: &str) -> bool {
        // A new disk has this folder.
        self.local_ids.contains(prefix) && self.local_names(prefix).all(|name| name == "lost+found/")
    }

    /// Takes the files of the folders that seem to lack their disks out of the deletions.
    fn set_emptied_aside(&mut self, extra: &mut Vec<Entry>, contents: &HashMap<String, blake3::Hash>) {
        let mut by_folder = BTreeMap::<String, Emptied>::new();
        for entry in std::mem::take(extra) {
            let Some(id) = self.mount_points.around(&entry.id) else {
                extra.push(entry);
                continue;
            };
            let folder = by_folder.entry(id.to_owned()).or_default();
            folder.contents.extend(contents.get(&entry.id).copied());
            folder.entries.push(entry);
        }
        for (id, folder) in by_folder {
            if folder.contents.is_empty() {
                extra.extend(folder.entries);
            } else {
                self.result.emptied.insert(id, folder);
            }
        }
    }

    /// Decides whether a stored entry is compared with a local one, is deleted, or stays.
    fn sort(
        &mut self,
        folder: &LocalFolder,
        file: FileSummary,
        entry: &FolderEntry,
        stored: &mut StoredFolder<'c>,
    ) {
        let options = &self.writer.options;
        stored.files += usize::from(Kind::of(file.attributes.as_ref()) != Kind::Folder);
        let key = self.stored_keys.add(&file);
        let size = file.file_size.unsigned_abs();
        let content = listed_content(&file, entry);
        if self.result.private_content.add_stored(&file, content) {
            self.stored_keys.add_private(size, key.clone());
        }
        stored.double_names.add(&file.file_id);
        stored.has_plain_content |= file.file_size > 0 && !is_encrypted(&file);
        let parent = folder_of(&file.file_id).unwrap_or_default();
        if self.writer.compares_keys
            && !stored.with_other_key.contains_key(parent)
            && !folder.spares(&file.file_id)
            && self.writer.transfer.lacks_key_of(&file)
        {
            stored.with_other_key.insert(parent.to_owned(), file.clone());
        }
        if let Some(id) = self.local_ids.get(file.file_id.as_str()).copied() {
            stored.common.insert(id);
            if options.mirror {
                stored.losses.add_kept(&folder.prefix, id, entry.since_millis);
            }
            if options.keep_encrypted && stored.refusal.is_none() {
                stored.refusal = require_plain(&file).err();
            }
            let needed = if file.chunk_count > 0 {
                options.durability.unwrap_or(1)
            } else {
                1
            };
            if !options.verify && entry.safe_copies as usize >= needed {
                let healthy = Healthy {
                    content,
                    size,
                    key,
                    attributes: file.attributes,
                    expires: entry.expires_at > 0,
                };
                self.result.healthy.insert(file.file_id, healthy);
            }
        } else if options.mirror && !folder.spares(&file.file_id) {
            if options.keep_encrypted && is_encrypted(&file) {
                stored.encrypted_extra.insert(file.file_id.clone());
            }
            stored
                .losses
                .add_lost(&folder.prefix, &file.file_id, entry.since_millis);
            if is_users_file(&file.file_id) {
                stored.extra_contents.insert(file.file_id.clone(), content);
                self.stored_keys.add_extra(size, key);
            }
            stored.extra.push(Entry::of(file));
        } else {
            self.look_alikes.add_stored(&file.file_id);
            self.staying.ids.insert(file.file_id);
        }
    }

    /// Returns the stored files that have the name of this folder or of one around it, if that folder is stored too.
    async fn double_names_above(&self, prefix: &str) -> Result<Vec<String>, ClientError> {
        let api = &self.writer.transfer.api;
        let mut names = Vec::new();
        for (slash, _) in prefix.match_indices('/') {
            let name = &prefix[..slash];
            if self.staying.ids.contains(name) && api.entries(&prefix[..=slash]).has_items().await? {
                names.push(name.to_owned());
            }
        }
        Ok(names)
    }

    /// Reports the names that are stored as both a file and a folder, and keeps the side that is missing locally. A local folder
    /// cannot have both, so that absence does not mean that the user has deleted it.
    fn keep_both(&mut self, names: BTreeSet<String>, extra: &mut Vec<Entry>) {
        let mut spared_names = BTreeSet::new();
        for entry in std::mem::take(extra) {
            let id = entry.id.as_str();
            let mut folders = id.match_indices('/').map(|(slash, _)| &id[..slash]);
            let missing_folder = folders.find(|name| names.contains(*name) && !self.has_local_folder(name));
            let name = missing_folder.unwrap_or(id);
            if names.contains(name) {
                spared_names.insert(name.to_owned());
                self.staying.ids.insert(entry.id);
            } else {
                extra.push(entry);
            }
        }
        for name in names {
            if !self.double_names.insert(name.clone()) {
                continue;
            }
            let problem = format!(
                "{name} is stored as both a file and a folder, and both were kept; rename the file with \
                 `coordinator file move`, or delete one of them"
            );
            let is_local = self.local_ids.contains(name.as_str()) || self.has_local_folder(&name);
            if is_local || spared_names.contains(&name) {
                self.result.clashes.push((name, ClientError::Refused(problem)));
            } else {
                self.result.notices.push(problem);
            }
        }
    }

    fn has_local_folder(&self, name: &str) -> bool {
        let prefix = format!("{name}/");
        let from_prefix = (Bound::Included(prefix.as_str()), Bound::Unbounded);
        let first = self.local_ids.range::<str, _>(from_prefix).next();
        first.is_some_and(|id| id.starts_with(&prefix))
    }
}

/// Reads the stored folders.
///
/// Local entries that would begin a clash with a stored one are turned into failures. In a mirror, stored ones that are about to be
/// deleted do not count.
pub(super) async fn compare(
    writer: &Writer,
    local: &mut LocalFiles,
    stamps: &Stamps,
) -> Result<Comparison, ClientError> {
    if local.folders.is_empty() || local.has_literal_id {
        let ids = local.files.iter().filter_map(|file| file.id.as_deref());
        return Ok(Comparison {
            notices: LookAlikes::among(ids).notices().collect(),
            ..Comparison::default()
        });
    }
    let local_ids: BTreeSet<&str> = local.files.iter().filter_map(|file| file.id.as_deref()).collect();
    let mut comparing = Comparing {
        writer,
        local_ids: &local_ids,
        mount_points: MountPoints::new(&local_ids, stamps),
        has_content: local.files.iter().any(|file| file.kind() == Kind::File),
        staying: Taken::default(),
        double_names: BTreeSet::new(),
        look_alikes: LookAlikes::among(local.files.iter().filter_map(|file| file.id.as_deref())),
        stored_keys: StoredKeys::default(),
        result: Comparison::default(),
    };
    let mut named = named::ids(local);
    named.retain(|id| id.ends_with('/'));
    comparing.staying = Taken::around(&writer.transfer.api, &named).await?;
    if !local.folders.is_empty() && !writer.options.allow_weaker_policy {
        comparing.result.private_content = PrivateContent::read(&writer.transfer.api).await?;
    }
    for folder in &local.folders {
        comparing.compare_folder(folder).await?;
    }
    let Comparing {
        mut staying,
        double_names,
        look_alikes,
        stored_keys,
        mut result,
        ..
    } = comparing;
    result.notices.extend(look_alikes.notices());
    result.other_keys = stored_keys.fetch(writer, !result.emptied.is_empty()).await?;

    // A folder with a spared file keeps its mode.
    let is_deleted = |entry: &Entry| {
        let mut later = staying
            .ids
            .range::<str, _>((Bound::Excluded(entry.id.as_str()), Bound::Unbounded));
        !entry.id.ends_with('/') || later.next().is_none_or(|next| !next.starts_with(&entry.id))
    };
    let of_emptied = result.emptied.values_mut().map(|folder| &mut folder.entries);
    for entries in of_emptied.chain([&mut result.extra]) {
        entries.retain(is_deleted);
    }
    // A write does not make an existing clash worse.
    staying.ids.retain(|id| !double_names.contains(id));
    let mut conflicts = BTreeMap::new();
    local.files.retain(|file| {
        let Some(id) = &file.id else { return true };
        if double_names.contains(id) {
            return true;
        }
        let Some(clash) = staying.in_way_of(id) else {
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
    Ok(result)
}

#[cfg(test)]
mod tests {
    use super::DoubleNames;

    #[test]
    fn double_names_are_found_across_the_ids_between_them() {
        let mut names = DoubleNames::default();
        for id in [
            "a", "a.txt", "a/b", "a/b/c", "ab", "b/", "b//c", "b/d", "c", "c/", "d", "de/f",
        ] {
            names.add(id);
        }
        assert_eq!(Vec::from_iter(names.found), ["a", "a/b", "c"]);
    }
}
