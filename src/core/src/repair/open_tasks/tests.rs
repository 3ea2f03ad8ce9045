use super::TaskAction::{Abandon, Keep, Renew, Revoke};
use super::{MAX_ATTEMPTS, OpenTasks, SlowNodes, TaskAction, could_fetch};
use crate::NodeMap;
use crate::command::UNREGISTERED_TASK_LIFETIME;
use crate::id::TaskId;
use crate::repair::TaskLimits;
use crate::row::CopyState::{Fetching, Stored};
use crate::row::TaskKind::{Delete, Replicate, Verify};
use crate::row::{TaskKind, TaskReason, TaskRow};
use crate::test_nodes::{NOW, basic_node, chunk, four_stores, seconds_ago, store};
use crate::units::{ByteSize, Millis, Timestamp};

const TASK_TIME: Millis = Millis::from_seconds(40);

/// Returns a task that is due at `NOW`, and has no source.
fn task(kind: TaskKind, attempt: u32) -> TaskRow {
    TaskRow {
        id: TaskId::from_bytes([1; 16]),
        kind,
        reason: TaskReason::LastCopy,
        created_at: Timestamp::EPOCH,
        deadline: NOW,
        attempt,
        source: None,
        size: ByteSize::new(1_000),
        is_planned: false,
    }
}

fn from_b(kind: TaskKind, attempt: u32) -> TaskRow {
    TaskRow {
        source: Some("b".into()),
        ..task(kind, attempt)
    }
}

/// Runs a round in which node `a` has these tasks.
fn review(tasks: &[&TaskRow], nodes: &NodeMap, slow: &mut SlowNodes, now: Timestamp) -> OpenTasks {
    let mut open = OpenTasks::new(TaskLimits::default());
    for task in tasks {
        open.add(("a".into(), "chunk".into()), task, nodes, slow, now);
    }
    slow.end_round(now, TASK_TIME);
    open
}

fn action(open: &OpenTasks) -> TaskAction {
    open.due.first().map_or(Keep, |due| due.action)
}

#[test]
fn task_is_renewed_at_its_deadline_and_ends_with_its_node() {
    let active = four_stores([]);
    let silent = four_stores([store("a").silent_for(100)]);
    let gone = four_stores([store("a").removed()]);
    let unknown = crate::test_nodes::node_map([]);
    let full = four_stores([store("a").filled(100)]);
    let full_and_basic = four_stores([basic_node("a").filled(100)]);
    let cut_off = four_stores([store("b").unreadable_for(&["a"])]);
    let before = NOW.minus(Millis::new(1));
    let long_gone = seconds_ago(100).plus(UNREGISTERED_TASK_LIFETIME);
    let rows = [
        (task(Replicate, 1), &active, before, Keep),
        (task(Delete, 1), &active, before, Keep),
        (task(Verify, 1), &active, before, Keep),
        (task(Replicate, 1), &unknown, NOW, Keep),
        (task(Delete, 1), &unknown, NOW, Keep),
        (task(Replicate, 1), &active, NOW, Renew),
        (task(Replicate, MAX_ATTEMPTS - 1), &active, NOW, Renew),
        (task(Replicate, MAX_ATTEMPTS), &active, NOW, Abandon),
        (task(Replicate, 1), &silent, NOW, Abandon),
        (task(Replicate, 1), &gone, before, Abandon),
        (task(Replicate, 1), &full, before, Keep),
        (task(Replicate, 1), &full, NOW, Abandon),
        (task(Replicate, 1), &full_and_basic, NOW, Renew),
        (from_b(Replicate, 1), &cut_off, NOW, Abandon),
        (task(Delete, 1), &active, NOW, Renew),
        (task(Delete, MAX_ATTEMPTS), &active, NOW, Renew),
        (task(Delete, MAX_ATTEMPTS), &silent, NOW, Renew),
        (task(Delete, 1), &gone, NOW, Keep),
        (task(Delete, 1), &gone, long_gone, Abandon),
        (from_b(Delete, 1), &active, NOW.plus(Millis::new(19_999)), Keep),
        (from_b(Delete, 1), &active, NOW.plus(Millis::new(20_000)), Revoke),
        (from_b(Delete, 1), &gone, long_gone, Revoke),
        (task(Verify, 1), &active, NOW, Abandon),
        (from_b(Verify, 1), &active, NOW, Renew),
        (from_b(Verify, MAX_ATTEMPTS), &active, NOW, Abandon),
        (from_b(Verify, 1), &silent, NOW, Abandon),
    ];
    for (number, (task, nodes, now, expected)) in rows.into_iter().enumerate() {
        let open = review(&[&task], nodes, &mut SlowNodes::default(), now);
        assert_eq!(action(&open), expected, "row {number}: {task:?}");
    }
}

