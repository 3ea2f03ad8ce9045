//! Shared test support. All tests use the same server, each with its own database.

use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, OnceLock};
use std::time::{Duration, Instant};
use zephyrfs_core::row::Form;

use zephyrfs_core::command::{
    ApplyPolicies, ChangePolicy, ChunkPlan, HeldChunk, RecordInventory, RegisterFile, RegisterNode,
};
use zephyrfs_core::engine::Freshness;
use zephyrfs_core::id::{ChunkId, ContentHash, FileId, NodeId, RequestId};
use zephyrfs_core::units::{ByteSize, Millis};
use zephyrfs_core::{Command, Engine as _, Proposal, ReadSet};
use zephyrfs_fixtures::postgres::Server;

use crate::{NoopObserver, Observer, Options, PostgresEngine, StartError};

/// Maximum time that a test waits for anything.
pub(super) const MAX_WAIT: Duration = Duration::from_secs(60);

/// Settings of the server. Test data need not be durable.
pub(super) const FAST_SETTINGS: [&str; 5] = [
    "fsync=off",
    "synchronous_commit=off",
    "full_page_writes=off",
    "max_connections=200",
    "log_line_prefix=%d:",
];

fn server() -> &'static Mutex<Server> {
    static SERVER: OnceLock<Mutex<Server>> = OnceLock::new();
    SERVER.get_or_init(|| Mutex::new(Server::start(&FAST_SETTINGS)))
}

/// URL of a new, empty database.
pub(super) fn database(name: &str) -> String {
    server().lock().unwrap().url(name)
}

/// Runs a statement with `psql` and returns its output.
pub(super) fn sql(name: &str, statement: &str) -> String {
    server().lock().unwrap().sql(name, statement).unwrap()
}

/// Gives the lease to an instance that does not exist, for almost as long as a lease is believed.
pub(super) fn let_another_lead(name: &str) {
    let lease = "UPDATE coordinator SET leader = 'third', leader_epoch = leader_epoch + 1, \
                 leader_until = now() + interval '110 seconds'";
    sql(name, lease);
}

/// Lines of the server log about a database.
pub(super) fn log_of(name: &str) -> Vec<String> {
    let log = server().lock().unwrap().log();
    let prefix = format!("{name}:");
    log.lines()
        .filter(|line| line.starts_with(&prefix))
        .map(str::to_owned)
        .collect()
}

/// Options for an instance.
pub(super) fn options(url: &str, name: &str) -> Options {
    Options {
        url: url.to_owned(),
        password: None,
        password_file: None,
        name: name.to_owned(),
        client_address: format!("{name}:8080"),
        max_connections: 8,
        acquire_timeout: Duration::from_secs(5),
        statement_timeout: Duration::from_secs(10),
        lease: Duration::from_secs(2),
        keep_events: Duration::from_secs(900),
        upgrade_after: Duration::ZERO,
        upgrade_gate: Default::default(),
        settings: String::new(),
        observer: Arc::new(NoopObserver),
    }
}

/// Counts the reports of an engine.
#[derive(Debug, Default)]
pub(super) struct CountingObserver {
    conflicts: AtomicU64,
    lost_connections: AtomicU64,
    failed_batches: AtomicU64,
    polls: AtomicU64,
    open: AtomicU64,
}

impl CountingObserver {
    /// Number of retries after a conflict.
    pub(super) fn conflicts(&self) -> u64 {
        self.conflicts.load(Ordering::SeqCst)
    }

    /// Number of retries after a lost connection.
    pub(super) fn lost_connections(&self) -> u64 {
        self.lost_connections.load(Ordering::SeqCst)
    }

    /// Number of commands that were retried alone because another command in their batch failed.
    pub(super) fn failed_batches(&self) -> u64 {
        self.failed_batches.load(Ordering::SeqCst)
    }

    /// Number of open connections at the last poll.
    pub(super) fn open(&self) -> u64 {
        self.open.load(Ordering::SeqCst)
    }

    /// Number of polls, including failed ones.
    pub(super) fn polls(&self) -> u64 {
        self.polls.load(Ordering::SeqCst)
    }
}

impl Observer for CountingObserver {
    fn ended(&self, _operation: &'static str, _took: Duration, _is_ok: bool) {}

    fn retried(&self, operation: &'static str, cause: &'static str) {
        let count = match cause {
            "conflict" => &self.conflicts,
            "connection" => &self.lost_connections,
            "company" => &self.failed_batches,
            other => panic!("unexpected cause of a retry of {operation}: {other}"),
        };
        count.fetch_add(1, Ordering::SeqCst);
    }

    fn connections(&self, open: u32, _idle: u32) {
        self.open.store(open.into(), Ordering::SeqCst);
        self.polls.fetch_add(1, Ordering::SeqCst);
    }

    fn statement_ended(&self, _kind: &'static str, _took: Duration) {}
}

/// Options for an instance, and an observer that counts its reports.
pub(super) fn options_with_counts(url: &str, name: &str) -> (Options, Arc<CountingObserver>) {
    let counts = Arc::new(CountingObserver::default());
    let mut options = options(url, name);
    options.observer = Arc::clone(&counts) as Arc<dyn Observer>;
    (options, counts)
}

/// Starts an instance and waits until it is ready.
pub(super) async fn start(url: &str, name: &str) -> Arc<PostgresEngine> {
    start_with(options(url, name)).await
}

/// Returns the permanent error of an instance that cannot start.
pub(super) async fn startup_error(url: &str) -> String {
    let engine = PostgresEngine::start(options(url, "one")).unwrap();
    let refused = tokio::time::timeout(MAX_WAIT, engine.recovered()).await.unwrap();
    engine.stop().await;
    match refused {
        Err(StartError::Unusable(reason)) => reason,
        other => panic!("the instance must not start: {other:?}"),
    }
}

pub(super) async fn start_with(options: Options) -> Arc<PostgresEngine> {
    let engine = PostgresEngine::start(options).unwrap();
    tokio::time::timeout(MAX_WAIT, engine.recovered())
        .await
        .unwrap()
        .unwrap();
    engine
}

/// Waits until a condition holds.
pub(super) async fn wait_until(what: &str, mut holds: impl FnMut() -> bool) {
    let began = Instant::now();
    while !holds() {
        assert!(began.elapsed() < MAX_WAIT, "timeout while waiting until {what}");
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
}

/// Waits until one of the instances leads, and returns it.
pub(super) async fn leader<'e>(engines: &[&'e Arc<PostgresEngine>]) -> &'e Arc<PostgresEngine> {
    let mut found = None;
    wait_until("an instance leads", || {
        found = engines.iter().copied().find(|engine| engine.status().leads);
        found.is_some()
    })
    .await;
    found.unwrap()
}

