//! Helps joined nodes to become reachable: tries their addresses, and vouches for them to relays.

use std::time::Duration;

use tokio::time::{Instant, sleep_until, timeout_at};
use zephyrfs_core::ReadSet;
use zephyrfs_core::engine::{At, Freshness};
use zephyrfs_core::row::TokenKind;
use zephyrfs_core::row::route::is_private;
use zephyrfs_proto::coordinator as wire;
use zephyrfs_tls::joined::{RelayCredentials, is_relay_pass, server_name, token_id_of};
use zephyrfs_tls::{Connector, Role, for_joined_node, from_pem, is_joined_node};

use super::Access;
use super::joining::{caller, seen_ip};
use super::tokens::valid_token;
use crate::base::validate::plain_text;
use crate::base::{RequestContext, ServiceError};

/// Nodes are spread over groups, each with its own limit, so that one node cannot hold up the checks of all others.
pub(super) const PROBE_GROUPS: usize = 32;
pub(super) const PROBES_PER_GROUP: usize = 16;
/// Time for a handshake, unless the node allows more. Older nodes give up after five seconds.
const MIN_PROBE_TIME: Duration = Duration::from_secs(3);
const MAX_PROBE_TIME: Duration = Duration::from_secs(15);

impl Access {
    /// Makes a TLS handshake with the caller at an address.
    ///
    /// # Errors
    /// [`ServiceError`].
    pub async fn check_address(
        &self,
        request: wire::CheckAddressRequest,
        context: RequestContext,
    ) -> Result<wire::CheckAddressResponse, ServiceError> {
        let name = server_name(caller(&context, Role::JoinedNode)?.0.owner().as_str());
        let address = plain_text("address", request.address, self.base.limits.max_address_length)?;
        let mut response = wire::CheckAddressResponse {
            seen_ip: seen_ip(&context),
            knows_routes: true,
            relays: self.admission.read().relays.clone(),
            ..Default::default()
        };
        if context.scope.address().is_some_and(|ip| !is_private(ip)) {
            response.public_ip.clone_from(&response.seen_ip);
        }
        if address.is_empty() {
            return Ok(response);
        }

        let config = for_joined_node(&self.joining()?.authority.roots, &name).map_err(|error| {
            ServiceError::Unavailable {
                reason: error.to_string(),
            }
        })?;
        let group = usize::from(blake3::hash(name.as_bytes()).as_bytes()[0]) % PROBE_GROUPS;
        let _turn = self.probes[group]
            .try_acquire()
            .map_err(|_| ServiceError::Overloaded {
                reason: "too many addresses are being checked".to_owned(),
            })?;
        let time = Duration::from_millis(request.timeout_ms.into()).clamp(MIN_PROBE_TIME, MAX_PROBE_TIME);
        let until = Instant::now() + time;
        let connector = Connector::for_client(config).with_timeout(time).preferring_ipv4();
        match timeout_at(until, connector.open(&name, &address)).await {
            Ok(Ok(stream)) => {
                response.is_reachable = true;
                response.is_public = stream.peer_ip().is_some_and(|ip| ip.is_ipv4() && !is_private(ip));
            }
            // All failures look alike, so that a node learns nothing about the coordinator's network.
            Ok(Err(_)) | Err(_) => sleep_until(until).await,
        }
        Ok(response)
    }

    /// Returns true if a relay may serve a node: its token is valid, and so is its certificate.
    ///
    /// The caller needs no credentials, because it learns nothing without a pass from the node.
    ///
    /// # Errors
    /// [`ServiceError`].
    pub async fn check_relay_pass(
        &self,
        request: RelayCredentials,
        context: RequestContext,
    ) -> Result<At<bool>, ServiceError> {
        let token = token_id_of(&request.node_id);
        let reads = ReadSet {
            named: vec![token.clone()],
            ..ReadSet::default()
        };
        // A replica that lags would end the tunnel of a new node, or keep that of a revoked one.
        let At { index, value: view } = self
            .base
            .view("the token", reads, Freshness::default(), context.deadline)
            .await?;
        let row = valid_token(&view, &token, self.base.now())
            .filter(|row| matches!(row.kind, TokenKind::JoinedNode { .. }));
        let chain = from_pem(&request.certificates);
        let has_token = row.zip(chain.first()).is_some_and(|(row, certificate)| {
            is_relay_pass(&request.pass, row.digest.as_bytes(), certificate)
        });
        let value = has_token
            && is_joined_node(
                &self.joining()?.authority.roots,
                &server_name(&request.node_id),
                &chain,
            );
        Ok(At { index, value })
    }
}
