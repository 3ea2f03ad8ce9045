use std::collections::BTreeMap;

use super::{
    AuditRound, AuditSchedule, MAX_AUDITS, OutdatedNodes, Pardon, is_waking_time, matches_usage, spares_rest,
};
use crate::command::ReviewDisks;
use crate::copies::NodeLiveness;
use crate::encoding::Version;
use crate::id::{NodeId, TaskId};
use crate::row::CopyState::{Assigned, Missing, Stored};
use crate::row::{ClusterRow, DiskEvidence, History, TaskKind, TaskReason, TaskRow, Usage};
use crate::test_nodes::{
    NOW, TestNode, basic_node, chunk, four_stores, node_map, old_store, seconds_ago, store,
};
use crate::units::{AppliedIndex, ByteSize, Millis, Timestamp};
use crate::{Context, NodeMap};

/// Returns a round with heartbeats every ten seconds, this long after the node map was built.
fn round(nodes: &NodeMap, seconds_later: u64) -> AuditRound<'_> {
    AuditRound {
        nodes,
        context: Context {
            index: AppliedIndex::new(1),
            now: NOW.plus(Millis::from_seconds(seconds_later)),
            version: Version::NEWEST,
        },
        heartbeat_interval: Millis::from_seconds(10),
        is_waking_time: false,
    }
}

fn node_a(nodes: &NodeMap) -> NodeLiveness<'_> {
    nodes.nodes().find(|node| node.id.as_str() == "a").unwrap()
}

fn due<'n>(schedule: &AuditSchedule, round: &AuditRound<'n>) -> Vec<&'n str> {
    schedule
        .due_nodes(round)
        .iter()
        .map(|node| node.id.as_str())
        .collect()
}

#[test]
fn only_running_nodes_that_can_be_verified_are_audited() {
    let rows: [(NodeMap, &[&str]); 2] = [
        (
            node_map([
                store("a"),
                old_store("b"),
                basic_node("c"),
                store("d").silent_for(100),
            ]),
            &["a", "b"],
        ),
        // Without any witness, the audit can only pardon the node.
        (
            node_map([
                old_store("a").failed_reads("gone", 1),
                old_store("b").with(|row| row.reach = row.reach.untested()),
            ]),
            &["a"],
        ),
    ];
    for (nodes, expected) in rows {
        assert_eq!(due(&AuditSchedule::default(), &round(&nodes, 0)), expected);
    }
}

#[test]
fn pause_between_audits_is_short_while_the_node_is_in_doubt() {
    let restarted = store("a").disk(|disk| disk.since = NOW.plus(Millis::new(1)));
    for (node, had_copy, seconds) in [
        (store("a"), true, 300),
        (store("a"), false, 20),
        (restarted, true, 20),
        (store("a").failed_reads("b", 1), true, 20),
        (store("a").unreadable_for(&["b"]).read_by("c"), true, 60),
    ] {
        let nodes = four_stores([node.clone()]);
        let mut schedule = AuditSchedule::default();
        schedule.next_witnesses(node_a(&nodes), nodes.witnesses());
        schedule.record_audit(&node.id, NOW, had_copy);
        assert_eq!(
            due(&schedule, &round(&nodes, seconds - 1)),
            ["b", "c", "d"],
            "{node:?}"
        );
        assert_eq!(
            due(&schedule, &round(&nodes, seconds)),
            ["b", "c", "d", "a"],
            "{node:?}"
        );
    }
}

#[test]
fn audits_of_one_round_are_limited() {
    let nodes = node_map((0..=MAX_AUDITS).map(|number| store(&format!("n{number}"))));
    assert_eq!(
        due(&AuditSchedule::default(), &round(&nodes, 0)).len(),
        MAX_AUDITS
    );
}

#[test]
fn all_witnesses_are_asked_until_the_evidence_settles_and_then_take_turns() {
    let rows: [(TestNode, [&str; 6]); 3] = [
        (store("a"), [""; 6]),
        (store("a").failed_reads("b", 1), ["bcd"; 6]),
        (
            store("a").unreadable_for(&["b"]).read_by("c"),
            ["bcd", "c", "d", "", "b", "c"],
        ),
    ];
    for (node, turns) in rows {
        let nodes = four_stores([node]);
        let mut schedule = AuditSchedule::default();
        for expected in turns {
            let asked = schedule.next_witnesses(node_a(&nodes), nodes.witnesses());
            assert_eq!(String::from_iter(asked.iter().map(|id| id.as_str())), expected);
        }
    }
}

