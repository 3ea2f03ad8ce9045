use std::sync::Arc;
use std::time::Duration;

use super::queues::CAPACITY;
use super::{Backlog, BacklogSettings, PassReason, Queue, RoundStart, ScanReason, WorkSource};
use crate::copies::Condition;
use crate::engine::ScanCursor;
use crate::event::{Change, ChunkChanged, TaskChanged};
use crate::id::{ChunkId, TaskId};
use crate::repair::{ChunkSummary, Finding, RepairMemory, TaskClass, Workload};
use crate::row::CopyState::{Assigned, Stored};
use crate::row::{DiskEvidence, TaskKind};
use crate::test_nodes::{NOW, TestNode, chunk, four_stores, node_map, seconds_ago, store};
use crate::units::{ByteSize, Millis, Timestamp};

const SETTINGS: BacklogSettings = BacklogSettings {
    wanted: 3,
    geographic_spread: true,
    rebalance: true,
    heartbeat_time: Millis::from_seconds(11),
    delay_few: Millis::from_seconds(180),
    delay_last: Millis::from_seconds(60),
    max_health_bytes: 1 << 24,
};

fn round(workload: &Workload) -> RoundStart<'_> {
    RoundStart {
        now: NOW,
        workload,
        is_stopped: false,
        since_last_pass: Some(Duration::ZERO),
    }
}

fn start_round(backlog: &mut Backlog, now: Timestamp) -> bool {
    backlog.start_due_work(RoundStart {
        now,
        ..round(&Workload::default())
    })
}

fn end_pass(backlog: &mut Backlog) {
    backlog.advance_pass(0, None, &mut RepairMemory::default());
}

/// Returns the backlog of four healthy stores after the first pass.
fn idle() -> Backlog {
    let nodes = Arc::new(four_stores([]));
    let mut backlog = Backlog::new(SETTINGS, &nodes);
    backlog.follow_nodes(&nodes, 0);
    assert!(start_round(&mut backlog, NOW));
    end_pass(&mut backlog);
    backlog
}

fn pass_reason(backlog: &Backlog) -> Option<PassReason> {
    backlog.pass().map(|pass| pass.reason)
}

/// Returns the first running scan of each reason.
fn scans(backlog: &Backlog) -> Vec<(ScanReason, &str)> {
    let scan = |source| match source {
        WorkSource::Nodes(reason) => Some((reason, backlog.current_scan(reason)?.node.as_str())),
        WorkSource::Queue(_) | WorkSource::Pass => None,
    };
    WorkSource::all().filter_map(scan).collect()
}

fn finding(has_work: bool, due_at: Option<Timestamp>) -> Finding {
    Finding {
        summary: ChunkSummary::new(1, Condition::Degraded),
        class: TaskClass::LastCopy,
        has_work,
        due_at,
    }
}

fn task_ended(chunk: &str) -> Change {
    let change = TaskChanged::Ended {
        id: TaskId::from_bytes([1; 16]),
        kind: TaskKind::Replicate,
    };
    Change::Task("a".into(), chunk.into(), change)
}

#[test]
fn new_leader_scans_failed_nodes_and_is_not_current_before_that_and_a_pass() {
    let mut backlog = Backlog::new(SETTINGS, &Arc::new(four_stores([store("c").silent_for(100)])));
    assert!(start_round(&mut backlog, NOW));
    assert_eq!(pass_reason(&backlog), Some(PassReason::First));
    assert_eq!(scans(&backlog), [(ScanReason::Failed, "c")]);
    assert!(backlog.lacks_changes());
    end_pass(&mut backlog);
    assert!(!backlog.lacks_changes() && !backlog.is_current());
    backlog.advance_scan(ScanReason::Failed, None);
    assert!(backlog.is_current());
}

