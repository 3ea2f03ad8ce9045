//! Recognizes the local folders that may be mount points without their disks, so that a mirror keeps their stored files.

use std::collections::{BTreeMap, BTreeSet, HashSet};
use std::ops::Bound;

use zephyrfs_api_client::ClientError;

use super::stamps::Stamps;
use crate::catalog::folders::{Entry, count_files};
use crate::content::names::composed;

/// Files that desktops leave in any folder that they show.
const LEFTOVERS: [&str; 5] = [
    ".DS_Store",
    ".localized",
    ".directory",
    "Thumbs.db",
    "desktop.ini",
];

/// Returns false for a folder, and for a file that no user has made.
pub(super) fn is_users_file(id: &str) -> bool {
    let name = id.rsplit('/').next().unwrap_or(id);
    let is_leftover =
        name.starts_with("._") || LEFTOVERS.iter().any(|known| known.eq_ignore_ascii_case(name));
    !name.is_empty() && !is_leftover
}

/// The stored entries of a local folder that seems to lack its disk.
#[derive(Default)]
pub(super) struct Emptied {
    pub(super) entries: Vec<Entry>,
    /// The contents of its files, as from [`content_of`](super::mirror::content_of).
    pub(super) contents: HashSet<blake3::Hash>,
}

/// The local folders of one call.
pub(super) struct MountPoints<'m> {
    local_ids: &'m BTreeSet<&'m str>,
    /// The composed ids of the folders without a user's file.
    empty: BTreeSet<String>,
    stamps: &'m Stamps,
}

impl<'m> MountPoints<'m> {
    pub(super) fn new(local_ids: &'m BTreeSet<&'m str>, stamps: &'m Stamps) -> Self {
        let is_empty = |folder: &str| {
            let later = local_ids.range::<str, _>((Bound::Excluded(folder), Bound::Unbounded));
            !later
                .take_while(|id| id.starts_with(folder))
                .any(|id| is_users_file(id))
        };
        let empty = local_ids.iter().filter(|id| id.ends_with('/') && is_empty(id));
        Self {
            local_ids,
            empty: empty.map(|id| composed(id)).collect(),
            stamps,
        }
    }

    /// Returns the outermost folder around a stored entry that seems to lack its disk.
    pub(super) fn around<'i>(&self, id: &'i str) -> Option<&'i str> {
        let mut folders = id.match_indices('/').map(|(slash, _)| &id[..=slash]);
        folders.find(|folder| self.seems_unmounted(folder))
    }

    fn seems_unmounted(&self, folder: &str) -> bool {
        // Desktops remove a mount point along with its disk.
        let has_vanished = self.stamps.recall_mount_point(folder) && !self.local_ids.contains(folder);
        // Git empties its own folders whenever it packs their files.
        let is_of_git = folder.trim_end_matches('/').contains(".git/");
        has_vanished || (!is_of_git && self.empty.contains(&composed(folder)))
    }
}

/// Adds the files of the emptied folders to the deletions if the limit covers them all. Without a limit, it adds the folders
/// none of whose contents are `missing` from the mirror. Each other folder stays, and is a failure.
pub(super) fn confirm(
    emptied: BTreeMap<String, Emptied>,
    missing: &HashSet<blake3::Hash>,
    max_delete: Option<usize>,
    extra: &mut Vec<Entry>,
) -> Vec<(String, ClientError)> {
    let in_emptied: usize = emptied.values().map(|folder| count_files(&folder.entries)).sum();
    let total = count_files(extra) + in_emptied;
    let mut failures = Vec::new();
    for (id, folder) in emptied {
        let may_delete = match max_delete {
            Some(max) => total <= max,
            None => folder.contents.is_disjoint(missing),
        };
        if may_delete {
            extra.extend(folder.entries);
            continue;
        }
        let reason = format!(
            "{id} is empty or missing on this machine, as if its disk were not mounted, so its stored files were kept; \
             to delete them, repeat the command once with --max-delete {total}"
        );
        failures.push((id, ClientError::Refused(reason)));
    }
    failures
}

#[cfg(test)]
mod tests {
    use super::{BTreeSet, MountPoints, Stamps};

    #[test]
    fn folder_without_a_users_file_seems_unmounted() {
        let local_ids = BTreeSet::from([
            "d/",
            "d/.git/",
            "d/.git/HEAD",
            "d/.git/refs/",
            "d/finder/",
            "d/finder/.DS_Store",
            "d/skeleton/",
            "d/skeleton/cache/",
            "d/used/",
            "d/used/new",
            "d/\u{fc}/",
        ]);
        let stamps = Stamps::default();
        let mount_points = MountPoints::new(&local_ids, &stamps);
        for (stored, folder) in [
            ("d/finder/a", Some("d/finder/")),
            ("d/skeleton/cache/a", Some("d/skeleton/")),
            ("d/u\u{308}/a", Some("d/u\u{308}/")),
            ("d/.git/refs/heads/main", None),
            ("d/used/old", None),
            ("d/deleted/a", None),
        ] {
            assert_eq!(mount_points.around(stored), folder, "{stored}");
        }
    }
}
