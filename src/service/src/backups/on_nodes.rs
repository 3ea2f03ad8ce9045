//! Hands out backups to storage nodes.
//!
//! A node gets its backup from the replica that it talks to anyway, so no leader is involved, and the node needs no open port.
//! A replica writes one only when such a node is due.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::fs::File;
use std::os::unix::fs::FileExt as _;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::time::{Duration, Instant};

use parking_lot::{Mutex, RwLock};
use tokio::sync::Notify;
use tokio::time::sleep;
use zephyrfs_cipher::EncryptionKey;
use zephyrfs_core::Engine;
use zephyrfs_core::engine::Freshness;
use zephyrfs_core::id::NodeId;
use zephyrfs_core::node_backups::{MAX_AGE, Schedule, holders};
use zephyrfs_core::row::{KeptBackup, NodeRow};
use zephyrfs_core::units::{ByteSize, Timestamp};
use zephyrfs_proto::coordinator as wire;
use zephyrfs_proto::following::BackupLabel;
use zephyrfs_runtime::clock;

use super::dump_file::DumpWriter;
use super::error::BackupError;
use super::location::Location;
use super::rehearsal::Rehearsal;
use super::sealed::{self, Header, Sealer};
use super::writing::{AbandonOnDrop, WriteFailed, dump_into, in_thread, state_bytes, timeline_of};
use crate::base::{Base, ServiceError, Settings};
use crate::keys::Keys;
use crate::placement::Placer;

const CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// The pause after an attempt is this many times as long as the attempt. A node can make itself due again at any time.
const PAUSE_FACTOR: u32 = 10;
/// Further pause after a failure.
const RETRY_DELAY: Duration = Duration::from_secs(10);
/// A backup that no node has read for this long is deleted, unless it can still be offered.
const IDLE_TIME: Duration = Duration::from_mins(10);
/// A slow node may still be reading the previous backup.
const MAX_PREPARED: usize = 2;
/// Name in errors.
const NAME: &str = "the backup for the storage nodes";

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
    /// The chosen nodes, and whether each one is due.
    holders: RwLock<BTreeMap<NodeId, bool>>,
    /// The newest one is last.
    prepared: Mutex<VecDeque<Prepared>>,
    is_wanted: Notify,
    /// The nodes that have reported a backup.
    keepers: RwLock<BTreeSet<NodeId>>,
    /// The dry run of a recovery.
    pub rehearsal: Rehearsal,
}

/// A verified backup that nodes can fetch.
struct Prepared {
    label: BackupLabel,
    file: Arc<File>,
    finished: Instant,
    last_read: Instant,
}

/// The result of a look at a node's backups.
#[derive(Default)]
pub(crate) struct Review {
    /// Its newest backup of this cluster.
    pub(crate) kept: Option<KeptBackup>,
    /// A backup that it should fetch.
    pub(crate) offer: Option<BackupLabel>,
}

