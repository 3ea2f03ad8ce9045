//! Incomplete files of processes that were killed during a backup.

use std::path::Path;
use std::time::Duration;
use std::{fs, io};

/// Younger files may belong to another replica that uses the same directory.
const MIN_AGE: Duration = Duration::from_hours(24);

/// Beginning of the names of backups. Other files belong to other programs.
pub(super) const PREFIX: &str = "coordinator-";

/// Parts of the names of incomplete files: those of today, and of versions before 0.6.
const INCOMPLETE: [&str; 2] = [".dump#", ".dump.partial"];

/// Deletes old incomplete files from a directory.
pub(super) fn delete_leftovers(directory: &Path) -> io::Result<()> {
    for entry in fs::read_dir(directory)? {
        let entry = entry?;
        let name = entry.file_name();
        let name = name.to_string_lossy();
        if !name.starts_with(PREFIX) || !INCOMPLETE.iter().any(|part| name.contains(part)) {
            continue;
        }
        // The age of a file from the future is unknown, so it is kept.
        let age = entry.metadata()?.modified()?.elapsed().unwrap_or_default();
        if age >= MIN_AGE {
            fs::remove_file(entry.path())?;
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use std::fs::File;
    use std::time::{Duration, SystemTime};

    use super::delete_leftovers;

    #[test]
    fn only_old_incomplete_files_are_deleted() {
        let directory = tempfile::tempdir().unwrap();
        let days_ago = |days: u64| SystemTime::now() - Duration::from_hours(24 * days);
        for (name, time) in [
            ("coordinator-old.dump#1", days_ago(2)),
            ("coordinator-old.dump.partial", days_ago(2)),
            ("coordinator-old.dump", days_ago(900)),
            ("coordinator-new.dump#1", days_ago(0)),
            ("export.dump.partial", days_ago(2)),
            (
                "coordinator-future.dump#1",
                SystemTime::now() + Duration::from_hours(900),
            ),
        ] {
            let file = File::create(directory.path().join(name)).unwrap();
            file.set_modified(time).unwrap();
        }
        delete_leftovers(directory.path()).unwrap();
        let entries = std::fs::read_dir(directory.path()).unwrap();
        let mut names: Vec<_> = entries.map(|entry| entry.unwrap().file_name()).collect();
        names.sort();
        let kept = [
            "coordinator-future.dump#1",
            "coordinator-new.dump#1",
            "coordinator-old.dump",
            "export.dump.partial",
        ];
        assert_eq!(names, kept);
    }
}
