//! Appends each change of the cluster to the node's backup. The next call confirms it, and a hub acknowledges it only then.

use std::time::Duration;

use tokio::time::{sleep, timeout};
use tonic::{Code, Status, Streaming};
use zephyrfs_agent::Storage as _;
use zephyrfs_proto::coordinator as wire;
use zephyrfs_proto::following::{BackupLabel, MAX_LINK_BYTES};
use zephyrfs_runtime::{Throttle, clock};

use super::backups::{Backups, texts};
use super::{FollowError, LOG_INTERVAL};

/// The pause after a failure doubles between these. Uploads wait for the node after a restart of the hub.
const FIRST_RETRY: Duration = Duration::from_millis(250);
const LAST_RETRY: Duration = Duration::from_secs(2);
/// A replica ends a call without changes before this time.
const MAX_WAIT: Duration = Duration::from_mins(35);
/// Time for each further part of a link.
const PART_TIMEOUT: Duration = Duration::from_secs(60);

impl Backups {
    /// Follows the changes while the heartbeats ask for that, for ever.
    pub(super) async fn follow_changes(&self) {
        let mut news = self.node.news();
        let log_throttle = Throttle::new(LOG_INTERVAL);
        loop {
            // The senders live as long as the node.
            let _is_changed = news.changed().await;
            let latest = news.borrow_and_update().clone();
            let result = match latest.directory {
                None => continue,
                Some(_) if latest.must_follow => self.follow_while_needed().await,
                Some(_) => self.note_outdated().await,
            };
            if let Err(error) = result
                && log_throttle.allows(clock::now())
            {
                tracing::warn!(%error, "Cannot add the latest changes to the backup of the coordinator; trying again");
            }
        }
    }

    /// A recovery must not take the backup for complete, although this node was among the holders when it was written.
    async fn note_outdated(&self) -> Result<(), FollowError> {
        if !self.shelf().seems_current() {
            return Ok(());
        }
        self.change_shelf(|shelf, disks| shelf.outdated(disks.files()))
            .await
    }

    async fn follow_while_needed(&self) -> Result<(), FollowError> {
        if self.labels().is_none() {
            self.scan().await?;
        }
        let mut state = self.state.subscribe();
        let mut news = self.node.news();
        let mut appended = None;
        let mut pause = FIRST_RETRY;
        loop {
            let registration = news.borrow().registration;
            let labels = appended
                .take()
                .map_or_else(|| self.shelf().labels(), |label| vec![label]);
            let received = tokio::select! {
                biased;
                _ = state.changed() => continue,
                // The call may wait at a replica that the node has left.
                _ = news.wait_for(|news| news.registration != registration) => continue,
                received = self.receive_link(&labels) => received,
            };
            match received {
                Ok(Some((label, link))) => {
                    appended = Some(label.clone());
                    let stored =
                        self.change_shelf(move |shelf, disks| shelf.extended(disks.files(), &label, &link));
                    stored.await?;
                    pause = FIRST_RETRY;
                    // The scan that has found another backup may have ended meanwhile.
                    appended.take_if(|_| state.has_changed().unwrap_or(true));
                }
                Ok(None) => sleep(FIRST_RETRY).await,
                Err(FollowError::Call(status)) if status.code() == Code::FailedPrecondition => return Ok(()),
                Err(FollowError::Call(status)) if is_temporary(&status) => {
                    let latest = news.borrow().clone();
                    if latest.directory.is_some() && !latest.must_follow {
                        return Ok(());
                    }
                    sleep(pause).await;
                    pause = (pause * 2).min(LAST_RETRY);
                }
                Err(error) => return Err(error),
            }
        }
    }

    /// Confirms these labels, and waits for the next link. Returns `None` if the replica ends the call without one.
    async fn receive_link(
        &self,
        labels: &[BackupLabel],
    ) -> Result<Option<(BackupLabel, Vec<u8>)>, FollowError> {
        let request = wire::FollowChangesRequest {
            node_id: self.node.id(),
            backups: texts(labels),
            accepts_base: self.is_idle(),
        };
        let links = self.node.links();
        let opening = links
            .coordinators
            .open_stream(request, async |mut client, request| {
                client.follow_changes(request).await
            });
        let mut parts = opening.await?;

        let mut link = Vec::new();
        while link.is_empty() {
            let Some(part) = next_part(&mut parts, MAX_WAIT).await? else {
                return Ok(None);
            };
            if let Some(base) = BackupLabel::parse(&part.base) {
                self.accept(base);
            }
            link = part.content;
        }
        let label = BackupLabel::from_header(&link).ok_or(FollowError::WrongContent)?;
        let length = self.shelf().length_of_link(&label);
        let length = length.filter(|length| *length <= MAX_LINK_BYTES);
        let length = length.ok_or(FollowError::WrongContent)?;
        while (link.len() as u64) < length {
            self.node.count_calls();
            self.node.traffic().wait_for_download().await;
            let part = next_part(&mut parts, PART_TIMEOUT).await?;
            link.extend(part.ok_or(FollowError::WrongContent)?.content);
        }
        // A stream that is dropped before its end is reset, and a server limits resets.
        tokio::spawn(async move { next_part(&mut parts, PART_TIMEOUT).await });
        Ok(Some((label, link)))
    }
}

async fn next_part(
    parts: &mut Streaming<wire::ChangesPart>,
    within: Duration,
) -> Result<Option<wire::ChangesPart>, Status> {
    let received = timeout(within, parts.message()).await;
    received.unwrap_or_else(|_| Err(Status::unavailable("the replica has sent nothing")))
}

/// Refusals count against the node's address, so those are repeated only after the next heartbeat.
fn is_temporary(status: &Status) -> bool {
    !matches!(
        status.code(),
        Code::Unauthenticated | Code::PermissionDenied | Code::Unimplemented | Code::InvalidArgument
    )
}
