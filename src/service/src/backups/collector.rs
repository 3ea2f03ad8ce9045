//! Gets backups back from the storage nodes, while there is no cluster.
//!
//! The tokens of the nodes are in the backup, so callers cannot be authenticated. They are told nothing, and need not be trusted:
//! the recovery key authenticates each label, and the label fixes the size and the hash of its backup.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::File;
use std::io;
use std::net::IpAddr;
use std::os::unix::fs::FileExt as _;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::{Instant, sleep};
use zephyrfs_cipher::EncryptionKey;
use zephyrfs_core::units::Timestamp;
use zephyrfs_proto::coordinator as wire;
use zephyrfs_proto::following::{BackupLabel, MAX_REPORTED};

use super::labels;

const MAX_NODES: usize = 20_000;
const MAX_ID_BYTES: usize = 4_096;
/// Time without a new part after which another node is asked. A node offers its backups about every ten seconds.
const STALL_TIME: Duration = Duration::from_secs(45);
/// Failed transfers of one backup. A caller with many addresses must not stall a recovery for ever.
const MAX_FAILURES: usize = 100;
const CHECK_INTERVAL: Duration = Duration::from_millis(100);

/// Receives the offers and the backups of nodes.
pub struct Collector {
    key: EncryptionKey,
    nodes: Mutex<BTreeMap<String, CallingNode>>,
    transfer: Mutex<Option<Transfer>>,
}

/// A node that has called.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct CallingNode {
    /// Time of the newest state that it claims to have seen.
    pub seen_at: Timestamp,
    /// Its backups that belong to the recovery key.
    pub backups: BTreeSet<BackupLabel>,
    /// Those after which its cluster has gone on without it.
    pub outdated: BTreeSet<BackupLabel>,
    /// The newest of the others, which anyone could have made up.
    pub foreign: Option<BackupLabel>,
}

/// Anyone can call under the id of a node, so the address belongs to the identity of a caller.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
struct Sender {
    node_id: String,
    ip: Option<IpAddr>,
}

struct Transfer {
    label: BackupLabel,
    /// The first caller that offers the backup, and has not failed to send it.
    sender: Option<Sender>,
    failed_senders: BTreeSet<Sender>,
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

    /// Returns the recovery key.
    pub const fn key(&self) -> &EncryptionKey {
        &self.key
    }

    /// Returns the nodes that have called so far, by id.
    pub fn nodes(&self) -> BTreeMap<String, CallingNode> {
        self.nodes.lock().clone()
    }

    /// Answers a node that calls from this address.
    pub fn receive(
        &self,
        request: wire::ReturnBackupRequest,
        ip: Option<IpAddr>,
    ) -> wire::ReturnBackupResponse {
        let wire::ReturnBackupRequest {
            node_id,
            mut backups,
            seen_time,
            part,
            content,
            outdated,
        } = request;
        backups.truncate(MAX_REPORTED);
        let authentic = labels::authentic(&backups, &self.key);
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
        let node = nodes.entry(node_id.clone()).or_default();
        // Claims only accumulate, so that a stranger cannot withdraw those of a node.
        node.seen_at = node.seen_at.max(Timestamp::from_millis(seen_time));
        node.backups.extend(authentic.iter().cloned());
        node.outdated.extend(labels::authentic(&outdated, &self.key));
        for labels in [&mut node.backups, &mut node.outdated] {
            while labels.len() > MAX_REPORTED {
                labels.pop_first();
            }
        }
        let offered = backups.iter().filter_map(|text| BackupLabel::parse(text));
        let foreign = offered.filter(|label| !authentic.contains(label));
        node.foreign = foreign.chain(node.foreign.take()).max();
        drop(nodes);

        let mut transfer = self.transfer.lock();
        let offered = transfer
            .as_mut()
            .filter(|transfer| authentic.iter().any(|own| own.contains(&transfer.label)));
        let caller = Sender { node_id, ip };
        wire::ReturnBackupResponse {
            wanted: offered.and_then(|transfer| transfer.continue_with(&caller, part.as_ref(), &content)),
        }
    }

    /// Fills an empty file with a backup. Returns false if none of the nodes that offer it sends it intact.
    ///
    /// # Errors
    /// Those of the file.
    pub async fn fetch(&self, label: &BackupLabel, file: &File) -> io::Result<bool> {
        let mut failed_senders = BTreeSet::new();
        while failed_senders.len() < MAX_FAILURES {
            *self.transfer.lock() = Some(Transfer {
                label: label.clone(),
                sender: None,
                failed_senders: failed_senders.clone(),
                file: file.try_clone()?,
                received: 0,
                progressed: Instant::now(),
                error: None,
            });
            let ended = self.end_of_transfer().await;
            if let Some(error) = ended.error {
                return Err(error);
            }
            if ended.received == label.bytes && labels::matches(file, label)? {
                return Ok(true);
            }
            let Some(sender) = ended.sender else {
                return Ok(false);
            };
            failed_senders.insert(sender);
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
        caller: &Sender,
        part: Option<&wire::FetchBackupRequest>,
        content: &[u8],
    ) -> Option<wire::FetchBackupRequest> {
        if self.failed_senders.contains(caller) || self.sender.get_or_insert_with(|| caller.clone()) != caller
        {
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

    /// Offers a backup, and sends the parts of `bytes` that exist. All callers claim to be the same node.
    fn call(collector: &Collector, host: u8, label: &BackupLabel, bytes: &[u8]) {
        let mut request = wire::ReturnBackupRequest {
            node_id: "ben".to_owned(),
            backups: vec![label.to_string()],
            ..Default::default()
        };
        while let Some(part) = collector
            .receive(request.clone(), Some([203, 0, 113, host].into()))
            .wanted
        {
            let start = part.offset as usize;
            let Some(content) = bytes.get(start..start + label.part_length(part.offset)) else {
                return;
            };
            request.content = content.to_vec();
            request.part = Some(part);
        }
    }

    #[tokio::test(start_paused = true)]
    async fn backup_comes_from_an_honest_node_after_others_have_lied_or_stalled_under_its_id() {
        let key = key();
        let (label, bytes) = sealed(&key, 150);
        let wrong = vec![7; bytes.len()];
        let senders = [(1, &wrong[..]), (2, &bytes[..70_000]), (3, &bytes)];
        for (count, is_expected) in [(2, false), (3, true)] {
            let collector = Collector::new(key.clone());
            let file = tempfile::tempfile().unwrap();
            let calling = async {
                loop {
                    for (host, content) in &senders[..count] {
                        call(&collector, *host, &label, content);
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
