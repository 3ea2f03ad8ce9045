//! Checksums of the pages of a database, and the file that keeps them between two starts.
//!
//! The file is only a cache of what a full check of the database finds. It consists of sectors that verify themselves, and names
//! the header of the database to which it belongs.

use std::collections::BTreeSet;
use std::io;

use redb::StorageBackend;

/// Size of the pages of redb.
pub(super) const PAGE: usize = 4096;

/// Size of redb's header, at the start of the first page. The rest of that page is not used.
pub(super) const HEADER: usize = 320;

const SECTOR: usize = 512;

/// Checksums in a sector. The last four bytes are its own checksum.
const PER_SECTOR: usize = SECTOR / 4 - 1;

/// The first two places are for headers: the last one that was written, and the last one that was synced.
const WRITTEN_HEADER: usize = 0;
const SYNCED_HEADER: usize = 1;

/// Stands for the checksum of a page that was neither written nor checked.
const UNKNOWN: u32 = 0;

/// Checksum of a page or a header.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Checksum(u32);

impl Checksum {
    pub(super) fn of(bytes: &[u8]) -> Self {
        Self(crc32c::crc32c(bytes).max(UNKNOWN + 1))
    }
}

/// The checksums of one database.
#[derive(Debug)]
pub(super) struct Checksums {
    /// Whole sectors.
    places: Vec<u32>,
    changed_sectors: BTreeSet<usize>,
}

/// Sectors that must be written.
pub(super) struct Changes {
    file_bytes: u64,
    sectors: Vec<(usize, Vec<u8>)>,
}

impl Checksums {
    /// Creates unknown checksums for a database of this size.
    pub(super) fn unknown(database_bytes: u64) -> Self {
        let mut checksums = Self {
            places: Vec::new(),
            changed_sectors: BTreeSet::new(),
        };
        checksums.resize(database_bytes);
        checksums
    }

    /// Reads the checksums of a database of this size. Returns false as well if some are missing or damaged.
    pub(super) fn read(file: &dyn StorageBackend, database_bytes: u64) -> (Self, bool) {
        let mut checksums = Self::unknown(database_bytes);
        let mut sector = [0; SECTOR];
        for (number, places) in checksums.places.chunks_mut(PER_SECTOR).enumerate() {
            // The full check replaces what cannot be read.
            if file.read((number * SECTOR) as u64, &mut sector).is_err() {
                break;
            }
            let (words, _) = sector.as_chunks();
            let stored: Vec<_> = words
                .iter()
                .take(PER_SECTOR)
                .map(|word| u32::from_le_bytes(*word))
                .collect();
            if encode(number, &stored) == sector {
                places.copy_from_slice(&stored);
                checksums.changed_sectors.remove(&number);
            }
        }
        let is_complete = checksums.changed_sectors.is_empty();
        (checksums, is_complete)
    }

    /// Returns the checksum of a page after the first one.
    pub(super) fn of_page(&self, page: u64) -> Option<Checksum> {
        let found = self.places.get(place_of(page));
        found
            .filter(|found| **found != UNKNOWN)
            .map(|found| Checksum(*found))
    }

    pub(super) fn set_page(&mut self, page: u64, checksum: Option<Checksum>) {
        self.set(place_of(page), checksum.map_or(UNKNOWN, |checksum| checksum.0));
    }

    /// Returns true if these are the checksums of the database with this header.
    pub(super) fn belong_to(&self, header: Checksum) -> bool {
        self.places[WRITTEN_HEADER..=SYNCED_HEADER].contains(&header.0)
    }

    pub(super) fn header_written(&mut self, header: Checksum) {
        self.set(WRITTEN_HEADER, header.0);
    }

    pub(super) fn header_synced(&mut self) {
        // The file needs this only together with the next header.
        self.places[SYNCED_HEADER] = self.places[WRITTEN_HEADER];
    }

    /// Makes the checksums belong to no database, so that the next start checks all pages.
    pub(super) fn disown(&mut self) {
        self.set(WRITTEN_HEADER, UNKNOWN);
        self.set(SYNCED_HEADER, UNKNOWN);
    }

    pub(super) fn resize(&mut self, database_bytes: u64) {
        let end = place_of(database_bytes.div_ceil(PAGE as u64).max(1));
        let (before, sectors) = (self.places.len() / PER_SECTOR, end.div_ceil(PER_SECTOR));
        self.places.resize(sectors * PER_SECTOR, UNKNOWN);
        self.places[end..].fill(UNKNOWN);
        self.changed_sectors.retain(|number| *number < sectors);
        self.changed_sectors.extend(before.min(sectors - 1)..sectors);
    }

    /// Returns the sectors that have changed since the last call.
    pub(super) fn take_changes(&mut self) -> Changes {
        let changed = std::mem::take(&mut self.changed_sectors).into_iter();
        let sector = |number| {
            (
                number,
                encode(number, &self.places[number * PER_SECTOR..][..PER_SECTOR]),
            )
        };
        Changes {
            file_bytes: (self.places.len() / PER_SECTOR * SECTOR) as u64,
            // The header comes last, because it makes the others valid.
            sectors: changed.rev().map(sector).collect(),
        }
    }

    fn set(&mut self, place: usize, value: u32) {
        // A page beyond the end cannot be read or written.
        if let Some(stored) = self.places.get_mut(place) {
            *stored = value;
            self.changed_sectors.insert(place / PER_SECTOR);
        }
    }
}

impl Changes {
    pub(super) fn write_to(&self, file: &dyn StorageBackend) -> io::Result<()> {
        if file.len()? < self.file_bytes {
            file.set_len(self.file_bytes)?;
        }
        let mut sectors = self.sectors.iter();
        sectors.try_for_each(|(number, sector)| file.write((number * SECTOR) as u64, sector))
    }
}

fn place_of(page: u64) -> usize {
    usize::try_from(page).map_or(usize::MAX, |page| page.saturating_add(SYNCED_HEADER))
}

fn encode(number: usize, places: &[u32]) -> Vec<u8> {
    let mut sector: Vec<u8> = places.iter().flat_map(|place| place.to_le_bytes()).collect();
    // Depends on the number, so that a sector at a wrong offset is invalid.
    let own = crc32c::crc32c_append(crc32c::crc32c(&(number as u64).to_le_bytes()), &sector);
    sector.extend(own.to_le_bytes());
    sector
}
