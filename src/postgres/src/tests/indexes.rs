//! Checks that no statement reads many more rows than it needs, even in large tables.

use std::collections::BTreeMap;

use proptest::strategy::{Strategy as _, ValueTree as _};
use proptest::test_runner::TestRunner;
use zephyrfs_core::command::{ChangePolicy, DeleteFile};
use zephyrfs_core::engine::{Engine as _, EngineError};
use zephyrfs_core::id::FileId;
use zephyrfs_core::{Command, Proposal};
use zephyrfs_fixtures::postgres::Server;
use zephyrfs_testkit::conformance::sequences;

use super::support::{
    FAST_SETTINGS, MAX_WAIT, database, file, options, proposal, register_nodes, sql, start, start_with,
    wait_until,
};
use super::unresponsive_server::all_operations;
use crate::PostgresEngine;

const NAME: &str = "indexes";

/// Number of additional rows in each table.
const ROWS: u32 = 30_000;

/// More rows than any statement reads through an index. The largest numbers are the copies of the largest file, and the
/// events that are deleted at once.
const MAX_ROWS_READ: u64 = 15_000;

/// Number of random command sequences.
const SEQUENCES: usize = 40;

/// What the planner knows of tables that have filled up since their last analysis.
const STATISTICS_OF_EMPTY_TABLES: &str =
    "UPDATE pg_class SET reltuples = 0, relpages = 1 WHERE relnamespace = current_schema()::regnamespace";

/// Statements that scan a whole table on purpose. All nodes are cached with their heartbeats. An index to find silent
/// nodes would have to be updated with every heartbeat.
const ON_PURPOSE: [(&str, &str); 3] = [
    ("ORDER BY nodes.node_id", "nodes"),
    ("ORDER BY nodes.node_id", "heartbeats"),
    ("WITH late AS MATERIALIZED", "heartbeats"),
];

/// Table, order that puts the row to copy first, and the new key of the copies.
const TABLES: [(&str, &str, &str); 11] = [
    ("nodes", "node_id = 'n1' DESC", "'node_id', node_id || number"),
    (
        "heartbeats",
        "node_id = 'n1' DESC",
        "'node_id', node_id || number",
    ),
    ("files", "file_id", "'file_id', file_id || number"),
    (
        "chunks",
        "home_file_id IS NOT NULL DESC",
        // Sorts before all other ids.
        "'chunk_id', '!' || number || chunk_id",
    ),
    (
        "chunk_replicas",
        "chunk_id",
        "'chunk_id', chunk_id || '-copy-' || number",
    ),
    (
        "chunk_sharers",
        "chunk_id",
        "'chunk_id', chunk_id || '-copy-' || number",
    ),
    ("requests", "request_key", "'request_key', request_key || number"),
    (
        "tasks",
        "deadline DESC",
        "'chunk_id', chunk_id || '-copy-' || number",
    ),
    ("node_usage", "node_id", "'node_id', node_id || number"),
    ("releases", "release_id", "'release_id', gen_random_uuid()"),
    (
        "events",
        "place",
        "'event_id', gen_random_uuid(), 'place', 1000000 + number",
    ),
];

/// Executes random command sequences. The rules may reject some commands.
async fn random_commands(engine: &PostgresEngine, runner: &mut TestRunner) {
    for _ in 0..SEQUENCES {
        let sequence = sequences().new_tree(runner).unwrap().current();
        for (_, envelope) in sequence.steps() {
            // PostgreSQL cannot store text with NUL.
            if format!("{envelope:?}").contains("\\0") {
                continue;
            }
            let mut one = proposal(envelope.proposal.command.clone());
            one.idempotency.clone_from(&envelope.proposal.idempotency);
            match engine.execute(one, MAX_WAIT).await {
                Ok(_) | Err(EngineError::Rejected { .. }) => {}
                Err(error) => panic!("{envelope:?}: {error}"),
            }
        }
    }
}

