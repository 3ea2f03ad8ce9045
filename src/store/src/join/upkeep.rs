//! Keeps the certificate and the trusted CAs of a running node current.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, SystemTime};

use parking_lot::Mutex;
use tokio::time::sleep;
use zephyrfs_agent::{Links, SharedLinks};
use zephyrfs_tls::succession::Offer;
use zephyrfs_tls::{Certificates, NewFiles};

use super::{Copies, JoinError, Joined, RETRY_DELAY};
use crate::USER_AGENT;

const TICK: Duration = Duration::from_millis(500);
/// Failures count against the node's address, which other nodes may share.
const REFUSED_DELAY: Duration = Duration::from_secs(60);
/// Longest time between two renewals of the certificate.
const MAX_INTERVAL: Duration = Duration::from_hours(24);

/// The news about the cluster that affect the credentials of a joined node.
#[derive(Debug, Default)]
pub(crate) struct Lessons {
    /// The certificates in the directory, until they are taken.
    pub(crate) offer: Mutex<Option<Offer>>,
    /// The certificate is outdated, or the cluster does not know the token.
    pub(crate) must_renew: AtomicBool,
}

impl Joined {
    /// Renews the certificate at once, and then for ever.
    pub(crate) async fn keep_renewed(
        mut self,
        certificates: Certificates,
        links: SharedLinks,
        lessons: Arc<Lessons>,
        mut copies: Copies,
    ) {
        loop {
            let renewed = self.renew(&links.get().coordinators.uris()).await;
            lessons.must_renew.store(false, Ordering::Relaxed);
            let may_hurry = renewed.is_ok();
            let pause = match renewed {
                Ok(lifetime) => {
                    if let NewFiles::Unusable(error) = certificates.reload() {
                        tracing::warn!(%error, "The new certificate cannot be used; check the clock of this machine");
                    }
                    tracing::info!("Renewed the certificate");
                    (lifetime / 3).clamp(Duration::from_secs(1), MAX_INTERVAL)
                }
                Err(error) if error.is_refusal() => {
                    tracing::error!(%error, node_id = self.id(), "The access of this node was revoked, or the cluster has lost it; it needs an invitation with --node. If the coordinator has lost all its data, wait for its recovery instead");
                    REFUSED_DELAY
                }
                Err(error) => {
                    tracing::warn!(%error, "Cannot renew the certificate; trying again");
                    RETRY_DELAY
                }
            };
            // Timers stand still while a machine sleeps, but certificates expire.
            let began = SystemTime::now();
            while began.elapsed().is_ok_and(|elapsed| elapsed < pause) {
                let offer = lessons.offer.lock().take();
                if let Some(offer) = offer {
                    self.learn_authorities(&offer);
                }
                // The operator withdraws a CA once the nodes report its successor, so a restart must not forget that one.
                if copies.update(&self.state).await
                    && let Err(error) = self.use_authorities(&links)
                {
                    tracing::error!(%error, "Cannot use the CAs of the cluster");
                }
                if may_hurry && lessons.must_renew.load(Ordering::Relaxed) {
                    break;
                }
                sleep(TICK).await;
            }
        }
    }

    /// Notes the endorsed CAs of an offer, and forgets those that were withdrawn.
    fn learn_authorities(&mut self, offer: &Offer) {
        let known = self.state.trust();
        let learned = known.after(offer);
        if offer.authorities.iter().any(|ca| !learned.listed.contains(ca)) {
            tracing::warn!(
                "The cluster lists a CA that no trusted one has signed; this node does not accept it"
            );
        }
        if learned != known {
            self.state.set_trust(&learned);
            self.state.note_change();
        }
    }

    fn use_authorities(&mut self, links: &SharedLinks) -> Result<(), JoinError> {
        let has_changed = self.authorities.set(&self.state.trusted_pem());
        if has_changed.map_err(JoinError::Memory)? {
            // Open connections may rest on a CA that was withdrawn.
            let coordinators = links.get().coordinators.uris();
            links.replace(Links::new(USER_AGENT, &coordinators, &self.credentials())?);
            let trusted = self.state.trust().all().len();
            tracing::info!(trusted, "Learned the CAs of the cluster");
        }
        Ok(())
    }
}
