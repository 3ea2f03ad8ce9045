//! Health of this replica, for probes and operators: liveness, readiness, and all checks.
//!
//! Every response comes from memory within milliseconds and never waits for the engine, a leader or a disk. `app`
//! updates the [`Lifecycle`]. [`HealthChecks`] combines it with the status of the engine into reports. [`router`]
//! serves the reports and the metrics on a separate port.

mod checks;
mod keep_alive;
mod lifecycle;
mod routes;
mod watchdog;

pub use checks::HealthChecks;
pub use lifecycle::{Lifecycle, ListenerUp, Phase};
pub use routes::router;
pub use watchdog::Watchdog;
pub use zephyrfs_proto::health::{Check, Report, Status};
