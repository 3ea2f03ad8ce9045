//! Converts the data of the previous server to rows.

use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, BTreeSet};

use serde::Deserialize;
use serde::de::DeserializeOwned;
use zephyrfs_core::Dumper;
use zephyrfs_core::id::{ChunkId, ContentHash, FileId, NodeId};
use zephyrfs_core::row::{
    ChunkCopy, ChunkRow, Contact, CopyState, DesiredState, FileChunk, FileRow, Form, HeartbeatRow, NodeRow,
    NodeStats, ObservedState, Row,
};
use zephyrfs_core::units::{AppliedIndex, ByteSize, Timestamp};
use zephyrfs_postgres::PreviousValue;
use zephyrfs_service::dump_file::DumpSummary;

#[derive(Deserialize)]
struct Node {
    #[serde(default)]
    addresses: Option<Vec<String>>,
    #[serde(default)]
    storage_capacity: i64,
    #[serde(default)]
    capabilities: Option<BTreeMap<String, String>>,
    #[serde(default)]
    status: Option<String>,
}

#[derive(Deserialize)]
struct File {
    #[serde(default)]
    file_name: String,
    #[serde(default)]
    file_size: i64,
    #[serde(default)]
    file_hash: String,
    #[serde(default)]
    chunks: Option<Vec<Chunk>>,
    #[serde(default)]
    owner_node_id: String,
    #[serde(default)]
    created_at: i64,
}

/// A chunk, in a file or by itself.
#[derive(Deserialize)]
struct Chunk {
    chunk_id: String,
    #[serde(default)]
    hash: String,
    #[serde(default)]
    size: i64,
    #[serde(default)]
    index: i64,
    #[serde(default)]
    stored_at_nodes: Option<Vec<String>>,
}

/// The converted rows, and what could not be converted.
pub(super) struct Converted {
    pub(super) rows: Vec<Row>,
    /// One line for each value that was left out, and one for all chunks without a file.
    pub(super) problems: Vec<String>,
}

impl Converted {
    /// Returns the summary of the rows, as a dump would have it.
    pub(super) fn summary(&self) -> Result<DumpSummary, String> {
        let mut dumper = Dumper::default();
        for row in &self.rows {
            dumper.add(row).map_err(|error| error.to_string())?;
        }
        Ok(DumpSummary {
            rows: dumper.rows(),
            index: AppliedIndex::new(0),
            digest: dumper.digest(),
            bytes: 0,
        })
    }
}

/// Collects the rows.
struct Converter {
    now: Timestamp,
    nodes: BTreeMap<NodeId, NodeRow>,
    files: BTreeMap<FileId, FileRow>,
    chunks: BTreeMap<ChunkId, ChunkRow>,
    sharers: BTreeSet<(ChunkId, FileId, u32)>,
    problems: Vec<String>,
}

/// Converts all values as of `now`.
///
/// The previous server listed the nodes that should store a chunk, and never asked them whether they do. So these copies are
/// expected ones. Chunks without a file are left out: nodes report what they have, and nothing is deleted in doubt.
pub(super) fn convert(values: &[PreviousValue], now: Timestamp) -> Converted {
    let mut converter = Converter {
        now,
        nodes: BTreeMap::new(),
        files: BTreeMap::new(),
        chunks: BTreeMap::new(),
        sharers: BTreeSet::new(),
        problems: Vec::new(),
    };
    for value in values.iter().filter(|value| value.bucket == "nodes") {
        if let Some(node) = converter.read(value) {
            converter.add_node(&value.key, node);
        }
    }
    for value in values.iter().filter(|value| value.bucket == "files") {
        if let Some(file) = converter.read(value)
            && let Err(problem) = converter.add_file(&value.key, file)
        {
            converter.report(value, &problem);
        }
    }
    let mut without_file = 0_u64;
    // The chunks have the latest locations.
    for value in values.iter().filter(|value| value.bucket == "chunks") {
        let Some(chunk) = converter.read::<Chunk>(value) else {
            continue;
        };
        if converter
            .chunks
            .contains_key(&ChunkId::from(chunk.chunk_id.as_str()))
        {
            converter.add_locations(&chunk);
        } else {
            without_file += 1;
        }
    }
    if without_file > 0 {
        let problem = format!("chunks without a file: {without_file}; their copies stay on the nodes");
        converter.problems.push(problem);
    }
    converter.finish()
}

/// Converts a number that must not be negative.
fn size(number: i64) -> Result<ByteSize, String> {
    let size = u64::try_from(number).map_err(|_| format!("a size is {number}"))?;
    Ok(ByteSize::new(size))
}

