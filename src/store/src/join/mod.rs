//! Joins with an invitation, and keeps the certificate and the trusted CAs current.

mod state;

use std::io;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, SystemTime};

use axum::http::Uri;
use parking_lot::Mutex;
use tokio::time::sleep;
use tonic::{Code, Status};
use zephyrfs_agent::{Links, LinksError, SharedLinks};
use zephyrfs_proto::coordinator as wire;
use zephyrfs_server::program::block_in_place;
use zephyrfs_tls::joined::{create_key, public_key, token_id_of};
use zephyrfs_tls::succession::Offer;
use zephyrfs_tls::{
    Certificates, Credentials, InvalidInvitation, Invitation, NewFiles, TOKEN_PREFIX, TlsError, to_pem,
    token_id,
};

use crate::USER_AGENT;
use crate::args::Args;
use crate::disk::node_id_on;
use state::State;

const TICK: Duration = Duration::from_millis(500);
const RETRY_DELAY: Duration = Duration::from_secs(3);
/// Failures count against the node's address, which other nodes may share.
const REFUSED_DELAY: Duration = Duration::from_secs(60);
/// A new invitation may not have reached every replica yet.
const ATTEMPTS: u32 = 2;
/// Longest time between two renewals of the certificate.
const MAX_INTERVAL: Duration = Duration::from_hours(24);

#[derive(Debug, thiserror::Error)]
pub(crate) enum JoinError {
    #[error(transparent)]
    Invitation(#[from] InvalidInvitation),
    #[error("cannot use {}: {source}", path.display())]
    File { path: PathBuf, source: io::Error },
    #[error(transparent)]
    Tls(#[from] TlsError),
    #[error(transparent)]
    Links(#[from] LinksError),
    #[error("the disks, --id and the invitation name different nodes: {0} and {1}")]
    OtherNode(String, String),
    #[error(
        "this node has joined another network, or was off while its CA was replaced; use its earlier invitation, or ask for one with --node {0}"
    )]
    OtherNetwork(String),
    #[error(
        "the invitation has expired or was revoked; ask for a new one, with --node {0} if this node has joined before"
    )]
    Expired(String),
    #[error("{}", .0.message())]
    Refused(Status),
    #[error("no coordinator answers: {}", .0.message())]
    Unavailable(Status),
}

impl From<Status> for JoinError {
    fn from(status: Status) -> Self {
        match status.code() {
            Code::InvalidArgument | Code::FailedPrecondition | Code::PermissionDenied => {
                Self::Refused(status)
            }
            _ => Self::Unavailable(status),
        }
    }
}

/// The news about the cluster that affect the credentials of a joined node.
#[derive(Debug, Default)]
pub(crate) struct Lessons {
    /// The certificates in the directory, until they are taken.
    pub(crate) offer: Mutex<Option<Offer>>,
    /// The certificate is outdated, or the cluster does not know the token.
    pub(crate) must_renew: AtomicBool,
}

/// A node that has joined.
pub(crate) struct Joined {
    invitation: Invitation,
    coordinators: Vec<Uri>,
    state: State,
    /// The disk whose files are in use.
    home: PathBuf,
    roots: Vec<PathBuf>,
}

impl Joined {
    /// Joins, unless the node has done so before. `on_disks` is the id that its disks have.
    pub(crate) async fn start(text: &str, args: &Args, on_disks: Option<String>) -> Result<Self, JoinError> {
        let mut joined = block_in_place(|| Self::prepare(text.parse()?, args, on_disks)).await?;
        let mut attempts = 1;
        while joined.state.certificate.is_empty() {
            match joined.renew(&joined.coordinators.clone()).await {
                Ok(_) => break,
                Err(error @ JoinError::Unavailable(_)) => {
                    tracing::warn!(%error, coordinators = ?joined.coordinators, "Cannot join; trying again")
                }
                Err(JoinError::Expired(_)) if attempts < ATTEMPTS => attempts += 1,
                Err(error) => return Err(error),
            }
            sleep(RETRY_DELAY).await;
        }
        Ok(joined)
    }

