//! State that all handlers share.

use std::sync::Arc;
use std::time::Duration;

use zephyrfs_server::parameters::Routes;
use zephyrfs_service::Service;

use crate::auth::Gate;
use crate::health::HealthChecks;

/// State that all handlers share.
#[derive(Clone)]
pub(super) struct RestState {
    pub(super) service: Arc<Service>,
    /// The parameters that each route reads.
    pub(super) routes: Arc<Routes>,
    /// Health checks for `/health`.
    pub(super) health: HealthChecks,
    /// Maximum size of a request body in bytes.
    pub(super) max_body_size: usize,
    /// Maximum duration of a request.
    pub(super) request_timeout: Duration,
    pub(super) gate: Gate,
    /// Addresses at which everybody may change data.
    pub(super) open_addresses: Arc<[String]>,
    /// Empty if it is not known.
    pub(super) file_manager_url: Arc<str>,
}
