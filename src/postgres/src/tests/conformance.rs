//! Runs the conformance suite of the core: random command sequences on the tables and on the in-memory model.

use std::sync::{Arc, Mutex};

use sqlx::postgres::PgConnection;
use sqlx::{Connection as _, Executor as _, query_scalar};
use tokio::runtime::Runtime;
use zephyrfs_core::encoding::Version;
use zephyrfs_core::event::Change;
use zephyrfs_core::id::{ChunkId, NodeId};
use zephyrfs_core::row::{ChunkRow, Row};
use zephyrfs_core::units::{AppliedIndex, Timestamp};
use zephyrfs_core::{Context, Envelope, ReadSet, Rejection, Response, Totals, View, decide};
use zephyrfs_testkit::conformance::{StoreUnderTest, check, run};

use super::support::database;
use crate::dump::dump;
use crate::engine::chunks_on;
use crate::error::StoreError;
use crate::load::{LoadMode, load};
use crate::schema;
use crate::session::Session;
use crate::write::{ProposalMutations, Write};

/// A database that is emptied before each sequence.
struct Database {
    runtime: Runtime,
    connection: Mutex<Session>,
}

/// The tables, with a clock that the suite controls.
struct Tables {
    database: Arc<Database>,
    last: Timestamp,
    changes: Vec<Change>,
}

impl Database {
    fn new(name: &str) -> Arc<Self> {
        let runtime = tokio::runtime::Builder::new_current_thread()
            .enable_all()
            .build()
            .unwrap();
        let connection = runtime.block_on(async {
            let mut connection = Session::lasting(PgConnection::connect(&database(name)).await.unwrap());
            schema::prepare(&mut connection, "test").await.unwrap();
            connection
                .set(&crate::connect::SESSION_SETTINGS.map(|(name, value)| (name, value.to_owned())))
                .await
                .unwrap();
            connection
        });
        let connection = Mutex::new(connection);
        Arc::new(Self { runtime, connection })
    }
}

impl Tables {
    fn new(database: &Arc<Database>) -> Self {
        let tables = Self {
            database: Arc::clone(database),
            last: Timestamp::EPOCH,
            changes: Vec::new(),
        };
        tables.run(async |connection| {
            let everything = "TRUNCATE policies, tokens, nodes, node_disks, cluster_state, heartbeats, files, chunks, chunk_replicas, chunk_sharers, releases, requests, \
                tasks, events, node_usage";
            connection.execute(everything).await.unwrap();
        });
        tables
    }

    fn run<T>(&self, work: impl AsyncFnOnce(&mut Session) -> T) -> T {
        let mut connection = self.database.connection.lock().unwrap();
        self.database.runtime.block_on(work(&mut connection))
    }
}

impl StoreUnderTest for Tables {
    fn can_hold(&self, envelope: &Envelope) -> bool {
        // Searches all texts of the command by its debug output.
        !format!("{envelope:?}").contains("\\0")
    }

    fn apply(&mut self, envelope: &Envelope, index: AppliedIndex) -> Result<Response, Rejection> {
        let context = Context::following(self.last, index, envelope.proposed_at, Version::NEWEST);
        self.last = context.now;
        let decided = self.run(async |connection| {
            let mut transaction = connection
                .begin_with("BEGIN ISOLATION LEVEL READ COMMITTED")
                .await
                .unwrap();
            let loaded = load(&mut transaction, &envelope.proposal.reads(), LoadMode::Write)
                .await
                .unwrap();
            let effects = decide(envelope, &loaded.view, &context)?;
            let decided = ProposalMutations {
                id: envelope.proposal.id,
                version: context.version,
                mutations: &effects.mutations,
            };
            let write = Write::prepare(&mut transaction, &[decided], loaded)
                .await
                .unwrap();
            let mut written = write.run(&mut transaction).await.unwrap();
            transaction.commit().await.unwrap();
            Ok((effects.response, written.remove(0).changes))
        });
        self.changes.clear();
        let (response, changes) = decided?;
        self.changes = changes;
        Ok(response)
    }

    fn rows(&self) -> Vec<Row> {
        self.run(async |connection| {
            let mut rows = Vec::new();
            let mut take = |row| {
                rows.push(row);
                true
            };
            dump(connection, &mut take).await.unwrap();
            rows
        })
    }

    fn totals(&self) -> Totals {
        self.run(async |connection| {
            let deltas: Vec<Vec<i64>> = query_scalar("SELECT totals_delta FROM events")
                .fetch_all(connection)
                .await
                .unwrap();
            let mut counts = [0_i64; Totals::COUNTS];
            for delta in deltas {
                counts
                    .iter_mut()
                    .zip(delta)
                    .for_each(|(count, delta)| *count += delta);
            }
            Totals::from_counts(counts.map(|count| u64::try_from(count).unwrap()))
        })
    }

    fn changes(&self) -> Vec<Change> {
        self.changes.clone()
    }

    fn chunks_on(&self, node: &NodeId) -> Option<Vec<(ChunkId, ChunkRow)>> {
        let (mut chunks, mut cursor) = (Vec::new(), None);
        loop {
            let limit = 2 + chunks.len();
            let page = self
                .run(async |connection| chunks_on(connection, node, cursor.as_ref(), limit).await.unwrap());
            chunks.extend(page.items);
            cursor = page.next;
            if cursor.is_none() {
                return Some(chunks);
            }
        }
    }

    fn view(&self, reads: &ReadSet) -> Option<View> {
        let loaded: Result<_, StoreError> =
            self.run(async |connection| load(connection, reads, LoadMode::Write).await);
        Some(loaded.unwrap().view)
    }
}

#[test]
#[ignore = "scripts/test postgres"]
fn tables_behave_like_the_model() {
    let database = Database::new("conformance");
    if let Err(failure) = run(|| Tables::new(&database)) {
        panic!("{failure}");
    }
}

#[test]
#[ignore = "scripts/test postgres"]
fn tables_follow_histories_with_accidents() {
    let database = Database::new("histories");
    for sequence in zephyrfs_testkit::simulation::histories(1) {
        check(&mut Tables::new(&database), &sequence).unwrap();
    }
}
