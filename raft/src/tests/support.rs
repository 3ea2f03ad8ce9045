//! Helpers for tests.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use openraft::TokioRuntime;
use zephyrfs_core::Command;
use zephyrfs_core::Proposal;
use zephyrfs_core::command::{ChunkPlan, RegisterFile, RegisterNode};
use zephyrfs_core::encoding::Version;
use zephyrfs_core::id::{ChunkId, ContentHash, FileId, NodeId, RequestId};
use zephyrfs_core::units::{ByteSize, Millis, Timestamp};

use crate::disk::{Disk, Files};
use crate::engine::{Clock, Formation, Options, RaftEngine, StartError, Timing};
use crate::error::StoreError;
use crate::exchange::StoppedReplica;
use crate::meter::NoopObserver;
use crate::peers::NoTransport;
use crate::types::Peer;
use crate::workers::Threads;

/// Timeout of writes in tests.
pub(super) const TIMEOUT: Duration = Duration::from_secs(60);

pub(crate) type TestEngine = Arc<RaftEngine<TokioRuntime>>;

/// Starts an engine with a fixed clock and waits until it is ready.
pub(crate) async fn start(disk: impl Disk) -> TestEngine {
    start_with(disk, |_| {}).await
}

/// Starts an engine with changed timing.
pub(super) async fn start_with(disk: impl Disk, change: impl FnOnce(&mut Timing)) -> TestEngine {
    let mut timing = timing();
    change(&mut timing);
    let engine = RaftEngine::start(options(disk, timing)).await.unwrap();
    engine.recovered().await.unwrap();
    engine
}

/// Starts an engine and returns its error, if any.
pub(super) async fn try_start(disk: impl Disk) -> Result<TestEngine, StartError> {
    RaftEngine::start(options(disk, timing())).await
}

/// Drops a stopped engine, and waits until its files are unlocked. Tasks of openraft read them until they notice the stop.
pub(super) async fn release(engine: TestEngine, directory: &Path) {
    drop(engine);
    let is_locked = || {
        matches!(
            StoppedReplica::open(&disk(directory)),
            Err(StoreError::Locked { .. })
        )
    };
    let unlocked = async {
        while is_locked() {
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
    };
    tokio::time::timeout(TIMEOUT, unlocked).await.unwrap();
}

pub(super) fn timing() -> Timing {
    Timing {
        heartbeat: Duration::from_millis(80),
        election: (Duration::from_millis(250), Duration::from_millis(400)),
        flush: Duration::from_millis(50),
        snapshot_every: 100_000,
        keep_entries: 0,
        upgrade_after: Duration::ZERO,
        upgrade_gate: Default::default(),
    }
}

pub(super) fn options(disk: impl Disk, timing: Timing) -> Options {
    Options {
        peer: Peer {
            name: "alone".to_owned(),
            address: "127.0.0.1:8092".to_owned(),
            client_address: "127.0.0.1:8080".to_owned(),
        },
        formation: Formation::default(),
        transport: Arc::new(NoTransport),
        disk: Arc::new(disk),
        workers: Arc::new(Threads),
        clock: Clock::new(|| Timestamp::from_millis(1_700_000_000_000)),
        cache_size: 16 << 20,
        max_pending_bytes: 64 << 20,
        timing,
        newest_version: Version::NEWEST,
        settings: String::new(),
        observer: Arc::new(NoopObserver),
    }
}

/// Creates a proposal with a unique id.
pub(super) fn proposal(command: Command) -> Proposal {
    static NEXT: AtomicU64 = AtomicU64::new(1);
    let number = u128::from(NEXT.fetch_add(1, Ordering::Relaxed));
    Proposal {
        id: RequestId::from_bytes(number.to_be_bytes()),
        idempotency: None,
        command,
    }
}

/// Creates a registration of a node.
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

/// Creates a registration of a file whose chunks each have three replicas.
pub(super) fn file(id: &str, chunks: u32) -> Proposal {
    let plan = |index| {
        let id = blake3::hash(format!("{id}-{index}").as_bytes()).to_hex();
        ChunkPlan {
            id: ChunkId::from(id.as_str()),
            hash: ContentHash::from(id.as_str()),
            size: ByteSize::new(4 << 20),
            index,
            targets: vec![0, 1, 2],
        }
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

pub(super) fn deletion(id: &str) -> Proposal {
    proposal(Command::DeleteFile(zephyrfs_core::command::DeleteFile {
        file: id.into(),
        keep_for: Default::default(),
    }))
}

pub(crate) fn disk(directory: &Path) -> Files {
    Files::new(directory.join("coordinator.db")).unwrap()
}

/// Contents of all files in a directory and its subdirectories, by relative path.
pub(crate) fn content(directory: &Path) -> BTreeMap<PathBuf, Vec<u8>> {
    let mut files = BTreeMap::new();
    for entry in std::fs::read_dir(directory).unwrap() {
        let path = entry.unwrap().path();
        let name = PathBuf::from(path.file_name().unwrap());
        if path.is_dir() {
            let inner = content(&path).into_iter();
            files.extend(inner.map(|(inner, bytes)| (name.join(inner), bytes)));
        } else {
            files.insert(name, std::fs::read(path).unwrap());
        }
    }
    files
}

/// Creates files from their contents by relative path.
pub(super) fn write_files(directory: &Path, files: &BTreeMap<PathBuf, Vec<u8>>) {
    for (name, bytes) in files {
        let path = directory.join(name);
        std::fs::create_dir_all(path.parent().unwrap()).unwrap();
        std::fs::write(path, bytes).unwrap();
    }
}
