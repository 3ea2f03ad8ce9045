//! Processes heartbeats in batches called windows.
//!
//! A heartbeat is acknowledged without a write: it waits in memory until the next batch is recorded. Only the heartbeat
//! of an inactive node is recorded before the response, since that makes the node active again.
//!
//! Each step reads or writes once for the whole window. An error of one heartbeat does not affect the others.

use std::collections::BTreeMap;
use std::mem::take;
use std::sync::Arc;
use std::time::{Duration, Instant};

use zephyrfs_core::command::{ConnectivityReport, RecordConnectivity, ReviewDisks};
use zephyrfs_core::engine::{At, Freshness, KnownNode};
use zephyrfs_core::id::NodeId;
use zephyrfs_core::row::{ClusterRow, HeartbeatRow, NodeRow, NodeStats, ObservedState};
use zephyrfs_core::units::AppliedIndex;
use zephyrfs_core::window::check_node;
use zephyrfs_core::{ReadSet, Rejection, View};
use zephyrfs_runtime::clock;

use super::pending::ReceivedBeat;
use crate::base::{NodeProcess, ServiceError, wait_until};
use crate::nodes::Nodes;
use crate::nodes::validate::BeatContent;

/// Maximum time that a window of a stream waits for the leader, since it delays the windows behind it. Without a leader,
/// heartbeats that need one must be sent again.
const LEADER_TIMEOUT: Duration = Duration::from_secs(2);

/// Heartbeat of a window that requires an action by its node.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct HeartbeatOutcome {
    /// Position in the window, from 0.
    pub position: usize,
    /// Node id; `None` if it is malformed.
    pub node: Option<NodeId>,
    /// Tasks of the node as JSON objects, or the reason why the heartbeat was not accepted.
    pub outcome: Result<Vec<String>, ServiceError>,
}

/// A validated heartbeat.
pub(super) struct ValidBeat {
    pub(super) position: usize,
    pub(super) node: NodeId,
    pub(super) content: BeatContent,
}

/// The heartbeats of a window, sorted by the steps that they still need.
pub(super) struct Window<'a> {
    nodes: &'a Nodes,
    /// The sender of a single heartbeat, if it names itself.
    process: Option<&'a NodeProcess>,
    received: Instant,
    deadline: Option<Instant>,
    /// Highest index that a step has seen.
    index: AppliedIndex,
    active: Vec<(NodeId, ReceivedBeat)>,
    inactive: Vec<(usize, NodeId, ReceivedBeat)>,
    stopping: Vec<NodeId>,
    changed: Vec<ConnectivityReport>,
    /// Nodes with tasks: the position of the heartbeat and the number of tasks.
    with_tasks: BTreeMap<NodeId, (usize, usize)>,
    outcomes: Vec<HeartbeatOutcome>,
}

impl<'a> Window<'a> {
    pub(super) fn new(nodes: &'a Nodes, process: Option<&'a NodeProcess>, deadline: Option<Instant>) -> Self {
        Self {
            nodes,
            process,
            received: clock::now(),
            deadline,
            index: AppliedIndex::default(),
            active: Vec::new(),
            inactive: Vec::new(),
            stopping: Vec::new(),
            changed: Vec::new(),
            with_tasks: BTreeMap::new(),
            outcomes: Vec::new(),
        }
    }

    pub(super) fn fail(&mut self, position: usize, node: Option<NodeId>, error: ServiceError) {
        let outcome = Err(error);
        self.outcomes.push(HeartbeatOutcome {
            position,
            node,
            outcome,
        });
    }

    /// Returns the heartbeats that require an action by their node, in the order of the window.
    pub(super) async fn accept(
        mut self,
        beats: Vec<ValidBeat>,
    ) -> Result<At<Vec<HeartbeatOutcome>>, ServiceError> {
        let doubtful = self.admit_locally(beats).await?;
        // Store these first, so that they count even if the request ends while it waits for the leader.
        self.nodes.pending_beats.keep_all(take(&mut self.active));
        // The steps that wait for the leader are rare, and would make this future large.
        if !doubtful.is_empty() {
            Box::pin(self.admit_by_leader(doubtful)).await;
            self.nodes.pending_beats.keep_all(take(&mut self.active));
        }
        if !self.stopping.is_empty() {
            Box::pin(self.record_stops()).await?;
        }
        if !self.inactive.is_empty() {
            Box::pin(self.record_inactive()).await;
        }
        if !self.changed.is_empty() {
            Box::pin(self.record_connectivity()).await;
        }
        if !self.with_tasks.is_empty() {
            Box::pin(self.add_tasks()).await;
        }
        self.outcomes.sort_by_key(|beat| beat.position);
        Ok(At {
            index: self.index,
            value: self.outcomes,
        })
    }