#[test]
fn change_of_a_node_starts_the_scans_that_it_needs() {
    use ScanReason::{Changed, Failed, LostDisk};
    let lost_for = |seconds| {
        store("a").disk(|disk| {
            disk.evidence = DiskEvidence::Lost;
            disk.since = seconds_ago(seconds);
        })
    };
    let rows: [(TestNode, &[ScanReason]); 9] = [
        (store("a"), &[]),
        (store("a").failed_reads("b", 1), &[]),
        (store("a").disk(|disk| disk.needs_inventory = true), &[]),
        (store("e"), &[]),
        (store("a").draining(), &[Changed]),
        (store("a").silent_for(1), &[Failed]),
        (lost_for(179), &[Failed]),
        (lost_for(180), &[Failed, LostDisk]),
        (lost_for(180).draining(), &[Failed]),
    ];
    for (node, reasons) in rows {
        let mut backlog = idle();
        backlog.follow_nodes(&Arc::new(four_stores([node.clone()])), 0);
        start_round(&mut backlog, NOW);
        let expected: Vec<_> = reasons.iter().map(|reason| (*reason, "a")).collect();
        assert_eq!(scans(&backlog), expected, "{node:?}");
        assert_eq!(backlog.is_current(), !reasons.contains(&Failed), "{node:?}");
    }
}

#[test]
fn pass_follows_the_first_look_for_shard_nodes_and_each_further_node() {
    let mut backlog = idle();
    for (ids, expected) in [
        (&["a", "b"][..], Some(PassReason::Spread)),
        (&["a", "b"], None),
        (&["a"], None),
        (&["a", "c"], Some(PassReason::Spread)),
    ] {
        let nodes = ids.iter().map(|id| store(id).capability("shards", "1"));
        backlog.look_for_shard_nodes(&node_map(nodes));
        start_round(&mut backlog, NOW);
        assert_eq!(pass_reason(&backlog), expected, "{ids:?}");
        end_pass(&mut backlog);
    }
}

#[test]
fn pass_follows_if_the_domains_allow_another_spread() {
    let stores = |ids: &[&str]| node_map(ids.iter().copied().map(store));
    for (nodes, most_copies, expected) in [
        (stores(&["a", "b", "c", "d", "e"]), 0, None),
        (stores(&["a", "b", "c", "d", "e"]), 5, Some(PassReason::Spread)),
        (stores(&["a", "b"]), 0, Some(PassReason::Spread)),
        (
            four_stores([store("e").capability("zone", "x")]),
            0,
            Some(PassReason::Spread),
        ),
    ] {
        let mut backlog = idle();
        backlog.follow_nodes(&Arc::new(nodes), most_copies);
        start_round(&mut backlog, NOW);
        assert_eq!(pass_reason(&backlog), expected);
    }
}

#[test]
fn only_unusual_events_need_a_read_of_the_chunk() {
    let copies = |nodes: &[&str], state| {
        let copies: Vec<_> = nodes.iter().map(|node| (*node, state)).collect();
        chunk(&copies).replicas.into_boxed_slice()
    };
    let created = |file: Option<&str>, nodes: &[&str]| ChunkChanged::Created {
        file: file.map(Into::into),
        size: ByteSize::new(1),
        replicas: copies(nodes, Assigned),
    };
    let stored = |nodes: &[&str]| ChunkChanged::Replicas {
        replicas: copies(nodes, Stored),
    };
    let of_chunk = |change| Change::Chunk("c".into(), change);
    for (change, is_read) in [
        (of_chunk(created(Some("f"), &["a", "b", "c"])), false),
        (of_chunk(created(Some("f"), &["a", "b"])), true),
        (of_chunk(created(None, &["a"])), false),
        (of_chunk(stored(&["a", "b", "c"])), false),
        (of_chunk(stored(&["a", "b"])), true),
        (of_chunk(stored(&["a", "b", "c", "d"])), true),
        (of_chunk(ChunkChanged::Reassess), true),
        (of_chunk(ChunkChanged::Released), false),
        (task_ended("c"), true),
    ] {
        let mut backlog = idle();
        backlog.apply(&change, &mut RepairMemory::default());
        start_round(&mut backlog, NOW);
        let ready = backlog.ready_chunks(Queue::Changed, 10);
        assert_eq!(ready.len(), usize::from(is_read), "{change:?}");
    }
}

#[test]
fn routine_pass_is_hourly_and_gives_way_to_an_urgent_one() {
    let mut backlog = idle();
    for (seconds, expected) in [(3_599, None), (3_600, Some(PassReason::Routine))] {
        backlog.start_due_work(RoundStart {
            since_last_pass: Some(Duration::from_secs(seconds)),
            ..round(&Workload::default())
        });
        assert_eq!(pass_reason(&backlog), expected);
        assert!(backlog.is_current());
    }
    backlog.note_missed_events();
    assert!(start_round(&mut backlog, NOW));
    assert_eq!(pass_reason(&backlog), Some(PassReason::MissedEvents));
}

