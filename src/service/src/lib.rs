//! The coordinator's operations, independent of the API that calls them.
//!
//! Requests are plain structs of unchecked values, and results are core types. Each folder is a component with its own state,
//! validation and jobs. [`Service`] connects them.
//!
//! Internal: any release may change this crate.

pub mod backups;

mod access;
mod base;
mod catalogue;
mod cluster;
mod copies;
mod directory;
mod drains;
mod health;
mod history;
mod keys;
mod monitoring;
mod nodes;
mod placement;
mod policies;
mod repair;
mod service;
mod uploads;
mod users;
mod watch;

pub use access::{
    Access, CreatedToken, Joining, NewToken, Permit, Tickets, TokenDetails, TokenText, Verdict, id_in_token,
    is_own_token,
};
pub use backups::dump_file;
pub use base::{
    Caller, ChunkDescription, Credential, DEFAULT_TIMEOUT, FileResults, IdSource, Identity, InvalidField,
    Limits, ListPage, NameRefusal, NodeProcess, PageQuery, Promoted, Reach, RequestContext, Scope,
    ServiceError, Settings,
};
pub use catalogue::{Catalogue, FileChunkDetails, FileDetails, FileListQuery, FileSummary};
pub use cluster::{Cluster, DatabaseStats, HousekeepingResult};
pub use copies::{
    ChangeReport, ChunkDetails, ChunkExplanation, ChunkLocation, Copies, DeletionDecision, DeletionStatus,
    ExplainedCandidate, ExplainedCopy, FoundChunks, Inventory, InventoryResult, LocationsQuery,
    RejectedCopies, TaskDetails, TaskListQuery,
};
pub use directory::{DirectoryKeeper, News, OwnAddresses};
pub use drains::{
    DrainStatus, Drains, LeftChunk, MAX_NAMED_CHUNKS, NodeStateRequest, NodeStateSet, StopCheck, TooFewNodes,
};
pub use health::{
    ChunkFacts, DataSummary, FileHealth, Health, NodeFacts, RepairStatus, TaskCount, Why, WhyCopy,
};
pub use history::{FolderEntry, FolderPage, History, ListedVersions, PurgedVersions, StagedFile};
pub use keys::{IssuedKey, KeyRefusal, Keys};
pub use monitoring::Monitoring;
pub use nodes::{
    ActiveNodesQuery, HeartbeatOutcome, NetworkStats, NetworkStatus, NetworkSummary, NodeDetails, NodeHosts,
    NodeListQuery, NodeRegistration, NodeWithRoutes, Nodes, RegisteredNode,
};
pub use policies::{ChangedPolicy, PolicyDetails, PolicyEffect, PolicyKeeper, PolicyList};
pub use repair::{
    BackupSchedule, BrakeRelease, PassReport, Repair, RepairChange, RepairReport, RepairStatistics, Repairer,
    RunningPass,
};
pub use service::Service;
pub use uploads::{
    BegunUpload, ChangeResult, FileRegistration, OpenedWrite, RegisteredFile, RegisteredFiles, UploadFilter,
    UploadLimits, Uploads,
};
pub use users::Users;
pub use watch::{ChangeDetails, ChangedCopy, CutOff, Watch, WatchItem, WatchQuery, Watchers, Watches};
pub use zephyrfs_core::engine::{At, Consistency, Freshness};

/// Periodic jobs of the leader. Their commands check their own preconditions, so a replica that wrongly considers itself
/// leader does no harm.
pub mod jobs {
    pub use crate::backups::{ScheduledBackups, UpgradeBackup};
    pub use crate::base::{Job, JobError, Jobs};
    pub use crate::cluster::{Housekeeping, Releases};
    pub use crate::health::{HistorySurvey, MassChanges, PlainSurvey, WidePrefixes};
    pub use crate::monitoring::{Messages, MirrorWatch, SpaceWatch};
    pub use crate::nodes::Expiry;
    pub use crate::policies::jobs::{PolicyChanges, Retention};
    pub use crate::repair::{RepairRounds, RestartedNodes};
}
