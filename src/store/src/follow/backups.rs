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
use crate::node::Node;
use crate::traffic::Allowance;

/// The pause after a failed download doubles between these, because each attempt may use much of a metered line.
const FIRST_RETRY: Duration = Duration::from_secs(5);
const LAST_RETRY: Duration = Duration::from_hours(6);

/// The backups of this node.
pub(super) struct Backups {
    node: Arc<Node>,
    /// `None` until the disks have been read.
    shelf: Mutex<Option<Arc<Shelf>>>,
    /// The backup that is being fetched.
    accepted: watch::Sender<Option<BackupLabel>>,
    paused_until: Mutex<Instant>,
}

impl Backups {
    pub(super) fn new(node: Arc<Node>) -> Self {
        Self {
            node,
            shelf: Mutex::default(),
            accepted: watch::Sender::default(),
            paused_until: Mutex::new(Instant::now()),
        }
    }

    /// Returns the labels of the intact backups; `None` until the disks have been read.
    pub(super) fn labels(&self) -> Option<Vec<String>> {
        Some(self.shelf.lock().as_ref()?.labels())
    }

    /// Returns true if the node would fetch a backup now.
    pub(super) fn is_idle(&self) -> bool {
        self.node.traffic().allowance() != Allowance::Exhausted
            && self.accepted.borrow().is_none()
            && Instant::now() >= *self.paused_until.lock()
    }

    /// Starts to fetch a backup, if the node is idle.
    pub(super) fn accept(&self, label: BackupLabel) {
        if self.is_idle() {
            self.accepted.send_replace(Some(label));
        }
    }

    fn shelf(&self) -> Arc<Shelf> {
        self.shelf.lock().clone().unwrap_or_default()
    }

    /// Watches the backups on the disks, and fetches accepted ones, for ever.
    pub(super) async fn keep(&self) {
        let mut accepted = self.accepted.subscribe();
        let mut retry_delay = FIRST_RETRY;
        loop {
            if let Err(error) = self.scan().await {
                tracing::debug!(%error, "Cannot list the backups");
            }
            let _is_early = timeout(self.node.heartbeat_interval(), accepted.changed()).await;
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
                    retry_delay = (retry_delay * 2).min(LAST_RETRY);
                }
            }
            self.accepted.send_replace(None);
        }
    }

    async fn scan(&self) -> Result<(), FollowError> {
        let known = self.shelf();
        let found = self
            .node
            .on_disks(move |disks| known.scanned(&usable_roots(disks)))
            .await?;
        *self.shelf.lock() = Some(Arc::new(found));
        Ok(())
    }

    async fn fetch(&self, label: &BackupLabel) -> Result<(), FollowError> {
        let wanted = label.clone();
        let mut new = self
            .node
            .on_disks(move |disks| NewBackup::begin(&usable_roots(disks), wanted))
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
        self.node.on_disks(|_| new.finish()).await??;

        self.scan().await?;
        let shelf = self.shelf();
        let newest = label.clone();
        self.node
            .on_disks(move |_| shelf.delete_displaced_by(&newest))
            .await??;
        self.scan().await
    }

    /// Offers the backups to a recovery, and sends the one that it asks for.
    pub(super) async fn give_back(&self, recovery: &Links) -> Result<(), FollowError> {
        let Some(backups) = self.labels() else {
            return Ok(());
        };
        let mut request = wire::ReturnBackupRequest {
            node_id: self.node.id(),
            backups,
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
                .on_disks(move |_| shelf.read_part(&wanted.backup, wanted.offset))
                .await??;
        }
    }
}
