//! Chooses the nodes that keep backups, decides whether writes wait for them, and records their progress.

use std::time::Duration;

use tokio::time::timeout;
use zephyrfs_core::NodeMap;
use zephyrfs_core::changed_rows::ChangeMark;
use zephyrfs_core::command::{RecordKnowledge, UpdateCluster};
use zephyrfs_core::copies::NodeLookup as _;
use zephyrfs_core::encoding::Version;
use zephyrfs_core::engine::{EngineStatus, Freshness};
use zephyrfs_core::health::Unconfirmed;
use zephyrfs_core::id::NodeId;
use zephyrfs_core::node_backups::{HolderChoice, Schedule, holders};
use zephyrfs_core::row::{ClusterRow, Holder, KeptBackup, Knowledge, NodeRow};
use zephyrfs_core::units::{ByteSize, Millis, Timestamp};
use zephyrfs_runtime::clock;

use super::{NodeBackups, Plan};
use crate::backups::labels::short_digest;
use crate::base::confirmations::{Follower, Rule};
use crate::base::{ServiceError, local};

const MIN_INTERVAL: Duration = Duration::from_millis(500);
/// Interval until the leader has supervised a new or restored cluster, because writes wait for the first choice.
const FIRST_INTERVAL: Duration = Duration::from_millis(100);
/// The rows of the nodes show their progress after this time at the latest, or sooner if there are changes.
const MAX_RECORD_AGE: Millis = Millis::from_seconds(60);
const MIN_RECORD_AGE: Millis = Millis::from_seconds(10);

impl NodeBackups {
    pub(super) async fn tend_holders(&self) {
        while let Some(schedule) = self.schedule() {
            if let Err(error) = self.review_holders(schedule).await {
                tracing::debug!(%error, "Cannot review the nodes for backups");
            }
            self.delete_unused_bases(schedule);
            self.forget_segment();
            let confirmations = &self.base.confirmations;
            let interval = if confirmations.standing.borrow().rule == Rule::Unknown {
                FIRST_INTERVAL
            } else {
                (self.base.configured.heartbeat_interval / 2).max(MIN_INTERVAL)
            };
            let _is_early = timeout(interval, confirmations.is_outdated.notified()).await;
        }
    }

    pub(super) async fn read_last_change(&self) -> Result<Option<ChangeMark>, ServiceError> {
        let reading = self.base.engine.last_change();
        let mark = self.base.read("the last change", None, reading).await?;
        *self.last_change.lock() = mark;
        Ok(mark)
    }

    async fn review_holders(&self, schedule: Schedule) -> Result<(), ServiceError> {
        let registry = self.base.engine.registry_version();
        let status = self.base.engine.status();
        let nodes = self.placement.cached_node_map(None).await?;
        let cluster = self.base.read_cluster_state(local()).await?;
        let sends_changes = status.version.current >= Version::CHANGED_ROWS;
        if !sends_changes || !status.has_single_voter() {
            self.set_rule(Rule::Never, Vec::new());
        }
        let Some(mut cluster) = cluster.filter(|row| !self.base.is_restoring(Some(row))) else {
            return Ok(());
        };
        if sends_changes && status.leads {
            match self.choose(&status, &nodes, &cluster, schedule).await {
                Ok(chosen) => cluster.holders = chosen,
                Err(error) if cluster.holders.is_empty() => return Err(error),
                Err(error) => tracing::debug!(%error, "Cannot change the nodes for backups"),
            }
        }
        let chosen = if sends_changes {
            cluster.holders.clone()
        } else {
            holders(&nodes, None)
        };

        let follows = |id: &NodeId| sends_changes && nodes.node(id).is_some_and(NodeRow::follows_changes);
        let is_due = |id: &NodeId| {
            let node = nodes.node(id).filter(|node| node.serves_reads() && !follows(id));
            node.is_some_and(|node| schedule.is_due(schedule.kept_by(node), self.base.now()))
        };
        let ids = || chosen.iter().map(|holder| holder.node.clone());
        let keepers = nodes.nodes().filter(|node| node.row.kept_backup().is_some());
        let plan = Plan {
            cluster: short_digest(&status.cluster_id),
            replaces: cluster.predecessor.map_or(0, |lost| lost.cluster),
            sends_changes,
            holders: ids().collect(),
            due: ids().filter(is_due).collect(),
            keepers: keepers.map(|node| node.id.clone()).collect(),
        };
        let has_due_nodes = !plan.due.is_empty();
        self.set_plan(plan);
        if sends_changes && status.has_single_voter() && status.leads {
            let awaited = chosen.iter().filter(|holder| holder.is_awaited);
            match Vec::from_iter(awaited.map(|holder| holder.node.clone())) {
                awaited if !awaited.is_empty() => self.set_rule(Rule::Always, awaited),
                _ => self.set_rule(Rule::IfPossible { registry }, ids().filter(follows).collect()),
            }
        }

        let last_change = self.read_last_change().await?;
        self.find_unconfirmed(&nodes, last_change, schedule).await?;
        self.record_progress(&nodes, has_due_nodes, schedule).await
    }

