//! Fetches the cluster's encrypted backups, and returns them to a recovery.

use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::sync::watch;
use tokio::time::{Instant, timeout};
use zephyrfs_agent::{Links, Storage as _};
use zephyrfs_proto::coordinator as wire;
use zephyrfs_proto::following::BackupLabel;

use super::shelf::{NewBackup, Shelf};
use super::{FollowError, usable_roots};
use crate::disks::Disks;
use crate::node::Node;
use crate::traffic::Allowance;

/// The pause after a failed download doubles between these, because each attempt may use much of a metered line.
const FIRST_RETRY: Duration = Duration::from_secs(5);
const LAST_RETRY: Duration = Duration::from_hours(6);
/// The longest pause is this much for each byte of the backup, because uploads may wait for a small one.
const RETRY_PER_BYTE: Duration = Duration::from_micros(100);

/// The backups of this node.
pub(super) struct Backups {
    pub(super) node: Arc<Node>,
    /// `None` until the disks have been read.
    shelf: Mutex<Option<Arc<Shelf>>>,
    /// Held while the shelf changes.
    turn: tokio::sync::Mutex<()>,
    /// The backup that is being fetched.
    accepted: watch::Sender<Option<BackupLabel>>,
    paused_until: Mutex<Instant>,
    /// Changes with the set of backups, and when the node can fetch one again. An append does not change it.
    pub(super) state: watch::Sender<(Vec<BackupLabel>, bool)>,
}

pub(super) fn texts(labels: &[BackupLabel]) -> Vec<String> {
    labels.iter().map(ToString::to_string).collect()
}

impl Backups {
    pub(super) fn new(node: Arc<Node>) -> Self {
        Self {
            node,
            shelf: Mutex::default(),
            turn: tokio::sync::Mutex::default(),
            accepted: watch::Sender::default(),
            paused_until: Mutex::new(Instant::now()),
            state: watch::Sender::default(),
        }
    }

    /// Returns the labels of the intact backups; `None` until the disks have been read.
    pub(super) fn labels(&self) -> Option<Vec<BackupLabel>> {
        Some(self.shelf.lock().as_ref()?.labels())
    }

    /// Returns true if the node would fetch a backup now.
    pub(super) fn is_idle(&self) -> bool {
        self.node.traffic().allowance() != Allowance::Exhausted
            && self.accepted.borrow().is_none()
            && Instant::now() >= *self.paused_until.lock()
    }

    /// Starts to fetch a backup, if the node is idle. A replaced cluster gets no place on the shelf.
    pub(super) fn accept(&self, label: BackupLabel) {
        let is_replaced = self
            .shelf()
            .labels()
            .iter()
            .any(|held| held.replaces == label.cluster);
        if self.is_idle() && !is_replaced {
            self.accepted.send_replace(Some(label));
        }
    }

    pub(super) fn shelf(&self) -> Arc<Shelf> {
        self.shelf.lock().clone().unwrap_or_default()
    }

    /// Replaces the shelf by the result of work on the disks.
    pub(super) async fn change_shelf(
        &self,
        work: impl FnOnce(&Shelf, &Disks) -> Result<Shelf, FollowError> + Send + 'static,
    ) -> Result<(), FollowError> {
        let _turn = self.turn.lock().await;
        let shelf = self.shelf();
        let changed = self.node.on_disks(move |disks| work(&shelf, disks)).await??;
        *self.shelf.lock() = Some(Arc::new(changed));
        Ok(())
    }

    /// Watches the backups on the disks, and fetches accepted ones, for ever.
    pub(super) async fn keep(&self) {
        let mut accepted = self.accepted.subscribe();
        let mut retry_delay = FIRST_RETRY;
        let mut has_fetched = false;
        loop {
            if let Err(error) = self.scan().await {
                tracing::debug!(%error, "Cannot list the backups");
            }
            self.announce_state(std::mem::take(&mut has_fetched));
            let pause = self.paused_until.lock().saturating_duration_since(Instant::now());
            let interval = self.node.heartbeat_interval();
            let wait = if pause.is_zero() {
                interval
            } else {
                interval.min(pause)
            };
            let _is_early = timeout(wait, accepted.changed()).await;
            let Some(label) = accepted.borrow_and_update().clone() else {
                continue;
            };
            match self.fetch(&label).await {
                Ok(()) => {
                    tracing::info!(
                        bytes = label.bytes,
                        "Stored an encrypted backup of the coordinator"
                    );
                    retry_delay = FIRST_RETRY;
                }
                Err(error) => {
                    tracing::warn!(%error, "Cannot store a backup of the coordinator; trying again later");
                    *self.paused_until.lock() = Instant::now() + retry_delay;
                    let longest = RETRY_PER_BYTE.saturating_mul(label.bytes.try_into().unwrap_or(u32::MAX));
                    retry_delay = (retry_delay * 2).min(longest.clamp(FIRST_RETRY * 6, LAST_RETRY));
                }
            }
            self.accepted.send_replace(None);
            has_fetched = true;
        }
    }

