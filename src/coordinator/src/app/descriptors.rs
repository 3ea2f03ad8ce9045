//! Distribution of file descriptors among the listeners, so that many connections to one port cannot exhaust those of
//! the databases, the other ports, and in particular the health checks.

use zephyrfs_runtime::files::descriptor_limit;

/// Descriptors reserved for everything except connections: databases, backups, listeners, the runtime.
const RESERVED_DESCRIPTORS: usize = 128;

/// Maximum number of connections to the health port. Health checks and scrapes need few.
const MAX_PROBE_CONNECTIONS: usize = 128;

/// Maximum number of connections from other replicas. Each one opens a few, and old ones can remain for a moment after
/// a replica restarts.
const MAX_PEER_CONNECTIONS: usize = 128;

/// Minimum number of connections of each listener, even if there are too few descriptors.
const MIN_CONNECTIONS: usize = 16;

/// Maximum number of connections of each listener.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct ConnectionLimits {
    /// For each API.
    pub(super) api: usize,
    /// For the health port.
    pub(super) probes: usize,
    /// For the peer port.
    pub(super) peers: usize,
}

/// Distributes the file descriptors: `configured` connections for each of `apis` APIs, or
/// fewer, with a warning, if there are too few descriptors. Some are reserved for other replicas, if there are any.
pub(super) fn connection_limits(configured: usize, apis: usize, is_single_replica: bool) -> ConnectionLimits {
    let descriptors = descriptor_limit();
    let peers = if is_single_replica {
        0
    } else {
        MAX_PEER_CONNECTIONS
    };
    let limits = ConnectionLimits::distribute(descriptors, configured, apis, peers);
    if limits.api < configured {
        tracing::warn!(
            limit = descriptors,
            connections = limits.api,
            configured,
            "Too few file descriptors for limits.max_connections; each API accepts fewer connections (raise ulimit -n)"
        );
    }
    limits
}

impl ConnectionLimits {
    fn distribute(descriptors: usize, configured: usize, apis: usize, peers: usize) -> Self {
        let probes = MAX_PROBE_CONNECTIONS.min(descriptors / 8).max(MIN_CONNECTIONS);
        // Counted twice, because this replica opens as many connections to its peers.
        let left = descriptors
            .saturating_sub(RESERVED_DESCRIPTORS + 2 * peers)
            .saturating_sub(probes);
        let per_api = left.checked_div(apis).unwrap_or(left);
        Self {
            api: configured.min(per_api.max(MIN_CONNECTIONS)),
            probes: probes.min(configured.max(MIN_CONNECTIONS)),
            peers,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::{
        ConnectionLimits, MAX_PEER_CONNECTIONS, MAX_PROBE_CONNECTIONS, MIN_CONNECTIONS, RESERVED_DESCRIPTORS,
    };

    #[test]
    fn configured_limit_applies_with_enough_descriptors() {
        for descriptors in [20_000, usize::MAX] {
            let limits = ConnectionLimits::distribute(descriptors, 4_096, 2, MAX_PEER_CONNECTIONS);
            assert_eq!(limits.api, 4_096);
            assert_eq!(limits.probes, MAX_PROBE_CONNECTIONS);
        }
    }

    #[test]
    fn full_listeners_leave_reserved_descriptors() {
        for descriptors in [400, 1_024, 4_096] {
            for apis in [1, 2] {
                for peers in [0, MAX_PEER_CONNECTIONS] {
                    let limits = ConnectionLimits::distribute(descriptors, 4_096, apis, peers);
                    let taken = limits.api * apis + limits.probes + 2 * limits.peers + RESERVED_DESCRIPTORS;
                    assert!(
                        taken <= descriptors || limits.api == MIN_CONNECTIONS,
                        "{limits:?} of {descriptors}"
                    );
                    assert!(limits.api >= 100 || peers > 0, "{limits:?} of {descriptors}");
                }
            }
        }
    }

    #[test]
    fn minimum_applies_with_very_few_descriptors() {
        let limits = ConnectionLimits::distribute(64, 4_096, 2, 0);
        assert_eq!((limits.api, limits.probes), (MIN_CONNECTIONS, MIN_CONNECTIONS));
    }
}
