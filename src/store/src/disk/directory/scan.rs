//! Lists the copies that count, and notices differences from their totals.

use std::io::ErrorKind;

use super::{Directory, StoredChunk};
use crate::copy_name::CopyName;
use crate::disk::error::DiskError;
use crate::disk::totals::Totals;

impl Directory {
    /// Counts the chunks unless their totals are known.
    pub(crate) fn count(&self) -> Result<(), DiskError> {
        for prefix in 0..=u8::MAX {
            if self.totals.of(prefix).is_none() {
                self.scan(prefix)?;
            }
        }
        Ok(())
    }

    /// Lists the chunks to scrub whose ids begin with this byte. Unreadable ones get another attempt.
    pub(crate) fn to_scrub(&self, prefix: u8) -> Result<Vec<CopyName>, DiskError> {
        let mut ids: Vec<_> = self.scan(prefix)?.iter().map(|chunk| chunk.id).collect();
        ids.extend(self.bad_copies.unreadable_in(prefix));
        Ok(ids)
    }

    /// Lists the chunks that count and whose ids begin with this byte. Fails only if the process is overloaded or the disk hangs.
    pub(crate) fn scan(&self, prefix: u8) -> Result<Vec<StoredChunk>, DiskError> {
        if !self.is_usable() {
            return Ok(Vec::new());
        }
        let _unchanging = self.totals.lock(prefix);
        let chunks = self.list_or_note_failure(prefix)?;
        let found = Totals {
            chunks: chunks.len() as u64,
            bytes: chunks.iter().map(|chunk| chunk.size).sum(),
        };
        let expected = self.totals.of(prefix).replace(found);
        if expected.is_some_and(|expected| expected != found) {
            self.bad_copies.note_changed(prefix);
            self.state.note_news();
        }
        Ok(chunks)
    }

    /// A prefix that cannot be listed has no chunks that count.
    fn list_or_note_failure(&self, prefix: u8) -> Result<Vec<StoredChunk>, DiskError> {
        let listed = self.list(prefix);
        // The listing may be that of the empty mount point, or of another disk.
        if !self.volume.is_present() {
            return Ok(Vec::new());
        }
        match listed {
            Ok(chunks) => {
                self.bad_copies.note_listed(prefix);
                Ok(chunks)
            }
            Err(error) if error.is_inconclusive() => Err(error),
            Err(error) if error.is(ErrorKind::NotFound) => {
                self.bad_copies.note_listed(prefix);
                tracing::warn!(%error, "A directory of chunks was deleted");
                self.volume.note_failure(&error);
                Ok(Vec::new())
            }
            Err(error) => {
                let is_new = self.bad_copies.note_unlisted(prefix);
                if is_new {
                    tracing::warn!(%error, "Cannot list chunks; they are copied from other nodes");
                }
                Ok(Vec::new())
            }
        }
    }

    fn list(&self, prefix: u8) -> Result<Vec<StoredChunk>, DiskError> {
        let mut chunks = Vec::new();
        for id in self.chunk_files.list(prefix)? {
            if !self.bad_copies.admit_listed(id) {
                continue;
            }
            // A wrong owner usually affects many chunks, and only opening each one finds them all.
            match self.chunk_files.opened_size(id) {
                Ok(Some(size)) => chunks.push(StoredChunk { id, size }),
                Ok(None) => {}
                Err(error) if error.is_inconclusive() => return Err(error),
                Err(error) => {
                    if !error.is_forbidden() {
                        tracing::warn!(%error, "Cannot open a chunk; it is copied from another node");
                    }
                    self.note_unreadable(id, &error, self.chunk_files.revision(id));
                }
            }
        }
        Ok(chunks)
    }
}
