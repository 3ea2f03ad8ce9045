//! Reads what is on disk when a journal is opened. Changes nothing.

use std::collections::BTreeSet;

use crate::active::Active;
use crate::cursor::Cursor;
use crate::disk::{Disk, DiskFile};
use crate::error::Error;
use crate::index::{Index, Place};
use crate::names;
use crate::scan::{Tail, scan};
use crate::sector::{Content, SECTOR_BYTES, SegmentId, offset, stored_checksum};
use crate::segment_start::SegmentStart;
use crate::shared::{Contents, Segment};
use crate::state::State;
use crate::storage::Access;

/// Opens and locks the state file.
pub(crate) fn load_state(disk: &Disk, access: Access) -> Result<(DiskFile, State), Error> {
    let file = disk.open(names::STATE, access)?;
    let state = match &file {
        Some(file) => {
            file.lock(access)?;
            State::read(file)?
        }
        None => None,
    };
    match (file, state) {
        (Some(file), Some(state)) => Ok((file, state)),
        _ if has_segments(disk)? => Err(Error::MissingFile {
            path: disk.path(names::STATE),
        }),
        _ => Err(Error::NoJournal { path: disk.path("") }),
    }
}

pub(crate) fn has_segments(disk: &Disk) -> Result<bool, Error> {
    Ok(disk
        .list()?
        .iter()
        .any(|name| names::segment_number(name).is_some()))
}

/// Everything that is in a journal.
pub(crate) struct Loaded {
    pub(crate) contents: Contents,
    pub(crate) active: Active,
    pub(crate) tail: Tail,
}

impl Loaded {
    /// A journal with one new segment.
    pub(crate) fn new(active: Active) -> Self {
        let contents = Contents {
            segments: [active.segment()].into(),
            ..Contents::default()
        };
        Self {
            contents,
            active,
            tail: Tail::default(),
        }
    }
}

/// Opens all segments and finds the end of the last one. Returns `None` if the creation of the journal was interrupted
/// before the first segment.
pub(crate) fn load(
    disk: &Disk,
    state_file: &DiskFile,
    state: &State,
    access: Access,
) -> Result<Option<Loaded>, Error> {
    let found: BTreeSet<u32> = disk
        .list()?
        .iter()
        .filter_map(|name| names::segment_number(name))
        .collect();
    let newest = found.last().copied().unwrap_or_default();
    if newest == 0 && state.last_segment == 0 {
        return Ok(None);
    }
    // A segment gets its name before the state file mentions it.
    if newest > state.last_segment.saturating_add(1) {
        return Err(state_file.damaged(0, "it is older than the segments"));
    }
    let mut contents = Contents::default();
    for number in state.first_segment..=newest.max(state.last_segment) {
        let name = names::segment(number);
        let file = disk.open(&name, access)?;
        let file = file.ok_or_else(|| Error::MissingFile {
            path: disk.path(&name),
        })?;
        let (start, capacity) = read_start(&file, state, number)?;
        if let Some(previous) = contents.segments.back_mut() {
            check_end(previous, state, &start)?;
            previous.end = start.previous_end;
            let points = start.previous_points.into_iter();
            points.for_each(|point| contents.index.add_point(point));
        }
        contents.segments.push_back(Segment {
            number,
            file,
            end: capacity,
        });
    }
    let Some(last) = contents.segments.back_mut() else {
        return Err(state_file.damaged(0, "all segments are marked as released"));
    };
    let (active, tail) = load_last(last, state, &mut contents.index)?;
    Ok(Some(Loaded {
        contents,
        active,
        tail,
    }))
}

/// Finds the end of the last segment, and adds its records to the index.
fn load_last(segment: &mut Segment, state: &State, index: &mut Index) -> Result<(Active, Tail), Error> {
    let Segment { number, file, end } = segment;
    let id = SegmentId::new(state.journal, *number);
    let capacity = *end;
    let tail = scan(file, &id, capacity, state.epoch)?;
    if *number == state.last_segment && tail.end < state.durable_sectors {
        return Err(file.damaged(offset(tail.end), "records that were durable are missing"));
    }
    *end = tail.end;
    let mut cursor = Cursor::new(file.clone(), id, 0, tail.end);
    while let Some(frame) = cursor.frame()? {
        if let Some(key) = frame.key {
            let place = Place {
                segment: *number,
                offset: frame.offset,
            };
            index.add(key, place);
        }
        cursor.skip(frame);
    }
    Ok((Active::new(id, file.clone(), capacity, &tail), tail))
}

/// Reads the description at the start of a segment, and the number of sectors.
pub(crate) fn read_start(file: &DiskFile, state: &State, number: u32) -> Result<(SegmentStart, u32), Error> {
    let bytes = u32::try_from(file.size()?).unwrap_or_default();
    let sectors = bytes / SECTOR_BYTES as u32;
    if sectors == 0 {
        return Err(file.damaged(0, "no segment has this size"));
    }
    let mut cursor = Cursor::new(file.clone(), SegmentId::new(state.journal, number), 0, sectors);
    let invalid = || file.damaged(0, "invalid description of the segment");
    let frame = cursor.frame()?.ok_or_else(invalid)?;
    let start = cursor.payload(frame)?;
    let start = SegmentStart::decode(&start, number.saturating_sub(1)).ok_or_else(invalid)?;
    if start.capacity != sectors {
        return Err(file.damaged(file.size()?, "the size of the file has changed"));
    }
    Ok((start, sectors))
}

/// Checks that a segment is not an older copy: it must end as its successor says.
fn check_end(segment: &Segment, state: &State, next: &SegmentStart) -> Result<(), Error> {
    let last = next.previous_end.saturating_sub(1);
    let mut sector = [0; SECTOR_BYTES];
    let is_inside = next.previous_end <= segment.end;
    if is_inside {
        segment.file.read(offset(last), &mut sector)?;
    }
    let content = SegmentId::new(state.journal, segment.number).check(last, &sector);
    let is_written = is_inside && matches!(content, Content::Written(_));
    if !is_written || stored_checksum(&sector) != next.previous_checksum {
        return Err(segment
            .file
            .damaged(offset(last), "the end differs from what the next segment says"));
    }
    Ok(())
}
