//! Hands out backups, and the changes after them, to storage nodes.
//!
//! A node gets both from the replica that it talks to anyway, so it needs no open port. `holders` chooses the nodes and records
//! their progress, `bases` writes whole backups, and `following` sends changes.

mod bases;
mod following;
mod holders;

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;
use std::sync::Arc;

use parking_lot::{Mutex, RwLock};
use tokio::sync::watch;
use zephyrfs_cipher::EncryptionKey;
use zephyrfs_core::changed_rows::ChangeMark;
use zephyrfs_core::encoding::Version;
use zephyrfs_core::health::Unconfirmed;
use zephyrfs_core::id::NodeId;
use zephyrfs_core::node_backups::{HOLDERS, Schedule};
use zephyrfs_core::row::{KeptBackup, NodeRow, Predecessor};
use zephyrfs_core::units::{ByteSize, Timestamp};
use zephyrfs_proto::following::BackupLabel;

use super::labels::{self, short_digest};
use super::rehearsal::Rehearsal;
use crate::base::Base;
use crate::base::confirmations::Rule;
use crate::keys::Keys;
use crate::placement::Placer;
use bases::Bases;
pub use following::ChangesStream;
use following::{Feed, Segment};

/// The key and the scratch space for backups on nodes.
#[derive(Debug, Clone)]
pub struct NodeBackupSettings {
    /// The recovery key.
    pub key: EncryptionKey,
    /// Directory for the files that nodes fetch. They have no names, so a crash leaves nothing behind.
    pub scratch: PathBuf,
}

/// The backups that this replica has for storage nodes.
pub struct NodeBackups {
    base: Arc<Base>,
    keys: Arc<Keys>,
    placement: Arc<Placer>,
    settings: Option<NodeBackupSettings>,
    /// `None` until this replica has looked at its nodes.
    plan: RwLock<Option<Arc<Plan>>>,
    /// The newest entry of the engine's log that this replica has seen.
    last_change: Mutex<Option<ChangeMark>>,
    unconfirmed: Mutex<Option<Unconfirmed>>,
    bases: Bases,
    feeds: Mutex<BTreeMap<NodeId, Feed>>,
    /// The last segment, which the other holders usually need too.
    segment: tokio::sync::Mutex<Option<Arc<Segment>>>,
    superseded: watch::Sender<Option<Superseded>>,
    /// The dry run of a recovery.
    pub rehearsal: Rehearsal,
}

/// What this replica does for which nodes.
#[derive(Debug, Default)]
struct Plan {
    /// As in labels.
    cluster: u64,
    replaces: u64,
    /// The data version has the log of changed rows.
    sends_changes: bool,
    holders: BTreeSet<NodeId>,
    /// Those of them that do not follow changes, and need a whole backup now.
    due: BTreeSet<NodeId>,
    /// The nodes that have reported a backup.
    keepers: BTreeSet<NodeId>,
}

/// Proof from the backups on a node that this replica must not serve.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Superseded {
    /// A recovery has replaced this cluster, and has run at this time.
    Replaced(Timestamp),
    /// This cluster is empty, but one with the same keys had data at this time.
    Empty(Timestamp),
}

/// The result of a look at a node's backups.
#[derive(Default)]
pub(crate) struct Review {
    /// Its newest backup of this cluster.
    pub(crate) kept: Option<KeptBackup>,
    /// A backup that it should fetch.
    pub(crate) offer: Option<BackupLabel>,
}

/// The progress of the nodes that call this replica, for `status`.
pub(crate) struct Progress {
    pub(crate) changed_at: Option<Timestamp>,
    /// The time up to which each has all changes.
    pub(crate) complete_until: Vec<(NodeId, Timestamp)>,
    pub(crate) unconfirmed: Option<Unconfirmed>,
}

