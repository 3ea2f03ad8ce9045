//! The public gRPC and REST APIs. Each handler converts the request, calls [`zephyrfs_service::Service`], and converts
//! the result.
//!
//! Internal: any release may change this crate.

pub mod auth;
mod batched_writes;
mod block_buffer;
pub mod connections;
mod convert;
pub mod error;
pub mod foreign_hosts;
pub mod freshness;
pub mod grpc;
pub mod health;
pub mod leader;
pub mod memory;
pub mod metrics;
mod request_trace;
pub mod response_margin;
pub mod response_message;
pub mod rest;
pub mod saturate;
mod slow;
pub mod spans;
mod strangers;

pub use memory::BodyMemory;
