//! Sentences for the obstacles of a drain.

use std::fmt;

use super::{HiddenCopies, Hold, Obstacle};

impl fmt::Display for Obstacle {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Chunk(id, Hold::Stored | Hold::Deleting) => {
                write!(f, "the node has not deleted chunk {id} yet")
            }
            Self::Chunk(id, Hold::Unconfirmed) => write!(
                f,
                "the node may have chunk {id} without having confirmed it, and too few other nodes have \
                 confirmed a copy; see `coordinator why chunk {id}`"
            ),
            Self::Chunk(id, Hold::Missing) => write!(
                f,
                "chunk {id} may be on one of the node's disks that is missing or read-only, and too few other \
                 copies are verified; see `coordinator why chunk {id}`"
            ),
            Self::Chunk(id, Hold::Unknown) => write!(
                f,
                "the node has unknown chunks, such as {id}, which block a drain even if they are kept; register \
                 their files again, or see `coordinator deletions status` and approve their deletion, \
                 with --include-kept if they are kept"
            ),
            Self::Chunk(id, Hold::Backup) => write!(
                f,
                "the newest backup may need chunk {id} of a deleted file, and the other nodes cannot provide it; the drain \
                 ends with the first backup after `coordinator.gc_grace`"
            ),
            Self::OnHold => f.write_str(
                "the cluster was recovered, so no copy is deleted until you end the hold; see `coordinator deletions status`",
            ),
            Self::Hidden(HiddenCopies::FaultyDisk) => f.write_str(
                "files are unreadable, and a faulty disk on the node may have their chunks; mount it \
                 writable, or deal with the files in `coordinator fsck --unhealthy`",
            ),
            Self::Hidden(HiddenCopies::Undeleted) => f.write_str(
                "files are unreadable, and the node may have their chunks, because it was inactive during \
                 its drain; start it, or deal with the files in `coordinator fsck --unhealthy`",
            ),
            Self::EarlierId(id) => write!(
                f,
                "the node may have the chunks of {id}, which had its address, and no other node has confirmed them; \
                 store their files again, or delete them and wait until they expire, or unregister the node to give them up"
            ),
            Self::Stopped => f.write_str("repair is paused or stopped; see `coordinator repair status`"),
            Self::NoVerifier => f.write_str(
                "no node that can verify copies is running; start one, or decommission those that will \
                 not return",
            ),
            Self::Inventory { .. } => f.write_str("waiting for an inventory of the node"),
            Self::Unlisted { reported, known } => write!(
                f,
                "the node reports {reported} chunks, but only {known} are known; have it send an \
                 inventory, or unregister it to give them up"
            ),
            Self::Hidden(HiddenCopies::Restored) => f.write_str(
                "the node has not listed all its disks since the state was restored; see \
                 `coordinator deletions status`",
            ),
        }
    }
}
