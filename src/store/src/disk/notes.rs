//! Small files of a fixed size beside the chunks. They are overwritten in place, which also works on a full disk.

use super::error::DiskError;
use super::file_system::optional;
use super::volume::Volume;

impl Volume {
    /// Returns a part of a file; `None` if the file is missing or too short.
    pub(crate) fn read_note(
        &self,
        name: &str,
        offset: u64,
        length: usize,
    ) -> Result<Option<Vec<u8>>, DiskError> {
        let read = || {
            let Some(file) = optional(self.files.open(&self.root.join(name)))? else {
                return Ok(None);
            };
            if file.size()? < offset + length as u64 {
                return Ok(None);
            }
            let mut content = vec![0; length];
            file.read_exact_at(&mut content, offset)?;
            Ok(Some(content))
        };
        read().map_err(self.error())
    }

    /// Writes a part of a file durably.
    pub(crate) fn write_note(&self, name: &str, offset: u64, content: &[u8]) -> Result<(), DiskError> {
        if !self.is_present() {
            return Err(self.missing());
        }
        let write = || {
            let file = self.files.create(&self.root.join(name))?;
            file.write_all_at(content, offset)?;
            file.sync()?;
            self.files.sync_directory(&self.root)
        };
        write().map_err(self.error())
    }
}
