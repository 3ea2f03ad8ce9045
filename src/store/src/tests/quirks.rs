//! File systems that show space which they refuse, and writes that overtake a check.

use std::ffi::OsString;
use std::io;
use std::path::Path;
use std::sync::Arc;
use std::sync::mpsc::{self, Receiver, Sender};
use std::thread;
use std::time::Duration;

use parking_lot::Mutex;
use zephyrfs_runtime::Random;
use zephyrfs_testkit::disks::{Machine, SIZE};

use super::{TIMEOUT, check, content, scan, store, try_store};
use crate::disk::{DiskError, FileSystem, Lock, Mounts, OpenFile, Space};
use crate::disks::Disks;

/// A machine whose disks always look empty, and which can pause a thread that has opened a file.
#[derive(Debug)]
struct Quirky {
    machine: Machine,
    pause: Mutex<Option<Pause>>,
}

#[derive(Debug)]
struct Pause {
    /// Number of files that are opened without a pause first.
    after_opens: usize,
    reached: Sender<()>,
    resume: Receiver<()>,
}

impl FileSystem for Quirky {
    fn space(&self, path: &Path) -> io::Result<Space> {
        Ok(Space {
            available: SIZE,
            ..self.machine.space(path)?
        })
    }

    fn open(&self, path: &Path) -> io::Result<Box<dyn OpenFile>> {
        let file = self.machine.open(path);
        let due = self.pause.lock().take_if(|pause| {
            let is_due = pause.after_opens == 0;
            pause.after_opens = pause.after_opens.saturating_sub(1);
            is_due
        });
        if let Some(pause) = due {
            pause.reached.send(()).unwrap();
            // The other thread may rightly wait for this one.
            let _has_finished = pause.resume.recv_timeout(Duration::from_millis(500));
        }
        file
    }

    fn create(&self, path: &Path) -> io::Result<Box<dyn OpenFile>> {
        self.machine.create(path)
    }

    fn lock(&self, path: &Path) -> io::Result<Box<dyn Lock>> {
        self.machine.lock(path)
    }

    fn size(&self, path: &Path) -> io::Result<u64> {
        self.machine.size(path)
    }

    fn revision(&self, path: &Path) -> io::Result<u64> {
        self.machine.revision(path)
    }

    fn is_link(&self, path: &Path) -> bool {
        self.machine.is_link(path)
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        self.machine.rename(from, to)
    }

    fn remove(&self, path: &Path) -> io::Result<()> {
        self.machine.remove(path)
    }

    fn create_directory(&self, path: &Path) -> io::Result<()> {
        self.machine.create_directory(path)
    }

    fn list(&self, path: &Path) -> io::Result<Vec<OsString>> {
        self.machine.list(path)
    }

    fn sync_directory(&self, path: &Path) -> io::Result<()> {
        self.machine.sync_directory(path)
    }

    fn mount_level(&self, path: &Path) -> io::Result<usize> {
        self.machine.mount_level(path)
    }
}

fn start(machine: &Machine) -> (Arc<Disks>, Arc<Quirky>) {
    let quirky = Arc::new(Quirky {
        machine: machine.clone(),
        pause: Mutex::default(),
    });
    let files: Arc<dyn FileSystem> = Arc::<Quirky>::clone(&quirky);
    let disks = Disks::open(
        &files,
        &machine.roots(),
        Some("n"),
        None,
        TIMEOUT,
        Random::default(),
    )
    .unwrap();
    disks.recall(&Mounts::default()).unwrap();
    check(&disks);
    (disks, quirky)
}

#[test]
fn refused_space_is_not_offered_until_writing_works_again() {
    let machine = Machine::new(1);
    let (disks, _) = start(&machine);
    let id = store(&disks, b"hello");
    let offered = disks.usage().unwrap();
    let mut begun = disks.begin(id, None).unwrap();
    machine.disk(0).state().is_full = true;
    assert!(matches!(begun.write(b"hello"), Err(DiskError::Full)));
    assert_eq!(disks.usage().unwrap().available, 0);

    assert_eq!(check(&disks), [true]);
    let usage = disks.usage().unwrap();
    assert_eq!((usage.available, usage.capacity, usage.chunks), (0, 5, 1));
    assert_eq!(disks.fault(), None);

    machine.disk(0).state().is_full = false;
    check(&disks);
    assert_eq!(disks.usage().unwrap(), offered);
}

#[test]
fn check_finds_refused_space_and_other_disks_take_the_chunks() {
    let machine = Machine::new(2);
    let (disks, _) = start(&machine);
    let both = disks.usage().unwrap().available;
    machine.disk(0).state().is_full = true;
    check(&disks);
    assert_eq!(disks.usage().unwrap().available, both / 2);

    // Until the next check, the disk is only the last resort.
    machine.disk(0).state().is_full = false;
    for number in 0..20 {
        store(&disks, &[number]);
    }
    assert_eq!(machine.disk(0).chunks().len(), 0);
    machine.disk(1).state().is_full = true;
    try_store(&disks, b"last resort").unwrap();
}

#[test]
fn good_copy_that_arrives_while_a_damaged_one_is_read_stays() {
    // A verification reads a bad copy twice.
    for after_opens in [0, 1] {
        let machine = Machine::new(1);
        let (disks, quirky) = start(&machine);
        let id = store(&disks, b"hello");
        machine.disk(0).set_chunk(&id.to_string(), Some(b"wrong".into()));
        let (reached, is_paused) = mpsc::channel();
        let (has_written, resume) = mpsc::channel::<()>();
        *quirky.pause.lock() = Some(Pause {
            after_opens,
            reached,
            resume,
        });
        thread::scope(|scope| {
            scope.spawn(|| disks.directories()[0].verify(id.into()).unwrap());
            is_paused.recv().unwrap();
            store(&disks, b"hello");
            drop(has_written);
        });
        assert_eq!(
            content(&disks, id).as_deref(),
            Some(&b"hello"[..]),
            "{after_opens}"
        );
        assert_eq!(scan(&disks), 1);
    }
}
