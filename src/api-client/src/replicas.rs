//! A REST client without credentials that follows the replicas and the CAs of its cluster, in memory.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::RwLock;
use tokio::time::sleep;
use zephyrfs_proto::coordinator::{Directory, ListedReplica};
use zephyrfs_runtime::errors::root_cause;
use zephyrfs_tls::{ClientConfig, ClientFiles, Credentials, TrustedAuthorities};

use crate::attempt::http_client;
use crate::following::{AddressBook, Learned, Prober, Survey};
use crate::{Access, Client, ClientError, Endpoints};

const INTERVAL: Duration = Duration::from_secs(3);
/// Three round trips on a line with a full queue.
const TIMEOUT: Duration = Duration::from_secs(5);
const MAX_DIRECTORY_BYTES: usize = 1 << 20;
const PROTOCOL: &str = "http/1.1";

#[doc(hidden)]
pub struct Replicas {
    explicit: Endpoints,
    user_agent: &'static str,
    access: Access,
    /// `None` for the CAs of the system.
    authorities: Option<TrustedAuthorities>,
    client: RwLock<Arc<Client>>,
    /// The program's own credentials, and a client with separate connections for them.
    identified: Option<(Access, RwLock<Arc<Client>>)>,
    for_directory: reqwest::Client,
}

impl Replicas {
    pub fn new(
        explicit: Endpoints,
        user_agent: &'static str,
        ca: Option<PathBuf>,
    ) -> Result<Self, ClientError> {
        let authorities = ca
            .map(|path| TrustedAuthorities::in_file(&path))
            .transpose()
            .map_err(ClientError::Tls)?;
        let tls = match &authorities {
            Some(authorities) => authorities.config(PROTOCOL),
            None => ClientFiles::default().config(PROTOCOL),
        };
        let access = Access {
            tls: tls.map_err(ClientError::Tls)?,
            token: None,
        };
        Ok(Self {
            client: RwLock::new(Arc::new(Client::with_access(
                explicit.clone(),
                user_agent,
                access.clone(),
            ))),
            for_directory: http_client(user_agent, TIMEOUT, INTERVAL * 3, &access)
                .map_err(ClientError::HttpClient)?,
            identified: None,
            explicit,
            user_agent,
            access,
            authorities,
        })
    }

    /// Returns the client for the current replicas.
    pub fn client(&self) -> Arc<Client> {
        Arc::clone(&self.client.read())
    }

    /// Sets the credentials of [`Self::identified_client`]. Their CAs are ignored.
    pub fn set_credentials(&mut self, credentials: Credentials) -> Result<(), ClientError> {
        let tls = credentials.files.config_with(self.authorities.clone(), PROTOCOL);
        let access = Access {
            tls: tls.map_err(ClientError::Tls)?,
            token: credentials.token,
        };
        let client = Client::with_access(self.explicit.clone(), self.user_agent, access.clone());
        self.identified = Some((access, RwLock::new(Arc::new(client))));
        Ok(())
    }

    /// Like [`Self::client`], with the program's own credentials if it has some.
    pub fn identified_client(&self) -> Arc<Client> {
        match &self.identified {
            Some((_, client)) => Arc::clone(&client.read()),
            None => self.client(),
        }
    }

    /// Returns a configuration that trusts the current CAs.
    pub fn tls(&self) -> ClientConfig {
        self.access.tls.clone()
    }

    pub async fn follow(&self) {
        if !self.explicit.need_tls() {
            return;
        }
        let explicit = self.explicit.as_slice().iter().map(ToString::to_string);
        let mut book = AddressBook::new(explicit.collect(), Vec::new(), Learned::default());
        let mut version = None;
        loop {
            let current = self.urls().into_iter().next().unwrap_or_default();
            let answer = self.ask(&current).await;
            let has_changed = answer.is_none_or(|directory| Some(directory.version) != version);
            if (has_changed || book.has_better_address(self, &current).await)
                && let Some(survey) = book.survey(self, &current).await
            {
                self.adopt(&survey, book.in_use());
                version = Some(survey.directory.version);
            }
            sleep(INTERVAL).await;
        }
    }

    fn urls(&self) -> Vec<String> {
        let client = self.client();
        let order = client.rotation.order();
        order
            .map(|position| client.endpoint(position).to_string())
            .collect()
    }

    fn adopt(&self, survey: &Survey, urls: &[String]) {
        if survey.directory.replicas.is_empty() {
            return;
        }
        match self
            .authorities
            .as_ref()
            .map(|authorities| authorities.learn(&survey.offer()))
        {
            Some(Ok(true)) => tracing::info!("Learned the CAs of the cluster"),
            Some(Err(error)) => tracing::warn!(%error, "The new CAs of the cluster cannot be used"),
            Some(Ok(false)) | None => {}
        }
        if urls == self.urls() {
            return;
        }
        let endpoints = urls.join(",");
        match endpoints.parse::<Endpoints>() {
            Ok(parsed) => {
                if let Some((access, client)) = &self.identified {
                    *client.write() = Arc::new(Client::with_access(
                        parsed.clone(),
                        self.user_agent,
                        access.clone(),
                    ));
                }
                *self.client.write() =
                    Arc::new(Client::with_access(parsed, self.user_agent, self.access.clone()));
                tracing::info!(endpoints, "Learned the replicas of the cluster");
            }
            Err(error) => tracing::warn!(%error, "The addresses of the replicas cannot be used"),
        }
    }
}

/// Reads the directory of the replica at a REST endpoint, without credentials.
///
/// # Errors
/// The reason, for the user.
pub async fn read_directory(url: &str, user_agent: &str, tls: ClientConfig) -> Result<Directory, String> {
    let access = Access { tls, token: None };
    let client =
        http_client(user_agent, TIMEOUT, Duration::ZERO, &access).map_err(|error| error.to_string())?;
    fetch_directory(&client, url)
        .await
        .map_err(|error| root_cause(&*error))
}

async fn fetch_directory(
    client: &reqwest::Client,
    url: &str,
) -> Result<Directory, Box<dyn std::error::Error + Send + Sync>> {
    let request = client.get(format!("{url}/directory")).timeout(TIMEOUT);
    let mut response = request.send().await?.error_for_status()?;
    let mut body = Vec::new();
    while let Some(part) = response.chunk().await? {
        body.extend_from_slice(&part);
        if body.len() > MAX_DIRECTORY_BYTES {
            return Err("the directory is too large".into());
        }
    }
    Ok(serde_json::from_slice(&body)?)
}

impl Prober for Replicas {
    fn addresses(replica: &ListedReplica) -> &[String] {
        &replica.rest_addresses
    }

    async fn ask(&self, url: &str) -> Option<Directory> {
        let read = fetch_directory(&self.for_directory, url).await;
        read.inspect_err(|error| tracing::debug!(url, %error, "No directory at this address"))
            .ok()
    }
}