/// The backup from which this cluster was recovered.
#[derive(Debug, Clone, Copy)]
pub(crate) struct RecoveredBackup {
    /// As in its label.
    pub(crate) cluster: u64,
    pub(crate) created_at: Timestamp,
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
            holders: RwLock::default(),
            prepared: Mutex::default(),
            is_wanted: Notify::new(),
            keepers: RwLock::default(),
            rehearsal: Rehearsal::default(),
        })
    }

    /// Returns the id of the recovery key; `None` if these backups are off.
    pub(crate) fn key_id(&self) -> Option<&str> {
        Some(self.settings.as_ref()?.key.id())
    }

    /// Returns the schedule; `None` if these backups are off.
    pub(crate) fn schedule(&self) -> Option<Schedule> {
        self.base
            .node_backup_schedule(sealed::short_digest(self.key_id()?))
    }

    /// Returns true if a node should report its backups, to get a new one or to return them.
    pub(crate) fn is_due(&self, node: &str) -> bool {
        let holders = self.holders.read();
        holders
            .iter()
            .any(|(holder, is_due)| *is_due && holder.as_str() == node)
            || self.wants_back(node)
    }

    /// Returns true if a node should offer its backups to the dry run of a recovery.
    pub(crate) fn wants_back(&self, node: &str) -> bool {
        self.keepers.read().iter().any(|keeper| keeper.as_str() == node) && self.rehearsal.is_running()
    }

    /// Checks the labels that a node has reported, and offers it a new backup if it needs one.
    pub(crate) fn review(&self, id: &NodeId, node: &NodeRow, labels: &[String]) -> Review {
        let (Some(settings), Some(schedule)) = (&self.settings, self.schedule()) else {
            return Review::default();
        };
        let cluster = sealed::short_digest(&self.base.engine.status().cluster_id);
        let authentic = sealed::authentic(labels, &settings.key).into_iter();
        let held = authentic.filter(|label| label.cluster == cluster).max();
        let kept = held.as_ref().map(|label| {
            let created_at = Timestamp::from_millis(label.created_at_ms);
            let recorded = schedule
                .kept_by(node)
                .filter(|recorded| recorded.created_at == created_at);
            recorded.unwrap_or(KeptBackup {
                created_at,
                current_at: created_at,
                size: ByteSize::new(label.bytes),
                key: schedule.key,
            })
        });
        let mut review = Review { kept, offer: None };
        if !self.holders.read().contains_key(id) || !schedule.is_due(node, kept, self.base.now()) {
            return review;
        }

        let known_until = kept.map_or(node.registered_at, |kept| kept.current_at);
        let Some(new) = self
            .recent(schedule)
            .filter(|new| new.created_at_ms > known_until.as_millis())
        else {
            // Without effect while one is being written.
            self.is_wanted.notify_waiters();
            return review;
        };
        let new_at = Timestamp::from_millis(new.created_at_ms);
        let is_unchanged = held.is_some_and(|held| held.content == new.content);
        match &mut review.kept {
            Some(kept) if is_unchanged && new_at.since(kept.created_at) < MAX_AGE => kept.current_at = new_at,
            Some(_) | None => review.offer = Some(new),
        }
        review
    }

    /// Returns true if a node has reported a later backup of the lost cluster.
    pub(crate) fn has_newer(&self, labels: &[String], recovered: RecoveredBackup) -> bool {
        let is_newer = |label: &BackupLabel| {
            label.cluster == recovered.cluster && label.created_at_ms > recovered.created_at.as_millis()
        };
        let settings = self.settings.as_ref();
        settings.is_some_and(|settings| sealed::authentic(labels, &settings.key).iter().any(is_newer))
    }

    /// Returns the newest backup, unless it is too old to be offered.
    fn recent(&self, schedule: Schedule) -> Option<BackupLabel> {
        let prepared = self.prepared.lock();
        let newest = prepared
            .back()
            .filter(|newest| self.is_recent(newest, schedule))?;
        Some(newest.label.clone())
    }

    fn is_recent(&self, prepared: &Prepared, schedule: Schedule) -> bool {
        let interval =
            Duration::from_millis(schedule.interval_for(ByteSize::new(prepared.label.bytes)).get());
        // The node that has asked for it returns with its next heartbeat.
        let until_return = self.base.configured.heartbeat_interval * 3 + CHECK_INTERVAL;
        clock::since(prepared.finished) < until_return.max(interval / 2)
    }

    /// Returns a part of a backup that this replica has offered.
    ///
    /// # Errors
    /// `Unavailable` if it does not have the backup, or cannot read it.
    pub async fn fetch(&self, request: wire::FetchBackupRequest) -> Result<Vec<u8>, ServiceError> {
        let wire::FetchBackupRequest { backup, offset } = request;
        let found = BackupLabel::parse(&backup).and_then(|label| {
            let mut prepared = self.prepared.lock();
            let found = prepared.iter_mut().find(|prepared| prepared.label == label)?;
            found.last_read = clock::now();
            Some((Arc::clone(&found.file), label.part_length(offset)))
        });
        let (Some((file, length)), Some(settings)) = (found, &self.settings) else {
            let reason = "this replica does not have the backup; ask for another one".to_owned();
            return Err(ServiceError::Unavailable { reason });
        };
        let path = settings.scratch.clone();
        in_thread(async move || {
            let mut part = vec![0; length];
            file.read_exact_at(&mut part, offset)
                .map_err(|source| BackupError::Scratch { path, source })?;
            Ok(part)
        })
        .await
    }

    /// Follows the nodes that are due, and writes backups for them. Returns at once if these backups are off.
    pub async fn run(&self) {
        if let Some(settings) = &self.settings {
            tokio::join!(self.follow_holders(), self.prepare_when_wanted(settings));
        }
    }

    async fn follow_holders(&self) {
        while let Some(schedule) = self.schedule() {
            match self.placement.cached_node_map(None).await {
                Ok(nodes) => {
                    let is_due = |row: &NodeRow| schedule.is_due(row, schedule.kept_by(row), self.base.now());
                    let chosen = holders(&nodes)
                        .into_iter()
                        .map(|node| (node.id.clone(), is_due(node.row)));
                    *self.holders.write() = chosen.collect();
                    let keepers = nodes.nodes().filter(|node| node.row.kept_backup().is_some());
                    *self.keepers.write() = keepers.map(|node| node.id.clone()).collect();
                }
                Err(error) => tracing::debug!(%error, "Cannot choose the nodes for backups"),
            }
            let is_needed = |prepared: &Prepared| {
                self.is_recent(prepared, schedule) || clock::since(prepared.last_read) < IDLE_TIME
            };
            self.prepared.lock().retain(is_needed);
            sleep(self.base.configured.heartbeat_interval.max(CHECK_INTERVAL) / 2).await;
        }
    }

    async fn prepare_when_wanted(&self, settings: &NodeBackupSettings) {
        loop {
            self.is_wanted.notified().await;
            let began = clock::now();
            let result = self.prepare(settings.clone()).await;
            let mut pause = clock::since(began) * PAUSE_FACTOR;
            match result {
                Ok(new) => {
                    let mut prepared = self.prepared.lock();
                    if prepared.len() == MAX_PREPARED {
                        prepared
                            .make_contiguous()
                            .sort_by_key(|prepared| prepared.last_read);
                        prepared.pop_front();
                    }
                    prepared.push_back(new);
                }
                Err(error) => {
                    tracing::warn!(%error, "Cannot prepare a backup for the storage nodes; trying again");
                    pause += RETRY_DELAY;
                }
            }
            sleep(pause).await;
        }
    }

    async fn prepare(&self, settings: NodeBackupSettings) -> Result<Prepared, ServiceError> {
        let created_at = self.base.now();
        // This also waits for all acknowledged writes. A stale backup would displace a better one.
        self.base.read_cluster_state(Freshness::default()).await?;
        let was_encrypting = self.keys.secure_for_recovery().await?;
        let data_settings = self.base.cluster_state.data_settings();
        let header = Header {
            cluster_id: self.base.engine.status().cluster_id,
            created_at,
            settings: Settings::describe(
                &data_settings.unwrap_or_else(|| self.base.configured.data_settings()),
            ),
        };
        let holders = u8::try_from(self.holders.read().len()).unwrap_or(u8::MAX);
        let engine = Arc::clone(&self.base.engine);
        let waiting = AbandonOnDrop::default();
        let abandoned = Arc::clone(&waiting.abandoned);
        let prepared =
            in_thread(async move || write(&*engine, &settings, &header, holders, &abandoned).await).await?;
        // The dump may have caught a master secret that only the key of another replica opens.
        if !was_encrypting && self.keys.secure_for_recovery().await? {
            let reason = "encryption began during the backup".to_owned();
            return Err(ServiceError::Unavailable { reason });
        }
        Ok(prepared)
    }
}

