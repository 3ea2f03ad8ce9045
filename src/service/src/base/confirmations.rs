//! Holds back the acknowledgement of a write until a storage node has it, while a single replica has the state.
//!
//! `NodeBackups` sets the rule, and reports what the nodes confirm.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use tokio::sync::{Notify, watch};
use zephyrfs_core::changed_rows::ChangeMark;
use zephyrfs_core::command::Confirmation;
use zephyrfs_core::engine::EngineError;
use zephyrfs_core::id::NodeId;
use zephyrfs_core::units::{AppliedIndex, Timestamp};
use zephyrfs_runtime::clock;

use super::Base;
use super::deadline::wait_until;

/// Time for which a node that is not in a call is still waited for. It may be syncing, or connecting again.
const NODE_TIMEOUT: Duration = Duration::from_secs(5);

const NO_NODE: &str = "no storage node is ready to keep a backup of this change, so it would be lost with this server; \
    nothing was changed. Try again in a moment, or see `coordinator status`";

/// Whether writes wait for nodes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Rule {
    /// The replica has not looked at its nodes yet.
    Unknown,
    /// The state is on several machines, or no changes can be sent.
    Never,
    /// Too few nodes can follow changes, by the nodes at this version of the registry.
    IfPossible { registry: u64 },
    /// Each command gets the confirmation that it needs.
    Always,
}

/// A node that appends changes to its backup.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Follower {
    /// The last change that it has confirmed.
    pub(crate) through: ChangeMark,
    /// It has every change before this time.
    pub(crate) complete_until: Timestamp,
    /// Size of its backup.
    pub(crate) bytes: u64,
    /// Number of its calls that wait for changes.
    pub(crate) calls: usize,
    /// End of the last such call.
    pub(crate) left_at: Instant,
}

impl Follower {
    pub(crate) fn is_present(&self) -> bool {
        self.calls > 0 || clock::since(self.left_at) < NODE_TIMEOUT
    }
}

/// The rule, and the progress of the nodes that call this replica.
#[derive(Debug)]
pub(crate) struct Standing {
    pub(crate) rule: Rule,
    /// The nodes whose confirmation counts.
    pub(crate) counted: Vec<NodeId>,
    /// Time at which the first of them were named.
    pub(crate) counted_since: Instant,
    pub(crate) followers: BTreeMap<NodeId, Follower>,
    /// The last change that was acknowledged without a node, because none answered.
    pub(crate) acknowledged_alone: Option<AppliedIndex>,
    /// This replica stops, so no further confirmation arrives.
    pub(crate) has_stopped: bool,
}

impl Standing {
    pub(crate) fn counted_followers(&self) -> impl Iterator<Item = &Follower> {
        self.counted.iter().filter_map(|node| self.followers.get(node))
    }

    pub(crate) fn has_confirmed(&self, index: AppliedIndex) -> bool {
        self.counted_followers()
            .any(|follower| follower.through.index >= index)
    }

    fn has_follower(&self) -> bool {
        self.counted_followers().any(Follower::is_present)
    }

    /// Returns true if a node can be expected to confirm a change.
    pub(crate) fn has_hope(&self) -> bool {
        let is_starting = self.rule == Rule::Unknown || !self.counted.is_empty();
        self.has_follower() || is_starting && clock::since(self.counted_since) < NODE_TIMEOUT
    }
}

/// The writes that wait, and what they wait for.
pub(crate) struct Confirmations {
    pub(crate) standing: watch::Sender<Standing>,
    /// The highest index for which a write has waited. A notification wakes the calls of the nodes.
    pub(crate) wanted: watch::Sender<AppliedIndex>,
    /// Asks for a new look at the nodes.
    pub(crate) is_outdated: Notify,
}

