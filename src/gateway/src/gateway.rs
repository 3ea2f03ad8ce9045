//! What all requests share.

use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::time::Duration;

use axum::http::request::Parts;
use axum::http::{HeaderMap, HeaderValue, Method, header};
use tokio::sync::{Mutex, Semaphore};
use tokio::time::Instant;
use zephyrfs_client::proxy::Proxy;
use zephyrfs_client::{EncryptionKey, StatusCode, Token, read_key};
use zephyrfs_server::http::{AllowedHosts, is_from_other_origin};

use crate::args::Args;
use crate::credential;
use crate::failure::{Code, Result};
use crate::files::ranges::skips_first_chunk;
use crate::files::{Budgets, CallerFiles, LargeFiles};
use crate::forwarded::addresses_of;
use crate::probes::Metrics;
use crate::s3::{ExpiryCache, S3Hosts};
use crate::secrets::Secrets;
use crate::server::StartError;

/// Time for which an answer about authentication is used, as replicas do with a token.
const ANSWER_AGE: Duration = Duration::from_secs(1);

/// Time for which the check of host names relies on authentication being on. Coordinators log each question as a refusal.
const AUTHENTICATION_AGE: Duration = Duration::from_secs(60);

/// Responses with public files at the same time. They may take a quarter of the connections of a port.
const PUBLIC_READERS: usize = 128;

/// Enough for archives with about 250,000 entries in all.
const ARCHIVE_MEMORY: usize = 128 << 20;

pub(crate) const USER_AGENT: &str = concat!("gateway/", env!("CARGO_PKG_VERSION"));

pub(crate) const PROBE_TIMEOUT: Duration = Duration::from_secs(3);

pub(crate) struct Gateway {
    pub(crate) proxy: Arc<Proxy>,
    pub(crate) secrets: Secrets,
    /// The key of `secrets` outlasts this process.
    pub(crate) has_key_file: bool,
    /// The key with which it writes instead of the cluster's keys.
    pub(crate) own_key: Option<EncryptionKey>,
    /// It has no own key, so what it stores must not replace content under a user's own key.
    pub(crate) keeps_encrypted: bool,
    pub(crate) budgets: Budgets,
    /// Separate ones, so that readers without credentials take nothing from users.
    pub(crate) public_budgets: Budgets,
    public_readers: Arc<Semaphore>,
    /// A coordinator has refused the last lookup without credentials.
    pub(crate) needs_credentials: AtomicBool,
    /// Bytes for the directories of the archives that are being sent.
    pub(crate) archive_memory: Arc<Semaphore>,
    pub(crate) large_files: LargeFiles,
    pub(crate) expiries: ExpiryCache,
    pub(crate) metrics: Metrics,
    pub(crate) status_url: String,
    pub(crate) has_tls: bool,
    pub(crate) s3_hosts: S3Hosts,
    /// Web pages that may use all buckets.
    pub(crate) cors_origins: Vec<HeaderValue>,
    /// Names under which callers need no token.
    hosts: AllowedHosts,
    authentication: Mutex<Option<(Instant, Result<Authentication>)>>,
}

