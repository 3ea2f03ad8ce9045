//! Tracks the tasks in progress and limits new ones.
//!
//! A task that fails occupies its slot for minutes, and there can be any number of less urgent tasks. So each class
//! reserves a part of every limit that less urgent classes cannot use. Deletions have their own slots.

use std::collections::{BTreeMap, BTreeSet};

use super::TaskClass;
use crate::id::{ChunkId, NodeId};
use crate::row::{TaskKind, TaskReason, TaskRow, Terms};
use crate::units::{ByteSize, Millis};

/// Limits on the tasks in progress.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct TaskLimits {
    /// Copies in the whole cluster, and separately deletions. Further work stays in the chunk rows, where every pass
    /// finds it.
    pub overall: usize,
    /// The same for recently assigned tasks that are not urgent. Keeps client latency low.
    pub window: usize,
    /// Copies that a node fetches.
    pub per_target: usize,
    /// Copies for which a node is the first source.
    pub per_source: usize,
    /// Copies into one rack, or into the narrowest named domain above it.
    pub per_domain: usize,
    /// Deletions of a node. A node that does not delete copies only delays its own garbage collection.
    pub deletions_per_node: usize,
}

impl Default for TaskLimits {
    fn default() -> Self {
        Self {
            overall: 100_000,
            window: 100_000,
            per_target: 200,
            per_source: 200,
            per_domain: 5_000,
            deletions_per_node: 100,
        }
    }
}

/// Number of tasks of a node, a failure domain or the cluster.
#[derive(Debug, Clone, Copy, Default)]
struct Load {
    copies: usize,
    /// Tasks for chunks without a confirmed copy. These often fail.
    unconfirmed: usize,
    deletions: usize,
}

impl Load {
    fn add(&mut self, kind: TaskKind, reason: TaskReason) {
        match kind {
            TaskKind::Replicate => self.copies += 1,
            TaskKind::Delete | TaskKind::Verify => self.deletions += 1,
        }
        self.unconfirmed += usize::from(reason == TaskReason::Unconfirmed);
    }

    /// Returns true if a further copy for this reason fits into `slots`.
    fn has_room(&self, reason: TaskReason, slots: usize) -> bool {
        let limit = match TaskClass::from(reason) {
            TaskClass::LastCopy => slots,
            TaskClass::FewCopies => slots * 9 / 10,
            TaskClass::UnderTarget if reason == TaskReason::Unconfirmed => {
                return self.unconfirmed < slots / 10 && self.copies < slots * 8 / 10;
            }
            TaskClass::UnderTarget => slots * 8 / 10,
            TaskClass::Misplaced => slots * 6 / 10,
            TaskClass::Drain => slots * 5 / 10,
            TaskClass::Rebalance => slots * 2 / 10,
            TaskClass::Coding => slots * 15 / 100,
            // These classes only delete.
            TaskClass::Trim | TaskClass::Garbage => 0,
        };
        self.copies < limit
    }
}

/// Tasks in progress.
#[derive(Debug, Default)]
pub struct Workload {
    limits: TaskLimits,
    targets: BTreeMap<NodeId, Load>,
    sources: BTreeMap<NodeId, Load>,
    domains: BTreeMap<u32, Load>,
    total: Load,
    /// First attempts on reachable nodes. Retries do not count toward the window: they fail again or run at the speed
    /// of a slow disk, and a few stuck nodes would block all others.
    recent: Load,
    copies: BTreeMap<(NodeId, ChunkId), TaskReason>,
    /// Bytes that running nodes have to fetch, by target and by source.
    incoming: BTreeMap<NodeId, ByteSize>,
    outgoing: BTreeMap<NodeId, ByteSize>,
    /// Chunks whose copies are being verified.
    verifying: BTreeSet<ChunkId>,
    /// Chunks for whose conversion a running node has a task.
    converting: BTreeSet<ChunkId>,
    is_repairing: bool,
    is_moving: bool,
}

impl Workload {
    /// A node with a limited rate gets no further copies while those that it has take this long.
    pub const LINE_TIME: Millis = Millis::from_seconds(30);

    /// Starts without tasks.
    pub fn new(limits: TaskLimits) -> Self {
        Self {
            limits,
            ..Self::default()
        }
    }

