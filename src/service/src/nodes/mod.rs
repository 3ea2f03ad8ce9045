//! Storage nodes: which exist, and which are alive.

mod expiry;
mod heartbeats;
mod hosts;
mod network;
mod process;
mod registry;
mod request;
mod routes;
mod silent;
mod validate;

use std::sync::Arc;

use crate::access::Access;
use crate::base::Base;
use crate::copies::Copies;
use crate::placement::Placer;
use heartbeats::{PendingBeats, UrgentBeats};

pub use expiry::Expiry;
pub use heartbeats::HeartbeatOutcome;
pub use hosts::NodeHosts;
pub use network::{NetworkStats, NetworkStatus, NetworkSummary};
pub use registry::{NodeDetails, RegisteredNode};
pub use request::{ActiveNodesQuery, NodeListQuery, NodeRegistration};
pub use routes::NodeWithRoutes;

/// Registrations, heartbeats and lists of nodes.
pub struct Nodes {
    base: Arc<Base>,
    access: Arc<Access>,
    placement: Arc<Placer>,
    copies: Arc<Copies>,
    pending_beats: PendingBeats,
    urgent_beats: UrgentBeats,
}

impl Nodes {
    pub(crate) fn new(
        base: &Arc<Base>,
        access: &Arc<Access>,
        placement: &Arc<Placer>,
        copies: &Arc<Copies>,
    ) -> Arc<Self> {
        Arc::new(Self {
            base: Arc::clone(base),
            access: Arc::clone(access),
            placement: Arc::clone(placement),
            copies: Arc::clone(copies),
            pending_beats: PendingBeats::default(),
            urgent_beats: UrgentBeats::new(base.limits.max_pending_writes),
        })
    }
}
