//! How a client proves who it is, and checks who answers.

use zephyrfs_tls::{ClientConfig, ClientFiles, TlsError, Token};

/// Credentials of a client, and the certificates that it trusts.
#[derive(Debug, Clone)]
pub struct Access {
    pub(crate) tls: ClientConfig,
    pub(crate) token: Option<Token>,
}

impl Access {
    /// Uses certificates from files, and a token.
    ///
    /// # Errors
    /// If a file cannot be used.
    pub fn new(files: &ClientFiles, token: Option<Token>) -> Result<Self, TlsError> {
        let tls = files.config("http/1.1")?;
        Ok(Self { tls, token })
    }
}
