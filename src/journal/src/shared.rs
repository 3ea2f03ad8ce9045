//! Segments and index, which the writer and the readers share.

use std::collections::VecDeque;

use parking_lot::{RwLock, RwLockReadGuard, RwLockWriteGuard};

use crate::cursor::Cursor;
use crate::disk::DiskFile;
use crate::index::Index;
use crate::sector::SegmentId;

/// An open segment.
#[derive(Clone)]
pub(crate) struct Segment {
    pub(crate) number: u32,
    pub(crate) file: DiskFile,
    /// First sector after the acknowledged batches.
    pub(crate) end: u32,
}

/// Acknowledged records.
#[derive(Default)]
pub(crate) struct Contents {
    /// Without gaps, oldest first.
    pub(crate) segments: VecDeque<Segment>,
    pub(crate) index: Index,
}

impl Contents {
    pub(crate) fn segment(&self, number: u32) -> Option<&Segment> {
        let first = self.segments.front()?.number;
        self.segments.get(number.checked_sub(first)? as usize)
    }
}

/// An open journal.
pub(crate) struct Shared {
    pub(crate) journal: [u8; 16],
    /// Number of this open, the highest in any sector.
    pub(crate) epoch: u32,
    contents: RwLock<Contents>,
    /// Its lock ends with the last user of the journal.
    _state_file: DiskFile,
}

impl Shared {
    pub(crate) fn new(journal: [u8; 16], epoch: u32, contents: Contents, state_file: DiskFile) -> Self {
        Self {
            journal,
            epoch,
            contents: RwLock::new(contents),
            _state_file: state_file,
        }
    }

    pub(crate) fn contents(&self) -> RwLockReadGuard<'_, Contents> {
        self.contents.read()
    }

    pub(crate) fn contents_mut(&self) -> RwLockWriteGuard<'_, Contents> {
        self.contents.write()
    }

    pub(crate) fn id(&self, segment: u32) -> SegmentId {
        SegmentId::new(self.journal, segment)
    }

    /// Reads a segment from an offset.
    pub(crate) fn cursor(&self, segment: &Segment, offset: u32) -> Cursor {
        Cursor::new(segment.file.clone(), self.id(segment.number), offset, segment.end)
    }
}
