//! The replicas of a login. A link names only one, and the others come from the cluster's directory.

use std::fs;
use std::path::Path;
use std::time::Duration;

use zephyrfs_client::following::{AddressBook, Learned, Prober, read_directory};
use zephyrfs_client::{ClientFiles, Endpoints};
use zephyrfs_proto::coordinator::{Directory, ListedReplica};
use zephyrfs_runtime::text;
use zephyrfs_tls::{ClientConfig, write_whole};

use super::PROTOCOL;
use crate::arguments::USER_AGENT;
use crate::cert::cannot_write;
use crate::exit::CliError;

/// A survey waits for addresses that this machine cannot reach, so most commands do without one.
const SURVEY_INTERVAL: Duration = Duration::from_secs(60 * 60);

struct RestProber(ClientConfig);

impl Prober for RestProber {
    fn addresses(replica: &ListedReplica) -> &[String] {
        &replica.rest_addresses
    }

    async fn ask(&self, url: &str) -> Option<Directory> {
        read_directory(url, USER_AGENT, self.0.clone()).await.ok()
    }
}

/// Returns the endpoints of a login, followed by the other replicas in `file`.
pub(super) fn with_learned(given: &Endpoints, file: &Path) -> Result<Endpoints, CliError> {
    let mut urls: Vec<String> = given.urls().collect();
    for learned in read(file).unwrap_or_default().urls {
        // Parsing removes a default port, so a hub does not count twice.
        for url in learned.parse::<Endpoints>().map_err(CliError::local)?.urls() {
            if !urls.contains(&url) {
                urls.push(url);
            }
        }
    }
    urls.join(",").parse().map_err(CliError::local)
}

/// Writes the replicas that this machine reaches to `file`, unless that is recent. Without TLS, the directory proves nothing.
pub(super) async fn learn(given: &Endpoints, ca_file: Option<&Path>, file: &Path) -> Result<(), CliError> {
    let urls: Vec<String> = given.urls().collect();
    let Some(first) = urls.iter().find(|url| url.starts_with("https:")).cloned() else {
        return Ok(());
    };
    let earlier = read(file);
    if earlier.is_some() && is_recent(file) {
        return Ok(());
    }
    let files = ClientFiles {
        ca: ca_file.map(Path::to_owned),
        identity: None,
    };
    let prober = RestProber(files.config(PROTOCOL).map_err(CliError::local)?);
    let mut book = AddressBook::new(urls, Vec::new(), earlier.unwrap_or_default());
    let survey = book.survey(&prober, &first).await;
    if survey.is_none_or(|survey| survey.directory.replicas.is_empty()) {
        return Ok(());
    }
    let content = serde_json::to_string_pretty(book.learned()).map_err(CliError::local)? + "\n";
    write_whole(file, &content, 0o600).map_err(|error| cannot_write(file, &error))
}

fn is_recent(file: &Path) -> bool {
    let written = fs::metadata(file).and_then(|metadata| metadata.modified());
    written.is_ok_and(|time| time.elapsed().is_ok_and(|age| age < SURVEY_INTERVAL))
}

/// Returns `None` if the file is missing or damaged. The login works without it, and the next survey replaces it.
fn read(file: &Path) -> Option<Learned> {
    serde_json::from_str(&text::read_file(file).ok()?).ok()
}
