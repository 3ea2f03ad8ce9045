//! Wire types of the coordinator: REST bodies, the `.proto` files and the code generated from them.
//!
//! `scripts/generate-proto` writes that code, so builds need not compile the generator. CI checks that it is current.

pub mod batch;
pub mod capability;
pub mod following;
pub mod health;
pub mod inventory;
pub mod rest;
pub mod task;

#[cfg(feature = "openapi")]
use utoipa::ToSchema;
#[cfg(not(feature = "openapi"))]
use zephyrfs_no_schema::ToSchema;

include!("../generated/rpcs.rs");

/// The public API, package `zephyrfs.coordinator`.
#[allow(missing_docs, unreachable_pub, clippy::all, clippy::pedantic)]
pub mod coordinator {
    include!("../generated/zephyrfs.coordinator.rs");
}

/// What replicas say to each other, package `zephyrfs.peer`.
#[allow(missing_docs, unreachable_pub, clippy::all, clippy::pedantic)]
pub mod peer {
    include!("../generated/zephyrfs.peer.rs");
}

/// The encoded descriptors of the public API, for the gRPC reflection service.
pub const FILE_DESCRIPTOR_SET: &[u8] = include_bytes!("../generated/descriptors.bin");
