//! Decides whether an inventory shows the loss of a whole disk, rather than of single chunks.

use crate::row::{DiskEvidence, DiskFault, NodeRow};

/// With fewer chunks, an inventory does not show that the whole disk is missing.
const MIN_LOST_CHUNKS: u64 = 10;

/// Result of an inventory for the copies that were in one state when it began.
#[derive(Debug, Clone, Copy)]
pub struct Listed {
    /// Copies that the node reported.
    pub found: u64,
    /// Copies that it did not report.
    pub missing: u64,
}

impl Listed {
    const fn total(self) -> u64 {
        self.found + self.missing
    }
}

/// Returns the number of missing chunks if the node has lost nearly all: its disk is probably not mounted.
/// `absent` covers the copies that were already recorded as missing.
pub fn missing_disk(node: &NodeRow, stored: Listed, absent: Listed) -> Option<u64> {
    // Inventories leave out such a disk, but its chunks are there.
    if node.disk_fault() == Some(DiskFault::ReadOnly) {
        return None;
    }

    // A new loss. Copies that have returned speak against it.
    let expected = stored_before_start(node, stored) + absent.found;
    if is_nearly_all(stored.missing, expected) {
        return Some(stored.missing);
    }

    // A known loss that has not ended.
    if node.disk.lost_since().is_some() && is_nearly_all(absent.missing, absent.total()) {
        return Some(absent.missing);
    }

    // The rest of a loss: an inventory during it may have left too few stored copies to decide by.
    let all = stored.total() + absent.total();
    let is_nothing_left = stored.found == 0 && absent.found == 0;
    if stored.missing > 0 && is_nothing_left && all >= MIN_LOST_CHUNKS {
        return Some(all);
    }
    None
}

/// Returns the number of stored copies. The first inventory after a start leaves out the uploads since then, which would hide a loss.
fn stored_before_start(node: &NodeRow, stored: Listed) -> u64 {
    let disk = &node.disk;
    let is_in_doubt = matches!(disk.evidence, DiskEvidence::Missing | DiskEvidence::Lost);
    let is_first_inventory = is_in_doubt && disk.listed_at < disk.since;
    // After a fault, the earlier number may cover only the other disks.
    let knows_earlier_number = node.disk_fault().is_none() && disk.chunks_before >= MIN_LOST_CHUNKS;
    if is_first_inventory && knows_earlier_number {
        stored.total().min(disk.chunks_before)
    } else {
        stored.total()
    }
}

/// Returns true if more than 90 % are missing, of enough chunks to tell.
const fn is_nearly_all(missing: u64, all: u64) -> bool {
    all >= MIN_LOST_CHUNKS && missing * 10 > all * 9
}

#[cfg(test)]
mod tests {
    use super::{Listed, missing_disk};
    use crate::row::{DiskState, NodeRow};
    use crate::testing::World;
    use crate::units::Timestamp;

    const START: Timestamp = Timestamp::from_millis(5);

    /// Takes the found and the missing copies of each state.
    fn lost(disk: DiskState, stored: (u64, u64), absent: (u64, u64)) -> Option<u64> {
        let node = NodeRow {
            disk,
            ..World::with_nodes(["n1"]).node("n1")
        };
        let [stored, absent] = [stored, absent].map(|(found, missing)| Listed { found, missing });
        missing_disk(&node, stored, absent)
    }

    #[test]
    fn uploads_since_the_start_do_not_hide_a_loss() {
        let restarted = DiskState::default().restarted(START, 200);
        assert_eq!(lost(restarted, (500, 200), (0, 0)), Some(200));
        assert_eq!(lost(restarted, (500, 180), (0, 0)), None);
        assert_eq!(lost(DiskState::default(), (500, 200), (0, 0)), None);
        assert_eq!(lost(restarted, (0, 9), (0, 0)), None);
    }

    #[test]
    fn loss_over_two_inventories_counts_once_nothing_is_left() {
        let disk = DiskState::default();
        assert_eq!(lost(disk, (9, 64), (0, 0)), None);
        assert_eq!(lost(disk, (8, 1), (0, 64)), None);
        assert_eq!(lost(disk, (0, 9), (0, 64)), Some(73));
        assert_eq!(lost(disk, (0, 0), (0, 73)), None);
    }

    #[test]
    fn loss_ends_when_the_old_disk_returns_in_place_of_a_new_one() {
        let emptied = DiskState::default().emptied(START);
        assert_eq!(lost(emptied, (20, 0), (0, 200)), Some(200));
        assert_eq!(lost(emptied, (0, 20), (200, 0)), None);
    }
}
