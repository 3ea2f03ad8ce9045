//! Tells a new disk from one that is not mounted. Both look like an empty directory, so the node compares how the directory
//! is mounted now with how it was before. The coordinator remembers that among the node's capabilities.

use std::collections::{BTreeMap, HashMap};
use std::io;
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};

/// Start of the names of the capabilities.
const CAPABILITY: &str = "mounts-";

/// Capabilities have a limited length.
const DISKS_PER_CAPABILITY: usize = 8;

/// A disk, and the way it is mounted.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct Mount {
    level: usize,
    /// Digest of the disk's id.
    disk: String,
}

impl Mount {
    pub(super) fn new(level: usize, disk_id: &str) -> Self {
        Self {
            level,
            disk: digest(disk_id.as_bytes()),
        }
    }

    /// Returns true if this is the file system below the mount point of `former`. Data that was moved there keeps its id.
    pub(super) fn is_below(&self, former: &Self) -> bool {
        self.level < former.level && self.disk != former.disk
    }
}

/// Mounts by the digest of their data directory. Other users can read capabilities, and paths may be private.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct Mounts(BTreeMap<String, Mount>);

impl Mounts {
    pub(crate) fn of(&self, root: &Path) -> Mount {
        self.0.get(&key(root)).cloned().unwrap_or_default()
    }

    pub(crate) fn insert(&mut self, root: &Path, mount: Mount) {
        if mount.level > 0 {
            self.0.insert(key(root), mount);
        }
    }

    /// Adds the mounts among the capabilities of a node.
    pub(crate) fn read(&mut self, capabilities: &HashMap<String, String>) {
        let lists = capabilities
            .iter()
            .filter(|(name, _)| name.starts_with(CAPABILITY));
        self.0
            .extend(lists.flat_map(|(_, list)| list.split(',')).filter_map(|entry| {
                let mut parts = entry.split(':');
                let (key, level, disk) = (
                    parts.next()?,
                    parts.next()?.parse().ok()?,
                    parts.next()?.to_owned(),
                );
                Some((key.to_owned(), Mount { level, disk }))
            }));
    }

    pub(crate) fn capabilities(&self) -> HashMap<String, String> {
        let entries: Vec<_> = self
            .0
            .iter()
            .map(|(key, Mount { level, disk })| format!("{key}:{level}:{disk}"))
            .collect();
        let lists = entries.chunks(DISKS_PER_CAPABILITY).zip(1..);
        lists
            .map(|(list, number)| (format!("{CAPABILITY}{number}"), list.join(",")))
            .collect()
    }
}

fn key(root: &Path) -> String {
    let root = std::path::absolute(root).unwrap_or_else(|_| root.to_owned());
    digest(
        root.components()
            .collect::<PathBuf>()
            .as_os_str()
            .as_encoded_bytes(),
    )
}

fn digest(bytes: &[u8]) -> String {
    blake3::hash(bytes).to_hex()[..8].to_owned()
}

/// Returns a number that falls if the file system with `path` is unmounted; 0 on the root file system. The path need not exist.
pub(super) fn level(path: &Path) -> io::Result<usize> {
    let existing = std::path::absolute(path)?
        .ancestors()
        .find_map(|path| path.canonicalize().ok());
    let path = existing.ok_or(io::ErrorKind::NotFound)?;
    if let Some(table) = mount_table() {
        return Ok(level_in(&table, &path));
    }
    let device = path.metadata()?.dev();
    let same = path
        .ancestors()
        .take_while(|path| path.metadata().is_ok_and(|found| found.dev() == device));
    Ok(same.last().map_or(0, |point| level_of(point, true)))
}

/// Returns the mount point of the file system with `path`, which is absolute and has no symbolic links.
pub(crate) fn mount_point(path: &Path) -> io::Result<PathBuf> {
    let depth = level(path)?.div_ceil(2);
    Ok(path.components().take(1 + depth).collect())
}

/// Returns a name for the storage from which a directory takes its space; `None` if the system does not tell.
pub(super) fn pool(path: &Path) -> Option<String> {
    pool_in(&mount_table()?, &path.canonicalize().ok()?)
}

fn mount_table() -> Option<String> {
    if !cfg!(target_os = "linux") {
        return None;
    }
    let table = std::fs::read("/proc/self/mountinfo").ok()?;
    Some(String::from_utf8_lossy(&table).into_owned())
}

fn pool_in(table: &str, path: &Path) -> Option<String> {
    let mounts = table.lines().filter_map(Entry::parse);
    // Of several mounts at one point, the last one is visible.
    let mount = mounts
        .filter(|mount| path.starts_with(&mount.point))
        .max_by_key(|mount| mount.point.components().count())?;
    match mount.kind.as_str() {
        // Unlike `stat`, the table has one device number for all subvolumes.
        "btrfs" | "bcachefs" => Some(mount.device),
        "zfs" => Some(format!("zfs {}", mount.origin.split('/').next()?)),
        _ => None,
    }
}

