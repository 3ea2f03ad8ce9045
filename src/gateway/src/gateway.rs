//! What all requests share.

use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use axum::http::request::Parts;
use axum::http::uri::Authority;
use tokio::sync::Mutex;
use tokio::time::Instant;
use zephyrfs_client::relay::Relay;
use zephyrfs_client::{EncryptionKey, StatusCode, Token, read_key};
use zephyrfs_tls::ClientInfo;

use crate::args::Args;
use crate::failure::{Code, Result};
use crate::files::{Budgets, CallerFiles, LargeFiles, text};
use crate::probes::Metrics;
use crate::secrets::Secrets;
use crate::server::StartError;

/// Time for which an answer about authentication is used, as replicas do with a token.
const ANSWER_AGE: Duration = Duration::from_secs(1);

const PROBE_TIMEOUT: Duration = Duration::from_secs(3);

pub(crate) struct Gateway {
    relay: Relay,
    pub(crate) secrets: Secrets,
    /// The key of `secrets` outlasts this process.
    pub(crate) has_key_file: bool,
    pub(crate) encryption: Vec<EncryptionKey>,
    /// It stores plain content, which must not replace encrypted content.
    pub(crate) keeps_encrypted: bool,
    pub(crate) budgets: Budgets,
    pub(crate) large_files: LargeFiles,
    pub(crate) metrics: Metrics,
    pub(crate) status_url: String,
    /// Further names under which callers need no token; `None` for all.
    hosts: Option<Vec<String>>,
    is_open: Mutex<Option<(Instant, Result<bool>)>>,
}

impl Gateway {
    pub(crate) fn new(args: &Args) -> Result<Self, StartError> {
        let encryption = args
            .encryption_key
            .iter()
            .map(|path| read_key(path))
            .collect::<Result<Vec<_>, _>>()?;
        let key = match &args.gateway_key {
            Some(path) => read_key(path)?,
            None => EncryptionKey::generate()?.parse()?,
        };
        // Anyone could have a link encrypted by storing its text.
        if encryption.iter().any(|other| other.id() == key.id()) {
            return Err(StartError::SameKey);
        }
        if args.spool_size > 0 {
            tempfile::tempfile().map_err(StartError::Spool)?;
        }
        let is_local = args
            .s3_listen
            .iter()
            .chain([&args.listen])
            .all(|address| address.ip().is_loopback());
        Ok(Self {
            relay: Relay::new(
                args.endpoint.clone(),
                concat!("gateway/", env!("CARGO_PKG_VERSION")),
                args.ca_file.clone(),
                encryption.clone(),
                args.allow_unencrypted,
                args.zone.clone(),
            )?,
            secrets: Secrets::new(key),
            has_key_file: args.gateway_key.is_some(),
            keeps_encrypted: encryption.is_empty() && !args.allow_unencrypted,
            budgets: Budgets::new(args.spool_size),
            encryption,
            large_files: LargeFiles::default(),
            metrics: Metrics::new()?,
            status_url: args
                .status_url
                .as_ref()
                .map(ToString::to_string)
                .or_else(|| args.endpoint.urls().next())
                .unwrap_or_default(),
            hosts: is_local.then(|| args.allow_host.clone()),
            is_open: Mutex::default(),
        })
    }

    /// Returns the files as the sender of a request may use them.
    pub(crate) fn files(self: &Arc<Self>, token: Option<Token>, request: &Parts) -> Result<CallerFiles> {
        // A web page can reach a loopback address by pointing its own name at it.
        if token.is_none()
            && let Some(allowed) = &self.hosts
            && let Some(host) = text(&request.headers, "host")
        {
            let host = host
                .parse::<Authority>()
                .map(|host| host.host().to_lowercase())
                .unwrap_or_default();
            if host != "localhost"
                && host.trim_matches(['[', ']']).parse::<IpAddr>().is_err()
                && !allowed.iter().any(|name| name.eq_ignore_ascii_case(&host))
            {
                return Code::AccessDenied.fail(format!(
                    "under this name, the gateway needs a token; or start it with --allow-host {host}"
                ));
            }
        }
        let address = request
            .extensions
            .get::<ClientInfo>()
            .and_then(|client| client.address);
        Ok(CallerFiles {
            caller: self.relay.caller(token, address.map(|address| address.ip())),
            gateway: Arc::clone(self),
        })
    }

    /// Returns true if a coordinator confirms that authentication is off.
    pub(crate) async fn is_open(&self) -> Result<bool> {
        let mut known = self.is_open.lock().await;
        if let Some((at, answer)) = &*known
            && at.elapsed() < ANSWER_AGE
        {
            return answer.clone();
        }
        let answer = match self.relay.caller(None, None).api().cluster_status().await {
            Ok(status) => Ok(status.auth_is_off),
            Err(error)
                if matches!(
                    error.status(),
                    Some(StatusCode::UNAUTHORIZED | StatusCode::FORBIDDEN)
                ) =>
            {
                Ok(false)
            }
            Err(error) => Err(error.into()),
        };
        known.insert((Instant::now(), answer)).1.clone()
    }

    /// Checks that a coordinator answers.
    pub(crate) async fn check_coordinator(&self) -> Result<()> {
        Ok(self.relay.probe(PROBE_TIMEOUT).await?)
    }
}