impl Converter {
    fn read<T: DeserializeOwned>(&mut self, value: &PreviousValue) -> Option<T> {
        match serde_json::from_slice(&value.json) {
            Ok(read) => Some(read),
            Err(error) => {
                self.report(value, &error.to_string());
                None
            }
        }
    }

    fn report(&mut self, value: &PreviousValue, problem: &str) {
        self.problems
            .push(format!("{}/{}: {problem}", value.bucket, value.key));
    }

    fn add_node(&mut self, id: &str, node: Node) {
        let row = NodeRow {
            addresses: node.addresses.unwrap_or_default(),
            capacity: size(node.storage_capacity).unwrap_or(ByteSize::ZERO),
            registered_at: self.now,
            desired: DesiredState::InService,
            observed: match node.status.as_deref() {
                // They have left over years, which is no mass failure.
                Some("inactive") => ObservedState::Inactive {
                    since: self.now,
                    written_off: true,
                },
                _ => ObservedState::Active,
            },
            contact: Contact::new(self.now),
            ..NodeRow::with_capabilities(node.capabilities.unwrap_or_default())
        };
        self.nodes.insert(NodeId::from(id), row);
    }

    fn add_file(&mut self, id: &str, file: File) -> Result<(), String> {
        let id = FileId::from(id);
        let created_at = u64::try_from(file.created_at).unwrap_or_default();
        let created_at = Timestamp::from_millis(created_at.saturating_mul(1_000)).min(self.now);
        let mut listed: Vec<(FileChunk, Chunk)> = Vec::new();
        for chunk in file.chunks.unwrap_or_default() {
            let index =
                u32::try_from(chunk.index).map_err(|_| format!("a chunk has index {}", chunk.index))?;
            let known = self.chunks.get(&ChunkId::from(chunk.chunk_id.as_str()));
            if known.is_some_and(|known| known.hash.as_str() != chunk.hash) {
                return Err(format!(
                    "another file has chunk {} with another hash",
                    chunk.chunk_id
                ));
            }
            size(chunk.size)?;
            let entry = FileChunk {
                id: ChunkId::from(chunk.chunk_id.as_str()),
                index,
            };
            listed.push((entry, chunk));
        }
        listed.sort_by_key(|(entry, _)| entry.index);
        if listed.windows(2).any(|pair| pair[0].0.index == pair[1].0.index) {
            return Err("two chunks have the same index".to_owned());
        }
        let row = FileRow {
            provenance: zephyrfs_core::row::Provenance::default(),
            metadata: None,
            name: file.file_name,
            size: size(file.file_size)?,
            hash: ContentHash::from(file.file_hash.as_str()),
            owner: (!file.owner_node_id.is_empty()).then(|| NodeId::from(file.owner_node_id.as_str())),
            created_at,
            chunks: listed.iter().map(|(entry, _)| entry.clone()).collect(),
            attributes: None,
            policies: Default::default(),
        };
        let mut seen = BTreeSet::new();
        for (entry, chunk) in listed {
            if seen.insert(entry.id.clone()) {
                self.reference(&id, &entry, &chunk, created_at);
            }
            // The owner has the data, but the previous server listed only the nodes that it chose.
            self.add_copies(&entry.id, row.owner.iter().cloned());
            self.add_locations(&chunk);
        }
        self.files.insert(id, row);
        Ok(())
    }

    /// Adds a file to the users of a chunk.
    fn reference(&mut self, file: &FileId, entry: &FileChunk, chunk: &Chunk, created_at: Timestamp) {
        match self.chunks.entry(entry.id.clone()) {
            Entry::Vacant(free) => {
                free.insert(ChunkRow {
                    hash: ContentHash::from(chunk.hash.as_str()),
                    size: size(chunk.size).unwrap_or(ByteSize::ZERO),
                    created_at,
                    home: Some(file.clone()),
                    index: entry.index,
                    sharers: 0,
                    unreferenced_since: None,
                    replicas: Vec::new(),
                    is_lost: false,
                    needs: Vec::new(),
                    other_sizes: Vec::new(),
                    codings: Vec::new(),
                });
            }
            Entry::Occupied(mut known) => {
                known.get_mut().sharers += 1;
                self.sharers.insert((entry.id.clone(), file.clone(), entry.index));
            }
        }
    }

    fn add_locations(&mut self, chunk: &Chunk) {
        let nodes = chunk.stored_at_nodes.iter().flatten();
        self.add_copies(
            &chunk.chunk_id.as_str().into(),
            nodes.map(|node| node.as_str().into()),
        );
    }