impl Plan {
    /// A node that may be chosen for a free place calls too, because the first upload waits for it.
    fn needs_call_from(&self, node: &str) -> bool {
        self.sends_changes && (self.holders.len() < HOLDERS || contains(&self.holders, node))
    }

    fn holder_count(&self) -> u8 {
        u8::try_from(self.holders.len()).unwrap_or(u8::MAX)
    }
}

fn contains(nodes: &BTreeSet<NodeId>, node: &str) -> bool {
    nodes.iter().any(|known| known.as_str() == node)
}

impl NodeBackups {
    pub(crate) fn new(
        base: &Arc<Base>,
        keys: &Arc<Keys>,
        placement: &Arc<Placer>,
        settings: Option<NodeBackupSettings>,
    ) -> Arc<Self> {
        Arc::new(Self {
            base: Arc::clone(base),
            keys: Arc::clone(keys),
            placement: Arc::clone(placement),
            settings,
            plan: RwLock::default(),
            last_change: Mutex::default(),
            unconfirmed: Mutex::default(),
            bases: Bases::default(),
            feeds: Mutex::default(),
            segment: tokio::sync::Mutex::default(),
            superseded: watch::Sender::default(),
            rehearsal: Rehearsal::default(),
        })
    }

    /// Chooses the nodes, and writes backups for them. Returns at once if these backups are off.
    pub async fn run(&self) {
        if let Some(settings) = &self.settings {
            tokio::join!(biased; self.tend_holders(), self.prepare_when_wanted(settings));
        }
    }

    fn plan(&self) -> Option<Arc<Plan>> {
        self.plan.read().clone()
    }

    /// Returns the id of the recovery key; `None` if these backups are off.
    pub(crate) fn key_id(&self) -> Option<&str> {
        Some(self.settings.as_ref()?.key.id())
    }

    /// Returns the schedule; `None` if these backups are off.
    pub(crate) fn schedule(&self) -> Option<Schedule> {
        self.base.node_backup_schedule(short_digest(self.key_id()?))
    }

    /// Returns true if a node should report its backups, to get a new one or to return them.
    pub(crate) fn is_due(&self, node: &str) -> bool {
        self.plan().is_some_and(|plan| contains(&plan.due, node)) || self.wants_back(node)
    }

    /// Returns true if a node should call for changes.
    pub(crate) fn needs_call_from(&self, node: &str) -> bool {
        let may_send = || self.base.engine.status().version.current >= Version::CHANGED_ROWS;
        self.settings.is_some()
            && self
                .plan()
                .map_or_else(may_send, |plan| plan.needs_call_from(node))
    }

    /// Returns true if a node should offer its backups to the dry run of a recovery.
    pub(crate) fn wants_back(&self, node: &str) -> bool {
        let has_backup = |plan: Arc<Plan>| contains(&plan.keepers, node) || contains(&plan.holders, node);
        self.plan().is_some_and(has_backup) && self.rehearsal.is_running()
    }

    /// Returns true if this replica has acknowledged a change that no node has.
    pub fn has_unconfirmed_change(&self) -> bool {
        let standing = self.base.confirmations.standing.borrow();
        let alone = standing
            .acknowledged_alone
            .filter(|_| standing.rule == Rule::Always);
        alone.is_some_and(|index| !standing.has_confirmed(index))
    }

    pub(crate) fn progress(&self) -> Progress {
        let last_change = *self.last_change.lock();
        let standing = self.base.confirmations.standing.borrow();
        let complete_until = standing.followers.iter().map(|(node, follower)| {
            let is_current = follower.is_present() && Some(follower.through) >= last_change;
            let time = if is_current {
                self.base.now()
            } else {
                follower.complete_until
            };
            (node.clone(), time)
        });
        Progress {
            changed_at: last_change.map(|mark| mark.at),
            complete_until: complete_until.collect(),
            unconfirmed: self.unconfirmed.lock().filter(|_| !standing.has_hope()),
        }
    }