#[test]
fn events_missed_during_a_pass_need_another_one() {
    let mut backlog = idle();
    backlog.note_missed_events();
    assert!(start_round(&mut backlog, NOW));
    backlog.advance_pass(7, Some(ScanCursor::new(vec![1])), &mut RepairMemory::default());
    backlog.note_missed_events();
    assert!(!start_round(&mut backlog, NOW));
    assert_eq!(backlog.pass().unwrap().chunks, 7);
    end_pass(&mut backlog);
    assert!(!backlog.is_current());
    assert!(start_round(&mut backlog, NOW));
    end_pass(&mut backlog);
    assert!(backlog.is_current());
}

#[test]
fn delayed_chunk_is_ready_when_its_delay_ends() {
    let mut backlog = idle();
    let due_at = NOW.plus(Millis::from_seconds(60));
    backlog.record(
        &"c".into(),
        &chunk(&[("a", Stored)]),
        &finding(false, Some(due_at)),
        false,
    );
    assert_eq!(backlog.first_delay_end(), Some(due_at));
    for (now, ready) in [(due_at.minus(Millis::new(1)), 0), (due_at, 1)] {
        start_round(&mut backlog, now);
        assert_eq!(
            backlog
                .ready_chunks(Queue::Delayed(TaskClass::LastCopy), 10)
                .len(),
            ready
        );
    }
}

#[test]
fn blocked_chunk_is_tried_again_after_a_second_or_when_a_task_ends() {
    for (millis, has_task_ended, ready) in [(999, false, 0), (1_000, false, 1), (1, true, 1)] {
        let mut backlog = idle();
        let row = chunk(&[("a", Stored)]);
        backlog.record(&"c".into(), &row, &finding(true, None), false);
        start_round(&mut backlog, NOW);
        // The planner has seen it in this round, without success.
        backlog.record(&"c".into(), &row, &finding(true, None), false);
        if has_task_ended {
            backlog.apply(&task_ended("other"), &mut RepairMemory::default());
        }
        start_round(&mut backlog, NOW.plus(Millis::new(millis)));
        assert_eq!(
            backlog
                .ready_chunks(Queue::Blocked(TaskClass::LastCopy), 10)
                .len(),
            ready
        );
    }
}

#[test]
fn chunk_beyond_a_full_queue_is_found_again_through_its_failed_node() {
    let mut backlog = idle();
    backlog.follow_nodes(&Arc::new(four_stores([store("b").silent_for(100)])), 0);
    let row = chunk(&[("a", Stored), ("b", Stored)]);
    for number in 0..=CAPACITY {
        backlog.record(
            &ChunkId::from(format!("c{number}")),
            &row,
            &finding(true, None),
            false,
        );
    }
    start_round(&mut backlog, NOW);
    let refill = ScanReason::Refill(TaskClass::LastCopy);
    assert_eq!(scans(&backlog), [(refill, "b"), (ScanReason::Failed, "b")]);
    assert_eq!(backlog.time_for(WorkSource::Nodes(refill)), Duration::ZERO);
    let queue = WorkSource::Queue(Queue::Blocked(TaskClass::LastCopy));
    assert!(!backlog.has_tried_enough(queue, CAPACITY / 10 - 1));
    assert!(backlog.has_tried_enough(queue, CAPACITY / 10));
}

#[test]
fn full_node_is_scanned_for_rebalancing_only_while_repair_runs_and_after_a_pass() {
    let workload = Workload::default();
    let usual = round(&workload);
    let stopped = RoundStart {
        is_stopped: true,
        ..usual
    };
    let before_first_pass = RoundStart {
        since_last_pass: None,
        ..usual
    };
    for (rebalance, round, expected) in [
        (true, usual, true),
        (false, usual, false),
        (true, stopped, false),
        (true, before_first_pass, false),
    ] {
        let settings = BacklogSettings {
            rebalance,
            ..SETTINGS
        };
        let mut backlog = Backlog::new(settings, &Arc::new(four_stores([store("a").filled(80)])));
        backlog.start_due_work(round);
        assert_eq!(backlog.is_rebalancing(), expected);
        assert_eq!(
            scans(&backlog) == [(ScanReason::Refill(TaskClass::Rebalance), "a")],
            expected
        );
    }
}