async fn run_all_statements(url: &str, fullest_node: &str, runner: &mut TestRunner) {
    let engine = start_with(options(url, "one")).await;
    // A dump reads everything on purpose.
    for (name, operation) in all_operations(&engine)
        .into_iter()
        .filter(|(name, _)| *name != "dump")
    {
        assert_eq!(operation.await, Ok(()), "{name}");
    }
    for node in [fullest_node, "unknown"] {
        engine.chunks_on(&node.into(), None, 100).await.unwrap();
    }
    random_commands(&engine, runner).await;
    engine.stop().await;
}

/// Adds rows to each table by copying one.
fn fill(server: &Server) {
    for (table, kind, key) in TABLES {
        let fill = format!(
            "INSERT INTO {table} SELECT (jsonb_populate_record(one, jsonb_build_object({key}))).* FROM {table} AS one, generate_series(1, {ROWS}) AS number \
             WHERE one.ctid = (SELECT ctid FROM {table} ORDER BY {kind} LIMIT 1)"
        );
        server.sql(NAME, &fill).unwrap();
        let count = server.sql(NAME, &format!("SELECT count(*) FROM {table}"));
        assert!(count.unwrap().parse::<u32>().unwrap() >= ROWS, "{table}");
    }
    let place = "UPDATE coordinator SET last_place = (SELECT max(place) FROM events)";
    server.sql(NAME, place).unwrap();
}

/// Makes the server log how many rows each statement reads.
fn explain(server: &Server) {
    for setting in [
        "session_preload_libraries = auto_explain",
        "auto_explain.log_min_duration = 0",
        "auto_explain.log_analyze = on",
        "auto_explain.log_timing = off",
    ] {
        let set = format!("ALTER DATABASE {NAME} SET {setting}");
        server
            .sql("postgres", &format!("LOAD 'auto_explain'; {set}"))
            .unwrap();
    }
}

/// Returns the number after `words` in a line.
fn number(line: &str, words: &str) -> Option<f64> {
    let (_, rest) = line.split_once(words)?;
    let end = rest.find(|letter: char| !letter.is_ascii_digit() && letter != '.');
    rest[..end.unwrap_or(rest.len())].parse().ok()
}

