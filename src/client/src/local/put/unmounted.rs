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

/// A subfolder that has lost fewer files may just rotate them.
const MANY_FILES: usize = 20;

/// Local files are strays if the folder has lost at least this many for each of them.
const LOST_PER_STRAY: usize = 10;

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

/// What has become of the users' stored files in each subfolder of a mirror.
#[derive(Default)]
pub(super) struct Losses(BTreeMap<String, Loss>);

struct Loss {
    files: usize,
    /// The latest time at which one of them was stored.
    newest_lost: i64,
    /// The earliest such time of a file that still exists.
    oldest_kept: i64,
}

impl Losses {
    pub(super) fn add_kept(&mut self, root: &str, id: &str, stored_at: i64) {
        self.update(root, id, |loss| {
            loss.oldest_kept = loss.oldest_kept.min(stored_at)
        });
    }

    pub(super) fn add_lost(&mut self, root: &str, id: &str, stored_at: i64) {
        self.update(root, id, |loss| {
            loss.files += 1;
            loss.newest_lost = loss.newest_lost.max(stored_at);
        });
    }

    fn update(&mut self, root: &str, id: &str, change: impl Fn(&mut Loss)) {
        if !is_users_file(id) {
            return;
        }
        for (slash, _) in id.match_indices('/').filter(|(slash, _)| *slash >= root.len()) {
            change(self.0.entry(id[..=slash].to_owned()).or_insert(Loss {
                files: 0,
                newest_lost: i64::MIN,
                oldest_kept: i64::MAX,
            }));
        }
    }
}

fn users_files<'i>(local_ids: &'i BTreeSet<&'i str>, folder: &'i str) -> impl Iterator<Item = &'i str> {
    let later = local_ids.range::<str, _>((Bound::Excluded(folder), Bound::Unbounded));
    let inside = later.copied().take_while(move |id| id.starts_with(folder));
    inside.filter(|id| is_users_file(id))
}

/// The local folders of one call.
pub(super) struct MountPoints<'m> {
    local_ids: &'m BTreeSet<&'m str>,
    /// The composed ids of the folders without a user's file, or with only a few strays.
    empty: BTreeSet<String>,
    stamps: &'m Stamps,
}

impl<'m> MountPoints<'m> {
    pub(super) fn new(local_ids: &'m BTreeSet<&'m str>, stamps: &'m Stamps) -> Self {
        let is_empty = |folder: &str| users_files(local_ids, folder).next().is_none();
        let empty = local_ids.iter().filter(|id| id.ends_with('/') && is_empty(id));
        Self {
            local_ids,
            empty: empty.map(|id| composed(id)).collect(),
            stamps,
        }
    }

    /// Counts the local folders as empty that have lost all their many files, and have hardly any in their place.
    pub(super) fn add_depleted(&mut self, losses: Losses) {
        for (folder, loss) in losses.0 {
            // An earlier run may have stored the strays, but only after the files of the disk.
            let has_lost_all = loss.files >= MANY_FILES && loss.oldest_kept > loss.newest_lost;
            if has_lost_all
                && self.local_ids.contains(folder.as_str())
                && users_files(self.local_ids, &folder).count() <= loss.files / LOST_PER_STRAY
            {
                self.empty.insert(composed(&folder));
            }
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
    notices: &mut Vec<String>,
) -> Vec<(String, ClientError)> {
    let in_emptied: usize = emptied.values().map(|folder| count_files(&folder.entries)).sum();
    let total = count_files(extra) + in_emptied;
    let mut failures = Vec::new();
    for (id, folder) in emptied {
        let has_moved = folder.contents.is_disjoint(missing);
        let finding = format!(
            "{id} is empty, nearly empty or missing on this machine, as if its disk were not mounted"
        );
        if max_delete.map_or(has_moved, |max| total <= max) {
            if !has_moved {
                let count = count_files(&folder.entries);
                notices.push(format!(
                    "{finding}; --max-delete confirms the deletion of its stored files ({count})"
                ));
            }
            extra.extend(folder.entries);
            continue;
        }
        let reason = format!(
            "{finding}, so its stored files were kept; to delete them, repeat the command once with --max-delete {total}"
        );
        failures.push((id, ClientError::Refused(reason)));
    }
    failures
}

#[cfg(test)]
mod tests {
    use super::{BTreeSet, Losses, MountPoints, Stamps};

    #[test]
    fn folder_with_a_stray_in_place_of_many_files_seems_unmounted() {
        // The numbers of lost and of local files, and the time at which the local ones were stored.
        for (lost, local, stored_at, is_unmounted) in [
            (150, 1, None, true),
            (150, 1, Some(6), true),
            (150, 1, Some(5), false),
            (30, 30, None, false),
            (7, 1, None, false),
        ] {
            let names: Vec<_> = (0..local).map(|number| format!("d/usb/new{number}")).collect();
            let mut local_ids = BTreeSet::from(["d/", "d/usb/"]);
            let mut losses = Losses::default();
            for name in &names {
                local_ids.insert(name);
                if let Some(time) = stored_at {
                    losses.add_kept("d/", name, time);
                }
            }
            for number in 0..lost {
                losses.add_lost("d/", &format!("d/usb/old/{number}"), 5);
            }
            let stamps = Stamps::default();
            let mut mount_points = MountPoints::new(&local_ids, &stamps);
            mount_points.add_depleted(losses);
            let expected = is_unmounted.then_some("d/usb/");
            assert_eq!(
                mount_points.around("d/usb/old/0"),
                expected,
                "{lost} {local} {stored_at:?}"
            );
        }
    }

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
