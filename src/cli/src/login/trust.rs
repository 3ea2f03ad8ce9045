//! The CAs of a login. They come from the cluster's directory.

use std::path::Path;
use std::time::Duration;

use tokio::time::{Instant, sleep};
use zephyrfs_client::following::{offer_in, read_directory};
use zephyrfs_client::{ClientFiles, Endpoints};
use zephyrfs_tls::succession::{Offer, Trust, key_id};
use zephyrfs_tls::{ClientConfig, alpn, read_certificates, to_pem, unverified, write_whole};

use super::PROTOCOL;
use crate::arguments::USER_AGENT;
use crate::cert::cannot_write;
use crate::display;
use crate::exit::CliError;

/// A new cluster needs a few seconds until its directory lists its CA.
const START_TIMEOUT: Duration = Duration::from_secs(20);
const RETRY_DELAY: Duration = Duration::from_millis(500);

/// Returns the CA with the key that a link names, in PEM format. The server is not verified yet, so nothing secret is sent, and
/// nothing else in its answer counts.
pub(super) async fn find(endpoints: &Endpoints, wanted: &str) -> Result<String, CliError> {
    let mut tls = unverified().map_err(CliError::local)?;
    // A hub may not have its public certificate yet.
    tls.alpn_protocols = vec![PROTOCOL.into(), alpn::CLUSTER_CA.into()];
    let deadline = Instant::now() + START_TIMEOUT;
    let mut offer = ask(endpoints, &tls).await?;
    while offer.authorities.is_empty() && Instant::now() < deadline {
        sleep(RETRY_DELAY).await;
        offer = ask(endpoints, &tls).await?;
    }
    let found = offer.authorities.iter().find(|ca| key_id(ca) == wanted);
    found.map(|ca| to_pem(ca)).ok_or_else(|| {
        CliError::Rejected(
            "the server does not have the CA that the link names, so it did not get your token. Either the link is incomplete, \
             or the cluster has replaced its CA, or another server has answered; ask the operator for a new link"
                .to_owned(),
        )
    })
}

/// Adds the successors of the CAs in a file, and removes those that the cluster has retired.
///
/// # Errors
/// `Unavailable` if no replica answers; `Local` if the file cannot be used.
pub(super) async fn follow(endpoints: &Endpoints, file: &Path) -> Result<(), CliError> {
    let files = ClientFiles {
        ca: Some(file.to_owned()),
        identity: None,
    };
    let offer = ask(endpoints, &files.config(PROTOCOL).map_err(CliError::local)?).await?;
    let old = Trust {
        listed: read_certificates(file).map_err(CliError::local)?,
        pinned: Vec::new(),
    };
    let new = old.after(&offer);
    if new == old {
        return Ok(());
    }
    let content: String = new.all().iter().map(|ca| to_pem(ca)).collect();
    write_whole(file, &content, 0o600).map_err(|error| cannot_write(file, &error))
}

async fn ask(endpoints: &Endpoints, tls: &ClientConfig) -> Result<Offer, CliError> {
    let mut attempts = Vec::new();
    for url in endpoints.urls() {
        match read_directory(&url, USER_AGENT, tls.clone()).await {
            Ok(directory) => return Ok(offer_in(&directory)),
            Err(reason) => attempts.push(format!("{url}: {reason}")),
        }
    }
    Err(CliError::Unavailable {
        attempts: display::escaped(&attempts.join("; ")),
        cause: None,
    })
}
