//! Random requests with which a node or a client tries to harm the files of others.

use rand::RngExt as _;
use rand::seq::IndexedRandom as _;
use serde_json::{Value, json};

use crate::story::Dice;

/// The prefix of the dishonest client.
pub const PREFIX: &str = "n1/";

/// The ids that the requests use. Honest files are below `honest/`.
pub const FILES: [&str; 6] = ["honest/0", "honest/1", "honest", "n1/a", "n1/b", "n1/../honest/0"];

/// What the senders know.
pub struct Dishonest {
    /// Ids and sizes of the chunks of others, also of those that are stored later.
    chunks: Vec<(String, usize)>,
    /// Their own node, and those of others.
    nodes: Vec<String>,
    uploads: Vec<Value>,
}

impl Dishonest {
    /// Creates senders that know these chunks and nodes.
    pub const fn new(chunks: Vec<(String, usize)>, nodes: Vec<String>) -> Self {
        Self {
            chunks,
            nodes,
            uploads: Vec::new(),
        }
    }

    /// Returns the method, the path below `/api/v1`, and the body of a request.
    pub fn request(&self, dice: &mut Dice) -> (&'static str, String, Value) {
        let (id, node) = (*FILES.choose(dice).unwrap(), &**self.nodes.choose(dice).unwrap());
        let (chunk, true_size) = self.chunks.choose(dice).unwrap();
        let size = *[0, 1, *true_size, *true_size, 1 << 20].choose(dice).unwrap();
        let named = *[chunk, chunk, "0", ""].choose(dice).unwrap();
        let upload = self.uploads.choose(dice).cloned();
        let upload = upload.unwrap_or_else(|| json!({"file_id": id, "upload_id": "0"}));
        let (owner, operation) = (
            *["", node].choose(dice).unwrap(),
            *["add", "remove"].choose(dice).unwrap(),
        );
        let post = |path: &str, body| ("POST", path.to_owned(), body);
        match dice.random_range(0..11) {
            0 | 1 => post(
                "/files/register",
                json!({"file_id": id, "file_name": id, "file_size": size, "file_hash": named, "owner_node_id": owner,
                "chunks": [{"chunk_id": chunk, "hash": named, "size": size, "index": 0}]}),
            ),
            2 => post(
                "/uploads",
                json!({"avoid_nodes": [node], "uploads": [{"file_id": id, "file_size": size, "chunks": [{"hash": chunk, "size": size}]}]}),
            ),
            3 => post(
                "/uploads/commit",
                json!({"uploads": [{"file_id": upload["file_id"], "upload_id": upload["upload_id"], "copies": 1}]}),
            ),
            4 => post("/uploads/abort", upload),
            5 => ("DELETE", format!("/files/{}", id.replace('/', "%2F")), json!({})),
            6 | 7 => (
                "PUT",
                format!("/chunks/{chunk}/locations"),
                json!({"node_ids": [node], "operation": operation, "hash": named}),
            ),
            8 => post(&format!("/nodes/{node}/unregister"), json!({})),
            9 => post(
                "/nodes/register",
                json!({"node_id": node, "addresses": ["n1.invalid:1"], "storage_capacity": 1_u64 << 50}),
            ),
            _ => post(&format!("/nodes/{node}/heartbeat"), json!({})),
        }
    }

    /// Remembers the upload that a request has begun, if any.
    pub fn learn(&mut self, request: &Value, response: &Value) {
        let upload = response["results"][0]["upload_id"].as_str();
        if let Some(id) = upload.filter(|id| !id.is_empty()) {
            self.uploads
                .push(json!({"file_id": request["uploads"][0]["file_id"], "upload_id": id}));
        }
    }
}