/// A proposal with a new id.
pub(super) fn proposal(command: Command) -> Proposal {
    static NEXT: AtomicU64 = AtomicU64::new(1);
    let number = u128::from(NEXT.fetch_add(1, Ordering::Relaxed));
    Proposal {
        id: RequestId::from_bytes(number.to_be_bytes()),
        idempotency: None,
        command,
    }
}

/// Registers a node.
pub(super) fn node(id: &str) -> Proposal {
    proposal(Command::RegisterNode(RegisterNode {
        inactive_after: Millis::from_seconds(60),
        node: NodeId::from(id),
        addresses: vec![format!("{id}:7000")],
        capacity: ByteSize::new(1 << 40),
        capabilities: [("zone".to_owned(), "z1".to_owned())].into(),
        peers: Vec::new(),
        resumes: false,
        is_foreign: false,
    }))
}

/// Registers the nodes for the chunks of [`file`].
pub(super) async fn register_nodes(engine: &PostgresEngine) {
    for id in ["n1", "n2", "n3"] {
        engine.execute(node(id), MAX_WAIT).await.unwrap();
    }
}

/// Waits until the pool has a connection. Opening one may take longer than a short `acquire_timeout`.
pub(super) async fn until_connected(engine: &PostgresEngine) {
    let began = Instant::now();
    while let Err(error) = engine.files("", None, 10, Freshness::default()).await {
        assert!(began.elapsed() < MAX_WAIT, "{error:?}");
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
}

/// Returns true if the file exists.
pub(super) async fn has_file(engine: &PostgresEngine, id: &str) -> bool {
    let reads = ReadSet {
        files: vec![FileId::from(id)],
        ..ReadSet::default()
    };
    let view = engine.view(reads, Freshness::default()).await.unwrap();
    view.value.files.contains_key(&FileId::from(id))
}

/// Registers a file with this number of chunks, each on three nodes.
pub(super) fn file(id: &str, chunks: u32) -> Proposal {
    let plan = |index| ChunkPlan {
        id: ChunkId::from(format!("{id}-{index}")),
        hash: ContentHash::from(format!("hash of {id}-{index}").as_str()),
        size: ByteSize::new(4 << 20),
        index,
        targets: vec![0, 1, 2],
    };
    proposal(Command::RegisterFile(RegisterFile {
        author: zephyrfs_core::command::Author::Trusted,
        file: FileId::from(id),
        name: format!("{id}.bin"),
        size: ByteSize::new(u64::from(chunks) << 22),
        hash: ContentHash::from(id),
        owner: None,
        chunks: (0..chunks).map(plan).collect(),
        nodes: ["n1", "n2", "n3"].into_iter().map(NodeId::from).collect(),
        wanted: 3,
        max_copies: 10,
        task_time: Millis::new(30_000),
        overwrites: false,
        replaces: None,
        repeats: Vec::new(),
        keep_for: Default::default(),
    }))
}

/// Confirms the first chunk of a [`file`].
pub(super) fn confirmation(node: &str, file: &str) -> Proposal {
    proposal(Command::RecordInventory(RecordInventory {
        node: node.into(),
        held: vec![HeldChunk {
            chunk: format!("{file}-0").into(),
            hash: format!("hash of {file}-0").into(),
            size: ByteSize::new(4 << 20),
            form: Form::Whole,
            is_new_shard: false,
            further: Default::default(),
        }],
        missing: Vec::new(),
        quarantine: Millis::new(0),
        max_copies: 10,
        removed: Vec::new(),
        order: None,
        is_verified: false,
        vouched: Default::default(),
    }))
}

/// Sets a quota that counts only new files.
pub(super) async fn set_quota(engine: &PostgresEngine, prefix: &str, bytes: u64) {
    let change = proposal(Command::ChangePolicy(ChangePolicy {
        prefix: prefix.to_owned(),
        quota: Some(Some(ByteSize::new(bytes))),
        ..ChangePolicy::default()
    }));
    let applied = ApplyPolicies {
        files: Vec::new(),
        finished: Some((prefix.to_owned(), change.id)),
    };
    for step in [change, proposal(Command::ApplyPolicies(applied))] {
        engine.execute(step, MAX_WAIT).await.unwrap();
    }
}
