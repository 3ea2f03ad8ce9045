//! Concurrent writes to the same rows through two instances, with a watcher.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use futures::future::join_all;
use proptest::strategy::{Strategy as _, ValueTree as _};
use proptest::test_runner::TestRunner;
use sqlx::{Connection as _, PgConnection};
use zephyrfs_core::command::{ChangePolicy, DeleteFile};
use zephyrfs_core::engine::{Engine, EngineError};
use zephyrfs_core::event::{Change, ChunkChanged, FileChanged, TaskChanged};
use zephyrfs_core::id::{ChunkId, FileId, NodeId, TaskId};
use zephyrfs_core::model::invariants;
use zephyrfs_core::row::{ChunkCopy, Policies, Row};
use zephyrfs_core::units::{AppliedIndex, ByteSize, Millis};
use zephyrfs_core::{Command, Mutation, Proposal, ReadSet, Rejection, Totals};
use zephyrfs_testkit::conformance::sequences;
use zephyrfs_testkit::dumps::dumped_rows;

use super::support::{
    MAX_WAIT, confirmation, database, file, leader, options_with_counts, proposal, register_nodes, set_quota,
    sql, start, start_with, wait_until,
};
use super::usage::assert_stored_usage;
use crate::PostgresEngine;
use crate::error::StoreError;
use crate::load::{LoadMode, load};
use crate::session::Session;
use crate::write::{ProposalMutations, Write};

/// Number of concurrent workers.
const WORKERS: usize = 8;

/// Number of random sequences that the workers execute.
const SEQUENCES: usize = 60;

/// Commands of random sequences, without those with text that PostgreSQL cannot store.
fn commands() -> Vec<Proposal> {
    let mut runner = TestRunner::deterministic();
    let mut all = Vec::new();
    for _ in 0..SEQUENCES {
        let sequence = sequences().new_tree(&mut runner).unwrap().current();
        let each = sequence.steps().map(|(_, envelope)| envelope.proposal.clone());
        all.extend(each.filter(|proposal| !format!("{proposal:?}").contains("\\0")));
    }
    all
}

/// State that a watcher derives from the events.
#[derive(Debug, Default, PartialEq)]
struct WatcherState {
    files: BTreeSet<FileId>,
    chunks: BTreeMap<ChunkId, Vec<ChunkCopy>>,
    tasks: BTreeMap<(NodeId, ChunkId), TaskId>,
}

impl WatcherState {
    fn of_rows(rows: &[Row]) -> Self {
        let mut state = Self::default();
        for row in rows {
            match row {
                Row::File(id, _) if id.is_current() => {
                    state.files.insert(id.clone());
                }
                Row::Chunk(id, chunk) => {
                    state.chunks.insert(id.clone(), chunk.replicas.clone());
                }
                Row::Task(node, chunk, task) => {
                    state.tasks.insert((node.clone(), chunk.clone()), task.id);
                }
                _ => {}
            }
        }
        state
    }

    /// Applies a change and checks that it is consistent with the current state.
    fn apply(&mut self, change: &Change) {
        match change {
            Change::File(id, FileChanged::Registered(_)) => {
                assert!(self.files.insert(id.clone()), "{change:?}")
            }
            Change::File(id, FileChanged::Deleted) => assert!(self.files.remove(id), "{change:?}"),
            Change::File(id, _) => assert!(self.files.contains(id), "{change:?}"),
            Change::Chunk(id, ChunkChanged::Created { replicas, .. }) => {
                let before = self.chunks.insert(id.clone(), replicas.to_vec());
                assert_eq!(before, None, "{change:?}");
            }
            Change::Chunk(id, ChunkChanged::Replicas { replicas }) => {
                let before = self.chunks.insert(id.clone(), replicas.to_vec());
                assert!(before.is_some(), "{change:?}");
            }
            Change::Chunk(id, ChunkChanged::Deleted) => {
                assert!(self.chunks.remove(id).is_some(), "{change:?}")
            }
            Change::Chunk(id, _) => assert!(self.chunks.contains_key(id), "{change:?}"),
            Change::Task(node, chunk, TaskChanged::Made { id, .. }) => {
                let before = self.tasks.insert((node.clone(), chunk.clone()), *id);
                assert_eq!(before, None, "{change:?}");
            }
            Change::Task(node, chunk, TaskChanged::Renewed { id, .. }) => {
                assert_eq!(
                    self.tasks.get(&(node.clone(), chunk.clone())),
                    Some(id),
                    "{change:?}"
                );
            }
            Change::Task(node, chunk, TaskChanged::Ended { id, .. }) => {
                let before = self.tasks.remove(&(node.clone(), chunk.clone()));
                assert_eq!(before, Some(*id), "{change:?}");
            }
            Change::Node(..) | Change::Cluster(_) => {}
        }
    }
}

