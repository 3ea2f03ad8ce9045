//! Command line options with which programs identify themselves to a coordinator.

use std::env;
use std::path::{Path, PathBuf};

use clap::Args;

use crate::client_files::ClientFiles;
use crate::error::TlsError;
use crate::token::Token;

/// Environment variable with the token of the user.
const TOKEN_VARIABLE: &str = "COORDINATOR_TOKEN";

const HEADING: &str = "Coordinator";

/// Files that identify the user and the coordinator.
#[derive(Debug, Clone, Default, Args)]
pub struct CredentialArgs {
    /// Trusted CA certificates for verifying the coordinator, in PEM format [default: the system's CAs]
    #[arg(long, env = "COORDINATOR_CA_FILE", value_name = "FILE", help_heading = HEADING, global = true)]
    pub ca_file: Option<PathBuf>,
    /// Your certificate, in PEM format
    #[arg(long, env = "COORDINATOR_CERT_FILE", value_name = "FILE", help_heading = HEADING, global = true)]
    pub cert_file: Option<PathBuf>,
    /// Private key of your certificate
    #[arg(long, env = "COORDINATOR_KEY_FILE", value_name = "FILE", help_heading = HEADING, global = true)]
    pub key_file: Option<PathBuf>,
    /// File that contains your token [default: the token in the environment variable COORDINATOR_TOKEN]
    #[arg(long, env = "COORDINATOR_TOKEN_FILE", value_name = "FILE", help_heading = HEADING, global = true)]
    pub token_file: Option<PathBuf>,
}

/// What identifies a program to a coordinator.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Credentials {
    /// Certificates.
    pub files: ClientFiles,
    /// Token.
    pub token: Option<Token>,
}

impl CredentialArgs {
    /// Returns true if neither an option nor the environment names a file or a token.
    pub fn is_empty(&self) -> bool {
        let files = [&self.ca_file, &self.cert_file, &self.key_file, &self.token_file];
        files.iter().all(|file| file.is_none()) && token_in_environment().is_none()
    }

    /// Reads the token. Certificates are read when they are used.
    ///
    /// # Errors
    /// If the options do not fit together, or there is no token in its file.
    pub fn read(&self) -> Result<Credentials, TlsError> {
        let identity = match (&self.cert_file, &self.key_file) {
            (Some(certificate), Some(key)) => Some((certificate.clone(), key.clone())),
            (None, None) => None,
            (Some(_), None) | (None, Some(_)) => return Err(TlsError::Incomplete),
        };
        Ok(Credentials {
            files: ClientFiles {
                ca: self.ca_file.clone(),
                identity,
            },
            token: read_token(self.token_file.as_deref())?,
        })
    }
}

/// Reads the token of the user; `None` if there is none. It is no option, because other users of the system see those.
fn read_token(file: Option<&Path>) -> Result<Option<Token>, TlsError> {
    if let Some(path) = file {
        return Token::in_file(path).map(Some);
    }
    let token = token_in_environment().map(|text| text.parse()).transpose();
    token.map_err(|reason| TlsError::Token {
        origin: TOKEN_VARIABLE.to_owned(),
        reason,
    })
}

fn token_in_environment() -> Option<String> {
    env::var(TOKEN_VARIABLE).ok().filter(|text| !text.is_empty())
}