/// Returns the maximum number of rows that each statement read in one step, by statement and table.
fn read(log: &str) -> BTreeMap<(String, String), u64> {
    let mut most = BTreeMap::new();
    for entry in log.split("  plan:\n").skip(1) {
        let entry: Vec<&str> = entry.lines().take_while(|line| line.starts_with('\t')).collect();
        let plan = entry
            .iter()
            .position(|line| line.contains("(cost="))
            .unwrap_or(entry.len());
        let statement = entry[..plan].join("\n");
        let (mut table, mut rows, mut loops) = (String::new(), 0.0, 0.0);
        for line in &entry[plan..] {
            if line.contains("(cost=") {
                let of_table = line.split_once(" on ").map(|(_, table)| table.split_whitespace());
                table = of_table
                    .and_then(|mut words| words.next())
                    .unwrap_or_default()
                    .to_owned();
                rows = number(line, "(actual rows=").unwrap_or_default();
                loops = number(line, "loops=").unwrap_or_default();
            } else if line.contains("Rows Removed by") {
                rows += number(line, ": ").unwrap_or_default();
            }
            // Joins and sorts read no table themselves.
            if table.is_empty() {
                continue;
            }
            #[allow(
                clippy::cast_possible_truncation,
                clippy::cast_sign_loss,
                reason = "a count of rows"
            )]
            let read = (rows * loops) as u64;
            let entry = most.entry((statement.clone(), table.clone())).or_insert(read);
            *entry = read.max(*entry);
        }
    }
    most
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "scripts/test postgres"]
async fn statements_read_few_rows_of_large_tables() {
    let server = Server::start(&[FAST_SETTINGS.as_slice(), &["autovacuum=off"]].concat());
    let url = server.url(NAME);
    let mut runner = TestRunner::deterministic();
    let engine = start_with(options(&url, "one")).await;
    register_nodes(&engine).await;
    random_commands(&engine, &mut runner).await;
    // The random commands may have left a quota for all files. The copies keep the policy from being empty.
    let no_quota = ChangePolicy {
        versions: zephyrfs_core::row::VersionChange::default(),
        prefix: String::new(),
        copies: Some(Some(3)),
        keep_deleted: None,
        expire_after: None,
        requires_encryption: None,
        public: None,
        is_lifecycle_rule: false,
        coverage: zephyrfs_core::row::Coverage::Start,
        quota: Some(None),
        data_shards: None,
        history_budget: None,
    };
    engine
        .execute(proposal(Command::ChangePolicy(no_quota)), MAX_WAIT)
        .await
        .unwrap();
    // More chunks than one release step processes.
    engine.execute(file("large", 2_000), MAX_WAIT).await.unwrap();
    let large = FileId::from("large");
    let delete = proposal(Command::DeleteFile(DeleteFile {
        file: large,
        keep_for: Default::default(),
    }));
    engine.execute(delete, MAX_WAIT).await.unwrap();
    wait_until("every event has a sequence number", || {
        server
            .sql(NAME, "SELECT count(*) FROM events WHERE place IS NULL")
            .unwrap()
            == "0"
    })
    .await;
    engine.stop().await;
    fill(&server);
    let fullest = server
        .sql(
            NAME,
            "SELECT mode() WITHIN GROUP (ORDER BY node_id) FROM chunk_replicas",
        )
        .unwrap();
    explain(&server);

    run_all_statements(&url, &fullest, &mut runner).await;
    server.sql(NAME, STATISTICS_OF_EMPTY_TABLES).unwrap();
    run_all_statements(&url, &fullest, &mut runner).await;

    let mut read = read(&server.log());
    for (table, ..) in TABLES {
        assert!(
            read.keys().any(|(_, of)| of == table),
            "no statement read {table}"
        );
    }
    read.retain(|(statement, table), rows| {
        let is_on_purpose = |(words, of): &(&str, &str)| statement.contains(words) && table == of;
        *rows > MAX_ROWS_READ && !ON_PURPOSE.iter().any(is_on_purpose)
    });
    assert!(read.is_empty(), "statements that read too many rows: {read:#?}");
}

/// Registers a file in `folder` that shares its chunk with the files of this number in all other folders.
fn equal_file(folder: &str, number: u64) -> Proposal {
    let mut registration = file(&number.to_string(), 1);
    if let Command::RegisterFile(command) = &mut registration.command {
        command.file = format!("{folder}/{number}").into();
    }
    registration
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "scripts/test postgres"]
async fn batch_does_not_look_up_each_file_for_each_shared_chunk() {
    const DATABASE: &str = "sharer_lookups";
    const FILES: u64 = 300;
    let engine = start(&database(DATABASE), "one").await;
    register_nodes(&engine).await;
    for folder in ["original", "first copy", "second copy"] {
        let files: Vec<_> = (0..FILES).map(|number| equal_file(folder, number)).collect();
        for result in engine.execute_together(&files, MAX_WAIT).await.unwrap() {
            result.unwrap();
        }
    }
    engine.stop().await;
    drop(engine);

    // A connection publishes its statistics at the latest when it ends.
    let others = "FROM pg_stat_activity WHERE datname = current_database() AND pid <> pg_backend_pid()";
    let count = |query: &str| sql(DATABASE, query).parse::<u64>().unwrap();
    wait_until("all connections have ended", || {
        count(&format!("SELECT count(*) {others}")) == 0
    })
    .await;
    let work = count(
        "SELECT idx_scan + idx_tup_fetch + seq_tup_read FROM pg_stat_user_tables WHERE relname = 'chunk_sharers'",
    );
    assert_eq!(count("SELECT count(*) FROM chunk_sharers"), 2 * FILES);
    assert!((FILES..30 * FILES).contains(&work), "{work} lookups and rows");
}
