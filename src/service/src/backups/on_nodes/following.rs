//! Sends changes to the nodes that append them to their backups.
//!
//! A node's call names the label that it has synced, which confirms it, and waits for the next segment. Each node has its own chain,
//! and a segment leads from its last change to the current state. So any replica can continue it, and none stores segments.

use std::sync::Arc;
use std::time::{Duration, Instant};

use futures::StreamExt as _;
use futures::stream::{BoxStream, try_unfold};
use tokio::sync::watch;
use tokio::time::timeout;
use zephyrfs_cipher::EncryptionKey;
use zephyrfs_core::changed_rows::ChangeMark;
use zephyrfs_core::id::NodeId;
use zephyrfs_core::node_backups::outweighs_base;
use zephyrfs_core::units::{AppliedIndex, Timestamp};
use zephyrfs_proto::coordinator as wire;
use zephyrfs_proto::following::{
    BackupLabel, Chain, LINK_HEADER_BYTES, MAX_LINK_BYTES, MAX_REPORTED, PART_BYTES, link_hash,
};
use zephyrfs_runtime::{clock, panics};

use super::bases::PAUSE_FACTOR;
use super::{NodeBackups, Plan};
use crate::backups::chain::seal_segment;
use crate::backups::labels::{is_chain_of, mark_of, short_digest, signed};
use crate::base::confirmations::{Follower, Standing};
use crate::base::{Scope, ServiceError, validate};

/// Changes for which no write waits are collected for this long.
const INTERVAL: Duration = Duration::from_secs(1);
/// A call without changes ends after this time, so that its connection can be renewed.
const MAX_WAIT: Duration = Duration::from_mins(30);
/// A segment with more rows is sealed on a thread that may block.
const ROWS_WITHOUT_THREAD: usize = 200;

/// The answer to a node's call.
pub type ChangesStream = BoxStream<'static, Result<wire::ChangesPart, ServiceError>>;

/// The encrypted rows between two changes.
pub(super) struct Segment {
    after: ChangeMark,
    through: ChangeMark,
    /// It has every change before this time.
    read_at: Timestamp,
    content: Vec<u8>,
    hash: blake3::Hash,
}

/// What this process has done for a holder.
#[derive(Default)]
pub(super) struct Feed {
    /// The label after the last segment. Any other one may be from a state that a rollback has undone.
    sent: Option<BackupLabel>,
    /// Until then, the holder gets no segment for another label.
    paused_until: Option<Instant>,
}

/// A call of a node.
struct Call {
    backups: Arc<NodeBackups>,
    key: EncryptionKey,
    node: NodeId,
    /// Its chains of this cluster.
    held: Vec<BackupLabel>,
    /// Those that may still be continued, the best one last.
    chains: Vec<BackupLabel>,
    accepts_base: bool,
    began: Instant,
    wanted: watch::Receiver<AppliedIndex>,
    /// The node counts as present until the call ends.
    is_counted: bool,
    has_no_chain: bool,
    /// The link that is being sent, and the number of its bytes that were.
    link: Option<(Vec<u8>, usize)>,
}

impl NodeBackups {
    /// Takes a node's confirmation, and returns the next changes when there are any.
    ///
    /// # Errors
    /// [`ServiceError`]; `ClusterRefused` if the node is not needed.
    pub fn follow(
        self: &Arc<Self>,
        request: wire::FollowChangesRequest,
        scope: &Scope,
    ) -> Result<ChangesStream, ServiceError> {
        let node: NodeId = validate::id(&self.base.limits, "node_id", request.node_id)?;
        scope.check(node.as_str())?;
        validate::at_most("backups", "backups", request.backups.len(), MAX_REPORTED)?;
        let key = self.settings.as_ref().ok_or_else(not_needed)?.key.clone();

        let own_id = || short_digest(&self.base.engine.status().cluster_id);
        let cluster = self.plan().map_or_else(own_id, |plan| plan.cluster);
        let mut chains = self.authentic(&request.backups);
        self.notice_successor(&chains, cluster);
        chains.retain(|label| label.cluster == cluster && is_chain_of(label, &node));
        // The node has fetched a new base to leave its longer chain.
        chains.sort_by_key(|label| (!label.has_changes(), label.clone()));
        if self.plan().is_none_or(|plan| !plan.holders.contains(&node)) {
            self.base.confirmations.is_outdated.notify_one();
        }
        let mut call = Call {
            backups: Arc::clone(self),
            key,
            node,
            held: chains.clone(),
            chains,
            accepts_base: request.accepts_base,
            began: clock::now(),
            wanted: self.base.confirmations.wanted.subscribe(),
            is_counted: false,
            has_no_chain: false,
            link: None,
        };
        if let Some(sent) = call.sent().filter(|sent| call.chains.contains(sent)) {
            call.confirm(&sent);
        }
        let next = async |mut call: Call| Ok(call.next().await?.map(|part| (part, call)));
        Ok(try_unfold(call, next).boxed())
    }

