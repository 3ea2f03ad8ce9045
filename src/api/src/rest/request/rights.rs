//! The rights of a caller for other operations than that of its route.

use std::convert::Infallible;

use axum::extract::FromRequestParts;
use axum::http::HeaderMap;
use axum::http::request::Parts;
use zephyrfs_core::units::AppliedIndex;
use zephyrfs_service::RequestContext;
use zephyrfs_tls::ClientInfo;

use crate::auth::{Gate, Operation};
use crate::rest::access::denial;
use crate::rest::api_error::ApiError;
use crate::rest::state::RestState;

/// Lets a route do the work of several. Each step is admitted as if it were a request of its own.
pub(in crate::rest) struct Rights {
    gate: Gate,
    client: Option<ClientInfo>,
    headers: HeaderMap,
}

impl FromRequestParts<RestState> for Rights {
    type Rejection = Infallible;

    async fn from_request_parts(parts: &mut Parts, state: &RestState) -> Result<Self, Infallible> {
        Ok(Self {
            gate: state.gate.clone(),
            client: parts.extensions.get().cloned(),
            headers: parts.headers.clone(),
        })
    }
}

impl Rights {
    /// Returns the context for a read with the name of an RPC. If an earlier step has seen an index, this replica's state suffices
    /// from there on.
    pub(in crate::rest) async fn for_read(
        &self,
        rpc: &str,
        seen: Option<AppliedIndex>,
        request: &RequestContext,
    ) -> Result<RequestContext, ApiError> {
        let client = self.client.as_ref();
        let token = self.gate.checked_token(client, &self.headers).await;
        let admitted = self
            .gate
            .admit(Operation::of_rpc(rpc), client, &self.headers, token)
            .map_err(|denied| denial(&denied))?;
        let freshness = seen.map_or(request.freshness, |index| request.following(index).freshness);
        Ok(RequestContext {
            freshness,
            deadline: request.deadline,
            scope: admitted.scope(),
            ..RequestContext::default()
        })
    }
}
