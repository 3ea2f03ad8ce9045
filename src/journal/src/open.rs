//! Creating and opening a journal for writing, and repairing its end after a crash.

use std::ops::Range;
use std::sync::Arc;

use crate::active::Active;
use crate::batch::Batch;
use crate::disk::{Disk, DiskFile};
use crate::error::Error;
use crate::journal::Journal;
use crate::load::{Loaded, has_segments, load, load_state};
use crate::names;
use crate::scan::Tail;
use crate::sector::{Content, PAGE_SECTORS, SECTOR_BYTES, SegmentId, offset};
use crate::segment_start::SegmentStart;
use crate::shared::Shared;
use crate::spares::Spares;
use crate::state::State;
use crate::storage::{Access, Storage};

/// Recommended size of a segment.
pub const SEGMENT_BYTES: u32 = 64 << 20;

/// Offsets in a segment have 32 bits, and a segment can be larger than configured.
const MAX_SEGMENT_BYTES: u32 = 1 << 30;

impl Journal {
    /// Creates a journal in a directory that contains none. `id` must be random: it tells the files of different journals
    /// apart. `segment_bytes` is rounded up to whole pages.
    ///
    /// # Errors
    /// [`Error::Exists`], [`Error::Locked`] or [`Error::Io`]; [`Error::MissingFile`] if there are parts of a journal.
    pub fn create(storage: impl Storage + 'static, id: [u8; 16], segment_bytes: u32) -> Result<Self, Error> {
        let disk = Disk::new(storage);
        let existing = disk.open(names::STATE, Access::Write)?;
        let file = match existing {
            Some(file) => file,
            None => disk.create(names::STATE)?,
        };
        file.lock(Access::Write)?;
        let path = disk.path(names::STATE);
        if State::read(&file)?.is_some() {
            return Err(Error::Exists { path });
        }
        if has_segments(&disk)? {
            return Err(Error::MissingFile { path });
        }
        let state = State::new(id);
        state.write(&file)?;
        open_locked(disk, file, state, segment_bytes)
    }

    /// Opens an existing journal. `segment_bytes` applies to new segments.
    ///
    /// # Errors
    /// [`Error::NoJournal`], [`Error::Locked`] or [`Error::Io`]; [`Error::Damaged`] or [`Error::MissingFile`] if
    /// acknowledged records may be lost.
    pub fn open(storage: impl Storage + 'static, segment_bytes: u32) -> Result<Self, Error> {
        let disk = Disk::new(storage);
        let (file, state) = load_state(&disk, Access::Write)?;
        open_locked(disk, file, state, segment_bytes)
    }
}

fn open_locked(
    disk: Disk,
    state_file: DiskFile,
    mut state: State,
    segment_bytes: u32,
) -> Result<Journal, Error> {
    // An earlier process may have ended before it synced the directory or a file, or because a sync failed. After a failed
    // sync, the kernel can return content that is not on disk. So everything that may not be durable is written again.
    disk.sync()?;
    let loaded = load(&disk, &state_file, &state, Access::Write)?;
    if let Some(Loaded { active, tail, .. }) = &loaded {
        let is_proven = (state.last_segment, state.durable_sectors) == (active.number(), tail.end);
        repair(active, tail, is_proven)?;
        state.last_segment = active.number();
        state.durable_sectors = tail.end;
    }
    // Sectors of an incomplete batch stay on disk. The new epoch tells them from later batches.
    state.epoch += 1;
    state.write(&state_file)?;
    state_file.sync()?;

    let segment_bytes = segment_bytes.clamp(1, MAX_SEGMENT_BYTES);
    let segment_sectors = segment_bytes
        .div_ceil(SECTOR_BYTES as u32)
        .next_multiple_of(PAGE_SECTORS);
    let spares = Spares::new(disk.clone(), offset(segment_sectors));
    spares.collect(state.first_segment)?;
    let loaded = match loaded {
        Some(loaded) => loaded,
        None => {
            let start = SegmentStart {
                capacity: segment_sectors,
                ..SegmentStart::default()
            };
            let new = start.encode_with(&[], 0)?;
            let id = SegmentId::new(state.journal, state.first_segment);
            let active = Active::create(&disk, &spares, id, state.epoch, new)?;
            state.last_segment = active.number();
            state.durable_sectors = active.end;
            state.write(&state_file)?;
            state_file.sync()?;
            Loaded::new(active)
        }
    };
    let shared = Shared::new(state.journal, state.epoch, loaded.contents, state_file.clone());
    Ok(Journal {
        disk,
        shared: Arc::new(shared),
        spares,
        state_file,
        state,
        segment_sectors,
        active: loaded.active,
        batch: Batch::default(),
        has_torn_tail: loaded.tail.is_torn,
        has_failed: false,
    })
}

/// Sectors that are written again at once.
const REWRITE_SECTORS: usize = 2048;

/// Makes the last batch durable unless that is proven, and removes an incomplete one.
fn repair(segment: &Active, tail: &Tail, is_proven: bool) -> Result<(), Error> {
    if is_proven && !tail.is_torn {
        return Ok(());
    }
    if !is_proven {
        rewrite(segment, tail.last_batch..tail.end)?;
    }
    if tail.is_torn {
        // Without its first sector, the batch cannot become valid again.
        segment.file.write(offset(tail.end), &[0; SECTOR_BYTES])?;
    }
    segment.file.sync()
}

/// Writes the current content of sectors again, so that the next sync includes them.
fn rewrite(segment: &Active, sectors: Range<u32>) -> Result<(), Error> {
    let Active { id, file, .. } = segment;
    let mut buffer = vec![[0; SECTOR_BYTES]; sectors.len().min(REWRITE_SECTORS)];
    for start in sectors.clone().step_by(REWRITE_SECTORS) {
        buffer.truncate((sectors.end - start) as usize);
        file.read(offset(start), buffer.as_flattened_mut())?;
        for (position, sector) in (start..).zip(&buffer) {
            // The kernel may have dropped a page whose sync failed.
            if !matches!(id.check(position, sector), Content::Written(_)) {
                let reason = "the content changed while it was read; open the journal again";
                return Err(file.damaged(offset(position), reason));
            }
        }
        file.write(offset(start), buffer.as_flattened())?;
    }
    Ok(())
}
