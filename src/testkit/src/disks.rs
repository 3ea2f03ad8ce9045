//! A machine in memory with the data directories `/0`, `/1` and so on. A power cut keeps a random part of what was not synced.

use std::collections::BTreeMap;
use std::ffi::{OsStr, OsString};
use std::hash::{BuildHasher as _, BuildHasherDefault, DefaultHasher};
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use parking_lot::{Mutex, MutexGuard, RwLock};
use rand::{Rng, RngExt as _};
use rustix::io::Errno;
use zephyrfs_runtime::files::{FileSystem, Lock, OpenFile, Space, SyncAll};

/// Default size of each disk in bytes.
pub const SIZE: u64 = 100_000;

/// The mount points of a machine. Clones share them.
#[derive(Debug, Clone)]
pub struct Machine(Arc<Mutex<State>>);

#[derive(Debug)]
struct State {
    /// The disk at each mount point, and the file system below it.
    points: Vec<(Option<Disk>, Disk)>,
    /// Remaining accesses to a mount point before its disk disappears.
    accesses_left: BTreeMap<usize, usize>,
    disk_size: u64,
}

/// A file system. Clones share it.
#[derive(Debug, Clone)]
pub struct Disk(Arc<Mutex<DiskState>>);

/// Content and faults of a disk.
#[derive(Debug, Default)]
pub struct DiskState {
    /// The first one is the root directory.
    inodes: Vec<Inode>,
    /// Changes that need space fail.
    pub is_full: bool,
    /// All changes fail.
    pub is_read_only: bool,
    /// All accesses time out.
    pub hangs: bool,
    /// Accesses by path block their threads while this is locked for writing.
    pub gate: Arc<RwLock<()>>,
    /// Reading the content of chunks fails.
    pub has_bad_sectors: bool,
    /// It cannot be synced as a whole.
    pub syncs_only_files: bool,
    /// Reading content fails with this error.
    pub read_error: Option<Errno>,
    /// Content is good only in the page cache: reading it fails once a program has bypassed that.
    pub fails_below_cache: bool,
    /// Listing a directory fails with this error.
    pub list_error: Option<Errno>,
    /// Number of changes and syncs so far.
    pub changes: usize,
    /// The changes with these numbers fail.
    pub failing: std::ops::Range<usize>,
}

#[derive(Debug, Clone, Default)]
struct Inode {
    content: Arc<Vec<u8>>,
    synced_content: Arc<Vec<u8>>,
    names: BTreeMap<OsString, usize>,
    synced_names: BTreeMap<OsString, usize>,
}

impl Machine {
    /// Creates a machine with empty disks.
    pub fn new(disks: usize) -> Self {
        let points = (0..disks)
            .map(|_| (Some(Disk::default()), Disk::default()))
            .collect();
        Self(Arc::new(Mutex::new(State {
            points,
            accesses_left: BTreeMap::new(),
            disk_size: SIZE,
        })))
    }

    /// Changes the size of all disks.
    pub fn set_disk_size(&self, bytes: u64) {
        self.0.lock().disk_size = bytes;
    }

    /// Returns the data directories.
    pub fn roots(&self) -> Vec<PathBuf> {
        (0..self.0.lock().points.len())
            .map(|number| format!("/{number}").into())
            .collect()
    }

    /// Returns what is visible at a mount point.
    pub fn disk(&self, number: usize) -> Disk {
        let (mounted, below) = &self.0.lock().points[number];
        mounted.as_ref().unwrap_or(below).clone()
    }

    /// Replaces what is mounted, and returns it.
    pub fn mount(&self, number: usize, disk: Option<Disk>) -> Option<Disk> {
        std::mem::replace(&mut self.0.lock().points[number].0, disk)
    }

    /// Lets a disk disappear after this many further accesses by path.
    pub fn unmount_after(&self, number: usize, accesses: usize) {
        self.0.lock().accesses_left.insert(number, accesses);
    }

    fn count_access(&self, number: usize) {
        let mut state = self.0.lock();
        match state.accesses_left.remove(&number) {
            Some(0) => state.points[number].0 = None,
            Some(left) => {
                state.accesses_left.insert(number, left - 1);
            }
            None => {}
        }
    }