    /// Admits the heartbeats that this replica's state accepts. Returns the others: the replica may only be behind.
    async fn admit_locally(&mut self, beats: Vec<ValidBeat>) -> Result<Vec<ValidBeat>, ServiceError> {
        let base = &self.nodes.base;
        let ids: Vec<_> = beats.iter().map(|beat| beat.node.clone()).collect();
        let At { index, value } = base
            .read("the nodes", self.deadline, base.engine.known_nodes(&ids))
            .await?;
        self.index = index;
        let cluster = if self.process.is_some() {
            base.refresh_cluster_state().await?;
            base.cluster_state.get()
        } else {
            None
        };
        let mut doubtful = Vec::new();
        for (beat, known) in beats.into_iter().zip(value) {
            match known {
                Some(known)
                    if !known.row.is_too_old()
                        && self
                            .check(&beat.node, &known.row, index, cluster.as_ref())
                            .is_ok() =>
                {
                    self.admit(beat, &known);
                }
                _ => doubtful.push(beat),
            }
        }
        Ok(doubtful)
    }

    /// Admits or refuses heartbeats by the leader's state.
    async fn admit_by_leader(&mut self, beats: Vec<ValidBeat>) {
        let reads = ReadSet {
            nodes: beats.iter().map(|beat| beat.node.clone()).collect(),
            node_tasks: beats.iter().map(|beat| (beat.node.clone(), 1)).collect(),
            cluster: self.process.is_some(),
            ..ReadSet::default()
        };
        let base = &self.nodes.base;
        let read = base
            .view("the nodes", reads, Freshness::default(), self.deadline)
            .await;
        if let Ok(view) = &read {
            self.index = self.index.max(view.index);
        }
        for beat in beats {
            let view = read.as_ref().map_err(ServiceError::clone);
            match view.and_then(|view| self.find(&beat.node, view)) {
                Ok(known) => self.admit(beat, &known),
                Err(error) => self.fail(beat.position, Some(beat.node), error),
            }
        }
    }

    /// Returns a node from the leader's state, unless it has to register.
    fn find(&self, id: &NodeId, At { index, value: view }: &At<View>) -> Result<KnownNode, ServiceError> {
        let index = *index;
        let rejected = |rejection| ServiceError::Rejected { rejection, index };
        let Some(row) = view.nodes.get(id) else {
            return Err(rejected(Rejection::NodeNotFound { node: id.clone() }));
        };
        // The node keeps its row and its copies, as in an outage.
        check_node(&row.capabilities)?;
        self.check(id, row, index, view.cluster.as_ref())
            .map_err(rejected)?;
        Ok(KnownNode {
            row: Arc::clone(row),
            beat: view.beats.get(id).copied(),
            tasks: view.tasks.keys().filter(|(node, _)| node == id).count(),
        })
    }

    /// Fails with the reason why a node has to register again, according to the state at `index`.
    fn check(
        &self,
        id: &NodeId,
        row: &NodeRow,
        index: AppliedIndex,
        cluster: Option<&ClusterRow>,
    ) -> Result<(), Rejection> {
        if row.is_removed() {
            return Err(Rejection::NodeRemoved { node: id.clone() });
        }
        if self
            .process
            .is_some_and(|process| process.order.incarnation != row.incarnation())
        {
            return Err(Rejection::NodeInUse { node: id.clone() });
        }
        let is_ahead = self
            .process
            .is_some_and(|process| process.is_ahead_of(index, cluster));
        if is_ahead || row.disk.needs_inventory {
            return Err(Rejection::InventoryNeeded { node: id.clone() });
        }
        Ok(())
    }

