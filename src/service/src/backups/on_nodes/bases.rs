//! Writes whole backups for the nodes, when one of them needs that.

use std::collections::VecDeque;
use std::fs::File;
use std::os::unix::fs::FileExt as _;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::time::{Duration, Instant};

use flate2::Compression;
use parking_lot::Mutex;
use tokio::sync::Notify;
use tokio::time::sleep;
use zephyrfs_cipher::EncryptionKey;
use zephyrfs_core::Engine;
use zephyrfs_core::changed_rows::ChangeMark;
use zephyrfs_core::engine::Freshness;
use zephyrfs_core::id::NodeId;
use zephyrfs_core::node_backups::Schedule;
use zephyrfs_core::units::{ByteSize, Timestamp};
use zephyrfs_proto::coordinator as wire;
use zephyrfs_proto::following::{BackupLabel, Chain, LINK_HEADER_BYTES, link_hash};
use zephyrfs_runtime::{clock, panics};

use super::{NodeBackupSettings, NodeBackups};
use crate::backups::dump_file::DumpWriter;
use crate::backups::error::BackupError;
use crate::backups::labels::{hash_of, short_digest, signed};
use crate::backups::location::Location;
use crate::backups::sealed::{self, Header, Sealer};
use crate::backups::writing::{
    AbandonOnDrop, WriteFailed, dump_into, result_of_thread, state_bytes, timeline_of,
};
use crate::base::{ServiceError, Settings};

/// The pause after expensive work is this many times as long as the work. A node can ask for it again at any time.
pub(super) const PAUSE_FACTOR: u32 = 10;
/// Further pause after a failure.
const RETRY_DELAY: Duration = Duration::from_secs(3);
/// A backup that no node has read for this long is deleted, unless it can still be offered.
const IDLE_TIME: Duration = Duration::from_mins(10);
/// A slow node may still be reading the previous backup.
const MAX_PREPARED: usize = 2;
/// Name in errors.
const NAME: &str = "the backup for the storage nodes";

/// The whole backups that nodes can fetch.
#[derive(Default)]
pub(super) struct Bases {
    /// The newest one is last.
    prepared: Mutex<VecDeque<Prepared>>,
    is_wanted: Notify,
    /// The last change, and a time at which there certainly was no later one.
    pub(super) checked: Mutex<Option<(ChangeMark, Timestamp)>>,
}

/// A verified backup.
#[derive(Clone)]
pub(super) struct Prepared {
    /// Its label for a node that does not follow changes.
    pub(super) label: BackupLabel,
    hash: blake3::Hash,
    /// It has this change, and perhaps later ones.
    through: Option<ChangeMark>,
    file: Arc<File>,
    finished: Instant,
    last_read: Instant,
}

impl Bases {
    /// Has no effect while a backup is being written, because the node can take that one.
    pub(super) fn request(&self) {
        self.is_wanted.notify_waiters();
    }
}

impl Prepared {
    const fn id(&self) -> u64 {
        self.label.hash as u64
    }

    /// Returns the label of a chain that begins with this backup.
    pub(super) fn as_base_for(&self, node: &NodeId, key: &EncryptionKey) -> Option<BackupLabel> {
        let through = self.through?;
        let bytes = self.label.bytes + LINK_HEADER_BYTES as u64;
        let chain = Chain {
            holder: short_digest(node.as_str()),
            base: self.id(),
            base_bytes: bytes,
            index: through.index.get(),
            changed_at_ms: through.at.as_millis(),
        };
        let label = BackupLabel {
            bytes,
            hash: link_hash(0, &self.hash),
            chain: Some(chain),
            ..self.label
        };
        Some(signed(label, key))
    }

    fn is_for(&self, label: &BackupLabel) -> bool {
        label.chain.map_or(self.label == *label, |chain| {
            chain.base == self.id() && label.bytes == self.label.bytes + LINK_HEADER_BYTES as u64
        })
    }
}

impl NodeBackups {
    /// Returns the newest backup, unless it is too old to be offered.
    pub(super) fn recent_base(&self, schedule: Schedule) -> Option<Prepared> {
        let prepared = self.bases.prepared.lock();
        let newest = prepared.back();
        newest.filter(|newest| self.is_recent(newest, schedule)).cloned()
    }

    fn is_recent(&self, prepared: &Prepared, schedule: Schedule) -> bool {
        let interval =
            Duration::from_millis(schedule.interval_for(ByteSize::new(prepared.label.bytes)).get());
        // The node that has asked for it returns with its next heartbeat.
        let until_return = self.base.configured.heartbeat_interval * 3 + Duration::from_secs(1);
        clock::since(prepared.finished) < until_return.max((interval / 2).min(IDLE_TIME))
    }

    pub(super) fn delete_unused_bases(&self, schedule: Schedule) {
        let is_needed = |prepared: &Prepared| {
            self.is_recent(prepared, schedule) || clock::since(prepared.last_read) < IDLE_TIME
        };
        self.bases.prepared.lock().retain(is_needed);
    }