    fn prepare(invitation: Invitation, args: &Args, on_disks: Option<String>) -> Result<Self, JoinError> {
        let (state, found_on) = State::read(&args.data)?.unzip();
        let mut state = state.unwrap_or_default();
        let has_joined = !state.certificate.is_empty();
        let mut ids = [
            has_joined.then(|| state.node_id.clone()),
            on_disks,
            Some(invitation.node.clone()),
            args.id.clone(),
        ]
        .into_iter()
        .flatten()
        .filter(|id| !id.is_empty());
        let id = ids
            .next()
            .or(found_on.map(|_| state.node_id.clone()))
            .unwrap_or_else(|| format!("{:032x}", rand::random::<u128>()));
        if let Some(other) = ids.find(|other| *other != id) {
            return Err(JoinError::OtherNode(id, other));
        }
        let is_new = state.invitation != token_id(&invitation.token);
        // An invitation for this very node replaces a token that may have leaked.
        if state.node_id != id || is_new && has_joined && invitation.node == id {
            (state.token, state.key) = (
                format!(
                    "{TOKEN_PREFIX}{}_{:032x}",
                    token_id_of(&id),
                    rand::random::<u128>()
                ),
                create_key()?,
            );
            (state.node_id, state.certificate) = (id, String::new());
        }
        if is_new {
            let pinned: Vec<_> = invitation.authorities.iter().map(|der| to_pem(der)).collect();
            if !state.certificate.is_empty()
                && !state
                    .authorities
                    .iter()
                    .chain(&state.pinned)
                    .any(|known| pinned.contains(known))
            {
                return Err(JoinError::OtherNetwork(state.node_id));
            }
            if state.certificate.is_empty() {
                state.authorities.clear();
                state.pinned.clear();
            }
            // The owner has chosen this invitation, so its CAs need no endorsement.
            for ca in pinned {
                if !state.authorities.contains(&ca) && !state.pinned.contains(&ca) {
                    state.pinned.push(ca);
                }
            }
        }
        let home = found_on
            .or(args.data.first().map(PathBuf::as_path))
            .ok_or(InvalidInvitation)?
            .to_owned();
        let coordinators = if args.coordinator.is_empty() {
            invitation
                .coordinators
                .iter()
                .map(|url| url.parse())
                .collect::<Result<_, _>>()
                .map_err(|_| InvalidInvitation)?
        } else {
            args.coordinator.clone()
        };
        let mut joined = Self {
            invitation,
            coordinators,
            state,
            home,
            roots: args.data.clone(),
        };
        // Before the token is sent, so that a crash does not lose it. A node with read-only disks can still serve.
        if let Err(error) = joined.state.write(&joined.home) {
            match joined.copy_to_other_disks() {
                Some(root) => joined.home = root,
                None if joined.state.certificate.is_empty() => return Err(error),
                None => {}
            }
        }
        Ok(joined)
    }

    /// Returns one that has taken the state. A directory without an identity may be an empty mount point.
    fn copy_to_other_disks(&mut self) -> Option<PathBuf> {
        let mut written = None;
        for root in self
            .roots
            .iter()
            .filter(|root| **root != self.home && node_id_on(root).is_some())
        {
            match self.state.write(root) {
                Ok(()) => written = Some(root.clone()),
                Err(error) => tracing::warn!(%error, "Cannot keep a copy of the credentials"),
            }
        }
        written
    }

    pub(crate) fn id(&self) -> &str {
        &self.state.node_id
    }

    /// Returns the addresses in the invitation, unless `--coordinator` replaces them.
    pub(crate) fn first_coordinators(&self) -> &[Uri] {
        &self.coordinators
    }

    pub(crate) fn invitation_id(&self) -> &str {
        token_id(&self.invitation.token)
    }

    pub(crate) fn seen_ip(&self) -> &str {
        &self.state.seen_ip
    }

    pub(crate) fn credentials(&self) -> Credentials {
        Credentials {
            files: self.state.files(&self.home),
            token: self.state.token.parse().ok(),
        }
    }

