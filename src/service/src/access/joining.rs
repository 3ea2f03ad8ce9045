//! Invitations, and the nodes that have joined with one.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use zephyrfs_core::ReadSet;
use zephyrfs_core::command::NamedChange;
use zephyrfs_core::engine::{At, Freshness};
use zephyrfs_core::id::NodeId;
use zephyrfs_core::row::TokenKind;
use zephyrfs_core::row::capability::{AWAY_FOR, JOINED, REGION, ZONE};
use zephyrfs_core::row::route::is_encrypted;
use zephyrfs_core::units::Millis;
use zephyrfs_proto::coordinator as wire;
use zephyrfs_runtime::duration;
use zephyrfs_tls::joined::{NodeAuthority, token_id_of};
use zephyrfs_tls::{Role, from_pem};

use super::tokens::{digest, parse};
use super::{Access, NewToken};
use crate::base::validate::{id, invalid, optional_id, plain_text};
use crate::base::{Credential, Identity, RequestContext, ServiceError};

const MAX_VALIDITY: Duration = Duration::from_hours(366 * 24);
const MAX_KEY_BYTES: usize = 2_048;

/// What a replica needs to admit nodes.
pub struct Joining {
    /// Issues their certificates.
    pub authority: NodeAuthority,
    /// Lifetime of these.
    pub valid_for: Duration,
    /// Certificates of the main CAs, in DER.
    pub trusted: Vec<Vec<u8>>,
    /// The setting `grpc.public_addresses`. It applies until the replicas have announced themselves.
    pub addresses: Vec<String>,
    /// Port of this replica's gRPC API.
    pub port: u16,
}

/// The part of the directory that affects joined nodes.
#[derive(Debug, Default)]
pub(crate) struct Admission {
    /// Addresses for new invitations.
    pub(crate) addresses: Vec<String>,
    /// Reason why this replica's CA of joined nodes must not be used.
    pub(crate) conflict: Option<String>,
    /// The relays that the replicas name.
    pub(crate) relays: Vec<String>,
}

/// Returns the caller and the id of its token, if it has this role.
pub(super) fn caller(context: &RequestContext, role: Role) -> Result<(&Identity, &str), ServiceError> {
    match context
        .scope
        .identity()
        .filter(|identity| identity.grants == [role.into()])
    {
        Some(
            identity @ Identity {
                credential: Credential::Token(token),
                ..
            },
        ) => Ok((identity, token)),
        _ => invalid(
            "authorization",
            format!(
                "must be a token with the role `{}`, and auth.mode must not be off",
                role.as_str()
            ),
        ),
    }
}

pub(super) fn seen_ip(context: &RequestContext) -> String {
    context
        .scope
        .address()
        .map(|ip| ip.to_canonical().to_string())
        .unwrap_or_default()
}

impl Access {
    /// Enables joining, or replaces its certificates.
    pub fn set_joining(&self, joining: Joining) {
        *self.joining.write() = Some(Arc::new(joining));
    }

    pub(crate) fn set_admission(&self, admission: Admission) {
        *self.admission.write() = admission;
    }

    /// Returns the reason why this replica is not ready, if it has another CA of joined nodes than the cluster.
    pub fn node_ca_conflict(&self) -> Option<String> {
        self.admission.read().conflict.clone()
    }

    /// Returns the CAs of joined nodes in DER, the issuing one first.
    pub(crate) fn node_authorities(&self) -> Vec<Vec<u8>> {
        let joining = self.joining.read();
        joining
            .as_ref()
            .map_or_else(Vec::new, |joining| from_pem(&joining.authority.roots))
    }

    /// Another replica may have the files.
    pub(super) fn joining(&self) -> Result<Arc<Joining>, ServiceError> {
        if let Some(reason) = self.node_ca_conflict() {
            return Err(ServiceError::Unavailable { reason });
        }
        self.joining.read().clone().ok_or_else(|| ServiceError::Unavailable {
reason: "joined nodes need tls.node_ca_file and tls.node_ca_key_file on every replica; `coordinator cert node-ca` creates them".to_owned(),
})
    }

