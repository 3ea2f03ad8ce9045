//! Gets backups back from the storage nodes, while there is no cluster.
//!
//! The tokens of the nodes are in the backup, so callers cannot be authenticated. They are told nothing, and need not be trusted:
//! the recovery key authenticates each label, and the label fixes the size and the hash of its backup.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::File;
use std::io;
use std::os::unix::fs::FileExt as _;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::{Instant, sleep};
use zephyrfs_cipher::EncryptionKey;
use zephyrfs_core::units::Timestamp;
use zephyrfs_proto::coordinator as wire;
use zephyrfs_proto::following::{BackupLabel, MAX_REPORTED};

use super::sealed;

const MAX_NODES: usize = 20_000;
const MAX_ID_BYTES: usize = 4_096;
/// Time without a new part after which another node is asked. A node offers its backups about every ten seconds.
const STALL_TIME: Duration = Duration::from_secs(45);
const CHECK_INTERVAL: Duration = Duration::from_millis(100);

/// Receives the offers and the backups of nodes.
pub struct Collector {
    key: EncryptionKey,
    nodes: Mutex<BTreeMap<String, CallingNode>>,
    transfer: Mutex<Option<Transfer>>,
}

/// A node that has called.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct CallingNode {
    /// Time of the newest state that it claims to have seen.
    pub seen_at: Timestamp,
    /// Its backups that belong to the recovery key.
    pub backups: BTreeSet<BackupLabel>,
    /// It has others too.
    pub has_foreign_backups: bool,
}

struct Transfer {
    label: BackupLabel,
    /// The first of the candidates that calls.
    sender: Option<String>,
    /// Nodes that have offered the backup, and have not failed to send it.
    candidates: BTreeSet<String>,
    file: File,
    received: u64,
    progressed: Instant,
    error: Option<io::Error>,
}

impl Collector {
    /// Creates a collector for the backups of this recovery key.
    pub fn new(key: EncryptionKey) -> Self {
        Self {
            key,
            nodes: Mutex::default(),
            transfer: Mutex::default(),
        }
    }

    /// Returns the nodes that have called so far, by id.
    pub fn nodes(&self) -> BTreeMap<String, CallingNode> {
        self.nodes.lock().clone()
    }

    /// Answers a node.
    pub fn receive(&self, request: wire::ReturnBackupRequest) -> wire::ReturnBackupResponse {
        let wire::ReturnBackupRequest {
            node_id,
            mut backups,
            seen_time,
            part,
            content,
        } = request;
        backups.truncate(MAX_REPORTED);
        let authentic = sealed::authentic(&backups, &self.key);
        let mut nodes = self.nodes.lock();
        // Strangers cannot use up the room for nodes with backups.
        let room = if authentic.is_empty() {
            MAX_NODES / 2
        } else {
            MAX_NODES
        };
        let has_room = nodes.len() < room || nodes.contains_key(&node_id);
        if !has_room || !(1..=MAX_ID_BYTES).contains(&node_id.len()) || node_id.contains(char::is_control) {
            return wire::ReturnBackupResponse::default();
        }
        let node = nodes.entry(node_id.clone()).or_insert_with(|| CallingNode {
            seen_at: Timestamp::from_millis(seen_time),
            backups: BTreeSet::new(),
            has_foreign_backups: authentic.len() < backups.len(),
        });
        // Offers only accumulate, so that a stranger cannot withdraw that of a node.
        node.backups.extend(authentic.iter().cloned());
        while node.backups.len() > MAX_REPORTED {
            node.backups.pop_first();
        }
        drop(nodes);

        let mut transfer = self.transfer.lock();
        let offered = transfer
            .as_mut()
            .filter(|transfer| authentic.contains(&transfer.label));
        wire::ReturnBackupResponse {
            wanted: offered.and_then(|transfer| transfer.continue_with(&node_id, part.as_ref(), &content)),
        }
    }