    /// Adds an existing task of a node in this failure domain.
    ///
    /// `is_reachable` is true if the node is active and can work on the task. The task of a silent or removed node may
    /// wait for a long time.
    pub fn add(
        &mut self,
        node: &NodeId,
        chunk: &ChunkId,
        domain: Option<u32>,
        task: &TaskRow,
        is_reachable: bool,
    ) {
        if task.kind == TaskKind::Replicate {
            self.record_copy(node, chunk, task.reason);
            if is_reachable {
                self.queue_transfer(node, task.source.as_ref(), task.size);
            }
        }
        if task.kind == TaskKind::Verify && task.source.is_some() {
            self.verifying.insert(chunk.clone());
        }
        if task.kind == TaskKind::Verify && task.reason == TaskReason::Coding && is_reachable {
            self.queue_transfer(node, task.source.as_ref(), task.size);
        }
        if task.reason == TaskReason::Coding && is_reachable {
            self.converting.insert(chunk.clone());
        }
        self.take_slots(node, domain, task.kind, task.reason, task.source.as_ref());
        self.is_moving |= is_reachable && matches!(task.reason, TaskReason::Rebalance | TaskReason::Surplus);
        if is_reachable && task.attempt <= 1 {
            self.is_repairing |=
                TaskClass::from(task.reason).is_under_replicated() && task.reason != TaskReason::Unconfirmed;
            self.recent.add(task.kind, task.reason);
        }
    }

    /// Returns true if a node verifies the copies of a chunk, so that one can be given up.
    pub fn is_verifying(&self, chunk: &ChunkId) -> bool {
        self.verifying.contains(chunk)
    }

    /// Returns true if a running node had a task for the conversion of a chunk when the round began.
    pub fn is_converting(&self, chunk: &ChunkId) -> bool {
        self.converting.contains(chunk)
    }

    /// Returns the bytes that a node has to send and to fetch.
    pub fn queued_bytes(&self, node: &NodeId) -> ByteSize {
        let of_node = |queued: &BTreeMap<NodeId, ByteSize>| queued.get(node).copied().unwrap_or_default();
        of_node(&self.incoming).plus(of_node(&self.outgoing))
    }

    /// Returns true if a reachable node is making its first attempt to fetch a missing copy.
    pub const fn is_repairing(&self) -> bool {
        self.is_repairing
    }

    /// Returns true if a reachable node is moving a copy for balance, or dropping a surplus one.
    pub const fn is_moving(&self) -> bool {
        self.is_moving
    }

    /// Counts a new task.
    pub fn count(
        &mut self,
        node: &NodeId,
        domain: Option<u32>,
        kind: TaskKind,
        reason: TaskReason,
        source: Option<&NodeId>,
    ) {
        self.take_slots(node, domain, kind, reason, source);
        self.recent.add(kind, reason);
    }

    fn take_slots(
        &mut self,
        node: &NodeId,
        domain: Option<u32>,
        kind: TaskKind,
        reason: TaskReason,
        source: Option<&NodeId>,
    ) {
        let target = self.targets.entry(node.clone()).or_default();
        // Deletions beyond the limit of a node do not count toward the overall limit, so a node that deletes nothing
        // cannot block the others.
        if kind == TaskKind::Replicate || target.deletions < self.limits.deletions_per_node {
            self.total.add(kind, reason);
        }
        target.add(kind, reason);
        if let Some(domain) = domain {
            self.domains.entry(domain).or_default().add(kind, reason);
        }
        if let Some(source) = source {
            self.sources.entry(source.clone()).or_default().add(kind, reason);
        }
    }

    /// Records that a node has a task to fetch a copy.
    pub fn record_copy(&mut self, node: &NodeId, chunk: &ChunkId, reason: TaskReason) {
        self.copies.insert((node.clone(), chunk.clone()), reason);
    }

    /// Counts the bytes of a copy.
    pub fn queue_transfer(&mut self, target: &NodeId, source: Option<&NodeId>, size: ByteSize) {
        for (queued, node) in [(&mut self.incoming, Some(target)), (&mut self.outgoing, source)] {
            if let Some(node) = node {
                let bytes = queued.entry(node.clone()).or_default();
                *bytes = bytes.plus(size);
            }
        }
    }

    /// Returns true if the download limit of a node leaves time for another copy.
    pub fn can_receive(&self, node: &NodeId, terms: &Terms, reason: TaskReason) -> bool {
        let queued = self.incoming.get(node).copied().unwrap_or_default();
        terms.time_to_receive(queued) < Self::line_time(reason)
    }

    /// Returns true if the upload limit of a node leaves time for another copy.
    pub fn can_send(&self, node: &NodeId, terms: &Terms, reason: TaskReason) -> bool {
        let queued = self.outgoing.get(node).copied().unwrap_or_default();
        terms.time_to_send(queued) < Self::line_time(reason)
    }