#[test]
fn node_that_finishes_overdue_tasks_keeps_those_that_are_not_urgent() {
    let nodes = four_stores([]);
    let urgent = task(Replicate, MAX_ATTEMPTS);
    let usual = TaskRow {
        reason: TaskReason::Draining,
        ..urgent.clone()
    };
    let endless = TaskRow {
        attempt: 30,
        ..usual.clone()
    };
    let timeout = TASK_TIME.times(MAX_ATTEMPTS);
    for (task, ended_at, idle_for, expected) in [
        (&usual, seconds_ago(1), Millis::new(0), Renew),
        (&urgent, seconds_ago(1), Millis::new(0), Abandon),
        (&endless, seconds_ago(1), Millis::new(0), Abandon),
        (&usual, seconds_ago(1), timeout, Abandon),
        // The earlier task was abandoned at its deadline, which is no progress.
        (&usual, NOW, Millis::new(0), Abandon),
    ] {
        let mut slow = SlowNodes::default();
        review(&[&usual], &nodes, &mut slow, seconds_ago(2));
        review(&[&usual], &nodes, &mut slow, ended_at);
        review(&[], &nodes, &mut slow, ended_at);
        let later = NOW.plus(idle_for);
        review(&[], &nodes, &mut slow, later);
        assert_eq!(
            action(&review(&[task], &nodes, &mut slow, later)),
            expected,
            "{task:?}"
        );
    }
}

#[test]
fn node_is_blamed_only_for_a_copy_that_it_could_have_fetched() {
    let last_attempt = task(Replicate, MAX_ATTEMPTS);
    let unconfirmed = TaskRow {
        reason: TaskReason::Unconfirmed,
        ..last_attempt.clone()
    };
    for (task, node, blamed) in [
        (&last_attempt, store("a"), 1),
        (&last_attempt, store("a").draining(), 0),
        (&unconfirmed, store("a"), 0),
        (&from_b(Verify, MAX_ATTEMPTS), store("a"), 0),
    ] {
        let nodes = four_stores([node]);
        let open = review(&[task], &nodes, &mut SlowNodes::default(), NOW);
        assert_eq!(open.tasks_with(Abandon).len(), 1);
        assert_eq!(open.abandoned_copies(&nodes).len(), blamed, "{task:?}");
    }

    let mut row = chunk(&[("a", Fetching), ("b", Stored)]);
    for (source, expected) in [
        (store("b"), true),
        (store("b").quiet_for(55), false),
        (store("b").silent_for(100), false),
    ] {
        assert_eq!(could_fetch(&row, &"a".into(), &four_stores([source])), expected);
    }
    row.home = None;
    assert!(!could_fetch(&row, &"a".into(), &four_stores([])));
}

#[test]
fn copy_gets_the_time_that_rate_limits_require() {
    // The transfer takes 1,000 seconds.
    let slow_source = four_stores([store("b").capability("upload-rate", "1")]);
    let slow_target = four_stores([store("a").capability("download-rate", "1")]);
    for (nodes, reason, age, expected) in [
        (&slow_source, TaskReason::LastCopy, 3_999, Renew),
        (&slow_source, TaskReason::LastCopy, 4_000, Abandon),
        (&slow_target, TaskReason::UnderTarget, 3_999, Renew),
        (&slow_target, TaskReason::LastCopy, 3_999, Abandon),
    ] {
        let task = TaskRow {
            reason,
            created_at: seconds_ago(age),
            ..from_b(Replicate, MAX_ATTEMPTS)
        };
        let open = review(&[&task], nodes, &mut SlowNodes::default(), NOW);
        assert_eq!(action(&open), expected, "{reason:?}, {age}");
    }
}
