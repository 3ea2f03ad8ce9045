//! Writing.

use std::io::ErrorKind;
use std::sync::Arc;

use crate::active::Active;
use crate::batch::Batch;
use crate::disk::{Disk, DiskFile};
use crate::error::Error;
use crate::index::Place;
use crate::names;
use crate::presence::{confirm_batch, confirm_state};
use crate::reader::Reader;
use crate::record::Record;
use crate::sector::SECTOR_BYTES;
use crate::segment_start::{NewSegment, SegmentStart};
use crate::shared::Shared;
use crate::spares::Spares;
use crate::state::State;

/// A journal that is open for writing. Only one process can open it at a time.
pub struct Journal {
    pub(crate) disk: Disk,
    pub(crate) shared: Arc<Shared>,
    pub(crate) spares: Spares,
    pub(crate) state_file: DiskFile,
    pub(crate) state: State,
    pub(crate) segment_sectors: u32,
    pub(crate) active: Active,
    pub(crate) batch: Batch,
    pub(crate) has_torn_tail: bool,
    /// A write failed or was interrupted by a panic.
    pub(crate) has_failed: bool,
}

impl Journal {
    /// Appends records and syncs them. All of them are durable afterwards. After a crash during the call, the journal
    /// contains either all or none of them.
    ///
    /// When a new segment starts, `base` is called first. It returns what the caller needs in addition to the records that
    /// follow, such as its vote. It must not include the records of this call.
    ///
    /// # Errors
    /// [`Error::TooLarge`] if a record is too large; nothing was written then. After every other error, it is unknown
    /// whether the records are on disk, and the journal refuses all changes until it is opened again.
    pub fn append<'a, R>(&mut self, records: R, base: impl FnOnce() -> Vec<u8>) -> Result<(), Error>
    where
        R: IntoIterator<Item = Record<'a>>,
    {
        self.check()?;
        self.batch.clear();
        for record in records {
            self.batch.push(&record)?;
        }
        if self.batch.sectors() == 0 {
            return Ok(());
        }
        if self.active.fits(&self.batch) {
            return self.attempt(Self::write_batch);
        }
        let new = self.next_segment(&base())?;
        self.attempt(|journal| {
            journal.start_segment(new)?;
            journal.write_batch()
        })
    }

    /// Records that all batches are durable, outside of the segments. A loss of the last batch is recognized from then on.
    /// Call this when no batch follows immediately; a later batch proves the same. Takes microseconds: the file is not
    /// synced, so a power cut in the next seconds can undo it.
    ///
    /// # Errors
    /// [`Error::Io`]; the journal refuses all changes afterwards.
    pub fn mark_durable(&mut self) -> Result<(), Error> {
        self.check()?;
        if self.is_marked() {
            return Ok(());
        }
        self.attempt(Self::write_state)
    }

    /// Releases the records with keys below `first_key`, and all records without a key before them. Segments that contain
    /// no other records are reused or deleted.
    ///
    /// # Errors
    /// [`Error::Io`]; the journal refuses all changes afterwards.
    pub fn release(&mut self, first_key: u64) -> Result<(), Error> {
        self.check()?;
        let first = match self.shared.contents().index.find(first_key) {
            Some((point, _)) if point.key <= first_key => point.place.segment,
            _ => return Ok(()),
        };
        if first <= self.state.first_segment {
            return Ok(());
        }
        self.attempt(|journal| {
            let released = journal.state.first_segment..first;
            journal.state.first_segment = first;
            journal.save_state()?;
            {
                let mut contents = journal.shared.contents_mut();
                contents.segments.retain(|segment| segment.number >= first);
                contents.index.release(first);
            }
            // If a power cut undoes this, the next open does it again.
            for number in released {
                journal.spares.recycle(&names::segment(number))?;
            }
            Ok(())
        })
    }

    /// Returns a handle for reading, which other threads can use during writes. The journal stays locked until all readers
    /// are dropped.
    pub fn reader(&self) -> Reader {
        Reader::new(Arc::clone(&self.shared))
    }

    /// Returns true if a batch was incomplete when the journal was opened. It was never acknowledged and was removed.
    pub fn has_torn_tail(&self) -> bool {
        self.has_torn_tail
    }

    /// Marks all batches as durable, on disk, and closes the journal.
    ///
    /// # Errors
    /// [`Error::Io`] or [`Error::Failed`]. The acknowledged records are durable in any case.
    pub fn close(mut self) -> Result<(), Error> {
        self.check()?;
        self.save_state()
    }

    fn check(&self) -> Result<(), Error> {
        if self.has_failed {
            Err(Error::Failed)
        } else {
            Ok(())
        }
    }

    /// Changes the disk. The journal refuses all changes after a failure.
    fn attempt(&mut self, change: impl FnOnce(&mut Self) -> Result<(), Error>) -> Result<(), Error> {
        self.has_failed = true;
        change(self).map_err(|error| match error {
            // The journal only names files that it has created.
            Error::Io { path, source, .. } if source.kind() == ErrorKind::NotFound => {
                Error::Replaced { path }
            }
            error => error,
        })?;
        self.has_failed = false;
        Ok(())
    }

    fn write_batch(&mut self) -> Result<(), Error> {
        let start = self.active.end * SECTOR_BYTES as u32;
        // An older copy that was written over the file must not get a later batch.
        confirm_batch(&self.disk, &self.active)?;
        self.active.write(&mut self.batch, self.shared.epoch)?;
        confirm_batch(&self.disk, &self.active)?;
        let mut contents = self.shared.contents_mut();
        for &(key, distance) in self.batch.keys() {
            let place = Place {
                segment: self.active.number(),
                offset: start + distance,
            };
            contents.index.add(key, place);
        }
        if let Some(segment) = contents.segments.back_mut() {
            segment.end = self.active.end;
        }
        Ok(())
    }

    /// Encodes the start of the next segment, which has room for the current batch.
    fn next_segment(&self, base: &[u8]) -> Result<NewSegment, Error> {
        let points = {
            let contents = self.shared.contents();
            contents.index.of_segment(self.active.number()).copied().collect()
        };
        let start = SegmentStart {
            capacity: self.segment_sectors,
            previous_end: self.active.end,
            previous_checksum: self.active.checksum,
            previous_points: points,
        };
        start.encode_with(base, self.batch.sectors())
    }

    fn start_segment(&mut self, new: NewSegment) -> Result<(), Error> {
        // Files are created by name, so a directory that has replaced ours would get the segment.
        confirm_batch(&self.disk, &self.active)?;
        self.active.complete()?;
        let id = self.shared.id(self.active.number() + 1);
        self.active = Active::create(&self.disk, &self.spares, id, self.shared.epoch, new)?;
        // From now on, a loss of the segment is recognized.
        self.save_state()?;
        let segment = self.active.segment();
        self.shared.contents_mut().segments.push_back(segment);
        Ok(())
    }

    fn is_marked(&self) -> bool {
        self.state.last_segment == self.active.number() && self.state.durable_sectors == self.active.end
    }

    fn save_state(&mut self) -> Result<(), Error> {
        self.write_state()?;
        self.state_file.sync()
    }

    fn write_state(&mut self) -> Result<(), Error> {
        self.state.last_segment = self.active.number();
        self.state.durable_sectors = self.active.end;
        self.state.write(&self.state_file)?;
        confirm_state(&self.disk, &self.state_file, self.state)
    }
}
