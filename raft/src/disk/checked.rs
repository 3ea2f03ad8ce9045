//! A database file that returns only what was written to it. redb verifies its own checksums only in a full check.

use std::io;
use std::ops::Bound;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};

use parking_lot::Mutex;
use redb::{BackendError, StorageBackend};

use super::checksums::{Checksum, Checksums, HEADER, PAGE};

/// A database file with the checksums of its pages.
#[derive(Debug)]
pub(crate) struct CheckedFile {
    file: Box<dyn StorageBackend>,
    /// Keeps the checksums for the next start.
    cache: Box<dyn StorageBackend>,
    pages: Mutex<Pages>,
    /// Held while the file changes, and while a scrub compares it with the checksums.
    changing: Mutex<()>,
    /// redb is checking the whole file, so the first read of a page sets its checksum.
    is_learning: AtomicBool,
    is_closed: AtomicBool,
    damage: OnceLock<String>,
}

#[derive(Debug)]
struct Pages {
    checksums: Checksums,
    /// Pages that this process has read or written. Others may be free pages, which a crashed process was writing.
    used: Vec<bool>,
    /// The page that was written last before the last sync, and since then.
    last_synced: Option<u64>,
    last_written: Option<u64>,
}

/// Result of a step of a scrub.
#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) struct Scrubbed {
    /// Page at which the next step starts; `None` at the end of the file.
    pub(crate) next: Option<u64>,
    /// Pages that have changed. They are damaged if a table contains them.
    pub(crate) suspects: Vec<u64>,
}

impl CheckedFile {
    /// Uses the checksums in `cache`. Returns `None` if they do not belong to the current content of the file.
    pub(super) fn cached(
        file: Box<dyn StorageBackend>,
        cache: Box<dyn StorageBackend>,
    ) -> io::Result<Option<Self>> {
        let (checksums, is_complete) = Checksums::read(&*cache, file.len()?);
        let mut header = [0; HEADER];
        let is_valid =
            is_complete && file.read(0, &mut header).is_ok() && checksums.belong_to(Checksum::of(&header));
        Ok(is_valid.then(|| Self::new(file, cache, checksums, false)))
    }

    /// Learns the checksums while redb checks the whole file. [`Self::trust`] must follow.
    pub(super) fn learning(
        file: Box<dyn StorageBackend>,
        cache: Box<dyn StorageBackend>,
    ) -> io::Result<Self> {
        let checksums = Checksums::unknown(file.len()?);
        Ok(Self::new(file, cache, checksums, true))
    }

    fn new(
        file: Box<dyn StorageBackend>,
        cache: Box<dyn StorageBackend>,
        checksums: Checksums,
        is_learning: bool,
    ) -> Self {
        Self {
            file,
            cache,
            pages: Mutex::new(Pages {
                checksums,
                used: Vec::new(),
                last_synced: None,
                last_written: None,
            }),
            changing: Mutex::default(),
            is_learning: AtomicBool::new(is_learning),
            is_closed: AtomicBool::new(false),
            damage: OnceLock::new(),
        }
    }

    /// Ends a successful full check.
    pub(super) fn trust(&self) -> io::Result<()> {
        let _changing = self.changing.lock();
        self.is_learning.store(false, Ordering::Release);
        self.save()
    }

    /// Describes the first damage that was found. The file cannot be used any more then.
    pub(crate) fn damage(&self) -> Option<&str> {
        self.damage.get().map(String::as_str)
    }

    /// Compares some pages from `first` on with their checksums.
    pub(crate) fn scrub(&self, first: u64, count: u64) -> io::Result<Scrubbed> {
        let (mut scrubbed, mut content) = (Scrubbed::default(), [0; PAGE]);
        for page in first.max(1)..first.saturating_add(count) {
            let changing = self.changing.lock();
            if self.is_closed.load(Ordering::Acquire) || (page + 1) * PAGE as u64 > self.file.len()? {
                return Ok(scrubbed);
            }
            let Some(expected) = self.pages.lock().checksums.of_page(page) else {
                continue;
            };
            let read = self.file.read(page * PAGE as u64, &mut content);
            if read.is_ok() && Checksum::of(&content) == expected {
                continue;
            }
            drop(changing);
            if self.pages.lock().is_used(page) {
                return Err(self.report(page, read.err()));
            }
            scrubbed.suspects.push(page);
        }
        scrubbed.next = Some(first.saturating_add(count));
        Ok(scrubbed)
    }

    /// Compares the last durable page with its checksum. An older copy that was written over the file differs there, wherever the scrub is.
    pub(crate) fn check_last_write(&self) -> io::Result<()> {
        let changing = self.changing.lock();
        let expected = {
            let pages = self.pages.lock();
            pages
                .last_synced
                .and_then(|page| Some((page, pages.checksums.of_page(page)?)))
        };
        let Some((page, expected)) = expected.filter(|_| !self.is_closed.load(Ordering::Acquire)) else {
            return Ok(());
        };
        let mut content = [0; PAGE];
        let read = self.file.read(page * PAGE as u64, &mut content);
        drop(changing);
        if read.is_ok() && Checksum::of(&content) == expected {
            return Ok(());
        }
        Err(self.report(page, read.err()))
    }

    /// Forgets the checksums of suspects, after all tables were read without them.
    pub(crate) fn acquit(&self, suspects: &[u64]) {
        let mut pages = self.pages.lock();
        for &page in suspects {
            if !pages.is_used(page) {
                pages.checksums.set_page(page, None);
            }
        }
    }