    /// Gets a new certificate; with the invitation, if the node's token is unknown. Returns its lifetime.
    async fn renew(&mut self, coordinators: &[Uri]) -> Result<Duration, JoinError> {
        let (mut credentials, public_key) = (self.credentials(), public_key(&self.state.key)?);
        let request = wire::RenewCertificateRequest {
            public_key: public_key.clone(),
        };
        let mut issued = Links::new(USER_AGENT, coordinators, &credentials)?
            .coordinators
            .call(request, async |mut client, request| {
                client.renew_certificate(request).await
            })
            .await;
        let is_unknown = |status: &Status| status.code() == Code::Unauthenticated;
        if issued.as_ref().is_err_and(is_unknown) {
            credentials.token = self.invitation.token.parse().ok();
            let request = wire::JoinNodeRequest {
                node_id: self.id().to_owned(),
                token: self.state.token.clone(),
                public_key,
            };
            issued = Links::new(USER_AGENT, coordinators, &credentials)?
                .coordinators
                .call(request, async |mut client, request| {
                    client.join_node(request).await
                })
                .await;
            if issued.is_ok() {
                tracing::info!(node_id = self.id(), "Joined the network");
                // The replica remembers for a second that the token was unknown.
                sleep(Duration::from_secs(1)).await;
            }
        }
        let issued = issued.map_err(|status| {
            if is_unknown(&status) {
                JoinError::Expired(self.id().to_owned())
            } else {
                status.into()
            }
        })?;
        let state = &mut self.state;
        (state.certificate, state.seen_ip, state.invitation) = (
            issued.certificate,
            issued.seen_ip,
            token_id(&self.invitation.token).to_owned(),
        );
        // The CAs in the response come without a proof, so only those in the directory count.
        self.save().await?;
        Ok(Duration::from_secs(issued.valid_for_seconds))
    }

    async fn save(&mut self) -> Result<(), JoinError> {
        block_in_place(|| {
            self.copy_to_other_disks();
            self.state.write(&self.home)
        })
        .await
    }

    /// Trusts the endorsed CAs of an offer, and no longer those that were withdrawn.
    async fn learn_authorities(&mut self, offer: &Offer, links: &SharedLinks) -> Result<(), JoinError> {
        let known = self.state.trust();
        let learned = known.after(offer);
        if offer.authorities.iter().any(|ca| !learned.listed.contains(ca)) {
            tracing::warn!(
                "The cluster lists a CA that no trusted one has signed; this node does not accept it"
            );
        }
        if learned == known {
            return Ok(());
        }
        self.state.set_trust(&learned);
        self.save().await?;
        if learned.all() != known.all() {
            // Open connections may rest on a CA that was withdrawn.
            links.replace(Links::new(
                USER_AGENT,
                &links.get().coordinators.uris(),
                &self.credentials(),
            )?);
            tracing::info!(trusted = learned.all().len(), "Learned the CAs of the cluster");
        }
        Ok(())
    }

    /// Renews the certificate at once, and then for ever. It blocks on disks, so it needs a task of its own.
    pub(crate) async fn keep_renewed(
        mut self,
        certificates: Certificates,
        links: SharedLinks,
        lessons: Arc<Lessons>,
    ) {
        let mut known_disks = 0;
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
                Err(error @ JoinError::Unavailable(_)) => {
                    tracing::warn!(%error, "Cannot renew the certificate; trying again");
                    RETRY_DELAY
                }
                Err(error @ JoinError::File { .. }) => {
                    tracing::error!(%error, "Cannot keep the new certificate; repair the disk, or restart to use another one");
                    REFUSED_DELAY
                }
                Err(error) => {
                    tracing::error!(%error, node_id = self.id(), "The access of this node was revoked, or the cluster has lost it; it needs an invitation with --node. If the coordinator has lost all its data, wait for its recovery instead");
                    REFUSED_DELAY
                }
            };
            // Timers stand still while a machine sleeps, but certificates expire.
            let began = SystemTime::now();
            while began.elapsed().is_ok_and(|elapsed| elapsed < pause) {
                let offer = lessons.offer.lock().take();
                if let Some(offer) = offer
                    && let Err(error) = self.learn_authorities(&offer, &links).await
                {
                    tracing::error!(%error, "Cannot keep the CAs of the cluster; repair the disk, or restart to use another one");
                }
                if may_hurry && lessons.must_renew.load(Ordering::Relaxed) {
                    break;
                }
                // A new disk gets its identity only after the node has registered.
                if known_disks < self.roots.len() {
                    block_in_place(|| {
                        let known = self.roots.iter().filter_map(|root| node_id_on(root)).count();
                        if known > std::mem::replace(&mut known_disks, known) {
                            self.copy_to_other_disks();
                        }
                    })
                    .await;
                }
                sleep(TICK).await;
            }
        }
    }
}
