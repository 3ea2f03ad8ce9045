//! Builds the components, and starts their jobs.

use std::sync::Arc;

use prometheus::IntCounterVec;
use zephyrfs_core::Engine;
use zephyrfs_core::units::Timestamp;

use crate::backups::{BackupSettings, Backups, NodeBackups};
use crate::base::{Base, IdSource, Limits, Settings};
use crate::jobs::{
    Expiry, HistorySurvey, Housekeeping, Jobs, MassChanges, Messages, MirrorWatch, PlainSurvey,
    PolicyChanges, Releases, RepairRounds, RestartedNodes, Retention, SpaceWatch, WidePrefixes,
};
use crate::placement::Placer;
use crate::{
    Access, Catalogue, Cluster, Copies, DirectoryKeeper, Drains, Health, History, Keys, Monitoring, Nodes,
    PolicyKeeper, Repairer, Uploads, Users, Watches,
};

/// The coordinator's components. Each process has one instance, shared by the APIs.
#[expect(missing_docs, reason = "the types describe the fields")]
pub struct Service {
    base: Arc<Base>,
    pub access: Arc<Access>,
    pub keys: Arc<Keys>,
    pub watch: Arc<Watches>,
    pub copies: Arc<Copies>,
    pub nodes: Arc<Nodes>,
    pub catalogue: Arc<Catalogue>,
    pub history: Arc<History>,
    pub uploads: Arc<Uploads>,
    pub policies: Arc<PolicyKeeper>,
    pub users: Arc<Users>,
    pub repair: Arc<Repairer>,
    pub drains: Arc<Drains>,
    pub node_backups: Arc<NodeBackups>,
    pub directory: Arc<DirectoryKeeper>,
    pub health: Arc<Health>,
    pub monitoring: Arc<Monitoring>,
    pub backups: Arc<Backups>,
    pub cluster: Arc<Cluster>,
}

impl Service {
    /// Creates a service that uses an engine. `commands` counts the proposed commands by name and outcome.
    pub fn new(
        engine: Arc<dyn Engine>,
        limits: Limits,
        settings: Settings,
        backups: impl Into<BackupSettings>,
        ids: IdSource,
        commands: IntCounterVec,
    ) -> Self {
        // A component can use only those above it.
        let base = Arc::new(Base::new(engine, limits, settings, ids, commands));
        let access = Access::new(&base);
        let mut backup_settings = backups.into();
        let recovery_key = backup_settings.on_nodes.as_ref().map(|settings| &settings.key);
        let keys = Keys::new(&base, backup_settings.replica.clone(), recovery_key);
        let watch = Watches::new(&base);
        let placement = Placer::new(&base);
        let copies = Copies::new(&base, &placement);
        let nodes = Nodes::new(&base, &access, &placement, &copies);
        let catalogue = Catalogue::new(&base);
        let history = History::new(&base, &keys, &placement, &catalogue);
        let uploads = Uploads::new(&base, &access, &keys, &placement, &nodes, &catalogue, &history);
        let policies = PolicyKeeper::new(&base, &placement);
        let repair = Repairer::new(&base, &placement, &nodes);
        let drains = Drains::new(&base, &placement, &repair);
        let node_backups = NodeBackups::new(&base, &keys, &placement, backup_settings.on_nodes.take());
        let directory = DirectoryKeeper::new(&base, &access, &placement, &node_backups);
        let health = Health::new(
            &base, &access, &keys, &watch, &placement, &copies, &nodes, &catalogue, &history, &repair,
            &drains, &directory,
        );
        let monitoring = Monitoring::new(&base, &repair, &health);
        let users = Users::new(&base, &access, &catalogue, &policies, &monitoring);
        let backups = Backups::new(&base, &repair, backup_settings);
        let cluster = Cluster::new(&base, &access, &nodes, &repair);
        Self {
            base,
            access,
            keys,
            watch,
            copies,
            nodes,
            catalogue,
            history,
            uploads,
            policies,
            users,
            repair,
            drains,
            node_backups,
            directory,
            health,
            monitoring,
            backups,
            cluster,
        }
    }

    /// Starts the jobs that every coordinator needs.
    pub fn start_jobs(&self, jobs: &Jobs) {
        let inactive_after = self.base.configured.node_inactive_after;
        jobs.start(Expiry::new(Arc::clone(&self.nodes), inactive_after));
        jobs.start(Releases::new(Arc::clone(&self.cluster)));
        jobs.start(Retention::new(Arc::clone(&self.policies)));
        jobs.start(PolicyChanges::new(Arc::clone(&self.policies)));
        jobs.start(WidePrefixes::new(Arc::clone(&self.health)));
        jobs.start(HistorySurvey::new(Arc::clone(&self.health)));
        jobs.start(PlainSurvey::new(Arc::clone(&self.health)));
        jobs.start(MassChanges::new(Arc::clone(&self.health)));
        jobs.start(MirrorWatch::new(Arc::clone(&self.monitoring)));
        jobs.start(SpaceWatch::new(Arc::clone(&self.monitoring)));
        jobs.start(Messages::new(Arc::clone(&self.monitoring)));
        jobs.start(RestartedNodes::new(Arc::clone(&self.repair)));
        jobs.start(RepairRounds::new(Arc::clone(&self.repair)));
        jobs.start(Housekeeping::new(
            Arc::clone(&self.cluster),
            self.base.configured.cleanup_interval,
        ));
    }

    /// Records the bytes of memory that this process uses, and its limit. Near the limit, new data is slowed down and refused.
    pub fn record_memory(&self, used: u64, limit: u64) {
        self.base.memory_pressure.record(used, limit);
    }

    /// Returns the current time of the engine.
    pub fn now(&self) -> Timestamp {
        self.base.now()
    }

    /// Returns the limits of requests.
    pub fn limits(&self) -> &Limits {
        &self.base.limits
    }
}