#[test]
fn only_witness_tests_itself_more_often_after_a_failure() {
    let failing = store("a").with(|row| row.reach.fails_self_test = true);
    let restarted = store("a").disk(|disk| disk.since = NOW.plus(Millis::new(1)));
    for (nodes, seconds, is_due) in [
        (node_map([store("a"), old_store("b")]), 299, false),
        (node_map([store("a"), old_store("b")]), 300, true),
        (node_map([failing.clone()]), 59, false),
        (node_map([failing]), 60, true),
        (node_map([restarted]), 1, true),
        (node_map([store("a"), store("b")]), 300, false),
    ] {
        let mut schedule = AuditSchedule::default();
        schedule.record_self_test(NOW);
        let round = round(&nodes, seconds);
        assert_eq!(
            schedule.due_self_test(&round).is_some(),
            is_due,
            "after {seconds} s"
        );
    }
}

#[test]
fn old_failures_are_pardoned_if_nothing_can_test_the_node_again() {
    // The failure is 100 seconds older than the node map.
    let accused = || store("a").failed_reads("b", 1);
    let untested = store("a").with(|row| row.reach = row.reach.untested());
    for (nodes, seconds, expected) in [
        (four_stores([accused()]), 200, Pardon::No),
        (four_stores([accused()]), 201, Pardon::IfEmpty),
        (node_map([accused(), store("b").removed()]), 201, Pardon::Yes),
        (node_map([untested]), 201, Pardon::No),
    ] {
        assert_eq!(round(&nodes, seconds).pardon(node_a(&nodes)), expected);
    }
}

#[test]
fn review_names_only_what_the_rows_do_not_say_yet() {
    let unreadable = || store("a").unreadable_for(&["b", "c", "d"]);
    let restarted = |seconds| {
        store("a").disk(|disk| {
            disk.evidence = DiskEvidence::Missing;
            disk.since = seconds_ago(seconds);
        })
    };
    let mut at_address_of_b = store("e");
    at_address_of_b.row.addresses = store("b").row.addresses;
    let review = |change: fn(&mut ReviewDisks)| {
        let mut review = ReviewDisks::default();
        change(&mut review);
        review
    };
    for (node, expected) in [
        (store("a"), review(|_| {})),
        (
            unreadable(),
            review(|review| review.unreachable = vec![("a".into(), false)]),
        ),
        (unreadable().condemned(false), review(|_| {})),
        (
            at_address_of_b,
            review(|review| review.sharing = vec![("e".into(), true)]),
        ),
        (
            store("a").with(|row| row.reach.shares_address = true),
            review(|review| review.sharing = vec![("a".into(), false)]),
        ),
        (restarted(3_600), review(|_| {})),
        (
            restarted(3_601),
            review(|review| review.to_list = vec!["a".into()]),
        ),
        (
            restarted(3_601).disk(|disk| disk.needs_inventory = true),
            review(|_| {}),
        ),
    ] {
        assert_eq!(round(&four_stores([node]), 0).review(), expected);
    }
}

#[test]
fn audit_reads_a_stored_copy_or_tests_a_doubted_address() {
    let doubted = || store("a").with(|row| row.reach = row.reach.untested());
    let mut unreferenced = chunk(&[("a", Stored)]);
    unreferenced.home = None;
    let rows: [(TestNode, _, &[&str], &[&str]); 6] = [
        (store("a"), chunk(&[("a", Stored)]), &["c", "d"], &["c", "d"]),
        (store("a"), chunk(&[("a", Stored)]), &[], &["b"]),
        (store("a"), chunk(&[("a", Missing)]), &[], &[]),
        (store("a"), unreferenced, &["c"], &[]),
        (store("a"), chunk(&[("a", Assigned)]), &["c"], &[]),
        (doubted(), chunk(&[("a", Assigned)]), &["c"], &["c"]),
    ];
    for (node, row, witnesses, expected) in rows {
        let nodes = four_stores([node]);
        let witnesses: Vec<NodeId> = witnesses.iter().copied().map(NodeId::from).collect();
        let sample = vec![("chunk".into(), row)];
        let plans = round(&nodes, 0).plan(&"a".into(), &Vec::from_iter(&witnesses), sample, || 0);
        let verifiers: Vec<_> = plans.iter().map(|plan| plan.verifier.as_str()).collect();
        assert_eq!(verifiers, expected);
    }
}

