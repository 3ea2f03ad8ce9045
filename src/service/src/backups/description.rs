//! Description of a verified backup, stored next to it as JSON.

use serde::{Deserialize, Serialize};
use zephyrfs_core::row::ClusterRow;
use zephyrfs_core::units::Timestamp;

/// Must be incremented when older programs would misunderstand a description. New fields alone need no new version.
const FORMAT: u32 = 1;

/// Description of a verified backup.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Description {
    format: u32,
    /// Cluster that wrote it.
    pub cluster_id: String,
    /// Time of the backup, in milliseconds since the Unix epoch.
    created_at_ms: u64,
    /// It was written by schedule, so the schedule may delete it.
    pub is_scheduled: bool,
    /// Applied index of the state.
    pub index: u64,
    /// Number of rows.
    pub rows: u64,
    /// Number of files.
    pub files: u64,
    /// Length of the dump.
    pub bytes: u64,
    /// Digest of the rows, in hex.
    pub digest: String,
    /// The replica had no leader, so acknowledged writes may be missing.
    #[serde(default)]
    pub is_stale: bool,
    /// Where the replicas of the cluster ran. A copy of a cluster has the same id, but runs elsewhere. Older programs name none.
    #[serde(default)]
    pub origins: Vec<String>,
    /// It was written just before the data version rose.
    #[serde(default)]
    pub is_before_upgrade: bool,
    /// Last supervision of the cluster before the backup.
    #[serde(default)]
    supervised_at: Timestamp,
    /// As [`ClusterRow::gaps`].
    #[serde(default)]
    gaps: Vec<(Timestamp, Timestamp)>,
}

impl Description {
    /// Describes a backup without content.
    pub fn new(cluster_id: String, created_at: Timestamp, is_scheduled: bool) -> Self {
        Self {
            format: FORMAT,
            cluster_id,
            created_at_ms: created_at.as_millis(),
            is_scheduled,
            index: 0,
            rows: 0,
            files: 0,
            bytes: 0,
            digest: String::new(),
            is_stale: false,
            origins: Vec::new(),
            is_before_upgrade: false,
            supervised_at: Timestamp::EPOCH,
            gaps: Vec::new(),
        }
    }

    /// Records the times at which the cluster ran, as far as its state knows.
    pub fn set_history(&mut self, cluster: ClusterRow) {
        (self.supervised_at, self.gaps) = (cluster.supervised_at, cluster.gaps);
    }

    /// Returns true if the cluster went back in time after an earlier backup. A busy one soon passes its old index, but its history
    /// keeps a gap.
    pub fn lacks_writes_of(&self, earlier: &Self) -> bool {
        let seen = earlier.supervised_at;
        self.index < earlier.index
            || self
                .gaps
                .iter()
                .any(|(before, after)| *before < seen && seen < *after)
    }

    /// Parses a description of a dump with this length; `None` if it belongs to other content or a newer format.
    pub(super) fn parse(json: &[u8], length: u64) -> Option<Self> {
        let description: Self = serde_json::from_slice(json).ok()?;
        (description.format == FORMAT && description.bytes == length).then_some(description)
    }

    /// Returns true if the backup says that its cluster ran at one of these origins.
    pub fn is_from(&self, origins: &[String]) -> bool {
        self.origins.iter().any(|own| origins.contains(own))
    }

    /// Returns the time up to which the backup certainly has every change.
    pub const fn complete_until(&self) -> Timestamp {
        if self.is_stale {
            Timestamp::EPOCH
        } else {
            self.created_at()
        }
    }

    /// Returns the time of the backup.
    pub const fn created_at(&self) -> Timestamp {
        Timestamp::from_millis(self.created_at_ms)
    }
}

#[cfg(test)]
mod tests {
    use zephyrfs_core::units::Timestamp;

    use super::Description;

    #[test]
    fn description_must_fit_the_dump() {
        let mut description = Description::new("c".to_owned(), Timestamp::from_millis(5), true);
        description.bytes = 7;
        let json = serde_json::to_string(&description).unwrap();
        assert_eq!(Description::parse(json.as_bytes(), 7), Some(description));
        assert_eq!(Description::parse(json.as_bytes(), 8), None);
        let newer = json.replace("\"format\":1", "\"format\":2");
        assert_eq!(Description::parse(newer.as_bytes(), 7), None);
        let extended = json.replace('}', ",\"later\":1}");
        assert!(Description::parse(extended.as_bytes(), 7).is_some());
        assert_eq!(Description::parse(b"", 7), None);
    }
}
