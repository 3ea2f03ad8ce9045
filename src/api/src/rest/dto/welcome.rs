//! Overview of the API.

use std::collections::BTreeMap;

use serde::Serialize;
use utoipa::ToSchema;

/// Overview of the API.
#[derive(Debug, Serialize, ToSchema)]
pub(in crate::rest) struct Welcome {
    service: &'static str,
    version: &'static str,
    /// Main paths by topic.
    endpoints: BTreeMap<&'static str, &'static str>,
}

impl Welcome {
    pub(in crate::rest) fn new() -> Self {
        Self {
            service: "zephyrfs-coordinator",
            version: env!("CARGO_PKG_VERSION"),
            endpoints: BTreeMap::from([
                ("health", "/health"),
                ("nodes", "/api/v1/nodes"),
                ("files", "/api/v1/files"),
                ("tasks", "/api/v1/tasks"),
                ("network", "/api/v1/network/status"),
                ("cluster", "/api/v1/cluster"),
                ("admin", "/api/v1/admin/database/stats"),
                ("openapi", "/api/openapi.json"),
                ("docs", "/docs"),
            ]),
        }
    }
}