    /// Returns a part of a backup that this replica has offered.
    ///
    /// # Errors
    /// `Unavailable` if it does not have the backup, or cannot read it.
    pub async fn fetch(&self, request: wire::FetchBackupRequest) -> Result<Vec<u8>, ServiceError> {
        let wire::FetchBackupRequest { backup, offset } = request;
        let found = BackupLabel::parse(&backup).and_then(|label| {
            let mut prepared = self.bases.prepared.lock();
            let found = prepared.iter_mut().find(|prepared| prepared.is_for(&label))?;
            found.last_read = clock::now();
            Some((Arc::clone(&found.file), label))
        });
        let (Some((file, label)), Some(settings)) = (found, &self.settings) else {
            let reason = "this replica does not have the backup; ask for another one".to_owned();
            return Err(ServiceError::Unavailable { reason });
        };
        let path = settings.scratch.clone();
        let read = move || {
            let header = label.chain.map(|_| label.to_header());
            let header = header.as_ref().map_or(&[][..], |header| header);
            let mut part = header[offset.min(header.len() as u64) as usize..].to_vec();
            let start = part.len();
            part.resize(label.part_length(offset), 0);
            file.read_exact_at(&mut part[start..], offset.saturating_sub(header.len() as u64))
                .map_err(|source| BackupError::Scratch { path, source })?;
            Ok(part)
        };
        result_of_thread(panics::blocking(read).await)
    }

    pub(super) async fn prepare_when_wanted(&self, settings: &NodeBackupSettings) {
        loop {
            self.bases.is_wanted.notified().await;
            // This may wait for a node that first needs the backup, so it does not count as work.
            let was_encrypting = match self.keys.secure_for_recovery().await {
                Ok(is_encrypting) => is_encrypting,
                Err(error) => {
                    tracing::warn!(%error, "Cannot prepare the keys for a backup on the storage nodes; trying again");
                    sleep(RETRY_DELAY).await;
                    continue;
                }
            };
            let began = clock::now();
            let result = self.prepare(settings.clone(), was_encrypting).await;
            let mut pause = clock::since(began) * PAUSE_FACTOR;
            match result {
                Ok(new) => {
                    let mut prepared = self.bases.prepared.lock();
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
            self.wake_followers();
            sleep(pause).await;
        }
    }

    async fn prepare(
        &self,
        settings: NodeBackupSettings,
        was_encrypting: bool,
    ) -> Result<Prepared, ServiceError> {
        let created_at = self.base.now();
        // This also waits for all acknowledged writes. A stale backup would displace a better one.
        self.base.read_cluster_state(Freshness::default()).await?;
        let through = self.read_last_change().await?;
        let data_settings = self.base.cluster_state.data_settings();
        let header = Header {
            cluster_id: self.base.engine.status().cluster_id,
            created_at,
            settings: Settings::describe(
                &data_settings.unwrap_or_else(|| self.base.configured.data_settings()),
            ),
        };
        let plan = self.plan().unwrap_or_default();
        let mut label = BackupLabel {
            created_at_ms: created_at.as_millis(),
            cluster: short_digest(&header.cluster_id),
            holders: plan.holder_count(),
            replaces: plan.replaces,
            ..BackupLabel::default()
        };
        let engine = Arc::clone(&self.base.engine);
        let key = settings.key.clone();
        let waiting = AbandonOnDrop::default();
        let abandoned = Arc::clone(&waiting.abandoned);
        let writing = async move { write(&*engine, &settings, &header, &abandoned).await };
        let (file, bytes, hash) = result_of_thread(panics::blocking_future(writing).await)?;
        // The dump may have caught a master secret that only the key of another replica opens.
        if !was_encrypting && self.keys.secure_for_recovery().await? && self.keys_may_differ() {
            let reason = "encryption began during the backup".to_owned();
            return Err(ServiceError::Unavailable { reason });
        }
        label.bytes = bytes;
        label.hash = BackupLabel::shorten(hash.as_bytes());
        Ok(Prepared {
            label: signed(label, &key),
            hash,
            through,
            file: Arc::new(file),
            finished: clock::now(),
            last_read: clock::now(),
        })
    }

    fn keys_may_differ(&self) -> bool {
        self.base.engine.status().members.len() > 1
    }
}

/// Writes a backup, and reads it back. Returns it with its length and its hash. Blocks.
async fn write(
    engine: &dyn Engine,
    NodeBackupSettings { key, scratch }: &NodeBackupSettings,
    header: &Header,
    abandoned: &AtomicBool,
) -> Result<(File, u64, blake3::Hash), WriteFailed> {
    let failed = |source| BackupError::Scratch {
        path: scratch.clone(),
        source,
    };
    // A backup must not fill the disk of the replica.
    Location::Directory(scratch.clone()).check_space(state_bytes(engine).await?)?;

    let file = tempfile::tempfile_in(scratch).map_err(failed)?;
    let mut sealer = Sealer::begin(&file, key, header, Compression::default()).map_err(failed)?;
    let mut dump = DumpWriter::begin(sealer.dump(), NAME).map_err(BackupError::from)?;
    let index = dump_into(engine, abandoned, |rows| dump.add_all(rows)).await?;
    let timeline = timeline_of(engine, header.created_at).await?;
    dump.add_timeline(timeline.as_ref()).map_err(BackupError::from)?;
    dump.finish(index).map_err(BackupError::from)?;
    sealer.finish().map_err(failed)?;

    sealed::inspect(&file, NAME, key).map_err(BackupError::from)?;
    let length = file.metadata().map_err(failed)?.len();
    let hash = hash_of(&file).map_err(failed)?;
    Ok((file, length, hash))
}
