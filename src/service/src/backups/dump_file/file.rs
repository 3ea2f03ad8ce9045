//! Dump in a file that appears only when it is complete.

use std::fs::File;
use std::path::{Path, PathBuf};
use std::{fs, io};

use zephyrfs_core::row::{Row, Timeline};
use zephyrfs_core::units::AppliedIndex;

use super::writer::DumpWriter;
use super::{DumpSummary, WriteError};

/// Additional file extension until the dump is complete.
const PARTIAL_EXTENSION: &str = "partial";

/// Writer for a dump file. The file gets its final name when it is complete and on disk. Dropping the writer before
/// that removes the file.
pub struct DumpFile {
    writer: DumpWriter<File>,
    // Declared after the writer, so that the file is closed before it is removed.
    partial: PartialFile,
    path: PathBuf,
}

impl DumpFile {
    /// Starts a dump. `path` must not exist; until the dump is complete, it is in `path` with the extension `partial`.
    ///
    /// # Errors
    /// [`WriteError::Exists`], [`WriteError::Unfinished`], [`WriteError::Io`].
    pub fn create(path: &Path) -> Result<Self, WriteError> {
        let mut name = path.as_os_str().to_owned();
        name.push(".");
        name.push(PARTIAL_EXTENSION);
        let partial = PathBuf::from(name);
        reject_existing(path)?;
        // `create_new` prevents that two processes write to the same file.
        let file = File::create_new(&partial).map_err(|source| match source.kind() {
            io::ErrorKind::AlreadyExists => WriteError::Unfinished {
                name: partial.display().to_string(),
            },
            _ => failed(&partial, source),
        })?;
        let writer = DumpWriter::begin(file, partial.display().to_string())?;
        Ok(Self {
            writer,
            partial: PartialFile(partial),
            path: path.to_owned(),
        })
    }

    /// Adds a row. Rows must be grouped by kind.
    ///
    /// # Errors
    /// [`WriteError`].
    pub fn add(&mut self, row: &Row) -> Result<(), WriteError> {
        self.writer.add(row)
    }

    /// As [`DumpWriter::add_timeline`].
    ///
    /// # Errors
    /// [`WriteError`].
    pub fn add_timeline(&mut self, timeline: Option<&Timeline>) -> Result<(), WriteError> {
        self.writer.add_timeline(timeline)
    }

    /// Completes the dump of the state at `index`. After success, the file survives a power failure.
    ///
    /// # Errors [`WriteError::Exists`], [`WriteError::Io`]; [`WriteError::NotDurable`] if the file is complete, but may
    /// be lost in a power failure.
    pub fn finish(self, index: AppliedIndex) -> Result<DumpSummary, WriteError> {
        let Self {
            writer,
            partial,
            path,
        } = self;
        let (file, summary) = writer.finish(index)?;
        file.sync_all().map_err(|source| failed(&partial.0, source))?;
        reject_existing(&path)?;
        fs::rename(&partial.0, &path).map_err(|source| failed(&path, source))?;
        // The new name is durable only after its directory is synced.
        let directory = match path.parent() {
            Some(parent) if !parent.as_os_str().is_empty() => parent,
            _ => Path::new("."),
        };
        File::open(directory)
            .and_then(|directory| directory.sync_all())
            .map_err(|source| WriteError::NotDurable {
                name: path.display().to_string(),
                source,
            })?;
        Ok(summary)
    }
}

/// Temporary file that is removed on drop, unless it was renamed.
struct PartialFile(PathBuf);

impl Drop for PartialFile {
    fn drop(&mut self) {
        // Fails after a successful rename. A file that cannot be removed is reported by the next dump of that name.
        let _ = fs::remove_file(&self.0);
    }
}

/// Returns an error if the file exists.
fn reject_existing(path: &Path) -> Result<(), WriteError> {
    match path.try_exists() {
        Ok(false) => Ok(()),
        Ok(true) => Err(WriteError::Exists {
            name: path.display().to_string(),
        }),
        Err(error) => Err(failed(path, error)),
    }
}

fn failed(path: &Path, source: io::Error) -> WriteError {
    WriteError::Io {
        name: path.display().to_string(),
        source,
    }
}

#[cfg(test)]
mod tests {
    use std::fs;

    use zephyrfs_core::units::AppliedIndex;

    use super::DumpFile;

    #[test]
    fn incomplete_dumps_are_removed_and_existing_files_are_kept() {
        let directory = tempfile::tempdir().unwrap();
        let names = || {
            let entries = fs::read_dir(directory.path()).unwrap();
            let mut names: Vec<_> = entries.map(|entry| entry.unwrap().file_name()).collect();
            names.sort();
            names
        };
        let path = directory.path().join("a.dump");
        let incomplete = DumpFile::create(&path).unwrap();
        assert_eq!(names(), ["a.dump.partial"]);
        drop(incomplete);
        assert!(names().is_empty());

        DumpFile::create(&path)
            .unwrap()
            .finish(AppliedIndex::new(1))
            .unwrap();
        assert_eq!(names(), ["a.dump"]);

        let before = fs::read(&path).unwrap();
        let error = DumpFile::create(&path).err().unwrap().to_string();
        assert!(error.contains("a.dump already exists"), "{error}");
        let other = directory.path().join("c.dump");
        let _first = DumpFile::create(&other).unwrap();
        let error = DumpFile::create(&other).err().unwrap().to_string();
        assert!(error.contains("c.dump.partial exists"), "{error}");
        assert_eq!(fs::read(&path).unwrap(), before);
    }
}
