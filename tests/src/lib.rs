//! Harness of the end-to-end tests: runs coordinators as real processes and drives them as clients and storage nodes
//! do.
//!
//! The harness waits for conditions instead of sleeping. Every wait has a description and a generous timeout, and a
//! failed test shows the log of the process.
//!
//! Internal: any release may change this crate.

mod balancer;
mod binary;
mod certificates;
mod cluster;
mod endpoints;
mod engine;
mod gateway;
pub mod history;
mod kubernetes;
mod load;
pub mod nemesis;
mod network;
mod node;
mod process;
mod rest;
mod s3;
mod small_disk;
mod storage;
mod store;
mod wait;

pub use binary::{ProcessOutput, binary, run_to_end, run_with_closed_stdout, send_signal};
pub use certificates::{TestAuthority, TestIdentity};
pub use cluster::{ClusterOptions, ClusterStatus, MemberStatus, RowDigest, TestCluster, TestReplica};
pub use endpoints::Endpoints;
pub use engine::Engine;
pub use gateway::TestGateway;
pub use kubernetes::TestRelease;
pub use load::{Attempt, Load, longest_gap};
pub use network::{FaultyLinks, ReservedPorts};
pub use node::TestNode;
pub use rest::{Response, Rest};
pub use s3::S3Server;
pub use small_disk::SmallDisk;
pub use storage::StorageNodes;
pub use store::TestStore;
pub use wait::{until, until_ok};
pub use zephyrfs_fixtures::postgres::Server as PostgresServer;

/// The generated gRPC client of the public API.
pub type GrpcClient = zephyrfs_proto::coordinator::coordinator_service_client::CoordinatorServiceClient<
    tonic::transport::Channel,
>;