    fn find(&self, path: &Path) -> io::Result<Handle> {
        let number = number_of(path);
        self.count_access(number);
        let disk = self.disk(number);
        let gate = Arc::clone(&disk.state().gate);
        drop(gate.read());
        let inode = disk.state().find(path)?;
        Ok(Handle { disk, inode })
    }

    fn parent(&self, path: &Path) -> io::Result<(Handle, OsString)> {
        Ok((
            self.find(path.parent().unwrap())?,
            path.file_name().unwrap().to_owned(),
        ))
    }

    fn find_or_create(&self, path: &Path) -> io::Result<Handle> {
        if self.find(path).is_err() {
            let (parent, name) = self.parent(path)?;
            let mut disk = parent.disk.change(true)?;
            let inode = disk.inodes.len();
            disk.inodes.push(Inode::default());
            disk.inodes[parent.inode].names.insert(name, inode);
        }
        self.find(path)
    }
}

fn number_of(path: &Path) -> usize {
    names_in(path).next().unwrap().parse().unwrap()
}

/// Returns the components of a path. Simulations spend much of their time on paths, and [`Path::iter`] is slower.
fn names_in(path: &Path) -> impl Iterator<Item = &str> {
    path.to_str()
        .unwrap()
        .split('/')
        .filter(|name| !matches!(*name, "" | "."))
}

impl Default for Disk {
    fn default() -> Self {
        Self(Arc::new(Mutex::new(DiskState {
            inodes: vec![Inode::default()],
            ..DiskState::default()
        })))
    }
}

impl Disk {
    /// Returns another disk with the same content.
    pub fn copy(&self) -> Self {
        let copy = Self::default();
        copy.state().inodes.clone_from(&self.state().inodes);
        copy
    }

    /// Returns the content of the files `chunks/XX/ID` by id.
    pub fn chunks(&self) -> BTreeMap<String, Vec<u8>> {
        let files = self.files().into_iter();
        files.map(|(name, content)| (name, content.to_vec())).collect()
    }

    /// Like [`Self::chunks`], without copying the content.
    pub fn files(&self) -> Vec<(String, Arc<Vec<u8>>)> {
        let inodes = &self.state().inodes;
        let directories = inodes[0]
            .names
            .get(OsStr::new("chunks"))
            .into_iter()
            .flat_map(|chunks| inodes[*chunks].names.values());
        let files = directories.flat_map(|directory| &inodes[*directory].names);
        files
            .map(|(name, file)| {
                (
                    name.to_str().unwrap().to_owned(),
                    Arc::clone(&inodes[*file].content),
                )
            })
            .collect()
    }

    /// Returns the part of each file in the folder `backups` that would survive a power cut.
    pub fn synced_backups(&self) -> Vec<Arc<Vec<u8>>> {
        let inodes = &self.state().inodes;
        let folder = inodes[0].synced_names.get(OsStr::new("backups"));
        let files = folder
            .into_iter()
            .flat_map(|folder| inodes[*folder].synced_names.values());
        files
            .map(|file| Arc::clone(&inodes[*file].synced_content))
            .collect()
    }

    /// Changes each file in the folder `backups` durably, whatever faults the disk has.
    pub fn change_backups(&self, mut change: impl FnMut(&mut Vec<u8>)) {
        let inodes = &mut self.state().inodes;
        let folder = inodes[0].names.get(OsStr::new("backups"));
        let files = folder
            .into_iter()
            .flat_map(|folder| inodes[*folder].names.values());
        for file in Vec::from_iter(files.copied()) {
            change(Arc::make_mut(&mut inodes[file].content));
            inodes[file].sync();
        }
    }

    /// Writes or deletes a chunk durably, whatever faults the disk has.
    pub fn set_chunk(&self, id: &str, content: Option<Vec<u8>>) {
        let (inodes, mut parent, mut file) = (&mut self.state().inodes, 0, 0);
        for name in ["chunks", &id[..2], id] {
            let next = inodes.len();
            (parent, file) = (file, *inodes[file].names.entry(name.into()).or_insert(next));
            inodes[parent].synced_names.insert(name.into(), file);
            inodes.resize_with(next.max(file + 1), Inode::default);
        }
        if let Some(content) = content {
            inodes[file].content = Arc::new(content);
            inodes[file].sync();
        } else {
            inodes[parent].names.remove(OsStr::new(id));
            inodes[parent].synced_names.remove(OsStr::new(id));
        }
    }

