//! The file that says which node a disk belongs to.

use std::path::Path;
use std::sync::Arc;

use serde::{Deserialize, Serialize};
use zephyrfs_runtime::text;

use super::error::DiskError;
use super::file_system::{FileSystem, LocalFileSystem, optional};
use super::incoming::Incoming;

const FILE: &str = "store.json";

/// Only this many bytes of the file are read.
const MAX_SIZE: u64 = 64 << 10;

/// Format of the directories. Older programs must not change newer ones.
const FORMAT: u32 = 1;

/// Format of a disk that has had a shard. Older programs would overlook it. Its number is the data version that brought shards.
const FORMAT_WITH_SHARDS: u32 = 16;

/// Identity of a disk and its node.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Identity {
    format: u32,
    /// Id under which the node registers.
    pub(crate) node_id: String,
    /// Random id of this disk. It shows if another one is mounted in its place.
    pub(crate) disk_id: String,
    /// Cluster that the node registered in last.
    #[serde(default)]
    pub(crate) cluster_id: String,
}

impl Identity {
    /// Creates the identity of a new disk.
    pub(crate) fn new(node_id: &str, disk_id: u128) -> Self {
        Self {
            format: FORMAT,
            node_id: node_id.to_owned(),
            disk_id: format!("{disk_id:032x}"),
            cluster_id: String::new(),
        }
    }

    /// Returns the identity after the node registered in a cluster.
    pub(super) fn in_cluster(&self, cluster_id: &str) -> Self {
        Self {
            cluster_id: cluster_id.to_owned(),
            ..self.clone()
        }
    }

    /// Returns true if the disk has the format for shards.
    pub(super) const fn allows_shards(&self) -> bool {
        self.format == FORMAT_WITH_SHARDS
    }

    /// Returns the identity with that format.
    pub(super) fn with_shards(self) -> Self {
        Self {
            format: FORMAT_WITH_SHARDS,
            ..self
        }
    }

    /// Reads the identity of a disk; `None` if it has none yet.
    pub(crate) fn read(files: &dyn FileSystem, root: &Path) -> Result<Option<Self>, DiskError> {
        let path = root.join(FILE);
        let Some(file) = optional(files.open(&path)).map_err(DiskError::at(&path))? else {
            return Ok(None);
        };
        let mut content = vec![0; file.size().map_err(DiskError::at(&path))?.min(MAX_SIZE) as usize];
        file.read_exact_at(&mut content, 0)
            .map_err(DiskError::at(&path))?;
        let invalid = |reason: String| DiskError::Identity {
            path: path.clone(),
            reason,
        };
        let text = text::decode(&content).map_err(|error| invalid(error.to_string()))?;
        let identity: Self = serde_json::from_str(&text).map_err(|error| invalid(error.to_string()))?;
        if ![FORMAT, FORMAT_WITH_SHARDS].contains(&identity.format) {
            return Err(DiskError::Format {
                path,
                found: identity.format,
            });
        }
        if identity.node_id.is_empty() || identity.disk_id.is_empty() {
            let reason = "node_id or disk_id is empty".to_owned();
            return Err(DiskError::Identity { path, reason });
        }
        Ok(Some(identity))
    }

    pub(crate) fn write(&self, files: &Arc<dyn FileSystem>, root: &Path) -> Result<(), DiskError> {
        let path = root.join(FILE);
        let text = serde_json::to_string_pretty(self).map_err(|error| DiskError::Identity {
            path: path.clone(),
            reason: error.to_string(),
        })?;
        let mut new = Incoming::create(files, root)?;
        new.write(text.as_bytes())?;
        new.sync()?;
        new.rename(&path)?;
        files.sync_directory(root).map_err(DiskError::at(root))
    }
}

/// Returns the id of the node that a local disk belongs to. The checks of the disk report why there is none.
pub(crate) fn node_id_on(root: &Path) -> Option<String> {
    Some(Identity::read(&LocalFileSystem::default(), root).ok()??.node_id)
}
