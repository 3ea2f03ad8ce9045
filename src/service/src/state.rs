//! The service and the state that its operations share.

use std::sync::Arc;
use std::sync::atomic::AtomicU32;

use prometheus::IntCounterVec;
use zephyrfs_core::Engine;
use zephyrfs_core::repair::BrakePolicy;
use zephyrfs_core::units::Timestamp;
use zephyrfs_tls::TicketKey;

use crate::backup::Backups;
use crate::backups::Location;
use crate::cluster_state::ClusterState;
use crate::engine::Admission;
use crate::file_batch::FileSlots;
use crate::heartbeats::{PendingBeats, UrgentBeats};
use crate::ids::IdSource;
use crate::inventory;
use crate::limits::Limits;
use crate::node_map::NodeMapCache;
use crate::policy::Policy;
use crate::repair::RepairState;
use crate::reservations::Reservations;
use crate::searches::Searches;
use crate::watch::Watchers;

/// The coordinator's operations. Each process has one instance, shared by the APIs.
pub struct Service {
    pub(crate) engine: Arc<dyn Engine>,
    pub(crate) limits: Limits,
    /// Settings of this replica. [`Service::policy`] returns those in effect.
    pub(crate) configured: Arc<Policy>,
    pub(crate) cluster_state: ClusterState,
    /// See [`Service::has_version`].
    pub(crate) known_version: AtomicU32,
    /// Signs the tickets of this process. It is never stored.
    pub(crate) ticket_key: Option<TicketKey>,
    pub(crate) backups: Backups,
    pub(crate) ids: IdSource,
    /// Number of proposed commands by name and outcome.
    pub(crate) commands: IntCounterVec,
    pub(crate) admission: Admission,
    pub(crate) file_slots: FileSlots,
    pub(crate) searches: Searches,
    pub(crate) pending_beats: PendingBeats,
    pub(crate) urgent_beats: UrgentBeats,
    pub(crate) node_map_cache: NodeMapCache,
    pub(crate) reservations: Reservations,
    pub(crate) brake_policy: BrakePolicy,
    pub(crate) repair_state: RepairState,
    pub(crate) watchers: Arc<Watchers>,
    /// Limits concurrent inventories.
    pub(crate) inventory_slots: Arc<inventory::InventorySlots>,
}

impl Service {
    /// Creates a service that uses an engine. `commands` counts the proposed commands by name and outcome.
    pub fn new(
        engine: Arc<dyn Engine>,
        limits: Limits,
        policy: Policy,
        backups: Location,
        ids: IdSource,
        commands: IntCounterVec,
    ) -> Self {
        Self {
            admission: Admission::new(limits.max_pending_writes),
            file_slots: FileSlots::new(limits.max_pending_writes),
            searches: Searches::default(),
            watchers: Arc::new(Watchers::new(limits.max_watchers)),
            urgent_beats: UrgentBeats::new(limits.max_pending_writes),
            pending_beats: PendingBeats::default(),
            node_map_cache: NodeMapCache::default(),
            reservations: Reservations::default(),
            brake_policy: policy.brake(),
            repair_state: RepairState::default(),
            backups: Backups::new(Arc::clone(&engine), backups),
            inventory_slots: Arc::default(),
            engine,
            limits,
            configured: Arc::new(policy),
            cluster_state: ClusterState::default(),
            known_version: AtomicU32::new(0),
            ticket_key: TicketKey::new(&rand::random())
                .inspect_err(|error| tracing::error!(%error, "Cannot create a key for tickets"))
                .ok(),
            ids,
            commands,
        }
    }

    /// Returns the current time of the engine.
    pub fn now(&self) -> Timestamp {
        self.engine.now()
    }

    /// Returns the limits of requests.
    pub const fn limits(&self) -> &Limits {
        &self.limits
    }
}
