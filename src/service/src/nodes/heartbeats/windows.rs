//! Heartbeats of many nodes, processed in batches called windows.
//!
//! Does the same as `single`, but with one read per window instead of one per heartbeat: for the nodes known to this
//! replica, for those that only the leader knows, and for the tasks. An error of one heartbeat does not affect the
//! others.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use zephyrfs_core::engine::{At, Freshness, KnownNode};
use zephyrfs_core::id::NodeId;
use zephyrfs_core::row::{NodeStats, ObservedState};
use zephyrfs_core::units::AppliedIndex;
use zephyrfs_core::{ReadSet, View};
use zephyrfs_proto::coordinator as wire;
use zephyrfs_runtime::clock;

use super::pending::ReceivedBeat;
use super::single::registered;
use crate::base::{InvalidField, ServiceError, wait_until};
use crate::nodes::{Nodes, validate};

/// Maximum number of heartbeats in a window.
const MAX_BEATS: usize = 1_000;

/// Maximum time that a window waits for the leader, since it delays the windows behind it. Without a leader, heartbeats
/// that need one must be sent again.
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
struct ValidBeat {
    position: usize,
    node: NodeId,
    stats: Option<NodeStats>,
}

/// Heartbeats of a window, sorted by the way they are processed.
#[derive(Default)]
struct SortedBeats {
    active: Vec<(NodeId, ReceivedBeat)>,
    inactive: Vec<(NodeId, ReceivedBeat)>,
    /// Positions of the heartbeats in `inactive`.
    inactive_at: Vec<usize>,
    unknown: Vec<ValidBeat>,
    /// Nodes with tasks: the position of the heartbeat and the number of tasks.
    with_tasks: BTreeMap<NodeId, (usize, usize)>,
    notable: Vec<HeartbeatOutcome>,
}

impl Nodes {
    /// Accepts a window of heartbeats. Returns only those that require an action by their node, in the order of the
    /// window.
    ///
    /// # Errors
    /// [`ServiceError`]; `Invalid` if there are too many heartbeats. Errors of single heartbeats are in their outcomes.
    pub async fn heartbeats(
        &self,
        reports: Vec<wire::NodeHeartbeatRequest>,
        deadline: Option<Instant>,
    ) -> Result<At<Vec<HeartbeatOutcome>>, ServiceError> {
        let received = clock::now();
        if reports.len() > MAX_BEATS {
            let problem = format!("must have at most {MAX_BEATS} beats, got {}", reports.len());
            return Err(InvalidField::new("beats", problem).into());
        }
        let latest = received + LEADER_TIMEOUT;
        let deadline = Some(deadline.map_or(latest, |deadline| deadline.min(latest)));
        let mut sorted = SortedBeats::default();
        let beats = self.valid_beats(reports, &mut sorted);
        let nodes: Vec<_> = beats.iter().map(|beat| beat.node.clone()).collect();
        let At { mut index, value } = self
            .base
            .read("the nodes", deadline, self.base.engine.known_nodes(&nodes))
            .await?;
        for (beat, known) in beats.into_iter().zip(value) {
            match known.filter(|known| !known.row.is_removed()) {
                Some(known) => self.classify(beat, &known, received, &mut sorted),
                None => sorted.unknown.push(beat),
            }
        }
        // Store these first, so that they count even if the stream ends during the lookup of unknown nodes.
        self.pending_beats.keep_all(std::mem::take(&mut sorted.active));
        self.look_up_unknown(&mut sorted, received, deadline).await;
        self.pending_beats.keep_all(std::mem::take(&mut sorted.active));
        if let Some(recorded) = self.record_inactive(&mut sorted, deadline).await {
            index = index.max(recorded);
        }
        self.add_tasks(&mut sorted, deadline).await;
        let mut value = sorted.notable;
        value.sort_by_key(|beat| beat.position);
        Ok(At { index, value })
    }

    fn valid_beats(
        &self,
        reports: Vec<wire::NodeHeartbeatRequest>,
        sorted: &mut SortedBeats,
    ) -> Vec<ValidBeat> {
        let mut beats = Vec::with_capacity(reports.len());
        for (position, wire::NodeHeartbeatRequest { node_id, stats }) in reports.into_iter().enumerate() {
            let node: NodeId = match validate::id(&self.base.limits, "node_id", node_id) {
                Ok(node) => node,
                Err(error) => {
                    sorted.fail(position, None, error);
                    continue;
                }
            };
            match stats.as_ref().map(validate::stats).transpose() {
                Ok(stats) => beats.push(ValidBeat {
                    position,
                    node,
                    stats,
                }),
                Err(error) => sorted.fail(position, Some(node), error),
            }
        }
        beats
    }

