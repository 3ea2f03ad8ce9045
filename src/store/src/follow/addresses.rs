//! The addresses of the replicas: on the disks, and on the network.

use std::fs::File;
use std::io::{self, Read as _};
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};

use axum::http::Uri;
use futures::future::join_all;
use parking_lot::Mutex;
use tokio::time::timeout;
use tonic::Code;
use zephyrfs_agent::{Links, LinksError};
use zephyrfs_api_client::following::{AddressBook, Learned, Prober};
use zephyrfs_proto::coordinator as wire;
use zephyrfs_proto::following::RECOVERING_METADATA;
use zephyrfs_runtime::panics::blocking;
use zephyrfs_runtime::text;
use zephyrfs_tls::{Credentials, write_whole};

use super::FollowError;
use crate::USER_AGENT;
use crate::args::Args;
use crate::join::Joined;

const FILE: &str = "replicas.json";
const MAX_FILE_BYTES: u64 = 64 << 10;

pub(super) fn url_of(uri: &Uri) -> String {
    uri.to_string().trim_end_matches('/').to_owned()
}

/// Prepares connections to the URLs of an address book.
pub(crate) fn connect(urls: &[String], credentials: &Credentials) -> Result<Links, LinksError> {
    let uris: Vec<Uri> = urls.iter().filter_map(|url| url.parse().ok()).collect();
    Links::new(USER_AGENT, &uris, credentials)
}

/// Combines the addresses of the flags and the invitation with those that an earlier process has learned.
pub(crate) async fn address_book(args: &Args, joined: Option<&Joined>) -> AddressBook {
    let invited = joined.map(Joined::first_coordinators).unwrap_or_default();
    let is_encrypted = |uri: &Uri| uri.scheme_str() == Some("https");
    let mut learned = Learned::default();
    if args.coordinator.iter().chain(invited).any(is_encrypted) {
        let read_in_time = |root: &PathBuf| {
            let path = root.join(FILE);
            timeout(args.disk_timeout, blocking(move || read(&path)))
        };
        // The checks of the disks report those that hang.
        let copies = join_all(args.directories().iter().map(read_in_time)).await;
        let newest = copies
            .into_iter()
            .flatten()
            .flatten()
            .flatten()
            .max_by_key(|(written, _)| *written);
        learned = newest.map(|(_, copy)| copy).unwrap_or_default();
    }
    learned.urls.retain(|url| {
        url.parse()
            .is_ok_and(|uri| is_encrypted(&uri) && url_of(&uri) == *url)
    });
    learned.set_invitation(joined.map_or("", Joined::invitation_id));
    let urls = |uris: &[Uri]| uris.iter().map(url_of).collect();
    AddressBook::new(urls(&args.coordinator), urls(invited), learned)
}

/// Returns the addresses in a file, and the time at which it was written.
fn read(path: &Path) -> Option<(std::time::SystemTime, Learned)> {
    let read = || -> io::Result<_> {
        let file = File::open(path)?;
        let mut bytes = Vec::new();
        (&file).take(MAX_FILE_BYTES).read_to_end(&mut bytes)?;
        let learned = serde_json::from_str(&text::decode(&bytes).map_err(io::Error::other)?)?;
        Ok((file.metadata()?.modified()?, learned))
    };
    match read() {
        Err(error) if error.kind() != io::ErrorKind::NotFound => {
            tracing::warn!(%error, file = %path.display(), "Cannot read the learned addresses; using the others");
            None
        }
        found => found.ok(),
    }
}

/// Writes a copy to each disk. One is enough, because a start reads the newest.
pub(super) fn save(learned: &Learned, roots: &[PathBuf]) -> Result<(), FollowError> {
    let write = |path: &Path| write_whole(path, &serde_json::to_string_pretty(learned)?, 0o600);
    let mut result = Err(FollowError::NoDisk);
    for path in roots.iter().map(|root| root.join(FILE)) {
        result = result.or(write(&path).map_err(FollowError::at(&path)));
    }
    result
}

/// Asks single replicas for the directory, and remembers the refusals that matter.
pub(super) struct GrpcProber {
    credentials: Credentials,
    recovery: Mutex<Option<String>>,
    was_refused: AtomicBool,
}

impl GrpcProber {
    pub(super) fn new(credentials: Credentials) -> Self {
        Self {
            credentials,
            recovery: Mutex::default(),
            was_refused: AtomicBool::new(false),
        }
    }

    /// Returns the URL at which a recovery waits for backups.
    pub(super) fn recovery(&self) -> Option<String> {
        self.recovery.lock().clone()
    }

    /// Returns true if a replica did not know the node's credentials.
    pub(super) fn was_refused(&self) -> bool {
        self.was_refused.load(Ordering::Relaxed)
    }

    async fn call(&self, url: &str) -> Result<wire::Directory, FollowError> {
        let links = connect(&[url.to_owned()], &self.credentials)?;
        let request = wire::LearnClusterRequest {};
        Ok(links
            .coordinators
            .call_once(request, async |mut client, request| {
                client.learn_cluster(request).await
            })
            .await?)
    }
}

impl Prober for GrpcProber {
    fn addresses(replica: &wire::ListedReplica) -> &[String] {
        &replica.grpc_addresses
    }

    async fn ask(&self, url: &str) -> Option<wire::Directory> {
        match self.call(url).await {
            Ok(directory) => return Some(directory),
            Err(FollowError::Call(status)) if status.metadata().contains_key(RECOVERING_METADATA) => {
                *self.recovery.lock() = Some(url.to_owned());
            }
            Err(FollowError::Call(status)) if status.code() == Code::Unauthenticated => {
                self.was_refused.store(true, Ordering::Relaxed);
            }
            Err(error) => tracing::debug!(url, %error, "No directory at this address"),
        }
        None
    }
}
