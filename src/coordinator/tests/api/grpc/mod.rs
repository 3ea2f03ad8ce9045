//! The gRPC server.

mod old_streams;
mod slow_streams;
mod transport;
