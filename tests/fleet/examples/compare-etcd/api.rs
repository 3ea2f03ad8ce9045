//! Operations that are compared, and the interface through which the load calls both systems.

use std::future::Future;
use std::ops::Range;
use std::path::Path;

use bytesize::ByteSize;
use prost::Message as _;
use rand::rngs::SmallRng;
use rand::{RngExt as _, SeedableRng as _};
use tonic::Status;
use tonic::transport::Channel;
use zephyrfs_fleet::content::{FileFactory, FileShape};

use crate::error::CompareError;
use crate::process::Launch;

/// Size of the files, the same as the default of `fleet bench`.
const SHAPE: FileShape = FileShape {
    chunks: 8,
    chunk_size: ByteSize::mib(4),
};

/// Files in one RegisterFiles, and chunks in one FindChunks.
pub(crate) const BATCH: usize = 100;

/// An operation of the coordinator and its counterpart in etcd.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Operation {
    /// RegisterFile; in etcd a transaction of one comparison and nine puts.
    Write,
    /// RegisterFiles with [`BATCH`] files. Its rate counts files. etcd has no counterpart with a result for each.
    WriteBatch,
    /// FindChunkLocations; in etcd the range of one key. Both are linearizable.
    Read,
    /// The same read, answered from the local state of the member.
    ReadLocal,
    /// FindChunks with [`BATCH`] chunks; in etcd a transaction of as many ranges. Both are linearizable.
    ReadBatch,
    /// NodeHeartbeat; in etcd LeaseKeepAlive with one message.
    Heartbeat,
}

/// Status that a member reports.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct MemberStatus {
    pub(crate) is_leader: bool,
    pub(crate) has_leader: bool,
    /// Raft term, which increases with each election.
    pub(crate) term: u64,
}

/// Raft timers, which determine how fast a failed leader is replaced.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Timers {
    /// Defaults of the system.
    Default,
    /// Heartbeat interval of 100 ms and election timeout of 1 to 2 s: the defaults of etcd.
    Slow,
}

/// A client for one of the compared systems, over one connection to one member.
pub(crate) trait Api: Clone + Send + Sync + 'static {
    /// Name in messages.
    const SYSTEM: &'static str;
    /// Number of ports per member. The first is the client port.
    const PORTS: usize;
    /// Data written before the measurement, which reads and heartbeats refer to. Shared by all clients.
    type Dataset: Clone + Send + Sync + 'static;

    /// Returns the command that starts a member. `ports` are those of all members.
    fn launch(
        program: &Path,
        folder: &Path,
        ports: &[Vec<u16>],
        member: usize,
        timers: Timers,
    ) -> Result<Launch, CompareError>;

    /// Creates a client for the member that listens at `port`.
    fn from_channel(channel: Channel, port: u16) -> Self;

    fn status(&self) -> impl Future<Output = Result<MemberStatus, Status>> + Send;

    /// Writes data without which writes fail, such as heartbeats of nodes. Repeated every few seconds during a
    /// measurement.
    fn keep_alive(&self) -> impl Future<Output = Result<(), Status>> + Send;

    /// Writes the data that reads refer to.
    fn write_dataset(
        &self,
        content: &mut Content,
    ) -> impl Future<Output = Result<Self::Dataset, Status>> + Send;

    /// Writes the data that heartbeats refer to.
    fn prepare_heartbeats(&self) -> impl Future<Output = Result<(), Status>> + Send;

    fn call(
        &self,
        operation: Operation,
        dataset: &Self::Dataset,
        content: &mut Content,
    ) -> impl Future<Output = Result<(), Status>> + Send;
}

/// Generator of the random data that one client writes.
#[derive(Debug)]
pub(crate) struct Content {
    pub(crate) files: FileFactory,
    pub(crate) rng: SmallRng,
    /// Encoded size of a RegisterFile request. The transaction in etcd has the same size.
    pub(crate) registration_bytes: usize,
    random_bytes: Vec<u8>,
}

impl Content {
    pub(crate) fn new() -> Self {
        let mut rng = SmallRng::seed_from_u64(rand::random());
        let random_bytes = (0..4096).map(|_| rng.random::<u8>()).collect();
        let mut files = FileFactory::new(SHAPE, rng.random(), 0);
        Content {
            registration_bytes: files.file("node-0000").encoded_len(),
            files,
            rng,
            random_bytes,
        }
    }

    /// Returns `count` random bytes, at most 4,096.
    pub(crate) fn bytes(&self, count: usize) -> Vec<u8> {
        self.random_bytes[..count.min(self.random_bytes.len())].to_vec()
    }

    pub(crate) fn pick(&mut self, range: Range<usize>) -> usize {
        self.rng.random_range(range)
    }
}
