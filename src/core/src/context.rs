//! Input of a decision besides the command and its rows.
//!
//! # Why the rules still know old data versions
//!
//! No replica takes a command below [`Version::OLDEST_SERVED`]. But the log of a killed replica ends with entries that its state
//! lacks, and the next start decides them again, perhaps with a much newer release. Each must get the result that its client
//! got: a newer rule could reject an acknowledged write, or delete another copy. So the predicates here stay as long as the data
//! of their releases opens, and only the rules of commands may ask them. The killed directories in `tests/end_to_end/released`
//! check this.

use crate::encoding::Version;
use crate::id::ContentHash;
use crate::row::ChunkRow;
use crate::units::{AppliedIndex, ByteSize, Timestamp};

/// Position and time of a command.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Context {
    /// Index of the command in the order of all commands.
    pub index: AppliedIndex,
    /// Time of the leader, but never earlier than that of any previous command, including rejected ones.
    pub now: Timestamp,
    /// Version of the cluster. A decision may only write what this version can represent.
    pub version: Version,
}

impl Context {
    /// Returns true if a copy may only be deleted if others are certainly stored. Older versions trusted each copy that a
    /// node ever confirmed.
    pub fn requires_proof(&self) -> bool {
        self.version >= Version(2)
    }

    /// Returns true if a drained node that keeps a copy after all is draining again. Before version 5, operators were told
    /// that it can be switched off.
    pub fn reopens_drains(&self) -> bool {
        self.version >= Version(5)
    }

    /// Returns true if copies have all their states, reports are ordered, and nodes verify copies before others are deleted.
    pub fn tracks_copies(&self) -> bool {
        self.version >= Version(7)
    }

    /// Returns true if the address of a node is untested until a read or an upload has reached it. Before version 8, that of
    /// a new or pardoned node was trusted.
    pub fn tests_all_addresses(&self) -> bool {
        self.version >= Version(8)
    }

    /// Returns true if a node from another cluster keeps all chunks that it brought, and they replace no others. Before version 9,
    /// it lost those that a file here referenced for a while.
    pub fn keeps_foreign_chunks(&self) -> bool {
        self.version >= Version(9)
    }

    /// Returns true if files record their [`Provenance`](crate::row::Provenance).
    pub fn records_provenance(&self) -> bool {
        self.version >= Version::AUTHORS
    }

    /// Returns true if copies that no node has confirmed are protected: their file can be restored after a deletion, and an owner
    /// that is out of service is recorded as their holder.
    pub fn protects_unconfirmed_copies(&self) -> bool {
        self.version >= Version(12)
    }

    /// Returns true if uploads do not rely on draining nodes, and send nothing to nodes that are out of service.
    pub fn uploads_avoid_drains(&self) -> bool {
        self.version >= Version(13)
    }

    /// Returns true if a lost disk stays lost when its node registers again, and a drain counts the copies on it.
    pub fn remembers_lost_disks(&self) -> bool {
        self.version >= Version(14)
    }

    /// Returns true if a node without inventories that restarts with a lost disk has to show that the disk is back.
    pub fn suspects_lost_disks(&self) -> bool {
        self.version >= Version::DIRECTORY
    }

    /// Returns true if a commit checks what its upload has declared: the sizes of the chunks, and the condition.
    pub fn checks_uploads(&self) -> bool {
        self.version >= Version::SIZES
    }

    /// Returns true if each version of a file has its interval, and files can expire.
    pub fn records_history(&self) -> bool {
        self.version >= Version::HISTORY
    }

    /// Returns true if a restore or rollback leaves a gap in the history. Before, the history began again.
    pub fn records_gaps(&self) -> bool {
        self.version >= Version::TIMELINE
    }

    /// Returns true if attributes belong to the history of a file, and a discarded version leaves a trace in it.
    pub fn records_attributes(&self) -> bool {
        self.version >= Version::ATTRIBUTES
    }

    /// Returns true if a moved file records its earlier name.
    pub fn records_renames(&self) -> bool {
        self.version >= Version::RENAMES
    }

    /// Returns true if a policy that is changed covers the ids that look like its prefix.
    pub fn ignores_unicode_forms(&self) -> bool {
        self.version >= Version::UNICODE_FORMS
    }

    /// Returns true if no decision may destroy what the [gate](crate::gate) protects. Before version 17, a registration could end a
    /// version early, and shards were deleted during a hold.
    pub fn has_gate(&self) -> bool {
        self.version >= Version::GATE
    }

    /// Returns true if the versions of uploaded files have a default retention of their own.
    pub fn keeps_uploads_longer(&self) -> bool {
        self.version >= Version::BUDGETS
    }

    /// Returns true if one witness makes neither a node unreachable nor a chunk unreadable.
    pub fn weighs_witnesses(&self) -> bool {
        self.version >= Version::WITNESSES
    }

    /// Returns true if nodes may have several addresses, which only some callers reach.
    pub fn knows_routes(&self) -> bool {
        self.version >= Version::DIRECTORY
    }

    /// Returns true if nodes have [`Terms`](crate::row::Terms): sleep, limits on their traffic, and requests of their own.
    pub fn honours_terms(&self) -> bool {
        self.version >= Version::DIRECTORY
    }

    /// Returns true if a node that outlives its decommission is unregistered again once it stops.
    pub fn completes_decommissions(&self) -> bool {
        self.version >= Version::WITNESSES
    }

    /// Returns true if policies record their [`Coverage`](crate::row::Coverage).
    pub fn records_coverage(&self) -> bool {
        self.version >= Version(17)
    }

    /// Returns true if the engines log the keys of changed rows, and a cluster remembers the one that it has replaced.
    pub fn logs_changed_rows(&self) -> bool {
        self.version >= Version::CHANGED_ROWS
    }

    /// Returns true if a file with this hash meets the condition of a request. An empty `expected` means that the file must
    /// not exist. Before version 6, it also matched a file without a hash.
    pub(crate) fn is_expected_hash(&self, hash: &ContentHash, expected: &ContentHash) -> bool {
        self.is_same_hash(hash, expected) && (self.version < Version(6) || !expected.as_str().is_empty())
    }

    /// Returns true if two hashes are equal. Since the version that requires proof, hexadecimal hashes may be written in
    /// capitals.
    pub fn is_same_hash(&self, one: &ContentHash, other: &ContentHash) -> bool {
        one == other || self.requires_proof() && one.as_str().eq_ignore_ascii_case(other.as_str())
    }

    /// Returns true if a chunk has this content. Since version 3, another size does not matter if there is a hash: some nodes
    /// send their configured chunk size instead of the real one.
    pub fn has_content(&self, chunk: &ChunkRow, hash: &ContentHash, size: ByteSize) -> bool {
        let ignores_size = self.version >= Version(3) && !hash.as_str().is_empty();
        (chunk.size == size || ignores_size) && self.is_same_hash(&chunk.hash, hash)
    }

    /// Returns the context of the next command after one that was decided at `last`. An engine stores the time of the
    /// last command with its state, and updates it after rejected commands too: replicas that replay the log must see
    /// the same times.
    pub fn following(last: Timestamp, index: AppliedIndex, proposed_at: Timestamp, version: Version) -> Self {
        Self {
            index,
            now: proposed_at.max(last),
            version,
        }
    }
}