/// Reads all events until `until`, with a small limit.
async fn watch(
    engine: &PostgresEngine,
    after: AppliedIndex,
    until: AppliedIndex,
    state: &mut WatcherState,
) -> AppliedIndex {
    let mut sequence = after;
    while sequence < until {
        let events = engine.events(sequence, 7, Duration::from_secs(1)).await.unwrap();
        for group in &events.groups {
            assert!(group.index > sequence, "{:?} after {sequence:?}", group.index);
            sequence = group.index;
            group.changes.iter().for_each(|change| state.apply(change));
        }
        assert!(events.through >= sequence);
        sequence = events.through;
    }
    sequence
}

async fn rows(engine: &PostgresEngine) -> (AppliedIndex, Vec<Row>) {
    dumped_rows(engine).await.unwrap()
}

/// Retries as a client does. On a starved machine, an instance may find the database too slow, and apply nothing for a moment.
async fn execute_when_available(engine: &PostgresEngine, command: &Proposal) -> Result<(), EngineError> {
    let began = std::time::Instant::now();
    loop {
        let repeated = Proposal {
            idempotency: command.idempotency.clone(),
            ..proposal(command.command.clone())
        };
        match engine.execute(repeated, MAX_WAIT).await {
            Err(EngineError::Unavailable { .. }) if began.elapsed() < MAX_WAIT => {
                tokio::time::sleep(Duration::from_millis(100)).await;
            }
            result => return result.map(drop),
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "scripts/test postgres"]
async fn concurrent_writes_keep_rows_events_and_totals_consistent() {
    let url = database("hammer");
    let engines = [start(&url, "one").await, start(&url, "other").await];
    leader(&[&engines[0], &engines[1]]).await;
    let commands = Arc::new(commands());
    assert!(commands.len() > 1_000, "{} commands", commands.len());
    let workers = (0..WORKERS).map(|worker| {
        let (engine, commands) = (Arc::clone(&engines[worker % 2]), Arc::clone(&commands));
        tokio::spawn(async move {
            let mut done = 0;
            // Consecutive commands go to different workers, so the workers access the same rows.
            for command in commands.iter().skip(worker).step_by(WORKERS) {
                match execute_when_available(&engine, command).await {
                    Ok(()) => done += 1,
                    Err(EngineError::Rejected { .. }) => {}
                    Err(error) => panic!("{error}"),
                }
            }
            done
        })
    });
    let workers: Vec<_> = workers.collect();
    // Meanwhile, watch one instance and check the rows of the other.
    let mut state = WatcherState::default();
    let mut sequence = AppliedIndex::new(0);
    let mut done = 0;
    for worker in workers {
        let known = engines[0].totals().index;
        sequence = watch(&engines[0], sequence, known, &mut state).await;
        let (_, rows) = rows(&engines[1]).await;
        if let Err(broken) = invariants::check(&rows) {
            panic!("during the writes: {broken}");
        }
        done += worker.await.unwrap();
    }
    assert!(done > 500, "{done} commands had an effect");
    let written: u64 = sql("hammer", "SELECT count(*) FROM events").parse().unwrap();
    wait_until("every event has a sequence number", || {
        engines[0].totals().index.get() == written + 1
    })
    .await;
    let (index, rows) = rows(&engines[1]).await;
    assert_eq!(index.get(), written + 1);
    watch(&engines[0], sequence, index, &mut state).await;
    assert_eq!(state, WatcherState::of_rows(&rows));
    invariants::check(&rows).unwrap();
    let mut recount = Totals::default();
    rows.iter().for_each(|row| recount.count(row));
    assert_eq!(engines[0].totals().value, recount);
    assert_stored_usage("hammer", &rows);
    for engine in &engines {
        engine.stop().await;
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "scripts/test postgres"]
async fn writes_during_polls_are_counted_once() {
    let (options, counts) = options_with_counts(&database("counted_once"), "one");
    let engine = start_with(options).await;
    register_nodes(&engine).await;
    let (last_poll, mut files) = (counts.polls() + 50, 0);
    while counts.polls() < last_poll {
        files += 1;
        engine
            .execute(file(&format!("f{files}"), 1), MAX_WAIT)
            .await
            .unwrap();
        assert_eq!(engine.totals().value.files, files);
    }
    engine.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "scripts/test postgres"]
async fn instances_share_quotas_exactly_and_conflict_only_at_their_end() {
    let url = database("quotas");
    let engines = [start(&url, "one").await, start(&url, "other").await];
    register_nodes(&engines[0]).await;
    set_quota(&engines[0], "a/", 250 << 22).await;
    set_quota(&engines[0], "a/b/", 230 << 22).await;
    let register = async |round: usize| {
        let write = |number: usize| {
            engines[number % 2].execute(
                file(&format!("{}{round}-{number}", ["a/", "a/b/"][number / 2 % 2]), 1),
                MAX_WAIT,
            )
        };
        let refused: Vec<_> = join_all((0..400).map(write))
            .await
            .into_iter()
            .filter_map(Result::err)
            .collect();
        for error in &refused {
            assert!(
                matches!(
                    error,
                    EngineError::Rejected {
                        rejection: Rejection::QuotaExceeded { .. },
                        ..
                    }
                ),
                "{error}"
            );
        }
        400 - refused.len()
    };
    assert_eq!(register(1).await, 400);
    assert_eq!(outdated_writes("quotas"), 0);
    assert_eq!(register(2).await, 50 + 30);
    assert_eq!(
        sql("quotas", "SELECT count(*) FROM files WHERE file_id LIKE 'a/b/%'"),
        "230"
    );
    invariants::check(&rows(&engines[1]).await.1).unwrap();
    join_all(engines.iter().map(|engine| engine.stop())).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "scripts/test postgres"]
async fn instances_share_budgets_for_history_exactly() {
    let url = database("budgets");
    let engines = [start(&url, "one").await, start(&url, "other").await];
    register_nodes(&engines[0]).await;
    let shared = ChangePolicy {
        prefix: Policies::SHARED_BUDGET.to_owned(),
        history_budget: Some(Some(ByteSize::new(15 << 22))),
        ..ChangePolicy::default()
    };
    let shared = proposal(Command::ChangePolicy(shared));
    engines[0].execute(shared, MAX_WAIT).await.unwrap();
    set_quota(&engines[0], "a/", 20 << 22).await;
    let write = async |number: usize, round: usize| {
        let id = format!("{}{number}", ["a/", "b/"][number / 20]);
        let content = format!("{id}-{round}");
        let mut registration = file(&content, 1);
        if let Command::RegisterFile(command) = &mut registration.command {
            command.file = id.into();
            command.keep_for = Millis::from_seconds(1_000);
        }
        let engine = &engines[number % 2];
        match engine.execute(registration, MAX_WAIT).await {
            Ok(_) => engine
                .execute(confirmation("n1", &content), MAX_WAIT)
                .await
                .map(|_| 1)
                .unwrap(),
            Err(EngineError::Rejected {
                rejection: Rejection::HistoryFull { .. },
                ..
            }) => 0,
            Err(error) => panic!("{error}"),
        }
    };
    let mut accepted = Vec::new();
    for round in 0..3 {
        let results = join_all((0..40).map(|number| write(number, round))).await;
        accepted.push([&results[..20], &results[20..]].map(|results| results.iter().sum::<i32>()));
    }
    assert_eq!(accepted, [[20, 20], [20, 15], [0, 0]]);
    invariants::check(&rows(&engines[1]).await.1).unwrap();
    join_all(engines.iter().map(|engine| engine.stop())).await;
}

/// Counts conflicts without timeouts of locks, which a busy machine can cause.
fn outdated_writes(database: &str) -> usize {
    super::support::log_of(database)
        .iter()
        .filter(|line| line.contains("ERROR") && !line.contains("lock timeout"))
        .count()
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "scripts/test postgres"]
async fn commands_that_share_a_chunk_share_batches() {
    let engine = start(&database("equal"), "one").await;
    register_nodes(&engine).await;
    let run = async |commands: Vec<Proposal>| {
        for result in join_all(
            commands
                .into_iter()
                .map(|command| engine.execute(command, MAX_WAIT)),
        )
        .await
        {
            result.unwrap();
        }
        invariants::check(&rows(&engine).await.1).unwrap();
    };
    let ids = || (0..200).map(|number| FileId::from(format!("f{number:03}")));
    let copy = |id| {
        let mut copy = file("f", 1);
        if let Command::RegisterFile(register) = &mut copy.command {
            register.file = id;
        }
        copy
    };
    run(ids()
        .map(copy)
        .chain(["n1", "n2", "n3"].map(|node| confirmation(node, "f")))
        .collect())
    .await;
    assert_eq!(outdated_writes("equal"), 0);
    assert_eq!(
        sql("equal", "SELECT count(DISTINCT xmin::text) < 50 FROM files"),
        "t"
    );
    // Each deletion passes the chunk to a sharer, which the batch may not have loaded.
    run(ids()
        .take(150)
        .map(|file| {
            proposal(Command::DeleteFile(DeleteFile {
                file,
                keep_for: Default::default(),
            }))
        })
        .collect())
    .await;
    assert_eq!(
        sql("equal", "SELECT home_file_id, sharers FROM chunks"),
        "f150|49"
    );
    engine.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "scripts/test postgres"]
async fn move_out_of_an_inner_quota_competes_with_a_new_file() {
    let url = database("moved_out");
    let engine = start(&url, "one").await;
    register_nodes(&engine).await;
    for prefix in ["a/", "a/b/"] {
        set_quota(&engine, prefix, 4 << 20).await;
    }
    engine.execute(file("a/b/f", 1), MAX_WAIT).await.unwrap();
    let mut session = Session::lasting(PgConnection::connect(&url).await.unwrap());
    let reads = ReadSet {
        policies: true,
        ..ReadSet::default()
    };
    let loaded = load(&mut session, &reads, LoadMode::Write).await.unwrap();
    let mut inner = loaded.view.policies.0["a/b/"].clone();
    (inner.files, inner.bytes) = (0, 0);
    let moved = ProposalMutations {
        version: zephyrfs_core::encoding::Version::NEWEST,
        id: file("unused", 0).id,
        mutations: &[Mutation::PutPolicy("a/b/".to_owned(), inner)],
    };
    let write = Write::prepare(&mut session, &[moved], loaded).await.unwrap();
    engine.execute(file("a/new", 1), MAX_WAIT).await.unwrap();
    assert!(matches!(
        write.run(&mut session).await,
        Err(StoreError::Conflict(_))
    ));
    engine.stop().await;
}