    /// Creates an invitation. Unlike `node_id`, a `name` never lets a machine take the place of a working node.
    ///
    /// # Errors
    /// [`ServiceError`]; `ClusterRefused` unless the replica is configured for it.
    pub async fn create_invitation(
        &self,
        request: wire::CreateInvitationRequest,
        name: Option<String>,
        context: RequestContext,
    ) -> Result<At<wire::CreateInvitationResponse>, ServiceError> {
        let wire::CreateInvitationRequest {
            valid_for,
            uses,
            zone,
            node_id,
            away_for,
        } = request;
        let refuse = |reason: &str| ServiceError::ClusterRefused {
            reason: reason.to_owned(),
        };
        if !context.scope.is_enforced() {
            return Err(refuse(
                "invitations need a secure cluster with auth.mode: enforce; see `coordinator cluster init`",
            ));
        }
        let joining = self.joining().map_err(|error| refuse(&error.to_string()))?;
        let valid_for = duration::parse(if valid_for.is_empty() { "7d" } else { &valid_for })
            .filter(|span| (Duration::from_secs(1)..=MAX_VALIDITY).contains(span));
        if valid_for.is_none() {
            return invalid("valid_for", "must be a duration from 1s to 366d");
        }
        let name: Option<String> = optional_id(&self.base.limits, "name", name.unwrap_or_default())?;
        if name.is_some() && (uses > 1 || !node_id.is_empty()) {
            return invalid("name", "is for one node, and cannot be combined with node_id");
        }
        // An invitation that is bound to an id replaces that node's token. Any other is refused for an id that is taken.
        // A node that returns keeps its zone.
        let (node_id, zone) = match &name {
            Some(name) if self.is_revoked_node(name, &context).await? => (name.clone(), zone),
            Some(name) if zone.is_empty() => (node_id, name.clone()),
            _ => (node_id, zone),
        };
        let zone = Some(plain_text("zone", zone, self.base.limits.max_capability_length)?)
            .filter(|zone| !zone.is_empty());
        let away_for = self.validate_away_for(&away_for)?;
        let role = Role::Invitation.as_str().to_owned();
        let new = NewToken {
            // This tells invitations apart. The zone is usually the volunteer's name too.
            name: name.or_else(|| zone.clone()).unwrap_or_else(|| role.clone()),
            role,
            node_id: optional_id(&self.base.limits, "node_id", node_id)?,
            valid_for,
            prefixes: Vec::new(),
        };
        let At { index, value } = self
            .create(
                new,
                TokenKind::Invitation {
                    uses: uses.max(1),
                    zone,
                    away_for,
                },
                context,
            )
            .await?;
        let mut addresses = self.admission.read().addresses.clone();
        if addresses.is_empty() {
            addresses.clone_from(&joining.addresses);
        }
        Ok(At {
            index,
            value: wire::CreateInvitationResponse {
                token: value.text.reveal().to_owned(),
                id: value.id,
                addresses,
                grpc_port: joining.port.into(),
                line: String::new(),
            },
        })
    }

    /// Returns true if a node has joined with this name, but its token is gone.
    async fn is_revoked_node(&self, name: &str, context: &RequestContext) -> Result<bool, ServiceError> {
        let node = NodeId::from(name);
        let token = token_id_of(name);
        let reads = ReadSet {
            nodes: vec![node.clone()],
            named: vec![token.clone()],
            ..ReadSet::default()
        };
        let reading = self
            .base
            .view("the node", reads, Freshness::default(), context.deadline);
        let view = reading.await?.value;
        let has_joined = view
            .nodes
            .get(&node)
            .is_some_and(|row| row.capabilities.contains_key(JOINED));
        Ok(has_joined && !view.named.contains_key(&token))
    }

