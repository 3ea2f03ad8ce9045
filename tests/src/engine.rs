//! Storage engines, and the one of coordinators that do not choose any.
//!
//! With `COORDINATOR_TEST_ENGINE=postgres` in the environment, each coordinator gets its own PostgreSQL database, so
//! the same tests check both engines.

use std::sync::OnceLock;
use std::sync::atomic::{AtomicUsize, Ordering};

use parking_lot::Mutex;
use zephyrfs_fixtures::postgres::Server;

/// Engine of the replicas.
#[derive(Debug, Clone, Copy, PartialEq, Eq, clap::ValueEnum)]
pub enum Engine {
    /// Raft with redb
    Raft,
    /// A temporary PostgreSQL server
    Postgres,
}

/// Returns the environment variable that selects a new PostgreSQL database, or `None` for the embedded engine.
pub(crate) fn environment() -> Option<(String, String)> {
    static SERVER: OnceLock<Mutex<Server>> = OnceLock::new();
    static NEXT: AtomicUsize = AtomicUsize::new(0);
    let engine = std::env::var("COORDINATOR_TEST_ENGINE").ok()?;
    (engine == "postgres").then(|| {
        let server = SERVER.get_or_init(|| Mutex::new(Server::start(&["fsync=off", "max_connections=500"])));
        let name = format!("coordinator_{}", NEXT.fetch_add(1, Ordering::Relaxed));
        let url = server.lock().url(&name);
        ("DATABASE_URL".to_owned(), url)
    })
}
