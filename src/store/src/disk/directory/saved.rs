//! The files `scrub` and `unreadable`, which keep the findings about a disk over a restart.

use std::io;

use super::Directory;
use crate::copy_name::CopyName;
use crate::disk::error::DiskError;
use crate::disk::file_system::optional;

/// File with the position of the scrub, and after it the number of damaged chunks that no sample covers yet.
const SCRUB: &str = "scrub";
const POSITION_OFFSET: u64 = 0;
const DAMAGE_OFFSET: u64 = 5;

/// File with the ids of bad copies that are still in place or may be put back, so that they do not count after a restart.
const UNREADABLE: &str = "unreadable";
const MAX_UNREADABLE_BYTES: u64 = 1 << 20;

impl Directory {
    /// Returns the [position](crate::chunk_id::ChunkId::position) at which the scrub continues; `None` if it is unknown.
    pub(crate) fn scrub_position(&self) -> Option<u16> {
        self.read_scrub::<4>(POSITION_OFFSET)?.try_into().ok()
    }

    /// Losing this write only repeats some work.
    pub(crate) fn save_scrub_position(&self, position: u16) -> Result<(), DiskError> {
        self.write_scrub(POSITION_OFFSET, &format!("{position:04x}\n"))
    }

    /// Restores the findings about a newly attached disk.
    pub(super) fn restore_findings(&self) {
        let damaged = self.read_scrub::<16>(DAMAGE_OFFSET).unwrap_or_default();
        self.state.restore_damage(damaged);

        let text = self.read_bad_copies().unwrap_or_else(|error| {
            tracing::warn!(%error, "Cannot read the list of bad chunks; the scrub will find them again");
            String::new()
        });
        let ids: Vec<CopyName> = text.lines().filter_map(|id| id.parse().ok()).collect();
        self.bad_copies.restore(ids);
        self.patrol.lock().saved_bad_copies = text;
    }

    /// Without this, a restart would end the search for further damage, and the disk would count as healthy.
    pub(super) fn save_damage(&self) {
        let _saving = self.saving_damage.lock();
        let text = format!("{:016x}\n", self.state.damaged());
        if let Err(error) = self.write_scrub(DAMAGE_OFFSET, &text) {
            tracing::warn!(%error, "Cannot record the damage of a disk, so a restart may forget it");
        }
    }

    /// Saves the list of bad copies if it differs from `saved`, the content of the file.
    pub(super) fn save_bad_copies(&self, saved: &mut String) -> Result<(), DiskError> {
        let ids = self.bad_copies.to_save();
        let text: String = ids.iter().map(|id| format!("{id}\n")).collect();
        if text == *saved {
            return Ok(());
        }
        let mut file = self.volume.begin()?;
        file.write(text.as_bytes())?;
        file.sync()?;
        file.rename(&self.volume.root.join(UNREADABLE))?;
        *saved = text;
        Ok(())
    }

    fn read_bad_copies(&self) -> io::Result<String> {
        let path = self.volume.root.join(UNREADABLE);
        let Some(file) = optional(self.volume.files.open(&path))? else {
            return Ok(String::new());
        };
        let mut text = vec![0; file.size()?.min(MAX_UNREADABLE_BYTES) as usize];
        file.read_exact_at(&mut text, 0)?;
        Ok(String::from_utf8_lossy(&text).into_owned())
    }

    /// Reads a hexadecimal number from the file [`SCRUB`].
    fn read_scrub<const DIGITS: usize>(&self, offset: u64) -> Option<u64> {
        let mut digits = [0; DIGITS];
        let file = self.volume.files.open(&self.volume.root.join(SCRUB)).ok()?;
        file.read_exact_at(&mut digits, offset).ok()?;
        u64::from_str_radix(str::from_utf8(&digits).ok()?, 16).ok()
    }

    /// Overwrites a part of that file in place, which also works on a full disk.
    fn write_scrub(&self, offset: u64, text: &str) -> Result<(), DiskError> {
        if !self.is_current() {
            return Err(self.volume.missing());
        }
        let file = self.volume.files.create(&self.volume.root.join(SCRUB));
        file.and_then(|file| file.write_all_at(text.as_bytes(), offset))
            .map_err(self.volume.error())
    }
}
