//! Requests to a replica that may have missed a revocation: it has just started, lags, or is cut off.

use std::sync::Arc;
use std::time::{Duration, Instant};

use zephyrfs_operations::Flag;
use zephyrfs_runtime::clock;
use zephyrfs_service::{Caller as _, Credential, Service, ServiceError};

use super::audit::Origin;
use super::gate::Denied;

/// Time that a request waits for this replica to catch up. Then its client should try another.
pub(super) const CATCH_UP_TIMEOUT: Duration = Duration::from_secs(4);

/// Maximum delay of a response by a database that hangs.
const RECHECK_TIMEOUT: Duration = Duration::from_secs(1);

/// An admitted request whose credential needs another check.
pub(crate) struct Doubt {
    origin: Arc<Origin>,
    service: Arc<Service>,
    credential: Credential,
}

impl Doubt {
    /// Returns `None` unless this replica may have missed the revocation of the request's credential.
    pub(super) fn about(origin: &Arc<Origin>) -> Option<Self> {
        if origin.operation.permission.is_nothing() || !origin.gate.is_in_doubt() {
            return None;
        }
        match &origin.identity.as_ref()?.credential {
            Credential::Provider(_) => None,
            credential => Some(Self {
                origin: Arc::clone(origin),
                service: Arc::clone(origin.gate.tokens().service()?),
                credential: credential.clone(),
            }),
        }
    }

    /// Refuses a request whose credential was revoked. One that works without a quorum runs first, and loses only its response.
    pub(crate) async fn guard<T>(
        self,
        deadline: Option<Instant>,
        request: impl Future<Output = T>,
    ) -> Result<T, Denied> {
        let access = &self.service.access;
        let within = |timeout| {
            let end = clock::now() + timeout;
            deadline.map_or(end, |deadline| deadline.min(end))
        };
        if self.origin.operation.works_without_quorum() {
            // Afterwards, this replica knows every revocation that is older than the response.
            let response = request.await;
            self.decide(access.has_lapsed(&self.credential, within(RECHECK_TIMEOUT)).await)?;
            return Ok(response);
        }
        self.resolve(within(CATCH_UP_TIMEOUT)).await?;
        Ok(request.await)
    }

    /// Waits until this replica has caught up, and checks the credential.
    pub(super) async fn resolve(&self, deadline: Instant) -> Result<(), Denied> {
        let access = &self.service.access;
        let has_lapsed = async {
            access.learn_revocations(deadline).await?;
            access.has_lapsed(&self.credential, deadline).await
        };
        self.decide(has_lapsed.await)
    }

    fn decide(&self, has_lapsed: Result<bool, ServiceError>) -> Result<(), Denied> {
        let denied = match (has_lapsed, &self.credential) {
            (Ok(false), _) => return Ok(()),
            // Operators need the status of a replica that has no state.
            (Err(_), _) if self.origin.operation.has(Flag::WorksWithoutState) => return Ok(()),
            (Err(error), _) => return Err(Denied::Unconfirmed(error.to_string())),
            (Ok(true), Credential::Certificate(_)) => Denied::RevokedCertificate,
            (Ok(true), Credential::Token(_) | Credential::Provider(_)) => Denied::invalid_token(),
        };
        self.origin.report_refusal(&denied);
        Err(denied)
    }
}
