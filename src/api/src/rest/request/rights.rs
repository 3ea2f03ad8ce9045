//! The rights of a caller for other operations than that of its route.

use axum::http::HeaderMap;
use zephyrfs_core::units::AppliedIndex;
use zephyrfs_operations::Operation;
use zephyrfs_service::RequestContext;
use zephyrfs_tls::ClientInfo;

use super::Call;
use crate::auth::Gate;
use crate::rest::access::denial;
use crate::rest::api_error::ApiError;

/// Lets a route do the work of several. Each step is admitted as if it were a request of its own.
pub(in crate::rest) struct Rights {
    gate: Gate,
    client: Option<ClientInfo>,
    headers: HeaderMap,
}

impl Rights {
    pub(in crate::rest) fn of(call: &Call) -> Self {
        Self {
            gate: call.state().gate.clone(),
            client: call.parts().extensions.get().cloned(),
            headers: call.headers().clone(),
        }
    }

    /// Returns the context for a step that reads. If an earlier step has seen an index, this replica's state suffices
    /// from there on.
    pub(in crate::rest) async fn for_read(
        &self,
        operation: Operation,
        seen: Option<AppliedIndex>,
        request: &RequestContext,
    ) -> Result<RequestContext, ApiError> {
        let client = self.client.as_ref();
        let token = self.gate.checked_token(client, &self.headers).await;
        let admitted = self
            .gate
            .admit(operation, client, &self.headers, token)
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
