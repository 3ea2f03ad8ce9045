//! The client and the output of one command.

use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use serde::de::DeserializeOwned;
use zephyrfs_client::api::{ApiCall, Json, Page, Pages};
use zephyrfs_client::{Api, Client, Credentials, Files, NodeClient};
use zephyrfs_tls::Validity;

use crate::arguments::{ClientArgs, Target, USER_AGENT};
use crate::display::{escaped, utc};
use crate::exit::CliError;
use crate::output::{Output, Streams};

/// Maximum time to wait for a response.
const DEFAULT_TIMEOUT: Duration = Duration::from_secs(10);

/// Client and output of one command.
pub struct Session<'w> {
    client: Arc<Client>,
    /// From the options, or from the saved login.
    pub(crate) args: Target,
    /// Timeout of a request.
    timeout: Duration,
    /// Timeout that the user has set.
    chosen_timeout: Option<Duration>,
    /// Receives results and messages.
    pub output: Output<'w>,
}

impl<'w> Session<'w> {
    /// Creates a session from the options of the command. Warns if the caller's certificate is due for renewal.
    ///
    /// # Errors
    /// As [`ClientArgs::connect`].
    pub fn new(args: &ClientArgs, streams: Streams<'w>) -> Result<Self, CliError> {
        Self::with_target(args.target()?, args, streams)
    }

    /// Like [`Self::new`], but ignores the endpoint and the credentials in `args`.
    pub(crate) fn with_target(
        target: Target,
        args: &ClientArgs,
        streams: Streams<'w>,
    ) -> Result<Self, CliError> {
        let client = Arc::new(target.connect()?);
        let mut output = Output::new(streams, args.output);
        if let Some(warning) = target.credentials.cert_file.as_deref().and_then(expiry_warning) {
            output.note(&escaped(&warning));
        }
        Ok(Self {
            client,
            args: target,
            timeout: args.timeout.unwrap_or(DEFAULT_TIMEOUT),
            chosen_timeout: args.timeout,
            output,
        })
    }

    /// Continues with other credentials.
    pub(crate) fn switch_to(&mut self, target: Target) -> Result<(), CliError> {
        self.client = Arc::new(target.connect()?);
        self.args = target;
        Ok(())
    }

    /// Runs a command. Meanwhile, a saved login learns of changes to the cluster's CAs and replicas.
    pub(crate) async fn following_cluster<T>(&mut self, command: impl AsyncFnOnce(&mut Self) -> T) -> T {
        let Some(login) = self.args.login.clone() else {
            return command(self).await;
        };
        let (result, followed) = tokio::join!(command(self), Box::pin(login.follow_cluster()));
        match followed {
            // The command reports an outage itself, and the next one asks again.
            Ok(()) | Err(CliError::Unavailable { .. }) => {}
            Err(error) => self.output.note(&format!("cannot update your login: {error}")),
        }
        result
    }

    /// Returns the client for single requests, with the current timeout.
    pub fn api(&self) -> Api {
        Api::new(Arc::clone(&self.client), self.timeout)
    }

    /// Returns the client for whole files and folders.
    ///
    /// # Errors
    /// `Local` if a file with credentials cannot be used.
    pub fn files(&self) -> Result<Files, CliError> {
        let Credentials { files, .. } = self
            .args
            .credentials
            .read()
            .map_err(|error| CliError::Local(error.to_string()))?;
        let client = Arc::clone(&self.client);
        let nodes = NodeClient::new(USER_AGENT, &files, None)?;
        Ok(match self.chosen_timeout {
            Some(timeout) => Files::new(client, nodes.with_timeout(timeout)).with_timeout(timeout),
            None => Files::new(client, nodes),
        })
    }

    /// Like [`Self::files`], for commands that transfer no content and give up as soon as others.
    ///
    /// # Errors
    /// As [`Self::files`].
    pub fn catalogue(&self) -> Result<Files, CliError> {
        Ok(self.files()?.with_timeout(self.timeout))
    }

    /// Replaces a path by the id that it [means](Files::resolve).
    pub(crate) async fn resolve(&mut self, path: &mut String) -> Result<(), CliError> {
        if path.starts_with('/') || !path.is_ascii() {
            *path = self.catalogue()?.resolve(path).await?;
        }
        self.has_twin(path, path).await.map(drop)
    }

