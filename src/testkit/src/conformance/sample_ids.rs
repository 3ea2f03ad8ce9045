//! A small set of ids, so that random commands often refer to the same rows.
//!
//! The ids cover difficult cases for a store. Some are packed as hex or UUIDs and would sort differently as text, some
//! are prefixes of others, and some contain bytes that a store could mistake for its own separators.

use proptest::prelude::{Strategy, any};
use proptest::sample::{select, subsequence};
use zephyrfs_core::id::{ChunkId, FileId, NodeId};
use zephyrfs_core::view::ReadSet;

const NODES: [&str; 7] = [
    "a",
    "ab",
    "node-1",
    "00ff",
    "0190b3a0-7c1e-7d4a-8f00-0123456789ab",
    "x\0y",
    "éa",
];
const FILES: [&str; 6] = [
    "f",
    "fa",
    "00ff",
    "0190b3a0-7c1e-7d4a-8f00-0123456789ab",
    "\u{1}",
    "zz",
];
const KEYS: [&str; 4] = ["key", "key-1", "00ff", "\0"];

/// Number of distinct chunks. Large files use a range of them. Small files use a few from each page of a large file.
pub(super) const CHUNK_COUNT: usize = 3_000;
const SMALL_FILE_CHUNKS: [usize; 10] = [0, 1, 2, 3, 4, 5, 1_200, 1_201, 2_100, 2_101];

pub(super) fn chunk(number: usize) -> ChunkId {
    match number % 4 {
        0 => ChunkId::from(format!("{number:08x}")),
        1 => ChunkId::from(format!("f{number}")),
        2 => ChunkId::from(format!("{number:08x}-7c1e-7d4a-8f00-0123456789ab")),
        _ => ChunkId::from(format!("{number:08X}F")),
    }
}

pub(super) fn node() -> impl Strategy<Value = NodeId> + Clone {
    select(&NODES[..]).prop_map(NodeId::from)
}

pub(super) fn nodes() -> Vec<NodeId> {
    NODES.into_iter().map(NodeId::from).collect()
}

pub(super) fn file() -> impl Strategy<Value = FileId> + Clone {
    select(&FILES[..]).prop_map(FileId::from)
}

/// A file that is sometimes large. There are only two, so that they are soon replaced or deleted.
pub(super) fn large_file() -> impl Strategy<Value = FileId> + Clone {
    select(&FILES[..2]).prop_map(FileId::from)
}

pub(super) fn key() -> impl Strategy<Value = String> + Clone {
    select(&KEYS[..]).prop_map(str::to_owned)
}

/// A chunk of small files.
pub(super) fn some_chunk() -> impl Strategy<Value = usize> + Clone {
    select(&SMALL_FILE_CHUNKS[..])
}

/// Some chunks of small files, in ascending or descending order.
pub(super) fn some_chunks() -> impl Strategy<Value = Vec<usize>> {
    (subsequence(&SMALL_FILE_CHUNKS[..], 0..=5), any::<bool>()).prop_map(|(mut chunks, reversed)| {
        if reversed {
            chunks.reverse();
        }
        chunks
    })
}

/// Read sets that load all sample ids, in every way that commands and queries use.
pub(super) fn read_sets() -> Vec<ReadSet> {
    let files = || FILES.into_iter().map(FileId::from);
    let chunks = || SMALL_FILE_CHUNKS.into_iter().map(chunk);
    vec![
        ReadSet {
            nodes: NODES.into_iter().map(NodeId::from).collect(),
            tasks: NODES
                .into_iter()
                .flat_map(|node| chunks().map(move |chunk| (node.into(), chunk)))
                .collect(),
            files: files().collect(),
            chunks: chunks().collect(),
            usage: NODES.into_iter().map(NodeId::from).collect(),
            request_expiries: KEYS.into_iter().map(str::to_owned).collect(),
            requests: KEYS.into_iter().map(str::to_owned).collect(),
            cluster: true,
            ..ReadSet::default()
        },
        ReadSet {
            file_chunks: files().zip(0..).collect(),
            sharers: Some(Vec::new()),
            ..ReadSet::default()
        },
        ReadSet {
            chunks: chunks().collect(),
            sharers: Some(files().collect()),
            copy_nodes: true,
            ..ReadSet::default()
        },
        ReadSet {
            node_tasks: NODES.into_iter().map(NodeId::from).zip(0..).collect(),
            copy_nodes: true,
            ..ReadSet::default()
        },
    ]
}
