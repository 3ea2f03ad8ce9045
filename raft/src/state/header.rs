//! Metadata of a state: the replica that owns it, and the last applied log entry.

use serde::{Deserialize, Serialize};
use zephyrfs_core::Totals;
use zephyrfs_core::encoding::Version;
use zephyrfs_core::row::ClusterRow;
use zephyrfs_core::units::Timestamp;

use super::change_log::ChangeLog;
use super::node_index::NodeIndex;
use super::{decode, encode};
use crate::error::StoreError;
use crate::kv::{Layer, LayerMetadata, LayeredTables, Table};

/// Format of a state of the first version. It increases with the version of the cluster.
const FIRST_FORMAT: u32 = 3;

/// First version whose programs read delayed changes.
const DELAYED_CHANGES: Version = Version(3);

/// First version whose states record that they came as a snapshot.
const INSTALLED_SNAPSHOTS: Version = Version(9);

const FORMAT_KEY: &[u8] = b"format";
/// Version of the program that wrote the state, except in the first format. Programs that cannot read the state tell the
/// operator this version, so the key must not change.
const PROGRAM_KEY: &[u8] = b"program";
const HEADER_KEY: &[u8] = b"header";

/// Committed together with the rows.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
pub(crate) struct Header {
    /// Raft id of the replica that owns this state.
    pub(crate) raft_id: u64,
    pub(crate) applied: Option<LogIdRecord>,
    /// Last applied membership, and its log entry.
    pub(crate) membership: Option<(Option<LogIdRecord>, MembershipRecord)>,
    /// Latest time at which a command was applied.
    pub(crate) last_time: Timestamp,
    pub(crate) totals: Totals,
    /// Handle of the next file, or of the next chunk without a file.
    pub(crate) next_handle: u64,
    /// Version of the cluster, if it has risen above the first one.
    #[serde(default, rename = "risen_version@2")]
    pub(crate) risen_version: Option<Version>,
    /// State of the cluster that decides about deletions, once a leader has supervised it.
    #[serde(default, rename = "cluster@2")]
    pub(crate) cluster: Option<ClusterRow>,
    /// Id of the cluster. The log contains it too, but may be lost.
    #[serde(default, rename = "cluster_id@3")]
    pub(crate) cluster_id: Option<String>,
    #[serde(default, rename = "node_index@7")]
    pub(crate) node_index: NodeIndex,
    /// Index of the last snapshot that this replica received. Only at that index can the state be ahead of the log.
    #[serde(default, rename = "installed@9")]
    installed: Option<u64>,
    /// `None` until nodes were chosen to keep backups.
    #[serde(default, rename = "change_log@18")]
    pub(crate) change_log: Option<ChangeLog>,
}

/// Stored id of a log entry.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct LogIdRecord {
    pub(crate) term: u64,
    pub(crate) index: u64,
}

/// Stored membership: sets of voters (two in a joint configuration), and for each member its raft id, name, peer
/// address and client address.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct MembershipRecord {
    pub(crate) voters: Vec<Vec<u64>>,
    pub(crate) members: Vec<(u64, String, String, String)>,
}

impl MembershipRecord {
    /// Returns the name of the replica to which the data with this id belongs, if it was copied to the replica `name`: the cluster
    /// knows both names, under different ids. An unknown name alone is no evidence, because container host names change.
    pub(crate) fn owner_of_copy(&self, raft_id: u64, name: &str) -> Option<&str> {
        let mut members = self.members.iter();
        let (_, owner, ..) = members
            .clone()
            .find(|(id, owner, ..)| *id == raft_id && owner != name)?;
        let knows_name = members.any(|(id, known, ..)| *id != raft_id && known == name);
        knows_name.then_some(owner)
    }
}

impl Header {
    /// Returns the index of the last applied change of the membership.
    pub(crate) fn membership_index(&self) -> u64 {
        let changed = self.membership.as_ref().and_then(|(changed, _)| *changed);
        changed.map_or(0, |changed| changed.index)
    }

    /// Reads the header. An empty state has the default header.
    pub(crate) fn load(tables: &LayeredTables, path: &str) -> Result<Self, StoreError> {
        let Some(format) = tables.get(Table::Meta, FORMAT_KEY)? else {
            return Ok(Self::default());
        };
        let found: u32 = decode(Table::Meta, &format)?;
        let program = tables.get(Table::Meta, PROGRAM_KEY)?;
        let program = program.map(|program| String::from_utf8_lossy(&program).into_owned());
        StoreError::check_format(path, found, FIRST_FORMAT..=format_of(Version::NEWEST), program)?;
        let header = tables
            .get(Table::Meta, HEADER_KEY)?
            .ok_or_else(|| StoreError::corrupt(Table::Meta.name(), "the header is missing"))?;
        decode(Table::Meta, &header)
    }

    /// Version of the cluster.
    pub(crate) fn version(&self) -> Version {
        self.risen_version.unwrap_or(Version::FIRST)
    }

    /// Returns true if the cluster has neither got its version nor applied a command.
    pub(crate) fn is_new_cluster(&self) -> bool {
        self.risen_version.is_none() && self.last_time == Timestamp::EPOCH && self.totals == Totals::default()
    }

    /// Records that this state is a received snapshot.
    pub(crate) fn mark_installed(&mut self) {
        if self.version() >= INSTALLED_SNAPSHOTS {
            self.installed = self.applied.map(|applied| applied.index);
        }
    }

    /// Returns an index that the log on disk had reached when this state was committed, if one is known.
    pub(crate) fn logged_index(&self) -> Option<u64> {
        let applied = self.applied.map(|applied| applied.index);
        applied.filter(|_| self.version() >= INSTALLED_SNAPSHOTS && self.installed != applied)
    }

    /// Raises the version of the cluster. Does nothing if it is not older.
    ///
    /// # Errors
    /// If the version is newer than `newest`, which this program supports.
    pub(crate) fn raise_version(&mut self, version: Version, newest: Version) -> Result<(), StoreError> {
        if version > newest {
            return Err(StoreError::UnsupportedVersion { version, newest });
        }
        if version > self.version() {
            self.risen_version = Some(version);
        }
        Ok(())
    }
}

const fn format_of(version: Version) -> u32 {
    FIRST_FORMAT + version.0 - Version::FIRST.0
}

impl LayerMetadata for Header {
    fn write_to(&self, layer: &mut Layer) -> Result<(), StoreError> {
        let version = self.version();
        if version >= DELAYED_CHANGES {
            layer.allow_delayed_changes();
        }
        let format = encode(Table::Meta, &format_of(version))?;
        layer.set(Table::Meta, FORMAT_KEY, Some(format.into()));
        if version > Version::FIRST {
            let program = env!("CARGO_PKG_VERSION").as_bytes();
            layer.set(Table::Meta, PROGRAM_KEY, Some(program.into()));
        }
        layer.set(Table::Meta, HEADER_KEY, Some(encode(Table::Meta, self)?.into()));
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    #[test]
    fn data_is_a_copy_if_the_cluster_knows_both_names() {
        let member = |id, name: &str| (id, name.to_owned(), String::new(), String::new());
        let membership = super::MembershipRecord {
            voters: vec![vec![1, 2, 3]],
            members: vec![member(1, "a"), member(2, "b"), member(3, "c")],
        };
        let owner = |raft_id, name| membership.owner_of_copy(raft_id, name);
        assert_eq!(owner(1, "b"), Some("a"));
        assert_eq!(owner(1, "a"), None);
        assert_eq!(owner(1, "new-host"), None, "only the name changed");
        assert_eq!(owner(4, "b"), None, "b lost its disk and has joined again");
    }
}
