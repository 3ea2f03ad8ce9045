//! Tests of the disks, on real files and on simulated disks with faults.

mod batches;
mod faults;
mod files;
mod hangs;
mod mounts;
mod proofs;
mod quirks;
mod rest;
mod sequences;
mod shared_requests;
pub(crate) mod uploads;

use std::sync::Arc;
use std::time::Duration;

use axum::http::{Request, Response};
use futures::future::{self, BoxFuture};
use tonic::body::Body;
use zephyrfs_api_client::{Transport, TransportError};
use zephyrfs_runtime::Random;
use zephyrfs_testkit::disks::Machine;

use crate::chunk_id::ChunkId;
use crate::disk::{DiskError, FileSystem, Mounts};
use crate::disks::Disks;

const TIMEOUT: Duration = Duration::from_secs(30);

#[derive(Debug)]
pub(crate) struct NoNetwork;

impl Transport for NoNetwork {
    fn send(&self, _: Request<Body>) -> BoxFuture<'static, Result<Response<Body>, TransportError>> {
        Box::pin(future::pending())
    }
}

pub(crate) fn id_of(content: &[u8]) -> ChunkId {
    blake3::hash(content).to_string().parse().unwrap()
}

fn try_store(disks: &Arc<Disks>, content: &[u8]) -> Result<ChunkId, DiskError> {
    let id = id_of(content);
    let mut chunk = disks.begin(id, Some(content.len() as u64))?;
    for part in content.chunks(content.len() / 3 + 1) {
        chunk.write(part)?;
    }
    assert_eq!(chunk.finish(id)?, content.len() as u64);
    Ok(id)
}

pub(crate) fn store(disks: &Arc<Disks>, content: &[u8]) -> ChunkId {
    try_store(disks, content).unwrap()
}

/// Returns a chunk of four leaves that all differ.
pub(crate) fn large_content() -> Vec<u8> {
    let mut content = vec![0; 50_000];
    blake3::Hasher::new().finalize_xof().fill(&mut content);
    content
}

/// Returns the content of a chunk, which must not be damaged.
fn content(disks: &Disks, id: ChunkId) -> Option<Vec<u8>> {
    let mut reader = disks.read(id).unwrap()?;
    let (mut content, mut part) = (
        Vec::new(),
        zephyrfs_runtime::direct::Block::new(crate::disk::PART),
    );
    loop {
        reader.read(&mut part).unwrap();
        if part.is_empty() {
            return Some(content);
        }
        content.extend_from_slice(&part);
    }
}

/// Returns the number of chunks in an inventory.
fn scan(disks: &Disks) -> usize {
    (0..=u8::MAX)
        .map(|prefix| disks.scan(prefix).unwrap().len())
        .sum()
}

/// Checks and counts each disk, and returns which ones can be used.
pub(crate) fn check(disks: &Disks) -> Vec<bool> {
    let directories = disks.directories().iter();
    directories
        .map(|directory| disks.check(directory).and_then(|()| directory.count()).is_ok())
        .collect()
}

pub(crate) fn open(machine: &Machine, id: Option<&str>, max_size: Option<u64>) -> Arc<Disks> {
    let files: Arc<dyn FileSystem> = Arc::new(machine.clone());
    Disks::open(&files, &machine.roots(), id, max_size, TIMEOUT, Random::default()).unwrap()
}

/// Starts a node that registered these mounts before.
fn start_after(machine: &Machine, former: &Mounts) -> Arc<Disks> {
    let disks = open(machine, Some("n"), None);
    disks.recall(former).unwrap();
    check(&disks);
    disks
}

pub(crate) fn start(machine: &Machine) -> Arc<Disks> {
    start_after(machine, &Mounts::default())
}
