//! The space for new chunks. A file system may show free space and still refuse writes, as with a quota or on mergerfs.

use super::Directory;
use crate::disk::error::DiskError;
use crate::disk::file_system::Space;
use crate::disk::reader::PART;

/// Share of a disk that stays free, as a divisor, and its maximum in bytes. File systems slow down when they are full.
const RESERVE_SHARE: u64 = 20;
const MAX_RESERVE: u64 = 1 << 30;

/// Limits of the file that tests if writing works again, in bytes. A few free blocks must not bring back the whole offer.
const MIN_TEST_SIZE: u64 = 4 << 20;
const MAX_TEST_SIZE: u64 = 64 << 20;

impl Directory {
    /// Returns the space that the file system shows, without the reserve.
    pub(crate) fn space(&self) -> Result<Space, DiskError> {
        let volume = &self.volume;
        let mut space = volume.files.space(&volume.root).map_err(volume.error())?;
        let reserve = (space.total / RESERVE_SHARE).min(MAX_RESERVE);
        space.available = space.available.saturating_sub(reserve);
        Ok(space)
    }

    /// Returns true if the space that the file system shows cannot be used.
    pub(crate) fn refuses_writes(&self) -> bool {
        self.state.refused_size().is_some()
    }

    /// Examines the failure to write a file of `size` bytes. The space is no longer offered if the file should have fit.
    pub(crate) fn note_failed_write(&self, error: &DiskError, size: u64) {
        if !error.may_be_full() {
            return;
        }
        let shows_room = self.space().is_ok_and(|space| space.available > size);
        if shows_room && self.state.note_refused_write(size) {
            tracing::warn!(%error, disk = %self.volume.root.display(), "A disk shows free space but refuses writes, so its space is not offered; check its quota, or the policy of its pool");
        }
    }

    /// Offers the space again if a file like the refused one can be written.
    pub(super) fn retry_refused_write(&self) {
        let Some(refused_size) = self.state.refused_size() else {
            return;
        };
        let disk = self.volume.root.display();
        match self.write_test_file(refused_size.clamp(MIN_TEST_SIZE, MAX_TEST_SIZE)) {
            Ok(()) => {
                self.state.note_accepted_write();
                tracing::info!(%disk, "A disk accepts writes again");
            }
            Err(error) => tracing::debug!(%error, %disk, "A disk still refuses writes"),
        }
    }

    fn write_test_file(&self, wanted_size: u64) -> Result<(), DiskError> {
        let size = wanted_size.min(self.space()?.available);
        let mut file = self.volume.begin()?;
        let mut part = Vec::new();
        while file.size() < size {
            part.resize((size - file.size()).min(PART as u64) as usize, 0);
            // Compression would let zeros through.
            rand::fill(&mut part[..]);
            file.write(&part)?;
        }
        file.sync()?;
        // A new chunk also needs a mark, and mergerfs creates no file on a branch that the chunk has nearly filled.
        self.volume.begin().map(drop)
    }
}
