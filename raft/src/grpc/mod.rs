//! The production transport: gRPC between replicas, on a separate port.

mod client;
mod dialer;
mod server;

pub use client::Grpc;
pub use server::serve_peers;

/// Maximum size of a message in bytes. The largest are a batch of entries and the largest command of a client.
const MAX_MESSAGE: usize = 64 << 20;

/// Flow control windows in bytes, for a stream and for a connection.
const STREAM_WINDOW: u32 = 4 << 20;
const CONNECTION_WINDOW: u32 = 8 << 20;