    /// Sorts the heartbeat of a registered node.
    fn classify(&self, beat: ValidBeat, known: &KnownNode, received: Instant, sorted: &mut SortedBeats) {
        let ValidBeat {
            position,
            node,
            stats,
        } = beat;
        let stats = stats.unwrap_or_else(|| self.last_stats(&node, known.beat.as_ref()));
        let beat = ReceivedBeat { received, stats };
        if known.tasks > 0 {
            sorted.with_tasks.insert(node.clone(), (position, known.tasks));
        }
        match known.row.observed {
            ObservedState::Active => sorted.active.push((node, beat)),
            ObservedState::Inactive { .. } => {
                sorted.inactive_at.push(position);
                sorted.inactive.push((node, beat));
            }
        }
    }

    /// Looks up nodes on the leader that are not registered in this replica's state: they may just have registered
    /// through another replica.
    async fn look_up_unknown(&self, sorted: &mut SortedBeats, received: Instant, deadline: Option<Instant>) {
        let unknown = std::mem::take(&mut sorted.unknown);
        if unknown.is_empty() {
            return;
        }
        let reads = ReadSet {
            nodes: unknown.iter().map(|beat| beat.node.clone()).collect(),
            ..ReadSet::default()
        };
        let view: Result<At<View>, ServiceError> = self
            .base
            .view("the nodes", reads, Freshness::default(), deadline)
            .await;
        for beat in unknown {
            let found = view.as_ref().map_err(ServiceError::clone).and_then(|view| {
                let row =
                    registered(&view.value, &beat.node).map_err(|rejection| ServiceError::Rejected {
                        rejection,
                        index: view.index,
                    })?;
                Ok(KnownNode {
                    row: row.clone(),
                    beat: view.value.beats.get(&beat.node).copied(),
                    // This replica will know the tasks at the next heartbeat.
                    tasks: 0,
                })
            });
            match found {
                Ok(known) => self.classify(beat, &known, received, sorted),
                Err(error) => sorted.fail(beat.position, Some(beat.node), error),
            }
        }
    }

    /// Records the heartbeats of inactive nodes and waits, since recording makes the nodes active again. Returns the
    /// highest index at which one was recorded.
    async fn record_inactive(
        &self,
        sorted: &mut SortedBeats,
        deadline: Option<Instant>,
    ) -> Option<AppliedIndex> {
        let beats = std::mem::take(&mut sorted.inactive);
        if beats.is_empty() {
            return None;
        }
        let nodes: Vec<_> = beats.iter().map(|(node, _)| node.clone()).collect();
        let answers = wait_until(deadline, self.urgent_beats.record_all(beats)).await;
        let answers = answers.unwrap_or_else(|| vec![Err(not_recorded()); nodes.len()]);
        let mut index = None;
        let positions = std::mem::take(&mut sorted.inactive_at);
        for ((position, node), answer) in positions.into_iter().zip(nodes).zip(answers) {
            match answer {
                Ok(recorded) => index = index.max(Some(recorded)),
                Err(error) => {
                    // A node gets no tasks if its heartbeat was not accepted.
                    sorted.with_tasks.remove(&node);
                    sorted.fail(position, Some(node), error);
                }
            }
        }
        index
    }

    async fn add_tasks(&self, sorted: &mut SortedBeats, deadline: Option<Instant>) {
        if sorted.with_tasks.is_empty() {
            return;
        }
        let nodes: Vec<_> = sorted
            .with_tasks
            .iter()
            .map(|(node, (_, tasks))| (node.clone(), *tasks))
            .collect();
        match self.copies.tasks_for_many(&nodes, deadline).await {
            Ok(tasks_by_node) => {
                for (node, tasks) in tasks_by_node {
                    if let Some(&(position, _)) = sorted.with_tasks.get(&node) {
                        sorted.notable.push(HeartbeatOutcome {
                            position,
                            node: Some(node),
                            outcome: Ok(tasks),
                        });
                    }
                }
            }
            // The heartbeats are accepted anyway; the next ones return the tasks.
            Err(error) => {
                tracing::debug!(nodes = nodes.len(), %error, "Cannot read the tasks of the nodes of a window");
            }
        }
    }
}

impl SortedBeats {
    fn fail(&mut self, position: usize, node: Option<NodeId>, error: ServiceError) {
        let outcome = Err(error);
        self.notable.push(HeartbeatOutcome {
            position,
            node,
            outcome,
        });
    }
}

fn not_recorded() -> ServiceError {
    ServiceError::UnknownOutcome {
        reason: "the heartbeat was not recorded in time; it is safe to send it again".to_owned(),
    }
}
