//! Finds files that were deleted, emptied or truncated under an open journal, which would go on writing to them.

use crate::disk::Disk;
use crate::error::Error;
use crate::load::read_start;
use crate::names;
use crate::sector::offset;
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
                read => read.map(|_| true)?,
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
