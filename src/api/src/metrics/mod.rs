//! Prometheus metrics: the registry, and the layers that update it. The health port serves them.
//!
//! To limit the number of time series, label values come from fixed sets (routes, RPCs, commands), from the members of
//! the cluster, or from a limited number of draining nodes.

mod access;
mod certificates;
mod database;
mod declare;
mod disk;
mod engine;
mod grpc_requests;
mod labels;
mod leader_changes;
mod registry;
mod removed_nodes;
mod service;
mod stalls;
mod write_stages;

pub use access::AccessMetrics;
pub use certificates::CertificateMetrics;
pub use database::DatabaseMetrics;
pub use declare::{Declarations, Group};
pub use disk::DiskMetrics;
pub use grpc_requests::{CountGrpcRequests, CountedBody, GrpcRequestsLayer, HeartbeatStreamCounter};
pub use registry::{Metrics, MetricsError, count_rest_request};
pub use stalls::Stalls;
pub use write_stages::WriteStages;
pub use zephyrfs_service::backups::BackupMetrics;
