//! Finds files that were deleted, truncated or replaced under an open journal. Writes to them succeed, but the next open would miss them.

use crate::active::Active;
use crate::disk::{Disk, DiskFile};
use crate::error::Error;
use crate::load::read_start;
use crate::names;
use crate::sector::{Content, SECTOR_BYTES, Sector, SegmentId, offset, stored_checksum};
use crate::state::State;
use crate::storage::{Access, Storage};

/// Returns the path of a file that the next open would miss. The journal may be in use.
///
/// # Errors
/// [`Error`] if a file cannot be read.
pub fn missing_file(storage: impl Storage + 'static) -> Result<Option<String>, Error> {
    let disk = Disk::new(storage);
    let read_state = || match disk.open(names::STATE, Access::Read)? {
        Some(file) => State::read(&file),
        None => Ok(None),
    };
    let Some(state) = read_state()? else {
        return Ok(Some(disk.path(names::STATE)));
    };
    for number in state.first_segment..=state.last_segment {
        let name = names::segment(number);
        let sectors = if number == state.last_segment {
            state.durable_sectors
        } else {
            1
        };
        let is_whole = match disk.open(&name, Access::Read)? {
            Some(file) if file.size()? >= offset(sectors) => match read_start(&file, &state, number) {
                Err(Error::Damaged { .. }) => false,
                Err(error) => return Err(error),
                Ok(_) => {
                    // An older copy lacks the end. Other damage is for the reader to report.
                    let last = sectors.saturating_sub(1);
                    SegmentId::new(state.journal, number).check(last, &read_sector(&file, last)?)
                        != Content::Previous
                }
            },
            Some(_) | None => false,
        };
        // It may have been released in the meantime.
        if !is_whole && read_state()?.is_none_or(|now| now.first_segment <= number) {
            return Ok(Some(disk.path(&name)));
        }
    }
    Ok(None)
}

/// Checks that the next open would find the last batch.
pub(crate) fn confirm_batch(disk: &Disk, active: &Active) -> Result<(), Error> {
    confirm(disk, &names::segment(active.number()), &active.file, |file| {
        let is_whole = file.size()? >= offset(active.end);
        Ok(is_whole && stored_checksum(&read_sector(file, active.end.saturating_sub(1))?) == active.checksum)
    })
}

/// Checks that the next open would find this state.
pub(crate) fn confirm_state(disk: &Disk, own: &DiskFile, state: State) -> Result<(), Error> {
    confirm(disk, names::STATE, own, |file| {
        Ok(State::read(file)? == Some(state))
    })
}

fn confirm(
    disk: &Disk,
    name: &str,
    own: &DiskFile,
    is_current: impl Fn(&DiskFile) -> Result<bool, Error>,
) -> Result<(), Error> {
    // A process that has run out of file descriptors must still be able to write.
    let file = disk
        .open(name, Access::Read)
        .unwrap_or_else(|_| Some(own.clone()));
    match file {
        Some(file) if is_current(&file)? => Ok(()),
        Some(_) | None => Err(Error::Replaced {
            path: disk.path(name),
        }),
    }
}

fn read_sector(file: &DiskFile, position: u32) -> Result<Sector, Error> {
    let mut sector = [0; SECTOR_BYTES];
    file.read(offset(position), &mut sector)?;
    Ok(sector)
}