    /// Gives the nodes a moment to get the last changes, and then ends their calls.
    pub async fn stop(&self) {
        let confirmations = &self.base.confirmations;
        let wanted = *confirmations.wanted.borrow();
        let is_done = |standing: &Standing| standing.has_confirmed(wanted) || !standing.has_hope();
        if wanted.get() > 0 {
            confirmations.wait(clock::now() + INTERVAL, is_done).await;
        }
        confirmations
            .standing
            .send_modify(|standing| standing.has_stopped = true);
        self.wake_followers();
    }

    pub(super) fn wake_followers(&self) {
        self.base.confirmations.wanted.send_modify(|_| {});
    }

    /// Frees the memory of the last segment, which can be large.
    pub(super) fn forget_segment(&self) {
        if let Ok(mut segment) = self.segment.try_lock() {
            *segment = None;
        }
    }

    /// Returns the segment from a change to the current state; `None` if the node needs a new base instead.
    async fn segment_after(
        &self,
        after: ChangeMark,
        last_change: ChangeMark,
        key: &EncryptionKey,
    ) -> Result<Option<Arc<Segment>>, ServiceError> {
        let mut latest = self.segment.lock().await;
        let fits = |segment: &&Arc<Segment>| segment.after == after && segment.through >= last_change;
        if let Some(segment) = latest.as_ref().filter(fits) {
            return Ok(Some(Arc::clone(segment)));
        }
        let read_at = self.base.now();
        let reading = self.base.engine.changed_rows(after);
        let Some(rows) = self.base.read("the changed rows", None, reading).await? else {
            return Ok(None);
        };
        let through = rows.through;
        let is_small = rows.rows.len() <= ROWS_WITHOUT_THREAD;
        let key = key.clone();
        let seal = move || seal_segment(&rows, &key);
        let sealed = if is_small {
            seal()
        } else {
            panics::blocking(seal).await.map_err(|_| ServiceError::Internal)?
        };
        let content = sealed.map_err(|error| {
            tracing::error!(%error, "Cannot encode the changes for the storage nodes");
            ServiceError::Internal
        })?;
        if (content.len() + LINK_HEADER_BYTES) as u64 > MAX_LINK_BYTES {
            return Ok(None);
        }
        *latest = Some(Arc::new(Segment {
            after,
            through,
            read_at,
            hash: blake3::hash(&content),
            content,
        }));
        Ok(latest.clone())
    }
}

fn not_needed() -> ServiceError {
    ServiceError::ClusterRefused {
        reason: "this node does not have to keep a backup".to_owned(),
    }
}

impl Call {
    async fn next(&mut self) -> Result<Option<wire::ChangesPart>, ServiceError> {
        while self.link.is_none() && clock::since(self.began) < MAX_WAIT {
            let wanted = *self.wanted.borrow_and_update();
            if let Some(plan) = self.plan_as_holder()? {
                self.continue_chain(&plan, wanted).await?;
                if let Some(base) = self.new_base() {
                    self.accepts_base = false;
                    return Ok(Some(wire::ChangesPart {
                        base: base.to_string(),
                        content: Vec::new(),
                    }));
                }
            }
            let is_idle = self.link.is_none() && timeout(INTERVAL, self.wanted.changed()).await.is_err();
            // A replica that is cut off would keep the node from the others.
            if is_idle && let Some(reason) = self.backups.base.engine.status().not_ready {
                return Err(ServiceError::Unavailable { reason });
            }
        }
        let Some((link, sent)) = self.link.as_mut().filter(|(link, sent)| *sent < link.len()) else {
            return Ok(None);
        };
        let content = link[*sent..link.len().min(*sent + PART_BYTES as usize)].to_vec();
        *sent += content.len();
        Ok(Some(wire::ChangesPart {
            base: String::new(),
            content,
        }))
    }

    /// Returns `None` while the node may still be chosen.
    fn plan_as_holder(&self) -> Result<Option<Arc<Plan>>, ServiceError> {
        let has_stopped = self.backups.base.confirmations.standing.borrow().has_stopped;
        if has_stopped || self.backups.superseded.borrow().is_some() {
            let reason = "this replica stops".to_owned();
            return Err(ServiceError::Unavailable { reason });
        }
        match self.backups.plan() {
            Some(plan) if !plan.needs_call_from(self.node.as_str()) => Err(not_needed()),
            plan => Ok(plan.filter(|plan| plan.holders.contains(&self.node))),
        }
    }

    fn sent(&self) -> Option<BackupLabel> {
        self.backups.feeds.lock().get(&self.node)?.sent.clone()
    }

