//! String that is masked whenever it is printed, so that logs, errors and the printed configuration cannot leak it.

use std::path::PathBuf;
use std::{fmt, io};

use serde::Deserialize;

use super::process::read_file;
use super::sections::Database;

/// Output of a secret.
pub(crate) const MASK: &str = "***";

/// Secret string, such as a database URL with a password.
#[derive(Clone, PartialEq, Eq, Deserialize)]
#[serde(transparent)]
pub(crate) struct Secret(String);

impl Secret {
    /// Marks `text` as secret.
    pub(crate) fn new(text: String) -> Self {
        Self(text)
    }

    /// Returns the text without a mask.
    pub(crate) fn expose(&self) -> &str {
        &self.0
    }
}

impl fmt::Debug for Secret {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(MASK)
    }
}

impl fmt::Display for Secret {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(MASK)
    }
}

/// `database.password_file` cannot be read.
#[derive(Debug, thiserror::Error)]
#[error("cannot read database.password_file {}: {source}", path.display())]
pub(crate) struct PasswordFileError {
    path: PathBuf,
    source: io::Error,
}

impl Database {
    /// Returns the PostgreSQL password that is configured outside of the URL. Line breaks at the end of a file are
    /// removed.
    ///
    /// # Errors
    /// [`PasswordFileError`].
    pub(crate) fn read_password(&self) -> Result<Option<String>, PasswordFileError> {
        let Some(path) = &self.password_file else {
            let password = self.password.as_ref();
            return Ok(password.map(|password| password.expose().to_owned()));
        };
        let text = read_file(path).map_err(|source| PasswordFileError {
            path: path.clone(),
            source,
        })?;
        Ok(Some(text.trim_end_matches(['\r', '\n']).to_owned()))
    }
}

#[cfg(test)]
mod tests {
    use super::Secret;

    #[test]
    fn secret_is_masked_unless_exposed() {
        let secret = Secret::new("postgres://u:hunter2@h/d".to_owned());
        assert_eq!(
            format!("{secret} {secret:?} {:#?}", Some(&secret)),
            "*** *** Some(\n    ***,\n)"
        );
        assert_eq!(secret.expose(), "postgres://u:hunter2@h/d");
    }
}