    /// Returns the state, to inject faults.
    pub fn state(&self) -> MutexGuard<'_, DiskState> {
        self.0.lock()
    }

    /// Loses a random part of what was not synced.
    pub fn cut_power(&self, random: &mut impl Rng) {
        let mut disk = self.state();
        disk.failing = 0..0;
        for inode in &mut disk.inodes {
            if inode.content != inode.synced_content {
                let length = random.random_range(0..=inode.content.len());
                // An append does not endanger what was synced before it.
                let is_append = inode.content.starts_with(&inode.synced_content);
                let safe = if is_append { inode.synced_content.len() } else { 0 };
                Arc::make_mut(&mut inode.content).truncate(length.max(safe));
            }
            inode.synced_content.clone_from(&inode.content);
            inode
                .synced_names
                .retain(|name, _| inode.names.contains_key(name) || random.random());
            inode
                .synced_names
                .extend(inode.names.clone().into_iter().filter(|_| random.random()));
            inode.names.clone_from(&inode.synced_names);
        }
    }

    fn change(&self, needs_space: bool) -> io::Result<MutexGuard<'_, DiskState>> {
        let mut disk = self.state();
        disk.changes += 1;
        let faults = [
            (disk.failing.contains(&disk.changes), Errno::IO),
            (disk.is_read_only, Errno::ROFS),
            (disk.is_full && needs_space, Errno::NOSPC),
        ];
        faults
            .into_iter()
            .find(|(applies, _)| *applies)
            .map_or(Ok(disk), |(_, error)| Err(error.into()))
    }
}

impl DiskState {
    fn find(&self, path: &Path) -> io::Result<usize> {
        if self.hangs {
            return Err(Errno::TIMEDOUT.into());
        }
        let mut inode = 0;
        for name in names_in(path).skip(1) {
            inode = *self.inodes[inode]
                .names
                .get(OsStr::new(name))
                .ok_or(Errno::NOENT)?;
        }
        Ok(inode)
    }

    fn used(&self, inode: usize) -> u64 {
        let inode = &self.inodes[inode];
        inode.content.len() as u64 + inode.names.values().map(|child| self.used(*child)).sum::<u64>()
    }
}

impl FileSystem for Machine {
    fn create(&self, path: &Path) -> io::Result<Box<dyn OpenFile>> {
        Ok(Box::new(self.find_or_create(path)?))
    }

    fn open(&self, path: &Path) -> io::Result<Box<dyn OpenFile>> {
        let found = self.find(path)?;
        let is_chunk = names_in(path).any(|name| name == "chunks");
        if is_chunk && found.disk.state().read_error == Some(Errno::ACCESS) {
            return Err(Errno::ACCESS.into());
        }
        if is_chunk && found.disk.state().has_bad_sectors {
            return Err(Errno::IO.into());
        }
        Ok(Box::new(found))
    }

    fn revision(&self, path: &Path) -> io::Result<u64> {
        let Handle { disk, inode } = self.find(path)?;
        let content = Arc::clone(&disk.state().inodes[inode].content);
        Ok(BuildHasherDefault::<DefaultHasher>::default().hash_one((inode, content)))
    }

    fn is_link(&self, _: &Path) -> bool {
        false
    }

    fn lock(&self, path: &Path) -> io::Result<Box<dyn Lock>> {
        Ok(Box::new(Locked(
            self.clone(),
            path.to_owned(),
            self.find_or_create(path)?.disk,
        )))
    }

    fn size(&self, path: &Path) -> io::Result<u64> {
        self.find(path)?.size()
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        let ((source, old), (target, new)) = (self.parent(from)?, self.parent(to)?);
        let mut disk = source.disk.change(true)?;
        let inode = disk.inodes[source.inode].names.remove(&old).ok_or(Errno::NOENT)?;
        disk.inodes[target.inode].names.insert(new, inode);
        Ok(())
    }