/// Writes a backup, and reads it back. Blocks.
async fn write(
    engine: &dyn Engine,
    NodeBackupSettings { key, scratch }: &NodeBackupSettings,
    header: &Header,
    holders: u8,
    abandoned: &AtomicBool,
) -> Result<Prepared, WriteFailed> {
    let failed = |source| BackupError::Scratch {
        path: scratch.clone(),
        source,
    };
    // A backup must not fill the disk of the replica.
    Location::Directory(scratch.clone()).check_space(state_bytes(engine).await?)?;

    let file = tempfile::tempfile_in(scratch).map_err(failed)?;
    let mut sealer = Sealer::begin(&file, key, header).map_err(failed)?;
    let mut dump = DumpWriter::begin(sealer.dump(), NAME).map_err(BackupError::from)?;
    let index = dump_into(engine, abandoned, |rows| dump.add_all(rows)).await?;
    let timeline = timeline_of(engine, header.created_at).await?;
    dump.add_timeline(timeline.as_ref()).map_err(BackupError::from)?;
    dump.finish(index).map_err(BackupError::from)?;
    sealer.finish().map_err(failed)?;

    let contents = sealed::inspect(&file, NAME, key).map_err(BackupError::from)?;
    Ok(Prepared {
        label: sealed::label(&file, &contents, holders, key).map_err(failed)?,
        file: Arc::new(file),
        finished: clock::now(),
        last_read: clock::now(),
    })
}
