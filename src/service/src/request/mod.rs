//! Requests as received, with unchecked values. [`super::validate`] checks them.

mod chunks;
mod context;
mod files;
mod nodes;
mod page;
mod scope;
mod tasks;
mod tokens;
mod watch;

pub use chunks::{LocationUpdate, LocationsQuery};
pub use context::RequestContext;
pub use files::{ChunkDescription, FileListQuery, FileRegistration};
pub use nodes::{
    ActiveNodesQuery, HeartbeatReport, NodeListQuery, NodeRegistration, NodeRemoval, NodeStateRequest,
    ReportedStats,
};
pub use page::PageQuery;
pub use scope::Scope;
pub use tasks::TaskListQuery;
pub use tokens::NewToken;
pub use watch::WatchQuery;