/// Finds the level in the mount table of Linux, which also shows bind mounts.
fn level_in(table: &str, path: &Path) -> usize {
    let mounts: Vec<_> = table
        .lines()
        .filter_map(Entry::parse)
        .filter(|mount| path.starts_with(&mount.point))
        .collect();
    // systemd mounts writable directories onto themselves, with or without their disk.
    let real = mounts
        .iter()
        .filter(|mount| !mounts.iter().any(|outer| mount.repeats(outer)));
    real.map(|mount| level_of(&mount.point, mount.source == Path::new("/")))
        .max()
        .unwrap_or_default()
}

/// A line of the mount table.
struct Entry {
    device: String,
    /// The mounted directory, as a path within its file system.
    source: PathBuf,
    point: PathBuf,
    /// The type of the file system.
    kind: String,
    /// The device file, or the name of a dataset.
    origin: String,
}

impl Entry {
    fn parse(line: &str) -> Option<Self> {
        let mut fields = line
            .split(' ')
            .skip(2)
            .map(|field| field.replace(r"\040", " ").replace(r"\134", r"\"));
        let device = fields.next()?;
        let source = fields.next()?.into();
        let point = fields.next()?.into();
        let mut after_options = fields.skip_while(|field| field != "-").skip(1);
        Some(Self {
            device,
            source,
            point,
            kind: after_options.next().unwrap_or_default(),
            origin: after_options.next().unwrap_or_default(),
        })
    }

    /// Returns true if an outer mount shows the same directory at this place.
    fn repeats(&self, outer: &Self) -> bool {
        self.device == outer.device
            && self.point != outer.point
            && self
                .point
                .strip_prefix(&outer.point)
                .is_ok_and(|below| outer.source.join(below) == self.source)
    }
}

/// A whole file system ranks above a directory of one: that is all a container sees of a disk that its host has not mounted.
fn level_of(point: &Path, is_whole: bool) -> usize {
    (2 * point.components().skip(1).count()).saturating_sub(usize::from(!is_whole))
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use super::{Mount, Mounts, level_in, pool_in};

    #[test]
    fn subvolumes_and_datasets_belong_to_their_pool() {
        let table = "1 0 8:1 / / rw - ext4 /dev/sda1 rw\n\
            2 1 0:41 / /nas rw shared:1 - btrfs /dev/sdb rw\n\
            3 1 0:41 /b /srv/b rw - btrfs /dev/sdb rw\n\
            4 2 0:50 / /nas/other rw - btrfs /dev/sdc rw\n\
            5 1 0:60 / /tank rw - zfs tank rw\n\
            6 5 0:61 / /tank/a rw - zfs tank/a rw\n\
            7 5 0:62 / /tank/b rw - zfs backup/b rw";
        let pool = |path| pool_in(table, Path::new(path));
        assert_eq!(pool("/nas/a").unwrap(), pool("/srv/b/data").unwrap());
        assert_eq!(pool("/tank").unwrap(), pool("/tank/a/data").unwrap());
        assert_ne!(pool("/nas/a"), pool("/nas/other"));
        assert_ne!(pool("/tank/a"), pool("/tank/b"));
        assert_eq!(pool("/home"), None);
    }

    #[test]
    fn level_falls_without_the_disk() {
        let level = |mounts: &[&str]| {
            let lines: Vec<_> = ["/ /", "/ /mnt/a"]
                .iter()
                .chain(mounts)
                .map(|mount| format!("2 1 8:1 {mount} rw"))
                .collect();
            level_in(&lines.join("\n"), Path::new("/mnt/a b/data"))
        };
        assert_eq!(level(&[]), 0);
        let disk = r"/ /mnt/a\040b";
        for (case, with, without) in [
            ("plain", &[disk][..], &[][..]),
            ("nested", &["/ /mnt", disk], &["/ /mnt"]),
            ("bind mount", &[r"/other /mnt/a\040b"], &[]),
            ("bind mount of the same name", &[r"/data /mnt/a\040b/data"], &[]),
            ("container", &[disk], &[r"/host/disk /mnt/a\040b"]),
            (
                "systemd",
                &[disk, r"/data /mnt/a\040b/data"],
                &[r"/mnt/a\040b/data /mnt/a\040b/data"],
            ),
        ] {
            assert!(level(without) < level(with), "{case}");
        }
    }

    #[test]
    fn mounts_of_many_disks_fit_into_capabilities() {
        let (mut mounts, mut read) = (Mounts::default(), Mounts::default());
        for disk in 0..100 {
            mounts.insert(Path::new(&format!("/disk{disk}")), Mount::new(12, "id"));
        }
        let mut capabilities = mounts.capabilities();
        assert!(capabilities.len() < 32 && capabilities.values().all(|value| value.len() <= 256));
        capabilities.insert("mounts-0".to_owned(), "a,:,a:b:c".to_owned());
        read.read(&capabilities);
        assert_eq!(read, mounts);
        assert_eq!(read.of(Path::new("//disk7/")), Mount::new(12, "id"));
    }

    #[test]
    fn same_path_on_another_disk_is_a_mount() {
        let level = |device| {
            level_in(
                &format!("1 0 8:1 / / rw\n2 1 {device} /srv/data /srv/data rw"),
                Path::new("/srv/data"),
            )
        };
        assert_eq!((level("8:1"), level("8:2")), (0, 3));
    }
}