    /// Fills an empty file with a backup. Returns false if none of the nodes that offer it sends it intact.
    ///
    /// # Errors
    /// Those of the file.
    pub async fn fetch(&self, label: &BackupLabel, file: &File) -> io::Result<bool> {
        // The set is fixed, so that a caller cannot stall for ever under new ids.
        let offering = self
            .nodes()
            .into_iter()
            .filter(|(_, node)| node.backups.contains(label));
        let mut candidates: BTreeSet<_> = offering.map(|(id, _)| id).collect();
        while !candidates.is_empty() {
            *self.transfer.lock() = Some(Transfer {
                label: label.clone(),
                sender: None,
                candidates: candidates.clone(),
                file: file.try_clone()?,
                received: 0,
                progressed: Instant::now(),
                error: None,
            });
            let ended = self.end_of_transfer().await;
            if let Some(error) = ended.error {
                return Err(error);
            }
            if ended.received == label.bytes && sealed::hash_of(file)? == label.hash {
                return Ok(true);
            }
            let Some(sender) = ended.sender else {
                return Ok(false);
            };
            candidates.remove(&sender);
        }
        Ok(false)
    }

    async fn end_of_transfer(&self) -> Transfer {
        loop {
            sleep(CHECK_INTERVAL).await;
            if let Some(ended) = self.transfer.lock().take_if(|transfer| transfer.has_ended()) {
                return ended;
            }
        }
    }
}

impl Transfer {
    fn has_ended(&self) -> bool {
        self.received == self.label.bytes || self.error.is_some() || self.progressed.elapsed() > STALL_TIME
    }

    fn next_part(&self) -> Option<wire::FetchBackupRequest> {
        (!self.has_ended()).then(|| wire::FetchBackupRequest {
            backup: self.label.to_string(),
            offset: self.received,
        })
    }

    /// Takes a part from a node, and returns the next one that this node should send.
    fn continue_with(
        &mut self,
        node: &str,
        part: Option<&wire::FetchBackupRequest>,
        content: &[u8],
    ) -> Option<wire::FetchBackupRequest> {
        if !self.candidates.contains(node) || self.sender.get_or_insert_with(|| node.to_owned()) != node {
            return None;
        }
        if part == Some(&self.next_part()?) && content.len() == self.label.part_length(self.received) {
            self.error = self.file.write_all_at(content, self.received).err();
            self.received += content.len() as u64;
            self.progressed = Instant::now();
        }
        self.next_part()
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use zephyrfs_proto::coordinator as wire;
    use zephyrfs_proto::following::BackupLabel;

    use super::Collector;
    use crate::backups::sealed::inspect;
    use crate::backups::sealed::tests::{key, sealed};

    /// Offers a backup, and sends the parts of `bytes` that exist.
    fn call(collector: &Collector, node: &str, label: &BackupLabel, bytes: &[u8]) {
        let mut request = wire::ReturnBackupRequest {
            node_id: node.to_owned(),
            backups: vec![label.to_string()],
            ..Default::default()
        };
        while let Some(part) = collector.receive(request.clone()).wanted {
            let start = part.offset as usize;
            let Some(content) = bytes.get(start..start + label.part_length(part.offset)) else {
                return;
            };
            request.content = content.to_vec();
            request.part = Some(part);
        }
    }

    #[tokio::test(start_paused = true)]
    async fn backup_comes_from_an_honest_node_after_others_have_lied_or_stalled() {
        let key = key();
        let (label, bytes) = sealed(&key, 150);
        let wrong = vec![7; bytes.len()];
        let senders = [
            ("lying", &wrong[..]),
            ("stalling", &bytes[..70_000]),
            ("honest", &bytes),
        ];
        for (count, is_expected) in [(2, false), (3, true)] {
            let collector = Collector::new(key.clone());
            let file = tempfile::tempfile().unwrap();
            let calling = async {
                loop {
                    for (node, content) in &senders[..count] {
                        call(&collector, node, &label, content);
                    }
                    tokio::time::sleep(Duration::from_secs(10)).await;
                }
            };
            tokio::select! {
                biased;
                () = calling => {}
                fetched = collector.fetch(&label, &file) => assert_eq!(fetched.unwrap(), is_expected),
            }
            assert_eq!(inspect(&file, "test", &key).is_ok(), is_expected);
        }
    }
}
