//! Joins with an invitation, and keeps the credentials.

mod copies;
mod error;
mod memory;
mod state;
mod upkeep;

use std::time::Duration;

use axum::http::Uri;
use tokio::time::sleep;
use tonic::{Code, Status};
use zephyrfs_agent::Links;
use zephyrfs_proto::coordinator as wire;
use zephyrfs_server::program::block_in_place;
use zephyrfs_tls::joined::public_key;
use zephyrfs_tls::{ClientFiles, Credentials, InvalidInvitation, Invitation, token_id};

use crate::USER_AGENT;
use crate::args::Args;
pub(crate) use copies::Copies;
pub(crate) use error::JoinError;
use memory::MemoryFile;
pub(crate) use state::FOLDER;
use state::State;
pub(crate) use upkeep::Lessons;

const RETRY_DELAY: Duration = Duration::from_secs(3);
/// A new invitation may not have reached every replica yet.
const ATTEMPTS: u32 = 2;

/// A node that has joined.
pub(crate) struct Joined {
    invitation: Invitation,
    coordinators: Vec<Uri>,
    state: State,
    authorities: MemoryFile,
    certificate: MemoryFile,
    key: MemoryFile,
}

impl Joined {
    /// Joins, unless the node has done so before. `on_disks` is the id that its disks have.
    pub(crate) async fn start(text: &str, args: &Args, on_disks: Option<String>) -> Result<Self, JoinError> {
        let invitation: Invitation = text.parse()?;
        let known = block_in_place(|| State::read(&args.directories())).await?;
        let id = choose_id(
            known.as_ref(),
            [on_disks, Some(invitation.node.clone()), args.id.clone()],
        )?;
        let state = match known {
            Some(state) if state.has_joined() => state,
            attempt => State {
                revision: attempt.as_ref().map_or(0, |state| state.revision),
                ..State::to_redeem(&invitation, &id, attempt)?
            },
        };
        let mut joined = Self::new(invitation, state, args)?;
        if !joined.state.has_joined() {
            // Before the token is sent, so that a crash does not lose it.
            joined.save(args).await?;
            joined.redeem(args).await?;
        } else if joined.state.invitation == joined.invitation_id() {
            joined.load()?;
            return Ok(joined);
        } else if joined.invitation.node == id {
            joined.replace_credentials(args).await?;
        } else if joined.state.knows_ca_of(&joined.invitation) {
            joined.state.pin(&joined.invitation);
        } else {
            return Err(JoinError::OtherNetwork(id));
        }
        // The token is on a disk already, and a node with read-only disks can still serve.
        if let Err(error) = joined.save(args).await {
            tracing::warn!(%error, "Cannot update the credentials on any disk");
        }
        joined.load()?;
        Ok(joined)
    }

    fn new(invitation: Invitation, state: State, args: &Args) -> Result<Self, JoinError> {
        let coordinators = if args.coordinator.is_empty() {
            let urls = invitation.coordinators.iter().map(|url| url.parse());
            urls.collect::<Result<_, _>>().map_err(|_| InvalidInvitation)?
        } else {
            args.coordinator.clone()
        };
        let file = || MemoryFile::new().map_err(JoinError::Memory);
        Ok(Self {
            invitation,
            coordinators,
            state,
            authorities: file()?,
            certificate: file()?,
            key: file()?,
        })
    }

    /// An invitation for this very node replaces a token that may have leaked. If it is refused, the earlier one stays.
    async fn replace_credentials(&mut self, args: &Args) -> Result<(), JoinError> {
        let attempt = self.state.next.take().map(|state| *state);
        let mut next = State::to_redeem(&self.invitation, self.id(), attempt)?;
        self.state.next = Some(Box::new(next.clone()));
        self.save(args).await?;
        next.revision = self.state.revision;
        let earlier = std::mem::replace(&mut self.state, next);
        match self.redeem(args).await {
            Err(error) if error.is_refusal() && earlier.knows_ca_of(&self.invitation) => {
                tracing::info!(reason = %error, "The new invitation is not used; the node keeps its credentials");
                self.state = State {
                    invitation: self.invitation_id().to_owned(),
                    next: None,
                    ..earlier
                };
                Ok(())
            }
            result => result,
        }
    }

    /// Gets the first certificate for the token.
    async fn redeem(&mut self, args: &Args) -> Result<(), JoinError> {
        self.load()?;
        let mut attempts = 1;
        loop {
            match self.renew(&self.coordinators.clone()).await {
                Err(error) if error.is_temporary() && !args.join_only => {
                    tracing::warn!(%error, coordinators = ?self.coordinators, "Cannot join; trying again");
                }
                Err(JoinError::Expired(_)) if attempts < ATTEMPTS => attempts += 1,
                result => return result.map(drop),
            }
            sleep(RETRY_DELAY).await;
        }
    }

    async fn save(&mut self, args: &Args) -> Result<(), JoinError> {
        self.state.note_change();
        block_in_place(|| copies::write_at_start(&self.state, args)).await
    }

    /// Puts the state into the files that TLS reads.
    fn load(&mut self) -> Result<(), JoinError> {
        for (file, content) in [
            (&mut self.authorities, &self.state.trusted_pem()),
            (&mut self.key, &self.state.key),
            (&mut self.certificate, &self.state.certificate),
        ] {
            file.set(content).map_err(JoinError::Memory)?;
        }
        Ok(())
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
        let identity = (self.certificate.path(), self.key.path());
        Credentials {
            files: ClientFiles {
                ca: Some(self.authorities.path()),
                identity: self.state.has_joined().then_some(identity),
            },
            token: self.state.token.parse().ok(),
        }
    }

    /// Gets a new certificate; with the invitation, if the node's token is unknown. Returns its lifetime. Writes to no disk.
    pub(crate) async fn renew(&mut self, coordinators: &[Uri]) -> Result<Duration, JoinError> {
        let mut credentials = self.credentials();
        let public_key = public_key(&self.state.key)?;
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
        // The CAs in the response come without a proof, so only those in the directory count.
        self.certificate
            .set(&issued.certificate)
            .map_err(JoinError::Memory)?;
        self.state.certificate = issued.certificate;
        self.state.seen_ip = issued.seen_ip;
        self.state.invitation = self.invitation_id().to_owned();
        self.state.note_change();
        Ok(Duration::from_secs(issued.valid_for_seconds))
    }
}

/// Returns the id on which the credentials and all who name one agree.
fn choose_id(known: Option<&State>, named: [Option<String>; 3]) -> Result<String, JoinError> {
    let known_id = known.map(|state| state.node_id.clone());
    let joined_id = known_id.clone().filter(|_| known.is_some_and(State::has_joined));
    let named = named.into_iter().flatten().filter(|id| !id.is_empty());
    let mut ids = joined_id.into_iter().chain(named);
    let id = ids
        .next()
        .or(known_id)
        .unwrap_or_else(|| format!("{:032x}", rand::random::<u128>()));
    match ids.find(|other| *other != id) {
        Some(other) => Err(JoinError::OtherNode(id, other)),
        None => Ok(id),
    }
}