    /// As with slots, urgent copies have a share that others cannot use.
    fn line_time(reason: TaskReason) -> Millis {
        if TaskClass::from(reason) <= TaskClass::FewCopies {
            Self::LINE_TIME.times(2)
        } else {
            Self::LINE_TIME
        }
    }

    /// Reason of a node's task to fetch a copy, if it has one.
    pub fn copy_reason(&self, node: &NodeId, chunk: &ChunkId) -> Option<TaskReason> {
        // Skips cloning the ids in the common case.
        if self.copies.is_empty() {
            return None;
        }
        self.copies.get(&(node.clone(), chunk.clone())).copied()
    }

    /// Returns true if the overall limits allow another copy for this reason.
    pub fn has_room(&self, reason: TaskReason) -> bool {
        let is_urgent = matches!(
            TaskClass::from(reason),
            TaskClass::LastCopy | TaskClass::FewCopies
        );
        self.total.has_room(reason, self.limits.overall)
            && (is_urgent || self.recent.has_room(reason, self.limits.window))
    }

    /// Number of recently assigned tasks on reachable nodes.
    pub const fn under_way(&self) -> usize {
        self.recent.copies + self.recent.deletions
    }

    /// Returns true if a node in this failure domain can be assigned another copy.
    pub fn target_has_room(&self, node: &NodeId, domain: Option<u32>, reason: TaskReason) -> bool {
        let load = self.targets.get(node).copied().unwrap_or_default();
        let domain_load = domain.and_then(|domain| self.domains.get(&domain).copied());
        load.has_room(reason, self.limits.per_target)
            && domain_load
                .unwrap_or_default()
                .has_room(reason, self.limits.per_domain)
            && self.has_room(reason)
    }

    /// Returns true if another copy can be fetched from a node.
    pub fn source_has_room(&self, node: &NodeId, reason: TaskReason) -> bool {
        let load = self.sources.get(node).copied().unwrap_or_default();
        load.has_room(reason, self.limits.per_source)
    }

    /// Number of copies that are being fetched from a node.
    pub fn copies_from(&self, node: &NodeId) -> usize {
        self.sources.get(node).map_or(0, |load| load.copies)
    }

    /// Returns true if a node can be assigned another deletion. A draining node can have more at a time.
    pub fn has_room_for_deletion(&self, node: &NodeId, reason: TaskReason) -> bool {
        let load = self.targets.get(node).copied().unwrap_or_default();
        let limit = match reason {
            TaskReason::Draining => 3 * self.limits.deletions_per_node,
            // Each of its verifications downloads more than the chunk.
            TaskReason::Coding => self.limits.deletions_per_node / 2,
            _ => self.limits.deletions_per_node,
        };
        // As with copies, less urgent deletions leave a part of the window to more urgent ones.
        let window = match reason {
            TaskReason::Draining => self.limits.window,
            TaskReason::Surplus => self.limits.window * 8 / 10,
            _ => self.limits.window * 6 / 10,
        };
        load.deletions < limit && self.total.deletions < self.limits.overall && self.recent.deletions < window
    }
}

#[cfg(test)]
mod tests {
    use super::{TaskLimits, Workload};
    use crate::id::{ChunkId, NodeId, TaskId};
    use crate::row::{TaskKind, TaskReason, TaskRow};
    use crate::units::{ByteSize, Timestamp};

    const LIMITS: TaskLimits = TaskLimits {
        overall: 300,
        window: 300,
        per_target: 100,
        per_source: 50,
        per_domain: 150,
        deletions_per_node: 10,
    };

    fn fill(workload: &mut Workload, node: &str, reason: TaskReason) -> usize {
        let node = NodeId::from(node);
        let mut planned = 0;
        while workload.target_has_room(&node, Some(7), reason) {
            workload.count(&node, Some(7), TaskKind::Replicate, reason, None);
            planned += 1;
        }
        planned
    }

    #[test]
    fn each_class_leaves_slots_for_more_urgent_classes() {
        let mut workload = Workload::new(LIMITS);
        let mut planned = |reason| fill(&mut workload, "n", reason);
        assert_eq!(planned(TaskReason::Rebalance), 20);
        assert_eq!(planned(TaskReason::Draining), 30);
        assert_eq!(planned(TaskReason::Misplaced), 10);
        assert_eq!(planned(TaskReason::Unconfirmed), 10);
        assert_eq!(planned(TaskReason::UnderTarget), 10);
        assert_eq!(planned(TaskReason::FewCopies), 10);
        assert_eq!(planned(TaskReason::LastCopy), 10);
        assert_eq!(planned(TaskReason::LastCopy), 0);
    }

