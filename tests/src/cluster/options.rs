//! Options of a cluster under test.

/// Number of replicas, network and settings of a cluster.
#[derive(Debug, Clone)]
pub struct ClusterOptions {
    pub(super) replicas: usize,
    pub(super) has_links: bool,
    pub(super) database: Option<String>,
    pub(super) settings: Vec<String>,
}

impl ClusterOptions {
    /// Creates options with default settings, except that storage nodes stay active without heartbeats, since most
    /// tests send none.
    pub fn new(replicas: usize) -> Self {
        Self {
            replicas,
            has_links: false,
            database: None,
            settings: vec!["coordinator.node_inactive_after=1d".to_owned()],
        }
    }

    /// Uses links that can be cut. Needs root.
    #[must_use]
    pub const fn with_links(mut self) -> Self {
        self.has_links = true;
        self
    }

    /// Uses the PostgreSQL database with this URL, if any, instead of Raft.
    #[must_use]
    pub fn with_database(self, database: Option<String>) -> Self {
        Self { database, ..self }
    }

    /// Overrides a setting by its key.
    #[must_use]
    pub fn set(mut self, key: &str, value: &str) -> Self {
        self.settings.push(format!("{key}={value}"));
        self
    }

    /// Uses a long election timeout, so that a busy machine does not cause elections.
    #[must_use]
    pub fn with_long_election_timeout(self) -> Self {
        self.set("raft.election_timeout_min", "3s")
            .set("raft.election_timeout_max", "4s")
    }

    /// Returns the names of the replicas.
    pub(super) fn names(&self) -> Vec<String> {
        ('a'..='z').map(String::from).take(self.replicas).collect()
    }
}