    fn announce_state(&self, has_fetched: bool) {
        let Some(labels) = self.labels() else { return };
        let is_idle = self.is_idle();
        self.state.send_if_modified(|(known, was_idle)| {
            let has_grown = |old: &BackupLabel| labels.iter().any(|label| label.contains(old));
            let is_same = known.len() == labels.len() && known.iter().all(has_grown);
            let has_changed = has_fetched || !is_same || is_idle && !*was_idle;
            (*known, *was_idle) = (labels, is_idle);
            has_changed
        });
    }

    pub(super) async fn scan(&self) -> Result<(), FollowError> {
        self.change_shelf(|shelf, disks| Ok(shelf.scanned(disks.files(), &usable_roots(disks))))
            .await
    }

    async fn fetch(&self, label: &BackupLabel) -> Result<(), FollowError> {
        let wanted = label.clone();
        let mut new = self
            .node
            .on_disks(move |disks| NewBackup::begin(disks.files(), &usable_roots(disks), wanted))
            .await??;
        let mut offset = 0;
        while offset < label.bytes {
            self.node.count_calls();
            self.node.traffic().wait_for_download().await;
            let request = wire::FetchBackupRequest {
                backup: label.to_string(),
                offset,
            };
            let links = self.node.links();
            let part = links
                .coordinators
                .call(request, async |mut client, request| {
                    client.fetch_backup(request).await
                })
                .await?
                .content;
            if part.len() != label.part_length(offset) {
                return Err(FollowError::WrongContent);
            }
            offset += part.len() as u64;
            new = self.node.on_disks(move |_| new.append(&part)).await??;
        }
        let new = self.node.on_disks(|disks| new.finish(disks.files())).await??;
        self.change_shelf(|shelf, disks| shelf.with(disks.files(), new))
            .await
    }

    /// Shows the backups to a replica that does not know this node, because it may be a replaced or an empty one.
    pub(super) async fn show(&self, links: &Links) -> Result<(), FollowError> {
        let labels = self.shelf().labels();
        // The replicas of the earlier release would count the call as another refusal.
        if labels.iter().all(|label| label.chain.is_none()) {
            return Ok(());
        }
        let request = wire::ShowBackupsRequest {
            backups: texts(&labels),
        };
        let sent = links
            .coordinators
            .call_once(request, async |mut client, request| {
                client.show_backups(request).await
            });
        Ok(sent.await.map(drop)?)
    }

    /// Offers the backups to a recovery, and sends the one that it asks for.
    pub(super) async fn give_back(&self, recovery: &Links) -> Result<(), FollowError> {
        let Some(shelf) = self.shelf.lock().clone() else {
            return Ok(());
        };
        let mut request = wire::ReturnBackupRequest {
            node_id: self.node.id(),
            backups: texts(&shelf.labels()),
            outdated: texts(&shelf.outdated_labels()),
            seen_time: self.node.seen_time().await,
            ..Default::default()
        };
        loop {
            let sent = recovery
                .coordinators
                .call(request.clone(), async |mut client, request| {
                    client.return_backup(request).await
                });
            let Some(wanted) = sent.await?.wanted else {
                return Ok(());
            };
            if wanted.offset == 0 {
                tracing::info!("Returning a backup to a recovery of the coordinator, or to its dry run");
            }
            request.part = Some(wanted.clone());
            let shelf = self.shelf();
            request.content = self
                .node
                .on_disks(move |disks| shelf.read_part(disks.files(), &wanted.backup, wanted.offset))
                .await??;
        }
    }
}