    fn validate_away_for(&self, text: &str) -> Result<Option<Millis>, ServiceError> {
        let limit = self.base.settings().max_away;
        match duration::parse(text) {
            _ if text.is_empty() => Ok(None),
            Some(span) if (Duration::from_secs(1)..=limit).contains(&span) => Ok(Some(span.into())),
            _ => {
                let limit = duration::with_spaces(limit);
                invalid(
                    "away_for",
                    format!("must be a duration from 1s to {limit}, which is `coordinator.max_away`"),
                )
            }
        }
    }

    /// Redeems the caller's invitation.
    ///
    /// # Errors
    /// [`ServiceError`]; `Rejected` if it is used up, or the id is taken.
    pub async fn join(
        &self,
        request: wire::JoinNodeRequest,
        context: RequestContext,
    ) -> Result<wire::NodeCertificate, ServiceError> {
        let invitation = caller(&context, Role::Invitation)?.1.to_owned();
        let node: NodeId = id(&self.base.limits, "node_id", request.node_id)?;
        context.scope.describe(format_args!("node {node}"));
        let Some((token, secret)) =
            parse(&request.token).filter(|(token, _)| *token == token_id_of(node.as_str()))
        else {
            return invalid("token", "must follow from the id of the node");
        };
        // First, so that a failure does not use up the invitation.
        let certificate = self.certify(&node, &request.public_key, &context)?;
        self.change_named_row(
            token.to_owned(),
            NamedChange::Join {
                invitation,
                node,
                digest: digest(secret),
            },
            None,
            &context,
        )
        .await?;
        Ok(certificate)
    }

    /// Issues a new certificate to the caller. It needs no write, and no valid earlier one.
    ///
    /// # Errors
    /// [`ServiceError`].
    pub fn renew_certificate(
        &self,
        public_key: &[u8],
        context: &RequestContext,
    ) -> Result<wire::NodeCertificate, ServiceError> {
        self.certify(&caller(context, Role::JoinedNode)?.0.owner(), public_key, context)
    }

    fn certify(
        &self,
        node: &NodeId,
        public_key: &[u8],
        context: &RequestContext,
    ) -> Result<wire::NodeCertificate, ServiceError> {
        let joining = self.joining()?;
        let issued = (public_key.len() <= MAX_KEY_BYTES).then(|| {
            joining
                .authority
                .issue(node.as_str(), public_key, joining.valid_for)
        });
        let Some(Ok(certificate)) = issued else {
            return invalid("public_key", "must be a SubjectPublicKeyInfo in DER");
        };
        Ok(wire::NodeCertificate {
            certificate,
            valid_for_seconds: joining.valid_for.as_secs(),
            authorities: joining.trusted.clone(),
            seen_ip: seen_ip(context),
        })
    }

    /// Sets the capabilities that a joined node cannot choose, and checks its addresses.
    pub(crate) async fn impose(
        &self,
        addresses: &[String],
        capabilities: &mut BTreeMap<String, String>,
        context: &RequestContext,
    ) -> Result<(), ServiceError> {
        let Ok((_, token)) = caller(context, Role::JoinedNode) else {
            if context.scope.is_enforced() {
                capabilities.remove(JOINED);
            }
            return Ok(());
        };
        // Otherwise a volunteer could have clients send requests to any machine in their networks.
        if !addresses.iter().all(|address| is_encrypted(address)) {
            return invalid(
                "addresses",
                "must begin with https:// for a node that has joined with an invitation",
            );
        }
        capabilities.insert(JOINED.to_owned(), "1".to_owned());
        let view = self.view_of_named_row(token.to_owned(), None).await?;
        let Some(TokenKind::JoinedNode { zone, away_for }) = view.token(token).map(|row| row.kind.clone())
        else {
            return Ok(());
        };
        if let Some(span) = away_for {
            let seconds = (span.get() / 1_000).to_string();
            capabilities.entry(AWAY_FOR.to_owned()).or_insert(seconds);
        }
        if let Some(zone) = zone {
            // In a region of its own, it would count as another zone.
            capabilities.remove(REGION);
            capabilities.insert(ZONE.to_owned(), zone);
        }
        Ok(())
    }
}
