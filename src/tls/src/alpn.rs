//! Names that our clients offer in a TLS handshake (ALPN), after their real protocol.
//!
//! No server selects them. They tell a hub, whose servers share one port, which of these the client wants.

/// The client verifies the server with a CA file, so it expects the cluster's certificate instead of a public one.
pub const CLUSTER_CA: &[u8] = b"zephyrfs-ca";

/// The client is a replica that calls another one.
pub const REPLICA: &[u8] = b"zephyrfs-replica";
