//! The coordinator's operations, independent of the API that calls them.
//!
//! Requests are plain structs of unchecked values. `validate` converts them to core types, the engine orders commands
//! and answers reads, and results are core types. Nothing here knows gRPC, HTTP or JSON. Modules are named after the
//! objects that they operate on: nodes, liveness (heartbeats), registration (of files), files, chunks, network, tasks,
//! watch, why, cluster, admin.

pub mod backups;
pub mod dump_file;
pub mod jobs;

mod admin;
mod authors;
mod backup;
mod brake;
mod chunks;
mod cluster;
mod cluster_state;
mod deadline;
mod deletions;
mod drain_obstacle;
mod drains;
mod engine;
mod engine_error;
mod error;
mod file_batch;
mod file_owner;
mod file_policies;
mod files;
mod fingerprint;
mod health;
mod heartbeats;
mod housekeeping;
mod identity;
mod ids;
mod inventory;
mod limits;
mod liveness;
mod missing_copies;
mod network;
mod no_room;
mod node_map;
mod node_memory;
mod node_selection;
mod nodes;
mod page;
mod policy;
mod process;
mod registration;
mod repair;
mod request;
mod reservations;
mod scope;
mod searches;
mod silent_nodes;
mod stages;
mod state;
mod stored_chunks;
mod supervision;
mod tasks;
mod tickets;
mod tokens;
mod uploads;
mod validate;
mod watch;
mod why;
mod windows;

pub use admin::DatabaseStats;
pub use brake::{BrakeRelease, RepairChange, RepairStatus};
pub use chunks::{
    ChunkDetails, ChunkExplanation, ChunkLocation, ExplainedCandidate, ExplainedReplica, FoundChunks,
};
pub use deadline::DEFAULT_TIMEOUT;
pub use deletions::{DeletionDecision, DeletionStatus};
pub use drains::{DrainStatus, LeftChunk, MAX_NAMED_CHUNKS, NodeStateSet, TooFewNodes};
pub use error::{InvalidField, ServiceError};
pub use file_batch::{FileResults, RegisteredFiles};
pub use file_policies::{ChangedPolicy, PolicyDetails, PolicyEffect};
pub use files::{FileChunkDetails, FileDetails, FileSummary};
pub use health::{DataSummary, FileHealth, Problem, ProblemKind, Severity, StopCheck};
pub use housekeeping::HousekeepingResult;
pub use identity::{Credential, Identity, Reach};
pub use ids::IdSource;
pub use inventory::{Inventory, InventoryResult};
pub use limits::Limits;
pub use network::{NetworkStats, NetworkStatus, NetworkSummary};
pub use nodes::{NodeDetails, RegisteredNode};
pub use page::ListPage;
pub use policy::Policy;
pub use process::NodeProcess;
pub use registration::RegisteredFile;
pub use repair::{BackupSchedule, PassReport, Repair, RepairReport, RepairStatistics, RunningPass};
pub use request::{
    ActiveNodesQuery, ChunkDescription, FileAttributes, FileListQuery, FileRegistration, FileRestoration,
    HeartbeatReport, LocationUpdate, LocationsQuery, NewToken, NewUpload, NodeListQuery, NodeRegistration,
    NodeRemoval, NodeStateRequest, PageQuery, PolicyChange, ReportedStats, RequestContext, TaskListQuery,
    TicketCheck, TicketPlace, TicketRequest, UploadCommit, WatchQuery,
};
pub use scope::{Caller, Scope};
pub use stages::StagedFile;
pub use state::Service;
pub use stored_chunks::{ChangeReport, RejectedCopies, VerificationReport};
pub use tasks::TaskDetails;
pub use tickets::{Permit, Tickets, Verdict};
pub use tokens::{CreatedToken, TokenDetails, TokenText, id_in_token, is_own_token};
pub use uploads::{BegunUpload, UploadLimits};
pub use watch::{ChangeDetails, ChangedReplica, CutOff, Watch, WatchItem, Watchers};
pub use why::{ChunkFacts, NodeFacts, TaskCount, Why, WhyReplica};
pub use windows::HeartbeatOutcome;
pub use zephyrfs_core::engine::{At, Consistency, Freshness};