    /// Records damage. The next start checks the whole file, which decides if the data is lost.
    fn report(&self, page: u64, cause: Option<io::Error>) -> io::Error {
        let offset = page * PAGE as u64;
        let reason = match cause {
            Some(error) => format!("the page at offset {offset} cannot be read: {error}"),
            None => format!("the page at offset {offset} differs from what was written"),
        };
        let _changing = self.changing.lock();
        if self.damage.set(reason.clone()).is_ok()
            && let Err(error) = self.save().and_then(|()| self.cache.sync_data())
        {
            tracing::warn!(%error, "Cannot record that the state is damaged; the next start may find it only later");
        }
        io::Error::other(reason)
    }

    /// Writes the changed checksums. The caller holds `changing`.
    fn save(&self) -> io::Result<()> {
        if self.is_learning.load(Ordering::Acquire) {
            return Ok(());
        }
        let mut pages = self.pages.lock();
        if self.damage().is_some() {
            pages.checksums.disown();
        }
        let changes = pages.checksums.take_changes();
        drop(pages);
        changes.write_to(&*self.cache)
    }
}

impl Pages {
    fn is_used(&self, page: u64) -> bool {
        self.used.get(page as usize) == Some(&true)
    }

    fn mark_used(&mut self, page: u64) {
        let page = page as usize;
        if page >= self.used.len() {
            self.used.resize(page + 1, false);
        }
        self.used[page] = true;
    }
}

/// Returns the numbers and checksums of the pages of an access. redb accesses only whole pages after the first one.
fn pages_of(offset: u64, bytes: &[u8]) -> io::Result<impl Iterator<Item = (u64, Checksum)>> {
    if !offset.is_multiple_of(PAGE as u64) || !bytes.len().is_multiple_of(PAGE) {
        return Err(io::Error::other(format!(
            "{} bytes at offset {offset} are not whole pages",
            bytes.len()
        )));
    }
    Ok((offset / PAGE as u64..).zip(bytes.chunks(PAGE).map(Checksum::of)))
}

/// Returns true if a file has a page of the database whose checksums are in `cache`, or contains only zeros.
pub(super) fn is_remnant(file: &dyn StorageBackend, cache: &dyn StorageBackend) -> io::Result<bool> {
    let length = file.len()?;
    let (checksums, _) = Checksums::read(cache, length);
    let (mut is_blank, mut buffer) = (true, [0; PAGE]);
    for (page, offset) in (0..).zip((0..length).step_by(PAGE)) {
        let content = &mut buffer[..(length - offset).min(PAGE as u64) as usize];
        file.read(offset, content)?;
        if content.iter().any(|byte| *byte != 0) {
            if page > 0 && checksums.of_page(page) == Some(Checksum::of(content)) {
                return Ok(true);
            }
            is_blank = false;
        }
    }
    Ok(is_blank)
}

/// The file as redb uses it.
#[derive(Debug)]
pub(super) struct CheckedBackend(pub(super) Arc<CheckedFile>);

impl StorageBackend for CheckedBackend {
    fn len(&self) -> io::Result<u64> {
        self.0.file.len()
    }

    fn read(&self, offset: u64, out: &mut [u8]) -> io::Result<()> {
        let checked = &self.0;
        let read = checked.file.read(offset, out);
        read.map_err(|error| checked.report(offset / PAGE as u64, Some(error)))?;
        if offset == 0 {
            return Ok(());
        }
        let is_learning = checked.is_learning.load(Ordering::Acquire);
        let found =
            pages_of(offset, out).map_err(|error| checked.report(offset / PAGE as u64, Some(error)))?;
        for (page, found) in found {
            let mut pages = checked.pages.lock();
            match pages.checksums.of_page(page) {
                Some(expected) if expected == found => {}
                None if is_learning => pages.checksums.set_page(page, Some(found)),
                _ => {
                    drop(pages);
                    return Err(checked.report(page, None));
                }
            }
            pages.mark_used(page);
        }
        Ok(())
    }

    fn write(&self, offset: u64, data: &[u8]) -> io::Result<()> {
        let checked = &self.0;
        // An older copy stays usable with the log, unless newer pages are mixed in.
        if checked.pages.lock().last_written.is_none() {
            checked.check_last_write()?;
        }
        let _changing = checked.changing.lock();
        if offset == 0 {
            checked.pages.lock().checksums.header_written(Checksum::of(data));
            checked.save()?;
            return checked.file.write(offset, data);
        }
        let written = checked.file.write(offset, data);
        for (page, checksum) in pages_of(offset, data)? {
            let mut pages = checked.pages.lock();
            pages
                .checksums
                .set_page(page, written.is_ok().then_some(checksum));
            pages.last_written = Some(page);
            pages.mark_used(page);
        }
        written
    }

    fn set_len(&self, len: u64) -> io::Result<()> {
        let checked = &self.0;
        let _changing = checked.changing.lock();
        checked.pages.lock().checksums.resize(len);
        checked.save()?;
        checked.file.set_len(len)
    }

    fn sync_data(&self) -> io::Result<()> {
        let checked = &self.0;
        let changing = checked.changing.lock();
        checked.save()?;
        drop(changing);
        // First, so that the checksums of a commit are durable when the commit is.
        checked.cache.sync_data()?;
        checked.file.sync_data()?;
        let mut pages = checked.pages.lock();
        pages.checksums.header_synced();
        pages.last_synced = pages.last_written.take().or(pages.last_synced);
        Ok(())
    }

    fn close(&self) -> io::Result<()> {
        let _changing = self.0.changing.lock();
        self.0.is_closed.store(true, Ordering::Release);
        self.0.file.close()
    }

    forward_locks!(|backend| backend.0.file);
}