    /// Like [`Self::resolve`], for a destination. If both spellings are in use, it is the one without the slash.
    pub(crate) async fn resolve_target(&mut self, path: &mut String) -> Result<(), CliError> {
        let slashes = |id: &str| id.matches('/').count();
        if let Some(bare) = path.strip_prefix('/')
            && (bare.is_empty()
                || slashes(&self.catalogue()?.resolve(path).await?) < slashes(path)
                || self.has_twin(path, bare).await?)
        {
            path.remove(0);
        }
        self.respell(path).await
    }

    /// Replaces each typed name that is not stored by its only look-alike.
    pub(crate) async fn respell(&mut self, path: &mut String) -> Result<(), CliError> {
        if !path.is_ascii() {
            *path = self.catalogue()?.stored_spelling(path).await?;
        }
        Ok(())
    }

    /// Warns if an id with a leading slash also exists without one.
    pub(crate) async fn has_twin(&mut self, id: &str, meant: &str) -> Result<bool, CliError> {
        let Some(bare) = id
            .strip_prefix('/')
            .filter(|bare| !matches!(*bare, "" | "." | ".."))
        else {
            return Ok(false);
        };
        let exists = match self.catalogue()?.exists(bare).await {
            Err(error) if error.is_forbidden() => false,
            exists => exists?,
        };
        if exists {
            self.output.note(&escaped(&format!(
                "{id} and {bare} are different ids, and both are in use; this command uses only {meant}. \
                 `coordinator file move` can join them"
            )));
        }
        Ok(exists)
    }

    /// Returns the maximum time for a command that waits, if the user has set one. From now on it no longer applies to
    /// single requests.
    pub fn take_time_limit(&mut self) -> Option<Duration> {
        let limit = self.chosen_timeout.take();
        if let Some(limit) = limit {
            // A replica that does not answer leaves time for others.
            self.timeout = (limit / 4).min(DEFAULT_TIMEOUT);
        }
        limit
    }

    /// Sets the timeout of a request, unless the user has set one.
    pub fn set_default_timeout(&mut self, timeout: Duration) {
        self.timeout = self.chosen_timeout.unwrap_or(timeout);
    }

    /// Sends a request and returns the response. Prints a message if that takes long.
    ///
    /// # Errors
    /// As [`Client::send`].
    pub async fn send<T>(&mut self, call: ApiCall<'_, T>) -> Result<Json<T>, CliError> {
        Ok(call
            .json(&mut |reason| self.output.note(&escaped(reason)))
            .await?)
    }

    /// Like [`Self::send`], for the next page of a list. Returns `None` after the last one.
    ///
    /// # Errors
    /// As [`Client::send`].
    pub async fn next_page<P: Page>(&mut self, pages: &mut Pages<P>) -> Result<Option<Json<P>>, CliError> {
        Ok(pages
            .next_json(&mut |reason| self.output.note(&escaped(reason)))
            .await?)
    }

    /// Sends a request and prints the response.
    ///
    /// # Errors
    /// As [`Client::send`] and [`Output::response`].
    pub async fn show<T: DeserializeOwned>(
        &mut self,
        call: ApiCall<'_, T>,
        render: impl FnOnce(T) -> String,
    ) -> Result<(), CliError> {
        let response = self.send(call).await?.into_response();
        self.output.response(&response, render)
    }

    /// Makes the next request start at the next endpoint.
    pub fn prefer_next_endpoint(&mut self) {
        self.client.prefer_next_endpoint();
    }
}

/// Returns a warning if the certificate is due for renewal. It is never an error, because the coordinator's clock decides.
fn expiry_warning(certificate: &Path) -> Option<String> {
    let validity = match Validity::of_client(certificate) {
        Ok(validity) => validity?,
        Err(error) => return Some(format!("cannot check when your certificate expires: {error}")),
    };
    let now = SystemTime::now();
    if now < validity.renew_by {
        return None;
    }
    let verb = if now < validity.end { "expires" } else { "expired" };
    Some(format!(
        "your certificate {} {verb} at {}; an operator can renew it with `coordinator cluster renew`, or with `coordinator cert client NAME --replace`",
        certificate.display(),
        utc(validity.end)
    ))
}