    async fn choose(
        &self,
        status: &EngineStatus,
        nodes: &NodeMap,
        cluster: &ClusterRow,
        schedule: Schedule,
    ) -> Result<Vec<Holder>, ServiceError> {
        let own_host = gethostname::gethostname();
        let now = self.base.now();
        let own_host = own_host.to_string_lossy();
        let choice = HolderChoice {
            current: &cluster.holders,
            overdue: &schedule.overdue(&cluster.holders, nodes, cluster, now),
            only_host: status.has_single_voter().then_some(&own_host),
            now,
        };
        let chosen = choice.among(nodes);
        if chosen != cluster.holders {
            let update = UpdateCluster::ChooseHolders(chosen.clone());
            self.base.update_cluster_state(update).await?;
        }
        Ok(chosen)
    }

    fn set_plan(&self, plan: Plan) {
        let has_changed = self.plan().is_none_or(|earlier| earlier.holders != plan.holders);
        self.feeds.lock().retain(|node, _| plan.holders.contains(node));
        self.base.confirmations.standing.send_if_modified(|standing| {
            standing.followers.retain(|node, _| plan.holders.contains(node));
            false
        });
        *self.plan.write() = Some(plan.into());
        if has_changed {
            self.wake_followers();
        }
    }

    fn set_rule(&self, rule: Rule, counted: Vec<NodeId>) {
        self.base.confirmations.standing.send_if_modified(|standing| {
            let has_changed = (standing.rule, &standing.counted) != (rule, &counted);
            if standing.counted.is_empty() && !counted.is_empty() {
                standing.counted_since = clock::now();
            }
            standing.rule = rule;
            standing.counted = counted;
            has_changed
        });
    }

    /// Finds out what was acknowledged while no node answered.
    async fn find_unconfirmed(
        &self,
        nodes: &NodeMap,
        last_change: Option<ChangeMark>,
        schedule: Schedule,
    ) -> Result<(), ServiceError> {
        let (is_open, confirmed, recorded) = {
            let standing = self.base.confirmations.standing.borrow();
            let rows = standing.counted.iter().filter_map(|id| nodes.node(id));
            let recorded = rows
                .filter_map(|node| Some(schedule.kept_by(node)?.current_at))
                .max();
            let followers = standing.counted_followers();
            let confirmed = followers.map(|follower| (follower.through, follower.complete_until));
            (
                standing.rule == Rule::Always && !standing.has_hope(),
                confirmed.max(),
                recorded,
            )
        };
        let after = recorded.max(confirmed.map(|(_, time)| time));
        let mut unconfirmed = None;
        if is_open && last_change.is_some_and(|last| Some(last.at) > recorded) {
            let mut counts = None;
            if let Some((through, _)) = confirmed {
                let reading = self.base.engine.changed_rows(through);
                let rows = self.base.read("the changed rows", None, reading).await?;
                counts = rows.map(|rows| rows.counts());
            }
            // The records of copies and tasks follow from the nodes' inventories.
            unconfirmed = (counts != Some(Default::default())).then(|| Unconfirmed {
                after,
                counts: counts.unwrap_or_default(),
            });
        }
        *self.unconfirmed.lock() = unconfirmed;
        Ok(())
    }

    /// Writes into the rows of the nodes how far they have got. Garbage waits for that, and the other replicas show it.
    async fn record_progress(
        &self,
        nodes: &NodeMap,
        has_due_nodes: bool,
        schedule: Schedule,
    ) -> Result<(), ServiceError> {
        let now = self.base.now();
        let max_age = schedule.interval.min(MAX_RECORD_AGE);
        let max_age = max_age.min(self.base.settings().gc_grace.into());
        let needs_record = |(id, follower): &(NodeId, Follower)| {
            let Some(node) = nodes.node(id).filter(|_| follower.is_present()) else {
                return false;
            };
            schedule.kept_by(node).is_none_or(|kept| {
                let age = now.since(kept.current_at);
                let has_more = kept.current_at < follower.through.at;
                age >= max_age || has_more && (age >= MIN_RECORD_AGE || kept.current_at < schedule.wanted_at)
            })
        };
        let followers = self.base.confirmations.standing.borrow().followers.clone();
        let unrecorded: Vec<_> = followers.into_iter().filter(needs_record).collect();
        if unrecorded.is_empty() && !has_due_nodes {
            return Ok(());
        }
        // This replica may be behind the leader.
        self.base.read_cluster_state(Freshness::default()).await?;
        let last_change = self.read_last_change().await?;
        *self.bases.checked.lock() = last_change.map(|mark| (mark, now));
        for (node, follower) in unrecorded {
            let is_current = Some(follower.through) == last_change;
            let current_at = if is_current { now } else { Timestamp::EPOCH };
            let backup = KeptBackup {
                created_at: follower.complete_until,
                current_at: current_at.max(follower.complete_until),
                size: ByteSize::new(follower.bytes),
                key: schedule.key,
            };
            let command = RecordKnowledge {
                node,
                knowledge: Knowledge {
                    backup: Some(backup),
                    ..Knowledge::default()
                },
                only_backup: true,
            };
            self.base.propose_internal(command).await?;
        }
        Ok(())
    }
}
