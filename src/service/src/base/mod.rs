//! What all components stand on: the engine and its clock, settings, limits, errors, and the context of a request.

mod batch;
mod cluster_state;
pub(crate) mod commands;
pub(crate) mod confirmations;
mod deadline;
mod engine;
mod engine_error;
mod error;
mod fingerprint;
mod identity;
mod ids;
mod jobs;
mod limits;
mod memory_pressure;
mod named;
mod page;
mod prefixes;
mod request;
mod retention;
mod rows;
mod scan;
mod scope;
mod searches;
mod settings;
mod turns;
pub(crate) mod validate;

use std::sync::Arc;

use prometheus::IntCounterVec;
use zephyrfs_core::Engine;
use zephyrfs_core::units::{Millis, Timestamp};

use batch::FileSlots;
use cluster_state::ClusterState;
use confirmations::Confirmations;
use engine::Admission;
use memory_pressure::MemoryPressure;
use searches::Searches;
use turns::Turns;

pub use batch::FileResults;
pub use commands::Promoted;
pub use deadline::DEFAULT_TIMEOUT;
pub use error::{InvalidField, NameRefusal, ServiceError};
pub use identity::{Credential, Identity, Reach};
pub use ids::IdSource;
pub use jobs::{Job, JobError, Jobs};
pub use limits::Limits;
pub use page::ListPage;
pub use request::{ChunkDescription, NodeProcess, PageQuery, RequestContext};
pub use scope::{Caller, Scope};
pub use settings::Settings;

pub(crate) use commands::TypedCommand;
pub(crate) use deadline::{has_passed, missed_before_write, time_left, wait_until, with_margin};
pub(crate) use engine::{local, local_at};
pub(crate) use engine_error::{inconsistent_state, translate, translate_cluster};

pub(crate) use fingerprint::Fingerprinter;
pub(crate) use jobs::{Pause, SCAN_INTERVAL};
pub(crate) use named::of_kind;
pub(crate) use page::{decode_token, decode_token_pair, encode_token, encode_token_pair};
pub(crate) use retention::{adopt_retention, batches};

/// Reads and writes through the engine, within deadlines and limits.
pub(crate) struct Base {
    pub(crate) engine: Arc<dyn Engine>,
    pub(crate) limits: Limits,
    /// Settings of this replica. [`Self::settings`] returns those in effect.
    pub(crate) configured: Arc<Settings>,
    pub(crate) cluster_state: ClusterState,
    pub(crate) confirmations: Confirmations,
    pub(crate) ids: IdSource,
    pub(crate) memory_pressure: MemoryPressure,
    /// All writes of files share these two limits.
    pub(crate) turns: Turns,
    pub(crate) file_slots: FileSlots,
    /// Number of proposed commands by name and outcome.
    commands: IntCounterVec,
    admission: Admission,
    searches: Searches,
}

impl Base {
    pub(crate) fn new(
        engine: Arc<dyn Engine>,
        limits: Limits,
        settings: Settings,
        ids: IdSource,
        commands: IntCounterVec,
    ) -> Self {
        Self {
            admission: Admission::new(limits.max_pending_writes),
            file_slots: FileSlots::new(limits.max_pending_writes),
            turns: Turns::default(),
            confirmations: Confirmations::new(settings.node_backup_interval.is_some()),
            engine,
            limits,
            configured: Arc::new(settings),
            cluster_state: ClusterState::default(),
            ids,
            commands,
            searches: Searches::default(),
            memory_pressure: MemoryPressure::default(),
        }
    }

    pub(crate) fn now(&self) -> Timestamp {
        self.engine.now()
    }

    /// Returns the time by which the cluster is ahead of this machine's clock, if that is enough to mislead a user.
    pub(crate) fn clock_lead(&self) -> Option<Millis> {
        const TOLERANCE: Millis = Millis::from_seconds(60);
        if !self.engine.follows_system_clock() {
            return None;
        }
        let system = std::time::UNIX_EPOCH.elapsed();
        let system = Timestamp::EPOCH.plus(system.unwrap_or_default().into());
        Some(self.now().since(system)).filter(|lead| *lead > TOLERANCE)
    }
}
