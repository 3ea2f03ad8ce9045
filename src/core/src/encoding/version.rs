//! Versions of the stored and exchanged data.

use std::fmt;

use serde::{Deserialize, Serialize};

/// Version of everything that replicas store and send to each other. All replicas of a cluster write data that the
/// cluster's version can represent, and that version rises only when every replica supports the next one.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct Version(pub u32);

impl Version {
    /// The first version, from before versions were counted.
    pub const FIRST: Self = Self(1);
    /// The oldest version at which replicas take writes, that of the [previous release](crate::window). Older data is upgraded first.
    pub const OLDEST_SERVED: Self = crate::window::OLDEST_DATA_VERSION;
    /// First version with uploads, deleted versions and policies.
    pub const STAGES: Self = Self(10);
    /// First version with authors, prefixes and tickets.
    pub const AUTHORS: Self = Self(11);

    /// First version with the sizes that nodes have measured.
    pub const SIZES: Self = Self(15);

    /// First version with the failures of each witness, and with the ends of outages.
    pub const WITNESSES: Self = Self(15);
    /// First version with compositions, metadata, expiry and the history of files.
    pub const HISTORY: Self = Self(15);

    /// First version in which a change of attributes leaves a version, and in which versions can be purged.
    pub const ATTRIBUTES: Self = Self(16);
    /// First version in which replicas announce themselves, and nodes keep backups.
    pub const DIRECTORY: Self = Self(16);
    /// First version in which a log entry can have several commands, and a commit the nodes' confirmations.
    pub const SHARED_ENTRIES: Self = Self(16);

    /// First version with shards.
    pub const SHARDS: Self = Self(16);

    /// First version in which heartbeats change the allowance of a node, and the checks of its addresses.
    pub const CONNECTIVITY: Self = Self(17);
    /// First version whose history records what a restore has lost, and is part of dumps.
    pub const TIMELINE: Self = Self(17);

    /// First version in which a file knows its earlier name, and a version the folder that it was deleted with.
    pub const RENAMES: Self = Self(17);
    /// First version in which policies cover all Unicode forms of their prefixes.
    pub const UNICODE_FORMS: Self = Self(17);

    /// First version in which every decision passes the [gate](crate::gate), and garbage waits for backups.
    pub const GATE: Self = Self(17);

    /// First version in which history has budgets, and uploaded files have a retention of their own.
    pub const BUDGETS: Self = Self(17);

    /// First version that records several shards of a chunk on one node.
    pub const FURTHER_SHARDS: Self = Self(17);

    /// First version in which a commit can bring the begin of its upload.
    pub const DEFERRED_BEGINS: Self = Self(17);

    /// First version in which the cluster keeps keys.
    pub const CLUSTER_KEYS: Self = Self(17);

    /// Named rows hold receivers of messages, scheduled mirrors, and samples of the used space.
    pub const MONITORING: Self = Self(17);

    /// First version with listed versions and locks.
    pub const LOCKS: Self = Self(17);

    /// First version whose engines log the keys of changed rows, so that nodes can follow each change.
    pub const CHANGED_ROWS: Self = Self(18);

    /// The newest version that this program supports.
    pub const NEWEST: Self = Self(18);
    /// The next version, which only tests support.
    #[cfg(test)]
    pub const NEXT_IN_TESTS: Self = Self(19);

    /// The newest version that the code can represent. Programs write and accept it only if they are started with it.
    #[cfg(test)]
    pub const NEWEST_DEFINED: Self = Self::NEXT_IN_TESTS;
    /// The newest version that the code can represent.
    #[cfg(not(test))]
    pub const NEWEST_DEFINED: Self = Self::NEWEST;
}

impl Default for Version {
    fn default() -> Self {
        Self::FIRST
    }
}

impl fmt::Display for Version {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}
