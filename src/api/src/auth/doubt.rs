//! Requests to a replica that may have missed a revocation: it has just started, lags, or is cut off.

use std::sync::Arc;
use std::time::{Duration, Instant};

use zephyrfs_runtime::clock;
use zephyrfs_service::{Caller as _, Credential, DEFAULT_TIMEOUT, Service};

use super::audit::Origin;
use super::gate::Denied;

/// Maximum delay of a response by a database that hangs.
const RECHECK_TIMEOUT: Duration = Duration::from_secs(1);

/// An admitted request whose credential needs another check.
pub(crate) struct Doubt {
    pub(super) origin: Arc<Origin>,
    pub(super) service: Arc<Service>,
    pub(super) credential: Credential,
}

impl Doubt {
    /// Executes a request, unless its credential was revoked.
    pub(crate) async fn guard<T>(
        self,
        deadline: Option<Instant>,
        request: impl Future<Output = T>,
    ) -> Result<T, Denied> {
        let access = &self.service.access;
        let deadline = deadline.unwrap_or_else(|| clock::now() + DEFAULT_TIMEOUT);
        if self.origin.operation.works_without_quorum() {
            // Afterwards, this replica knows every revocation that is older than the response.
            let response = request.await;
            let deadline = deadline.min(clock::now() + RECHECK_TIMEOUT);
            match access.has_lapsed(&self.credential, deadline).await {
                Ok(true) => return Err(self.refusal()),
                Ok(false) => {}
                // Operators need the status of a replica that has no state.
                Err(error) => tracing::debug!(%error, "Cannot check a credential again"),
            }
            return Ok(response);
        }
        let has_lapsed = async {
            access.learn_revocations(deadline).await?;
            access.has_lapsed(&self.credential, deadline).await
        };
        match has_lapsed.await {
            Ok(true) => Err(self.refusal()),
            Ok(false) => Ok(request.await),
            Err(error) => Err(Denied::Unconfirmed(error.to_string())),
        }
    }

    fn refusal(&self) -> Denied {
        let denied = match &self.credential {
            Credential::Certificate(_) => Denied::RevokedCertificate,
            Credential::Token(_) | Credential::Provider(_) => Denied::invalid_token(),
        };
        self.origin.report_refusal(&denied);
        denied
    }
}
