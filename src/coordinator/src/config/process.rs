//! Sources of the configuration in a running process: environment, files and host name.

use std::collections::BTreeMap;
use std::fs::File;
use std::io::{self, Read};
use std::path::Path;

use zephyrfs_runtime::text;

/// Maximum size of a configuration file, in bytes. Far more than needed; protects against a wrong path.
const MAX_FILE_SIZE: u64 = 1 << 20;

/// Returns the environment variables. Invalid Unicode is replaced instead of skipping the variable, so that a setting
/// that uses it is validated and not silently ignored.
pub(crate) fn environment() -> BTreeMap<String, String> {
    std::env::vars_os()
        .map(|(name, value)| {
            (
                name.to_string_lossy().into_owned(),
                value.to_string_lossy().into_owned(),
            )
        })
        .collect()
}

/// Reads the text of the file at `path`.
///
/// # Errors
/// I/O errors; `InvalidData` if the file is no text or larger than 1 MiB.
pub(crate) fn read_file(path: &Path) -> io::Result<String> {
    let invalid = |problem| io::Error::new(io::ErrorKind::InvalidData, problem);
    let mut bytes = Vec::new();
    File::open(path)?
        .take(MAX_FILE_SIZE + 1)
        .read_to_end(&mut bytes)?;
    if bytes.len() as u64 > MAX_FILE_SIZE {
        return Err(invalid("larger than 1 MiB".to_owned()));
    }
    let text = text::decode(&bytes).map_err(|problem| invalid(format!("not a text file: {problem}")))?;
    Ok(text.into_owned())
}

/// Returns the host name.
pub(crate) fn host_name() -> String {
    gethostname::gethostname().to_string_lossy().into_owned()
}

#[cfg(test)]
mod tests {
    use std::io::ErrorKind;

    use super::{host_name, read_file};

    #[test]
    fn missing_large_and_binary_files_are_rejected() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("config.yaml");
        assert_eq!(read_file(&path).unwrap_err().kind(), ErrorKind::NotFound);
        std::fs::write(&path, "grpc: {}\n").unwrap();
        assert_eq!(read_file(&path).unwrap(), "grpc: {}\n");
        std::fs::write(&path, b"\xff\xfeg\0:\0").unwrap();
        assert_eq!(read_file(&path).unwrap(), "g:");
        std::fs::write(&path, vec![b' '; (1 << 20) + 1]).unwrap();
        assert_eq!(read_file(&path).unwrap_err().kind(), ErrorKind::InvalidData);
        std::fs::write(&path, [0xff]).unwrap();
        assert_eq!(read_file(&path).unwrap_err().kind(), ErrorKind::InvalidData);
    }

    #[test]
    fn host_name_is_not_empty() {
        assert!(!host_name().is_empty());
    }
}
