//! The gRPC API: the service of `coordinator.proto`, with the standard health and reflection services.
//!
//! - `server` starts and stops the gRPC server.
//! - `dispatcher` passes every request through `middleware` and on to its service.
//! - `handlers` has one short function for each RPC. The longer ones are in `heartbeat_streams` and `inventories`.
//! - `context` reads the metadata of a request, and `status` converts results and errors.
//! - `recovery` stands in for a lost cluster while the nodes return their backups.

mod context;
mod dispatcher;
mod followed;
mod handlers;
mod heartbeat_streams;
mod inventories;
mod message_size;
mod middleware;
mod recovery;
mod rotation;
mod server;
mod status;
mod stream_age;

pub use dispatcher::Dispatcher;
pub use recovery::{answer_in_recovery, serve_recovery};
pub use server::{Options, ServeError, in_process, serve};