    /// Sorts an accepted heartbeat.
    fn admit(
        &mut self,
        ValidBeat {
            position,
            node,
            content,
        }: ValidBeat,
        known: &KnownNode,
    ) {
        if self.process.is_some_and(|process| process.is_stopping) {
            self.stopping.push(node);
            return;
        }
        if let Some(connectivity) = content.connectivity
            && !known.row.has_connectivity(&connectivity)
            && known.row.accepts_connectivity(&connectivity)
        {
            self.changed.push(ConnectivityReport {
                node: node.clone(),
                incarnation: known.row.incarnation().to_owned(),
                connectivity,
            });
        }
        if known.tasks > 0 {
            self.with_tasks.insert(node.clone(), (position, known.tasks));
        }
        let beat = ReceivedBeat {
            received: self.received,
            stats: content
                .stats
                .unwrap_or_else(|| self.nodes.last_stats(&node, known.beat.as_ref())),
        };
        match known.row.observed {
            ObservedState::Active => self.active.push((node, beat)),
            ObservedState::Inactive { .. } => self.inactive.push((position, node, beat)),
        }
    }

    /// Until a node has started again, other nodes must not be stopped because of its copies.
    async fn record_stops(&mut self) -> Result<(), ServiceError> {
        let command = ReviewDisks {
            to_list: take(&mut self.stopping),
            ..ReviewDisks::default()
        };
        let recorded = self.nodes.base.propose(command, None, self.deadline).await?;
        self.index = self.index.max(recorded.index);
        Ok(())
    }

    /// Records the heartbeats of inactive nodes and waits, since recording makes the nodes active again.
    async fn record_inactive(&mut self) {
        let inactive = take(&mut self.inactive);
        let beats = inactive.iter().map(|(_, node, beat)| (node.clone(), *beat));
        let answers = wait_until(self.deadline, self.nodes.urgent_beats.record_all(beats.collect())).await;
        let answers = answers.unwrap_or_else(|| vec![Err(not_recorded()); inactive.len()]);
        for ((position, node, _), answer) in inactive.into_iter().zip(answers) {
            match answer {
                Ok(recorded) => self.index = self.index.max(recorded),
                Err(error) => {
                    // A node gets no tasks if its heartbeat was not accepted.
                    self.with_tasks.remove(&node);
                    self.fail(position, Some(node), error);
                }
            }
        }
    }

    async fn record_connectivity(&mut self) {
        let reports = take(&mut self.changed);
        let nodes = reports.len();
        let command = RecordConnectivity { reports };
        let deadline = Some(leader_deadline(self.deadline));
        match self.nodes.base.propose(command, None, deadline).await {
            Ok(recorded) => self.index = self.index.max(recorded.index),
            // The heartbeats are accepted anyway; the next ones repeat the change.
            Err(error) => tracing::debug!(nodes, %error, "Cannot record the connectivity of nodes"),
        }
    }

    async fn add_tasks(&mut self) {
        let counts = self
            .with_tasks
            .iter()
            .map(|(node, (_, tasks))| (node.clone(), *tasks));
        let counts: Vec<_> = counts.collect();
        match self.nodes.copies.tasks_for(&counts, self.deadline).await {
            Ok(tasks_by_node) => {
                for (node, tasks) in tasks_by_node {
                    if let Some(&(position, _)) = self.with_tasks.get(&node) {
                        self.outcomes.push(HeartbeatOutcome {
                            position,
                            node: Some(node),
                            outcome: Ok(tasks),
                        });
                    }
                }
            }
            // The heartbeats are accepted anyway; the next ones return the tasks.
            Err(error) => tracing::debug!(nodes = counts.len(), %error, "Cannot read the tasks of nodes"),
        }
    }
}

impl Nodes {
    /// Drops the unrecorded heartbeat of a node that has been unregistered.
    pub(crate) fn forget_heartbeat(&self, node: &NodeId) {
        self.pending_beats.forget(node);
    }

    /// Returns the last statistics of a node; all zero if it never sent any.
    pub(crate) fn last_stats(&self, id: &NodeId, recorded: Option<&HeartbeatRow>) -> NodeStats {
        self.pending_beats
            .of(id)
            .map(|beat| beat.stats)
            .or_else(|| recorded.map(|beat| beat.stats))
            .unwrap_or_default()
    }
}

/// Limits a deadline to [`LEADER_TIMEOUT`] from now.
pub(super) fn leader_deadline(deadline: Option<Instant>) -> Instant {
    let latest = clock::now() + LEADER_TIMEOUT;
    deadline.map_or(latest, |deadline| deadline.min(latest))
}

fn not_recorded() -> ServiceError {
    ServiceError::UnknownOutcome {
        reason: "the deadline passed before the heartbeat was recorded; it is safe to send it again"
            .to_owned(),
    }
}