impl Confirmations {
    pub(super) fn new(has_node_backups: bool) -> Self {
        let standing = Standing {
            rule: if has_node_backups {
                Rule::Unknown
            } else {
                Rule::Never
            },
            counted: Vec::new(),
            counted_since: clock::now(),
            followers: BTreeMap::new(),
            acknowledged_alone: None,
            has_stopped: false,
        };
        Self {
            standing: watch::Sender::new(standing),
            wanted: watch::Sender::default(),
            is_outdated: Notify::new(),
        }
    }

    /// Returns false if the condition does not hold by `end`.
    pub(crate) async fn wait(&self, end: Instant, condition: impl FnMut(&Standing) -> bool) -> bool {
        let mut standing = self.standing.subscribe();
        let waiting = async { standing.wait_for(condition).await.is_ok() };
        // Every write contains this future, but few wait here.
        Box::pin(wait_until(Some(end), waiting)).await == Some(true)
    }
}

impl Base {
    fn waits_for_nodes(&self) -> bool {
        let rule = self.confirmations.standing.borrow().rule;
        match rule {
            Rule::Never => false,
            Rule::Unknown => self.engine.status().has_single_voter(),
            Rule::IfPossible { .. } | Rule::Always => true,
        }
    }

    /// Refuses a command that no node could confirm, before it has any effect.
    pub(super) async fn expect_confirmation(
        &self,
        need: Confirmation,
        end: Instant,
    ) -> Result<(), EngineError> {
        if !matches!(need, Confirmation::Expected | Confirmation::Required) || !self.waits_for_nodes() {
            return Ok(());
        }
        let confirmations = &self.confirmations;
        let current = self.engine.registry_version();
        let is_ready = |standing: &Standing| match standing.rule {
            Rule::Never => true,
            Rule::IfPossible { registry } => registry >= current,
            Rule::Always => standing.has_follower() && !standing.has_stopped,
            Rule::Unknown => false,
        };
        if is_ready(&confirmations.standing.borrow()) {
            return Ok(());
        }
        confirmations.is_outdated.notify_one();
        if confirmations
            .wait(end.min(clock::now() + NODE_TIMEOUT), is_ready)
            .await
        {
            return Ok(());
        }
        let reason = NO_NODE.to_owned();
        Err(EngineError::Unavailable { reason })
    }

    /// Waits until a node has all changes up to an index. A repeated command changes nothing, but waits for its first attempt.
    pub(super) async fn await_confirmation(
        &self,
        need: Confirmation,
        index: AppliedIndex,
        end: Instant,
    ) -> Result<(), EngineError> {
        if matches!(need, Confirmation::NotNeeded | Confirmation::Expected) || !self.waits_for_nodes() {
            return Ok(());
        }
        let unconfirmed = || EngineError::UnknownOutcome {
            reason: "no storage node has confirmed the change in time, so it would be lost with this server"
                .to_owned(),
        };
        let Some(last) = self.engine.last_change().await.map_err(|_| unconfirmed())? else {
            return Ok(());
        };
        let confirmations = &self.confirmations;
        let index = index.min(last.index);
        confirmations.wanted.send_if_modified(|wanted| {
            let is_later = index > *wanted;
            *wanted = index.max(*wanted);
            is_later
        });
        let is_done = |standing: &Standing| {
            let is_required = need == Confirmation::Required && standing.rule == Rule::Always;
            standing.has_confirmed(index)
                || standing.rule == Rule::Never
                || !is_required && !standing.has_hope()
        };
        // Hope ends without a notification.
        while clock::now() < end {
            let has_ended = |standing: &Standing| is_done(standing) || standing.has_stopped;
            if confirmations
                .wait(end.min(clock::now() + NODE_TIMEOUT / 5), has_ended)
                .await
            {
                break;
            }
        }
        if !is_done(&confirmations.standing.borrow()) {
            return Err(unconfirmed());
        }
        confirmations.standing.send_if_modified(|standing| {
            if standing.rule == Rule::Always && !standing.has_confirmed(index) {
                standing.acknowledged_alone = standing.acknowledged_alone.max(Some(index));
                // `status` should show it at once.
                confirmations.is_outdated.notify_one();
            }
            false
        });
        Ok(())
    }
}
