//! Tasks for storage nodes. Each entry of `NodeHeartbeatResponse.tasks` is one of them as JSON.

use serde::{Deserialize, Serialize};

/// A task. Unknown keys are ignored, so the coordinator can add new ones.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Task {
    /// Stays the same when the coordinator repeats the task.
    pub id: String,
    /// [`REPLICATE`], [`DELETE`], [`VERIFY`], [`CUT`], or a type of a newer coordinator.
    #[serde(rename = "type")]
    pub kind: String,
    /// Chunk to copy or delete.
    pub chunk_id: String,
    /// Hash of the content.
    #[serde(default)]
    pub hash: String,
    /// In bytes.
    #[serde(default)]
    pub size: u64,
    /// Nodes to copy from, in the order to try them. For a verification or a verified deletion, the nodes whose copies remain.
    #[serde(default)]
    pub sources: Vec<Source>,
    /// Unix time in seconds.
    #[serde(default)]
    pub deadline: i64,
    /// No deletion depends on this verification, so samples of the copies are enough.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_audit: bool,
    /// The audit may end without a result if all sources answer, and it would wake a resting disk. Later audits make up for it.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub spares_rest: bool,
    /// The shard to make instead of a whole copy, or to keep after a cut, such as `4-0`.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub shard: String,
}

/// Type of a task that copies a chunk from another node.
pub const REPLICATE: &str = "replicate";

/// Type of a task that deletes the local copy.
pub const DELETE: &str = "delete";
/// Type of a task that reads the chunk from all sources. Only nodes with the capability `verifies` get it.
pub const VERIFY: &str = "verify";

/// Type of a task that keeps one shard, and deletes the other local files of its chunk. Only nodes with the capability `shards` get it.
pub const CUT: &str = "cut";

/// A node from which a chunk can be copied.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Source {
    /// Id of the node.
    pub node_id: String,
    /// Empty if the node reported none.
    pub address: String,
    /// The shard to read from it; empty for the whole chunk.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub shard: String,
}

#[cfg(test)]
mod tests {
    use serde_json::from_str;

    use super::{DELETE, REPLICATE, Task};

    #[test]
    fn task_keeps_its_json_and_unknown_keys_are_ignored() {
        let keys = r#""id":"t1","type":"replicate","chunk_id":"c1","hash":"h1","size":4096,"sources":[{"node_id":"n1","address":"10.0.0.1:7000"}],"deadline":1700000000"#;
        let task: Task = from_str(&format!(r#"{{{keys},"added":true}}"#)).unwrap();
        assert_eq!((&*task.kind, &*task.chunk_id, task.size), (REPLICATE, "c1", 4096));
        assert_eq!(serde_json::to_string(&task).unwrap(), format!("{{{keys}}}"));
    }

    #[test]
    fn task_needs_an_id_and_a_valid_size_but_no_sources() {
        let task: Task = from_str(r#"{"id":"t2","type":"delete","chunk_id":"c1","deadline":1}"#).unwrap();
        assert_eq!(task.kind, DELETE);
        let negative = r#"{"id":"t","type":"replicate","chunk_id":"c","size":-1}"#;
        for invalid in ["{", r#"{"type":"delete","chunk_id":"c"}"#, negative] {
            assert!(from_str::<Task>(invalid).is_err(), "{invalid}");
        }
    }
}