    /// Prepares the next link, if it is time for one. Drops the chains that cannot be continued.
    async fn continue_chain(&mut self, plan: &Plan, wanted: AppliedIndex) -> Result<(), ServiceError> {
        let backups = Arc::clone(&self.backups);
        let Some(last_change) = backups.read_last_change().await? else {
            return Ok(());
        };
        while let Some(label) = self.chains.last().cloned() {
            let through = mark_of(&label);
            // Only a segment names the holders, so a base alone counts for nothing.
            if through == last_change && label.has_changes() {
                self.confirm(&label);
                return Ok(());
            }
            let is_known = self.sent().as_ref() == Some(&label);
            let paused_until = backups
                .feeds
                .lock()
                .get(&self.node)
                .and_then(|feed| feed.paused_until);
            let is_early = if is_known {
                wanted <= through.index && clock::since(self.began) < INTERVAL
            } else {
                paused_until.is_some_and(|end| clock::now() < end)
            };
            // On a quorum, this replica may be behind the one that the node has called before.
            let is_ahead =
                through.index > backups.base.engine.totals().index && clock::since(self.began) < INTERVAL;
            if is_early || is_ahead {
                return Ok(());
            }

            let began = clock::now();
            let Some(segment) = backups.segment_after(through, last_change, &self.key).await? else {
                self.chains.pop();
                continue;
            };
            // A node that cannot store what it gets must not hold up revocations.
            let has_failed = self.sent().is_some_and(|sent| sent.contains(&label) && !is_known);
            if label.has_changes() && !has_failed {
                self.confirm(&label);
            }
            let next = self.label_after(&label, &segment, plan);
            self.link = Some(([&next.to_header()[..], &segment.content].concat(), 0));
            let feed = Feed {
                sent: Some(next),
                paused_until: (!is_known).then(|| clock::now() + clock::since(began) * PAUSE_FACTOR),
            };
            backups.feeds.lock().insert(self.node.clone(), feed);
            return Ok(());
        }
        // Only once, because this call may outlast the node's next one.
        if !std::mem::replace(&mut self.has_no_chain, true) {
            self.is_counted = false;
            let standing = &backups.base.confirmations.standing;
            standing.send_if_modified(|standing| standing.followers.remove(&self.node).is_some());
        }
        Ok(())
    }

    fn label_after(&self, last: &BackupLabel, segment: &Segment, plan: &Plan) -> BackupLabel {
        let advance = |chain| Chain {
            index: segment.through.index.get(),
            changed_at_ms: segment.through.at.as_millis(),
            ..chain
        };
        let label = BackupLabel {
            created_at_ms: segment.read_at.as_millis().max(last.created_at_ms),
            holders: plan.holder_count(),
            bytes: last.bytes + (LINK_HEADER_BYTES + segment.content.len()) as u64,
            hash: link_hash(last.hash, &segment.hash),
            chain: last.chain.map(advance),
            ..*last
        };
        signed(label, &self.key)
    }

    /// Returns a base that the node should fetch, or asks for one to be written.
    fn new_base(&self) -> Option<BackupLabel> {
        let is_long = |label: &BackupLabel| {
            let base_bytes = label.chain.map_or(0, |chain| chain.base_bytes);
            outweighs_base(label.bytes.saturating_sub(base_bytes), base_bytes)
        };
        if !self.accepts_base || !self.chains.last().is_none_or(is_long) {
            return None;
        }
        let recent = self.backups.recent_base(self.backups.schedule()?);
        let label = recent.and_then(|base| base.as_base_for(&self.node, &self.key));
        let label = label.filter(|new| !self.held.iter().any(|held| held.is_of_same_file(new)));
        if label.is_none() {
            self.backups.bases.request();
        }
        label
    }

    /// Records that the node has synced a chain which belongs to this state.
    fn confirm(&mut self, label: &BackupLabel) {
        let is_new_call = !std::mem::replace(&mut self.is_counted, true);
        let confirmations = &self.backups.base.confirmations;
        confirmations.standing.send_if_modified(|standing| {
            let known = standing.followers.get(&self.node);
            if known.is_none() {
                confirmations.is_outdated.notify_one();
            } else if !is_new_call {
                return false;
            }
            let follower = Follower {
                through: mark_of(label),
                complete_until: Timestamp::from_millis(label.created_at_ms),
                bytes: label.bytes,
                calls: known.map_or(0, |known| known.calls) + 1,
                left_at: clock::now(),
            };
            standing.followers.insert(self.node.clone(), follower);
            true
        });
    }
}

impl Drop for Call {
    fn drop(&mut self) {
        let standing = &self.backups.base.confirmations.standing;
        standing.send_if_modified(|standing| {
            if let Some(follower) = standing.followers.get_mut(&self.node).filter(|_| self.is_counted) {
                follower.calls = follower.calls.saturating_sub(1);
                follower.left_at = clock::now();
            }
            false
        });
    }
}
