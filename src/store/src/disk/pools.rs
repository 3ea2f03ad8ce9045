//! Finds the directories that share their free space although their device numbers differ: subvolumes of btrfs and bcachefs,
//! and datasets of ZFS.

use std::collections::HashMap;
use std::hash::{BuildHasher as _, BuildHasherDefault, DefaultHasher};
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use parking_lot::Mutex;

use super::mount;

/// Each new chunk needs the space of its disk, and reading the mount table costs too much for that.
const MAX_AGE: Duration = Duration::from_secs(5);

/// The pools of the data directories.
#[derive(Debug, Default)]
pub(super) struct Pools(Mutex<HashMap<PathBuf, KnownPool>>);

#[derive(Debug, Clone, Copy)]
struct KnownPool {
    id: u64,
    device: u64,
    found_at: Instant,
}

impl Pools {
    /// Identifies the pool of a directory on this device. Without a mount table, each device is a pool.
    pub(super) fn id_of(&self, path: &Path, device: u64) -> u64 {
        if let Some(known) = self.0.lock().get(path)
            && known.device == device
            && known.found_at.elapsed() < MAX_AGE
        {
            return known.id;
        }
        let hasher = BuildHasherDefault::<DefaultHasher>::default();
        let id = mount::pool(path).map_or(device, |name| hasher.hash_one(name));
        let known = KnownPool {
            id,
            device,
            found_at: Instant::now(),
        };
        self.0.lock().insert(path.to_owned(), known);
        id
    }
}
