//! Options that commands share: endpoint, output format, timeout, idempotency key, paging.

use std::time::Duration;

use clap::Args;
use zephyrfs_client::{Access, Client, CredentialArgs, Credentials, Endpoints, IdempotencyKey, TlsError};

use crate::exit::CliError;
use crate::login::SavedLogin;
use crate::output::Format;
use crate::values;

const HEADING: &str = "Coordinator";
pub(crate) const DEFAULT_ENDPOINT: &str = "http://127.0.0.1:8090";

/// Identifies this program in requests.
pub const USER_AGENT: &str = concat!("coordinator/", env!("CARGO_PKG_VERSION"));

/// Options of every command that calls a coordinator. They are accepted anywhere after the first word of the command.
#[derive(Debug, Clone, Args)]
pub struct ClientArgs {
    /// REST endpoint of any replica, or a comma-separated list to fail over between. A saved login replaces the default [default: http://127.0.0.1:8090]
    #[arg(
        long,
        env = "COORDINATOR_ENDPOINT",
        value_name = "URL",
        help_heading = HEADING,
        global = true
    )]
    pub endpoint: Option<Endpoints>,
    /// Output format [default: table on a terminal, json otherwise]
    #[arg(short, long, value_name = "FORMAT", help_heading = HEADING, global = true)]
    pub output: Option<Format>,
    /// Maximum time to wait for a response, including failover and retries; with --wait, for the result; for a storage
    /// node, for progress [default: 10s; with --wait, no limit; in transfers, 60s and 20s for a storage node]
    #[arg(
        long,
        value_name = "DURATION",
        value_parser = values::timeout,
        help_heading = HEADING,
        global = true
    )]
    pub timeout: Option<Duration>,
    #[command(flatten)]
    pub(crate) credentials: CredentialArgs,
}

impl ClientArgs {
    /// Returns options that choose only the format.
    pub(crate) fn with_output(output: Option<Format>) -> Self {
        Self {
            endpoint: None,
            output,
            timeout: None,
            credentials: CredentialArgs::default(),
        }
    }

    /// Creates the client that these options describe.
    ///
    /// # Errors
    /// `Local` if a file cannot be used.
    pub fn connect(&self) -> Result<Client, CliError> {
        self.target()?.connect()
    }

    /// Returns what the options name, or else the saved login. The two are never mixed, so that the login's credentials
    /// reach only its own endpoints.
    pub(crate) fn target(&self) -> Result<Target, CliError> {
        if self.endpoint.is_none()
            && self.credentials.is_empty()
            && let Some(login) = SavedLogin::of_user()?
        {
            return login.target();
        }
        let endpoint = self.endpoint.clone().map_or_else(|| DEFAULT_ENDPOINT.parse(), Ok);
        Ok(Target {
            endpoint: endpoint.map_err(|error| CliError::Local(error.to_string()))?,
            credentials: self.credentials.clone(),
            folder: None,
            login: None,
        })
    }

    /// Ignores the files with credentials, and the saved login. It is for commands that send no request.
    pub(crate) fn drop_credentials(&mut self) {
        self.endpoint = DEFAULT_ENDPOINT.parse().ok();
        self.credentials = CredentialArgs::default();
    }
}

/// The coordinator that a command calls, and the credentials for it.
#[derive(Debug, Clone)]
pub(crate) struct Target {
    pub(crate) endpoint: Endpoints,
    pub(crate) credentials: CredentialArgs,
    /// The folder of the user who has signed in, with its final slash.
    pub(crate) folder: Option<String>,
    /// The saved login that this comes from. Its files are ours to update.
    pub(crate) login: Option<SavedLogin>,
}

impl Target {
    /// Puts a path into the user's folder, unless it begins with that folder or with a slash.
    pub(crate) fn complete(&self, path: &mut String) {
        if let Some(folder) = &self.folder
            && !path.starts_with('/')
            && !format!("{path}/").starts_with(folder)
        {
            path.insert_str(0, folder);
        }
    }

    pub(crate) fn connect(&self) -> Result<Client, CliError> {
        let local = |error: TlsError| CliError::Local(error.to_string());
        let credentials = self.credentials.read().map_err(local)?;
        if credentials == Credentials::default() {
            return Ok(Client::new(self.endpoint.clone(), USER_AGENT));
        }
        let access = Access::new(&credentials.files, credentials.token).map_err(local)?;
        Ok(Client::with_access(self.endpoint.clone(), USER_AGENT, access))
    }
}

/// Options of commands that write.
#[derive(Debug, Args)]
pub struct WriteArgs {
    /// Key printed by an earlier attempt with unknown outcome; makes the retry safe
    #[arg(long, value_name = "KEY")]
    idempotency_key: Option<IdempotencyKey>,
}

impl WriteArgs {
    /// Returns the given key, or a new one.
    pub fn key(self) -> IdempotencyKey {
        self.idempotency_key.unwrap_or_else(IdempotencyKey::random)
    }
}

/// Options of commands that print lists.
#[derive(Debug, Args)]
pub struct ListArgs {
    /// Maximum number of items
    #[arg(long, value_name = "N", default_value_t = 100, value_parser = clap::value_parser!(u32).range(1..=1_000_000))]
    pub limit: u32,
    /// Continue a previous list: its next_page_token
    #[arg(long, value_name = "TOKEN")]
    pub page_token: Option<String>,
}