    fn remove(&self, path: &Path) -> io::Result<()> {
        let (parent, name) = self.parent(path)?;
        parent.disk.change(false)?.inodes[parent.inode]
            .names
            .remove(&name)
            .ok_or(Errno::NOENT)?;
        Ok(())
    }

    fn create_directory(&self, path: &Path) -> io::Result<()> {
        self.find_or_create(path).map(drop)
    }

    fn list(&self, directory: &Path) -> io::Result<Vec<OsString>> {
        let found = self.find(directory)?;
        found.disk.state().list_error.map_or(Ok(()), Err)?;
        Ok(found.disk.state().inodes[found.inode]
            .names
            .keys()
            .cloned()
            .collect())
    }

    fn sync_directory(&self, path: &Path) -> io::Result<()> {
        self.find(path)?.sync()
    }

    fn space(&self, path: &Path) -> io::Result<Space> {
        let total = self.0.lock().disk_size;
        let disk = self.disk(number_of(path));
        let disk = disk.state();
        let available = if disk.is_full {
            0
        } else {
            total.saturating_sub(disk.used(0))
        };
        Ok(Space {
            file_system: number_of(path) as u64,
            total,
            available,
        })
    }

    fn mount_level(&self, path: &Path) -> io::Result<usize> {
        Ok(self.0.lock().points[number_of(path)].0.is_some().into())
    }
}

#[derive(Debug)]
struct Handle {
    disk: Disk,
    inode: usize,
}

impl OpenFile for Handle {
    fn size(&self) -> io::Result<u64> {
        Ok(self.disk.state().inodes[self.inode].content.len() as u64)
    }

    fn read_exact_at(&self, buffer: &mut [u8], offset: u64) -> io::Result<()> {
        let disk = self.disk.state();
        disk.read_error.map_or(Ok(()), Err)?;
        io::Read::read_exact(
            &mut disk.inodes[self.inode]
                .content
                .get(offset as usize..)
                .unwrap_or_default(),
            buffer,
        )
    }

    fn forget_cached(&self) -> io::Result<()> {
        let mut disk = self.disk.state();
        if disk.fails_below_cache {
            disk.read_error = Some(Errno::IO);
        }
        Ok(())
    }

    fn write_all_at(&self, content: &[u8], offset: u64) -> io::Result<()> {
        let mut disk = self.disk.change(offset + content.len() as u64 > self.size()?)?;
        let mut file = io::Cursor::new(Arc::make_mut(&mut disk.inodes[self.inode].content));
        file.set_position(offset);
        io::Write::write_all(&mut file, content)
    }

    fn set_len(&self, length: u64) -> io::Result<()> {
        let mut disk = self.disk.change(length > self.size()?)?;
        Arc::make_mut(&mut disk.inodes[self.inode].content).resize(length as usize, 0);
        Ok(())
    }

    fn sync(&self) -> io::Result<()> {
        self.disk.change(false)?.inodes[self.inode].sync();
        Ok(())
    }

    fn file_system(&self) -> Option<u64> {
        Some(Arc::as_ptr(&self.disk.0).addr() as u64)
    }

    fn sync_all_handle(&self) -> Option<Box<dyn SyncAll>> {
        if self.disk.state().syncs_only_files {
            return None;
        }
        Some(Box::new(self.disk.clone()))
    }
}

impl SyncAll for Disk {
    fn sync(&self) -> io::Result<()> {
        self.change(false)?.inodes.iter_mut().for_each(Inode::sync);
        Ok(())
    }
}

impl Inode {
    fn sync(&mut self) {
        self.synced_content.clone_from(&self.content);
        if self.synced_names != self.names {
            self.synced_names.clone_from(&self.names);
        }
    }
}

#[derive(Debug)]
struct Locked(Machine, PathBuf, Disk);

impl Lock for Locked {
    fn is_in_place(&self) -> bool {
        self.0
            .find(&self.1)
            .is_ok_and(|found| Arc::ptr_eq(&found.disk.0, &self.2.0))
    }
}
