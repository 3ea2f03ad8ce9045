//! Finds files that were deleted or emptied under an open journal, which would go on writing to them.

use crate::disk::Disk;
use crate::error::Error;
use crate::names;
use crate::sector::{SECTOR_BYTES, offset};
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
        let mut start = [0; SECTOR_BYTES];
        if let Some(file) = disk.open(&name, Access::Read)?
            && file.size()? >= offset(sectors.max(1))
        {
            file.read(0, &mut start)?;
        }
        // It may have been released in the meantime.
        if start == [0; SECTOR_BYTES] && read_state()?.is_none_or(|now| now.first_segment <= number) {
            return Ok(Some(disk.path(&name)));
        }
    }
    Ok(None)
}