#[test]
fn most_audits_go_to_another_holder() {
    let nodes = four_stores([store("a")]);
    let verifier = |seed: u64| {
        let sample = vec![("chunk".into(), chunk(&[("a", Stored), ("d", Stored)]))];
        let plans = round(&nodes, 0).plan(&"a".into(), &[], sample, || seed << 32);
        plans[0].verifier.to_string()
    };
    assert_eq!((0..8).map(verifier).collect::<String>(), "bddddddd");
}

#[test]
fn nodes_are_listed_after_an_upgrade_and_compared_once_after_a_pause() {
    let cluster = ClusterRow {
        tracked_since: Some(seconds_ago(5_000)),
        gaps: vec![(seconds_ago(200), seconds_ago(100))],
        ..ClusterRow::default()
    };
    let listed = |id, at: Timestamp| store(id).disk(|disk| disk.listed_at = at);
    let nodes = node_map([
        store("never-listed"),
        basic_node("basic"),
        store("asked").disk(|disk| disk.needs_inventory = true),
        listed("before", seconds_ago(300)),
        listed("after", seconds_ago(50)),
        listed("unheard", seconds_ago(300)).quiet_for(150),
    ]);
    let mut schedule = AuditSchedule::default();
    for to_compare in [vec!["before".into()], Vec::new()] {
        let to_list = vec!["never-listed".into()];
        assert_eq!(
            schedule.take_outdated(&nodes, &cluster),
            OutdatedNodes { to_list, to_compare }
        );
    }
}

#[test]
fn reported_chunks_may_exceed_the_usage_only_by_garbage() {
    let usage = Usage {
        copies: 10,
        ..Usage::default()
    };
    for (reported, expected) in [(9, false), (10, true), (12, true), (13, false)] {
        assert_eq!(matches_usage(reported, usage, 2), expected, "{reported}");
    }
}

fn cluster_since_now() -> ClusterRow {
    ClusterRow {
        history: Some(History {
            since: NOW,
            ..History::default()
        }),
        ..ClusterRow::default()
    }
}

#[test]
fn waking_time_brings_each_node_the_audits_of_a_whole_hour() {
    let cluster = cluster_since_now();
    for (count, expected_minutes) in [(4, 4), (250, 10)] {
        let nodes = node_map((0..count).map(|number| store(&format!("n{number}"))));
        let mut schedule = AuditSchedule::default();
        let mut waking_seconds = 0;
        let mut audits = BTreeMap::<_, u32>::new();
        for seconds in (0..3_600).step_by(10) {
            let mut round = round(&nodes, seconds);
            round.is_waking_time = is_waking_time(round.context.now, Some(&cluster), &nodes);
            waking_seconds += 10 * u32::from(round.is_waking_time);
            for node in schedule.due_nodes(&round) {
                schedule.record_audit(node.id, round.context.now, true);
                *audits.entry(node.id).or_default() += u32::from(round.is_waking_time);
            }
        }
        assert_eq!(waking_seconds, expected_minutes * 60);
        assert_eq!(audits.len(), count);
        assert!(audits.values().all(|audits| *audits == 12), "{audits:?}");
    }
}

#[test]
fn audit_spares_resting_disks_unless_it_is_waking_time_or_a_node_is_in_doubt() {
    let untested = store("a").with(|row| row.reach = row.reach.untested());
    for (node, reason, minutes, expected) in [
        (store("a"), TaskReason::Audit, 55, true),
        (store("a"), TaskReason::Audit, 56, false),
        (store("a"), TaskReason::Audit, 60, true),
        (store("a"), TaskReason::Coding, 5, false),
        (untested, TaskReason::Audit, 5, false),
        (store("a").failed_reads("b", 1), TaskReason::Audit, 5, false),
        (
            store("a").unreadable_for(&["b"]).read_by("c"),
            TaskReason::Audit,
            5,
            false,
        ),
    ] {
        let nodes = four_stores([node.clone()]);
        let task = TaskRow {
            reason,
            created_at: NOW.plus(Millis::from_seconds(minutes * 60)),
            id: TaskId::from_bytes([1; 16]),
            kind: TaskKind::Verify,
            deadline: NOW,
            attempt: 1,
            source: None,
            size: ByteSize::new(1_000),
            is_planned: false,
        };
        let involved = ["a", "d"].into_iter().map(NodeId::from);
        let spares = spares_rest(&task, involved, &nodes, Some(&cluster_since_now()), &nodes);
        assert_eq!(spares, expected, "{node:?} after {minutes} minutes");
    }
}