    /// Returns those of a node's labels that were made with the recovery key.
    fn authentic(&self, labels: &[String]) -> Vec<BackupLabel> {
        let key = self.settings.as_ref().map(|settings| &settings.key);
        key.map_or_else(Vec::new, |key| labels::authentic(labels, key))
    }

    /// Checks the labels that a node has reported, and offers it a whole backup if it needs one and does not follow changes.
    pub(crate) fn review(&self, id: &NodeId, node: &NodeRow, labels: &[String]) -> Review {
        let Some(schedule) = self.schedule() else {
            return Review::default();
        };
        let cluster = short_digest(&self.base.engine.status().cluster_id);
        let mut authentic = self.authentic(labels);
        self.notice_successor(&authentic, cluster);
        authentic.retain(|label| label.cluster == cluster);
        let kept = authentic.iter().max().map(|label| {
            let created_at = Timestamp::from_millis(label.created_at_ms);
            // A chain may have grown since the node has sent its label.
            let is_same = |recorded: &KeptBackup| {
                recorded.created_at == created_at || label.chain.is_some() && recorded.created_at > created_at
            };
            schedule.kept_by(node).filter(is_same).unwrap_or(KeptBackup {
                created_at,
                current_at: created_at,
                size: ByteSize::new(label.bytes),
                key: schedule.key,
            })
        });
        let mut review = Review { kept, offer: None };
        let gets_whole_backups =
            |plan: Arc<Plan>| plan.holders.contains(id) && !(plan.sends_changes && node.follows_changes());
        if !self.plan().is_some_and(gets_whole_backups) || !schedule.is_due(kept, self.base.now()) {
            return review;
        }

        let checked = *self.bases.checked.lock();
        if let (Some(kept), Some((last_change, at))) = (&mut review.kept, checked)
            && last_change.at < kept.created_at
        {
            kept.current_at = kept.current_at.max(at);
            return review;
        }
        let known_until = kept.map_or(node.registered_at, |kept| kept.current_at);
        let recent = self.recent_base(schedule).map(|base| base.label);
        review.offer = recent.filter(|new| new.created_at_ms > known_until.as_millis());
        if review.offer.is_none() {
            self.bases.request();
        }
        review
    }

    /// Returns true if a node has reported a later backup of the lost cluster.
    pub(crate) fn has_newer(&self, labels: &[String], lost: Predecessor) -> bool {
        let is_newer = |label: &BackupLabel| labels::has_more_of(label, lost);
        self.authentic(labels).iter().any(is_newer)
    }

    fn notice_successor(&self, authentic: &[BackupLabel], cluster: u64) {
        if let Some(label) = authentic.iter().find(|label| label.replaces == cluster) {
            let at = Timestamp::from_millis(label.created_at_ms);
            self.superseded.send_replace(Some(Superseded::Replaced(at)));
        }
    }

    /// Looks at the labels of a node that this replica does not know.
    pub fn see_labels_of_stranger(&self, labels: &[String]) {
        let authentic = self.authentic(labels);
        let Some(newest) = authentic.iter().max() else {
            return;
        };
        let status = self.base.engine.status();
        let cluster = short_digest(&status.cluster_id);
        self.notice_successor(&authentic, cluster);
        let is_empty = self.base.engine.totals().value.is_unused();
        if status.not_ready.is_none() && is_empty && authentic.iter().all(|label| label.cluster != cluster) {
            let at = Timestamp::from_millis(newest.created_at_ms);
            self.superseded.send_replace(Some(Superseded::Empty(at)));
        }
    }

    /// Waits until a node proves that this replica must not serve.
    pub async fn until_superseded(&self) -> Superseded {
        let mut proof = self.superseded.subscribe();
        loop {
            if let Some(superseded) = *proof.borrow_and_update() {
                return superseded;
            }
            // The sender lives as long as `self`.
            let _is_changed = proof.changed().await;
        }
    }
}