    fn add_copies(&mut self, chunk: &ChunkId, nodes: impl Iterator<Item = NodeId>) {
        let Some(row) = self.chunks.get_mut(chunk) else {
            return;
        };
        for node in nodes {
            if self.nodes.contains_key(&node) && row.copy_on(&node).is_none() {
                row.replicas.push(ChunkCopy {
                    node,
                    state: CopyState::Assigned,
                    form: Form::Whole,
                    further: Default::default(),
                });
            }
        }
    }

    fn finish(self) -> Converted {
        let now = self.now;
        let beat = |id: &NodeId| {
            let stats = NodeStats::default();
            Row::Beat(id.clone(), HeartbeatRow { at: now, stats })
        };
        let mut rows: Vec<Row> = self
            .nodes
            .iter()
            .map(|(id, node)| Row::Node(id.clone(), Box::new(node.clone())))
            .collect();
        rows.extend(self.nodes.keys().map(beat));
        rows.extend(self.files.into_iter().map(|(id, file)| Row::File(id, file)));
        rows.extend(self.chunks.into_iter().map(|(id, chunk)| Row::Chunk(id, chunk)));
        let sharers = self.sharers.into_iter();
        rows.extend(sharers.map(|(chunk, file, index)| Row::Sharer(chunk, file, index)));
        Converted {
            rows,
            problems: self.problems,
        }
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;
    use zephyrfs_core::row::Row;
    use zephyrfs_core::units::Timestamp;
    use zephyrfs_postgres::PreviousValue;

    use super::convert;

    fn value(bucket: &str, key: &str, json: &serde_json::Value) -> PreviousValue {
        PreviousValue {
            bucket: bucket.to_owned(),
            key: key.to_owned(),
            json: serde_json::to_vec(json).unwrap(),
        }
    }

    #[test]
    fn files_that_share_chunks_are_converted() {
        let chunk = |id: &str, index: u32, nodes: serde_json::Value| json!({"chunk_id": id, "hash": format!("hash {id}"), "size": 5, "index": index, "stored_at_nodes": nodes});
        let file = |chunks: serde_json::Value| json!({"file_name": "f", "file_size": 10, "file_hash": "h", "chunks": chunks});
        let converted = convert(
            &[
                value("chunks", "b", &chunk("b", 0, json!(["n2", "gone"]))),
                value("chunks", "orphan", &chunk("orphan", 0, json!(["n1"]))),
                value(
                    "files",
                    "f1",
                    &file(json!([chunk("a", 0, json!(["n1"])), chunk("b", 1, json!(null))])),
                ),
                value(
                    "files",
                    "f2",
                    &file(json!([chunk("a", 1, json!(null)), chunk("a", 0, json!(null))])),
                ),
                value("files", "f3", &file(json!([{"chunk_id": "a", "hash": "other"}]))),
                value("files", "f4", &json!("not a file")),
                value("nodes", "n1", &json!({"addresses": null, "storage_capacity": 7})),
                value(
                    "nodes",
                    "n2",
                    &json!({"addresses": ["a:1"], "storage_capacity": -1}),
                ),
            ],
            Timestamp::from_millis(1_000),
        );
        let shown: Vec<String> = converted
            .rows
            .iter()
            .filter_map(|row| match row {
                Row::Node(id, node) => Some(format!("node {id} {}", node.capacity.get())),
                Row::File(id, file) => Some(format!("file {id} {}", file.chunks.len())),
                Row::Chunk(id, chunk) => {
                    let nodes: Vec<_> = chunk
                        .replicas
                        .iter()
                        .map(|replica| replica.node.as_str())
                        .collect();
                    Some(format!("chunk {id} {} {}", chunk.sharers, nodes.join(",")))
                }
                Row::Sharer(chunk, file, index) => Some(format!("sharer {chunk} {file} {index}")),
                _ => None,
            })
            .collect();
        assert_eq!(
            shown,
            [
                "node n1 7",
                "node n2 0",
                "file f1 2",
                "file f2 2",
                "chunk a 1 n1",
                "chunk b 0 n2",
                "sharer a f2 0"
            ]
        );
        assert_eq!(converted.problems.len(), 3, "{:?}", converted.problems);
        assert!(converted.problems[2].starts_with("chunks without a file: 1;"));
        assert!(converted.problems[0].starts_with("files/f3: another file has chunk a"));
        assert_eq!(converted.summary().unwrap().rows, 9);
    }

    #[test]
    fn inactive_nodes_stay_inactive() {
        let nodes = ["active", "inactive"].map(|status| value("nodes", status, &json!({"status": status})));
        let rows = convert(&nodes, Timestamp::from_millis(1_000)).rows;
        let active = rows.iter().filter_map(|row| match row {
            Row::Node(_, node) => Some(node.observed == super::ObservedState::Active),
            _ => None,
        });
        assert_eq!(active.collect::<Vec<_>>(), [true, false]);
    }
}