    #[test]
    fn failure_domain_and_overall_limits_apply() {
        let mut workload = Workload::new(LIMITS);
        assert_eq!(fill(&mut workload, "a", TaskReason::LastCopy), 100);
        assert_eq!(
            fill(&mut workload, "b", TaskReason::LastCopy),
            50,
            "the failure domain is at its limit"
        );
        let elsewhere = NodeId::from("c");
        for _ in 0..100 {
            workload.count(
                &elsewhere,
                Some(8),
                TaskKind::Replicate,
                TaskReason::LastCopy,
                None,
            );
        }
        assert!(workload.has_room(TaskReason::LastCopy) && !workload.has_room(TaskReason::UnderTarget));
    }

    #[test]
    fn source_limit_applies() {
        let mut workload = Workload::new(LIMITS);
        let (from, to) = (NodeId::from("from"), NodeId::from("to"));
        for _ in 0..40 {
            assert!(workload.source_has_room(&from, TaskReason::UnderTarget));
            workload.count(
                &to,
                None,
                TaskKind::Replicate,
                TaskReason::UnderTarget,
                Some(&from),
            );
        }
        assert!(!workload.source_has_room(&from, TaskReason::UnderTarget));
        assert!(workload.source_has_room(&from, TaskReason::LastCopy));
        assert_eq!(workload.copies_from(&from), 40);
    }

    #[test]
    fn window_limits_only_recent_tasks_that_are_not_urgent() {
        let mut workload = Workload::new(TaskLimits { window: 50, ..LIMITS });
        let node = NodeId::from("n");
        let again = TaskRow {
            id: TaskId::from_bytes([1; 16]),
            kind: TaskKind::Replicate,
            reason: TaskReason::UnderTarget,
            created_at: Timestamp::EPOCH,
            deadline: Timestamp::EPOCH,
            attempt: 2,
            source: None,
            size: ByteSize::ZERO,
            is_planned: false,
        };
        for chunk in 0..30 {
            workload.add(
                &node,
                &ChunkId::from(format!("c{chunk}").as_str()),
                None,
                &again,
                true,
            );
        }
        assert_eq!(workload.under_way(), 0);
        assert_eq!(fill(&mut workload, "a", TaskReason::UnderTarget), 40);
        assert_eq!(workload.under_way(), 40);
        assert_eq!(fill(&mut workload, "a", TaskReason::FewCopies), 50);
        let mut deletions = 0;
        for (reason, all) in [
            (TaskReason::Unreferenced, 30),
            (TaskReason::Surplus, 40),
            (TaskReason::Draining, 50),
        ] {
            while workload.has_room_for_deletion(&NodeId::from(format!("d{deletions}").as_str()), reason) {
                let node = NodeId::from(format!("d{deletions}").as_str());
                workload.count(&node, None, TaskKind::Delete, reason, None);
                deletions += 1;
            }
            assert_eq!(deletions, all, "{reason:?}");
        }
    }

    #[test]
    fn tasks_of_unreachable_nodes_do_not_use_the_window() {
        let mut workload = Workload::new(LIMITS);
        let deletion = TaskRow {
            id: TaskId::from_bytes([1; 16]),
            kind: TaskKind::Delete,
            reason: TaskReason::Draining,
            created_at: Timestamp::EPOCH,
            deadline: Timestamp::EPOCH,
            attempt: 1,
            source: None,
            size: ByteSize::ZERO,
            is_planned: true,
        };
        let chunk = ChunkId::from("c");
        workload.add(&NodeId::from("gone"), &chunk, None, &deletion, false);
        assert_eq!(workload.under_way(), 0);
        workload.add(&NodeId::from("there"), &chunk, None, &deletion, true);
        assert_eq!(workload.under_way(), 1);
    }

    #[test]
    fn deletions_and_copies_have_separate_slots() {
        let mut workload = Workload::new(LIMITS);
        let node = NodeId::from("n");
        for _ in 0..10 {
            assert!(workload.has_room_for_deletion(&node, TaskReason::Unreferenced));
            workload.count(&node, None, TaskKind::Delete, TaskReason::Unreferenced, None);
        }
        assert!(!workload.has_room_for_deletion(&node, TaskReason::Unreferenced));
        assert_eq!(fill(&mut workload, "n", TaskReason::LastCopy), 100);
    }
}