/// The coordinators' `auth.mode`.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Authentication {
    Off,
    Logged,
    Enforced,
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
        let mut proxy = Proxy::new(
            args.common.endpoint.clone(),
            USER_AGENT,
            args.common.ca_file.clone(),
            encryption.clone(),
            args.allow_unencrypted,
            args.zone.clone(),
        )?;
        credential::add_to(&mut proxy, args)?;
        Ok(Self {
            proxy: proxy.with_forwarding(args.forwarding).into(),
            secrets: Secrets::new(key),
            has_key_file: args.gateway_key.is_some(),
            keeps_encrypted: encryption.is_empty() && !args.allow_unencrypted,
            budgets: Budgets::new(args.spool_size),
            public_budgets: Budgets::for_public(args.spool_size),
            public_readers: Arc::new(Semaphore::new(PUBLIC_READERS)),
            needs_credentials: AtomicBool::new(false),
            has_tls: args.tls_cert.is_some(),
            s3_hosts: S3Hosts::new(&args.s3_domain, &args.allow_host),
            cors_origins: args.cors_origin.clone(),
            own_key: encryption.into_iter().next(),
            archive_memory: Arc::new(Semaphore::new(ARCHIVE_MEMORY)),
            large_files: LargeFiles::default(),
            expiries: ExpiryCache::default(),
            metrics: Metrics::new()?,
            status_url: args
                .status_url
                .as_ref()
                .map(ToString::to_string)
                .or_else(|| args.common.endpoint.urls().next())
                .unwrap_or_default(),
            hosts: allowed_hosts(args),
            authentication: Mutex::default(),
        })
    }

    /// Returns the files as the sender of a request may use them.
    pub(crate) fn files(self: &Arc<Self>, token: Option<Token>, request: &Parts) -> Result<CallerFiles> {
        // Without a list, visitors of a secure cluster may use any name. The ports protect an open cluster.
        let has_list = matches!(self.hosts, AllowedHosts::Listed(_));
        if has_list && token.is_none() && !self.s3_hosts.includes(&request.headers) {
            self.hosts.check(&request.headers)?;
        }
        Ok(CallerFiles {
            caller: self.proxy.caller(token, addresses_of(request)),
            gateway: Arc::clone(self),
            wants_content: request.method == Method::GET && !skips_first_chunk(&request.headers),
            public_turn: None,
        })
    }

    /// Like [`Self::files`], for an S3 key. Every web page knows the key without a token.
    pub(crate) fn s3_files(self: &Arc<Self>, token: Option<Token>, request: &Parts) -> Result<CallerFiles> {
        if token.is_none() && !self.s3_hosts.includes(&request.headers) {
            self.hosts.check(&request.headers)?;
        }
        self.files(token, request)
    }

    /// Returns the files that everybody may read.
    pub(crate) fn public_files(self: &Arc<Self>, request: &Parts) -> Result<CallerFiles> {
        let files = self.files(None, request)?;
        let Ok(turn) = Arc::clone(&self.public_readers).try_acquire_owned() else {
            return Code::SlowDown.fail("too many public files are being read; retry later");
        };
        Ok(CallerFiles {
            caller: self.proxy.public_caller(addresses_of(request)),
            public_turn: Some(Arc::new(turn)),
            ..files
        })
    }

    pub(crate) const fn has_own_key(&self) -> bool {
        self.own_key.is_some()
    }

    /// Refuses a foreign host name unless authentication is enforced. Coordinators otherwise accept any text as a token.
    pub(crate) async fn check_host(&self, headers: &HeaderMap) -> Result<()> {
        if let Err(foreign) = self.hosts.check(headers)
            && self.authentication(AUTHENTICATION_AGE).await? != Authentication::Enforced
        {
            return Err(foreign.into());
        }
        Ok(())
    }

    /// Refuses what a foreign web page sends, unless callers need credentials. A browser sends simple requests without asking.
    ///
    /// Previews and other embedded files are loaded without `Origin`, and the page cannot read them.
    pub(crate) async fn check_origin(&self, headers: &HeaderMap) -> Result<()> {
        if let Some(origin) = headers.get(header::ORIGIN)
            && is_from_other_origin(headers)
            && !self.cors_origins.contains(origin)
            && self.authentication(AUTHENTICATION_AGE).await? != Authentication::Enforced
        {
            return Code::AccessDenied.fail(
                "web pages of another origin must not use this gateway; to allow one, add --cors-origin",
            );
        }
        Ok(())
    }

    /// Returns true if a coordinator confirms that authentication is off.
    pub(crate) async fn is_open(&self) -> Result<bool> {
        Ok(self.authentication(ANSWER_AGE).await? == Authentication::Off)
    }

    /// Asks a coordinator. The answer that authentication is on may have this age.
    async fn authentication(&self, max_age_if_on: Duration) -> Result<Authentication> {
        let mut known = self.authentication.lock().await;
        if let Some((at, answer)) = &*known {
            let max_age = if matches!(answer, Ok(Authentication::Logged | Authentication::Enforced)) {
                max_age_if_on
            } else {
                ANSWER_AGE
            };
            if at.elapsed() < max_age {
                return answer.clone();
            }
        }
        let answer = match self.proxy.caller(None, None).api().cluster_status().await {
            Ok(status) if status.auth_is_off => Ok(Authentication::Off),
            Ok(_) => Ok(Authentication::Logged),
            Err(error) if error.status() == Some(StatusCode::UNAUTHORIZED) => Ok(Authentication::Enforced),
            // A refusal of the gateway's own address says what to set.
            Err(error) => Err(error.into()),
        };
        known.insert((Instant::now(), answer)).1.clone()
    }

    /// Learns new replicas and CAs for ever.
    pub(crate) async fn follow_cluster(self: Arc<Self>) {
        self.proxy.follow_cluster().await;
    }

    /// Checks that a coordinator answers.
    pub(crate) async fn check_coordinator(&self) -> Result<()> {
        Ok(self.proxy.probe(PROBE_TIMEOUT).await?)
    }
}

/// A gateway that other machines can reach has names that it does not know, unless its operator lists them.
fn allowed_hosts(args: &Args) -> AllowedHosts {
    let mut addresses = args.s3_listen.iter().chain([&args.listen]);
    let is_local = addresses.all(|address| address.ip().is_loopback());
    let has_names = args.allow_host.iter().any(|name| !name.is_empty());
    if is_local || has_names {
        AllowedHosts::only(&args.allow_host)
    } else if args.tls_cert.is_some() {
        // Browsers refuse the certificate under a foreign name.
        AllowedHosts::All
    } else {
        AllowedHosts::Unlisted
    }
}
