//! Read-only access to a database through a copy-on-write layer.

use std::collections::BTreeMap;
use std::io;
use std::ops::Bound;

use parking_lot::{Mutex, MutexGuard};
use redb::{BackendError, StorageBackend};

const PAGE: usize = 4096;

/// A storage backend whose changes stay in memory. Even opening a database writes to it: redb marks it as open and
/// repairs it after a crash.
#[derive(Debug)]
pub(super) struct CopyOnWrite<B> {
    backend: B,
    overlay: Mutex<Overlay>,
}

#[derive(Debug)]
struct Overlay {
    len: u64,
    /// Bytes before this offset that are in no page are read from the backend. Bytes after it are zero.
    backed_len: u64,
    pages: BTreeMap<u64, Box<[u8; PAGE]>>,
}

impl<B: StorageBackend> CopyOnWrite<B> {
    /// # Errors
    /// If the length of the backend cannot be read.
    pub(super) fn new(backend: B) -> io::Result<Self> {
        let len = backend.len()?;
        let overlay = Overlay {
            len,
            backed_len: len,
            pages: BTreeMap::new(),
        };
        Ok(Self {
            backend,
            overlay: Mutex::new(overlay),
        })
    }

    fn overlay(&self) -> MutexGuard<'_, Overlay> {
        self.overlay.lock()
    }

    /// Returns a page, copied from the backend on first use.
    fn page<'a>(&self, overlay: &'a mut Overlay, number: u64) -> io::Result<&'a mut [u8; PAGE]> {
        use std::collections::btree_map::Entry;

        match overlay.pages.entry(number) {
            Entry::Occupied(page) => Ok(page.into_mut()),
            Entry::Vacant(vacant) => {
                let mut page = Box::new([0; PAGE]);
                let start = number * PAGE as u64;
                let from_backend = overlay.backed_len.saturating_sub(start).min(PAGE as u64);
                // At most the length of a page.
                let from_backend = usize::try_from(from_backend).map_err(io::Error::other)?;
                if from_backend > 0 {
                    self.backend.read(start, &mut page[..from_backend])?;
                }
                Ok(vacant.insert(page))
            }
        }
    }
}

/// Pages of a byte range: page number, range within the page, and offset within the range.
fn pages_of(offset: u64, len: usize) -> impl Iterator<Item = (u64, std::ops::Range<usize>, usize)> {
    let end = offset + len as u64;
    (offset / PAGE as u64..end.div_ceil(PAGE as u64)).map(move |number| {
        let start = number * PAGE as u64;
        // All of these are at most the length of a page or of the range.
        let from = offset.saturating_sub(start) as usize;
        let to = (end - start).min(PAGE as u64) as usize;
        (number, from..to, start.saturating_sub(offset) as usize)
    })
}

impl<B: StorageBackend> StorageBackend for CopyOnWrite<B> {
    fn len(&self) -> io::Result<u64> {
        Ok(self.overlay().len)
    }

    fn read(&self, offset: u64, out: &mut [u8]) -> io::Result<()> {
        let overlay = self.overlay();
        let end = offset + out.len() as u64;
        if end > overlay.len {
            return Err(io::ErrorKind::UnexpectedEof.into());
        }
        let from_backend = overlay.backed_len.saturating_sub(offset).min(out.len() as u64);
        let from_backend = usize::try_from(from_backend).map_err(io::Error::other)?;
        if from_backend > 0 {
            self.backend.read(offset, &mut out[..from_backend])?;
        }
        out[from_backend..].fill(0);
        for (number, within, at) in pages_of(offset, out.len()) {
            if let Some(page) = overlay.pages.get(&number) {
                out[at..at + within.len()].copy_from_slice(&page[within]);
            }
        }
        Ok(())
    }

    fn set_len(&self, len: u64) -> io::Result<()> {
        let mut overlay = self.overlay();
        if len < overlay.len {
            let cut = usize::try_from(len % PAGE as u64).map_err(io::Error::other)?;
            if cut > 0 {
                self.page(&mut overlay, len / PAGE as u64)?[cut..].fill(0);
            }
            let _ = overlay.pages.split_off(&len.div_ceil(PAGE as u64));
        }
        overlay.backed_len = overlay.backed_len.min(len);
        overlay.len = len;
        Ok(())
    }

    fn sync_data(&self) -> io::Result<()> {
        Ok(())
    }

    fn write(&self, offset: u64, data: &[u8]) -> io::Result<()> {
        let mut overlay = self.overlay();
        if offset + data.len() as u64 > overlay.len {
            return Err(io::ErrorKind::UnexpectedEof.into());
        }
        for (number, within, at) in pages_of(offset, data.len()) {
            let length = within.len();
            self.page(&mut overlay, number)?[within].copy_from_slice(&data[at..at + length]);
        }
        Ok(())
    }

    fn close(&self) -> io::Result<()> {
        self.backend.close()
    }

    forward_locks!(|this| this.backend);
}

#[cfg(test)]
mod tests {
    use rand::rngs::SmallRng;
    use rand::{RngExt, SeedableRng};
    use redb::StorageBackend;
    use redb::backends::InMemoryBackend;

    use super::CopyOnWrite;

    fn content(backend: &impl StorageBackend) -> Vec<u8> {
        let mut bytes = vec![0; usize::try_from(backend.len().unwrap()).unwrap()];
        backend.read(0, &mut bytes).unwrap();
        bytes
    }

    #[test]
    fn writes_are_read_back_and_do_not_reach_the_backend() {
        let mut random = SmallRng::seed_from_u64(5);
        let backend = InMemoryBackend::new();
        backend.set_len(30_000).unwrap();
        backend.write(0, &[7; 30_000]).unwrap();
        let copy_on_write = CopyOnWrite::new(backend).unwrap();
        let mut model = content(&copy_on_write);
        for step in 0..500_u32 {
            if step % 50 == 49 {
                let len = random.random_range(10_000..60_000);
                copy_on_write.set_len(len as u64).unwrap();
                model.resize(len, 0);
            }
            let at = random.random_range(0..model.len());
            let length = random.random_range(0..=(model.len() - at).min(9_000));
            let data = vec![step.to_le_bytes()[0]; length];
            copy_on_write.write(at as u64, &data).unwrap();
            model[at..at + length].copy_from_slice(&data);
            let at = random.random_range(0..model.len());
            let mut read = vec![0; random.random_range(0..=(model.len() - at).min(9_000))];
            copy_on_write.read(at as u64, &mut read).unwrap();
            assert_eq!(read, &model[at..at + read.len()], "step {step}");
        }
        assert_eq!(content(&copy_on_write), model);
        assert!(copy_on_write.read(model.len() as u64, &mut [0]).is_err());
        assert_eq!(content(&copy_on_write.backend), vec![7; 30_000]);
    }
}
