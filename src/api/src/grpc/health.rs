//! The standard gRPC health service. It reports this replica as serving exactly while `/ready` of the health port
//! succeeds.

use std::time::Duration;

use tonic::server::NamedService;
use tonic_health::ServingStatus;
use tonic_health::server::HealthReporter;
use zephyrfs_proto::coordinator::coordinator_service_server::CoordinatorServiceServer;

use super::handlers::Handlers;
use crate::health::HealthChecks;

/// Names that clients can ask for: the whole server, and the coordinator service.
const SERVICE_NAMES: [&str; 2] = ["", CoordinatorServiceServer::<Handlers>::NAME];

/// Interval between two readiness checks.
const CHECK_INTERVAL: Duration = Duration::from_millis(500);

/// Keeps the reported status up to date until the future is dropped.
pub(super) async fn report_readiness(reporter: HealthReporter, checks: HealthChecks) {
    let mut ticks = tokio::time::interval(CHECK_INTERVAL);
    loop {
        ticks.tick().await;
        set_serving(&reporter, checks.ready().is_healthy()).await;
    }
}

/// Ends watch requests. They never end by themselves and would delay the shutdown. Watchers still receive the last
/// status.
pub(super) async fn end_watches(reporter: &HealthReporter) {
    for name in SERVICE_NAMES {
        reporter.clone().clear_service_status(name).await;
    }
}

/// Sets the status that clients receive.
pub(super) async fn set_serving(reporter: &HealthReporter, is_serving: bool) {
    let status = if is_serving {
        ServingStatus::Serving
    } else {
        ServingStatus::NotServing
    };
    for name in SERVICE_NAMES {
        reporter.set_service_status(name, status).await;
    }
}
