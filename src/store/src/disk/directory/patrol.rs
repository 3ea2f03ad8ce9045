//! The patrol, which finds changes that other programs made long before the scrub would.

use super::Directory;
use crate::disk::bad_copies::Cause;
use crate::disk::error::DiskError;

/// Average number of chunks that a patrol lists. It keeps the load on a large disk low.
const PATROL_CHUNKS: u64 = 100;

/// The state that one patrol leaves for the next.
#[derive(Debug, Default)]
pub(super) struct Patrol {
    /// The prefix that was listed last.
    prefix: u8,
    /// The same for prefixes without chunks. They have their own turns, so that they do not delay the others.
    empty_prefix: u8,
    /// Number of patrols before the next one lists chunks.
    pause: u64,
    /// Content of the file with the bad copies.
    pub(super) saved_bad_copies: String,
}

impl Directory {
    /// Tries bad copies again, lists a few chunks, and saves the list of bad copies.
    pub(crate) fn patrol(&self) -> Result<(), DiskError> {
        self.count()?;
        for prefix in self.bad_copies.unlisted_prefixes() {
            self.scan(prefix)?;
        }
        self.retry_unreadable()?;

        let mut patrol = self.patrol.lock();
        self.scan_next_prefixes(&mut patrol)?;
        self.save_bad_copies(&mut patrol.saved_bad_copies)
    }

    fn retry_unreadable(&self) -> Result<(), DiskError> {
        for (id, cause) in self.bad_copies.unreadable() {
            let is_due = match cause {
                Cause::Forbidden => false,
                Cause::Earlier => true,
                Cause::Failed { revision } => revision != self.chunk_files.revision(id),
            };
            if is_due {
                self.verify(id)?;
            }
        }
        Ok(())
    }

    /// Scans the next empty prefix, and the next one with chunks if that is due. A difference causes an inventory, which finds
    /// all others.
    fn scan_next_prefixes(&self, patrol: &mut Patrol) -> Result<(), DiskError> {
        // Lost chunks may be put back, so their prefixes count as in use even if they are empty.
        let changed = self.bad_copies.changed_prefixes();
        let is_in_use = |prefix: &u8| {
            changed.contains(prefix) || self.totals.of(*prefix).is_some_and(|totals| totals.chunks > 0)
        };
        if let Some(prefix) = prefixes_after(patrol.empty_prefix).find(|prefix| !is_in_use(prefix)) {
            patrol.empty_prefix = prefix;
            self.scan(prefix)?;
        }
        if patrol.pause > 0 {
            patrol.pause -= 1;
        } else if let Some(prefix) = prefixes_after(patrol.prefix).find(is_in_use) {
            let chunks = self.scan(prefix)?;
            patrol.prefix = prefix;
            patrol.pause = chunks.len() as u64 / PATROL_CHUNKS;
        }
        Ok(())
    }
}

/// Returns all prefixes, ending with `last`.
fn prefixes_after(last: u8) -> impl Iterator<Item = u8> {
    (0..=u8::MAX).map(move |step| last.wrapping_add(1).wrapping_add(step))
}
