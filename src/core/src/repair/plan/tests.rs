//! Plans with nodes that sleep, or whose traffic is limited.

use std::collections::BTreeMap;

use super::{RepairPlan, RepairRound, plan};
use crate::copies::NodeLookup as _;
use crate::drains::Outage;
use crate::id::{ChunkId, NodeId};
use crate::placement::PlacementPolicy;
use crate::repair::{Imbalance, RepairMemory, RepairPolicy, TaskLimits, Workload};
use crate::row::CopyState::Stored;
use crate::row::{ChunkRow, DesiredState, TaskReason};
use crate::test_nodes::{CODING, NOW, TestNode, chunk, four_stores, node_map, store};
use crate::units::{ByteSize, Millis, Timestamp};
use crate::{NodeMap, View};

const HOUR: u64 = 3_600;
const PLACEMENT: PlacementPolicy = PlacementPolicy {
    geographic_spread: true,
};

/// A node that may sleep for ten hours.
fn laptop(id: &str) -> TestNode {
    store(id).capability("away-for", "36000")
}

fn on(nodes: &[&str]) -> ChunkRow {
    chunk(&nodes.iter().map(|node| (*node, Stored)).collect::<Vec<_>>())
}

/// Plans a number of chunks that are on the same nodes.
fn plan_many(count: usize, holders: &[&str], wanted: usize, nodes: &NodeMap) -> RepairPlan {
    let delay = Millis::from_seconds(60);
    let round = RepairRound {
        nodes,
        topology: &nodes.topology,
        policy: &RepairPolicy {
            wanted,
            delay,
            delay_few: delay,
            delay_last: delay,
            max_away: Millis::from_seconds(24 * HOUR),
            outage_ended_at: Timestamp::EPOCH,
        },
        placement: PLACEMENT,
        coding: CODING,
        trim_after: Millis::new(0),
        is_on_hold: false,
        now: NOW,
        seed: 0,
        promised: &BTreeMap::new(),
    };
    let page: Vec<_> = (0..count)
        .map(|number| (ChunkId::from(format!("c{number}")), on(holders)))
        .collect();
    let workload = &mut Workload::new(TaskLimits::default());
    plan(
        &page,
        &round,
        workload,
        &mut RepairMemory::default(),
        &mut Imbalance::default(),
    )
}

#[test]
fn repair_waits_for_an_announced_absence_only_while_two_copies_are_present() {
    let paused = |mut node: TestNode| {
        let until = NOW.plus(Millis::from_seconds(HOUR));
        node.row.desired = DesiredState::Maintenance { until };
        node.with(|row| row.terms.is_own_request = true)
    };
    let exhausted_for = |hours| {
        let since = NOW.minus(Millis::from_seconds(hours * HOUR));
        store("a").with(|row| row.terms.traffic = crate::row::Traffic::Exhausted { since })
    };
    for (node, is_awaited) in [
        (laptop("a").silent_for(9 * HOUR), true),
        (laptop("a").silent_for(11 * HOUR), false),
        (
            laptop("a").capability("away-for", "999999").silent_for(25 * HOUR),
            false,
        ),
        (laptop("a").unreadable_for(&["b", "c"]).condemned(false), false),
        (paused(store("a")).silent_for(HOUR), true),
        (paused(store("a")).silent_for(25 * HOUR), false),
        (exhausted_for(23), true),
        (exhausted_for(25), false),
        (exhausted_for(2).silent_for(HOUR), false),
    ] {
        let nodes = four_stores([node.clone()]);
        let copies = |holders: &[&str]| plan_many(1, holders, holders.len(), &nodes).copies.len();
        assert_eq!(copies(&["a", "b", "c"]), usize::from(!is_awaited), "{node:?}");
        assert_eq!(copies(&["a", "b"]), 1, "{node:?}");
    }
}

#[test]
fn extra_copies_go_to_steady_nodes_and_stay() {
    let nodes = four_stores(["x", "y", "z"].map(laptop));
    let cases: [(&[&str], usize, usize, usize); 10] = [
        (&["a", "b", "x"], 3, 0, 0),
        (&["a", "x", "y"], 3, 1, 0),
        (&["x", "y", "z"], 3, 2, 0),
        (&["a", "b", "x", "y"], 3, 0, 0),
        (&["a", "b", "c", "x"], 3, 0, 1),
        (&["a", "x"], 2, 1, 0),
        (&["a", "b", "x"], 2, 0, 0),
        (&["a", "b", "x", "y", "z"], 2, 0, 1),
        (&["x"], 1, 1, 0),
        (&["a", "x"], 1, 0, 0),
    ];
    for (holders, wanted, copies, trims) in cases {
        let plan = plan_many(1, holders, wanted, &nodes);
        assert_eq!(
            (plan.copies.len(), plan.verifications.len()),
            (copies, trims),
            "{holders:?}"
        );
        for copy in &plan.copies {
            assert!(copy.reason == TaskReason::Extra && !nodes.topology.may_sleep(&copy.target));
        }
        let is_settled = holders.len() == wanted && copies == 0;
        assert_eq!(
            nodes.sieve().is_settled(&on(holders), wanted),
            is_settled,
            "{holders:?}"
        );
    }
    // The fullest node would usually give up its copy.
    let nodes = four_stores([store("a").filled(80), laptop("x"), laptop("y"), laptop("z")]);
    let plan = plan_many(1, &["a", "b", "x", "y", "z"], 2, &nodes);
    assert!(
        nodes
            .topology
            .may_sleep(plan.verifications[0].leaving.as_ref().unwrap())
    );
}

#[test]
fn network_of_laptops_has_no_work_that_it_cannot_do() {
    let nodes = node_map(["w", "x", "y", "z"].map(laptop));
    assert!(!plan_many(1, &["x", "y", "z"], 3, &nodes).findings[0].has_work);
}

#[test]
fn new_chunk_gets_at_most_one_laptop_and_none_of_a_reserve() {
    let reserve = store("a").capability("traffic", "reserve");
    let nodes = four_stores([reserve, laptop("x"), laptop("y"), laptop("z")]);
    let sizes = [ByteSize::new(1); 200];
    let plan = nodes.topology.plan(&sizes, 3, PLACEMENT, 1, &BTreeMap::new());
    assert_eq!(plan.nodes.len(), 6);
    for targets in &plan.targets {
        let sleeps = |target: &&u32| nodes.topology.may_sleep(&plan.nodes[**target as usize]);
        assert!(targets.len() == 3 && targets.iter().filter(sleeps).count() <= 1);
    }
}

#[test]
fn slow_node_gets_fewer_new_chunks() {
    let nodes = four_stores([store("a").capability("download-rate", "1000")]);
    let sizes = [ByteSize::new(1); 490];
    let plan = nodes.topology.plan(&sizes, 1, PLACEMENT, 1, &BTreeMap::new());
    let (_, bytes) = plan.bytes(&sizes).find(|(node, _)| node.as_str() == "a").unwrap();
    assert!(bytes.get() <= 20, "{bytes}");
}

#[test]
fn sleep_is_no_mass_failure_until_it_lasts_too_long() {
    for (hours, stops) in [(0, false), (9, false), (11, true)] {
        let nodes = four_stores(["a", "b", "c"].map(|id| laptop(id).silent_for(hours * HOUR)));
        assert_eq!(nodes.brake.is_some(), stops, "{hours}");
    }
    // A laptop that is falling asleep does not make one failure a mass failure.
    assert!(
        four_stores([store("a").silent_for(1), laptop("b").quiet_for(55)])
            .brake
            .is_none()
    );
}

#[test]
fn reserve_is_a_source_only_for_last_copies_and_is_read_last() {
    let reserve = store("a").capability("traffic", "reserve");
    let exhausted = store("c").capability("traffic", "exhausted");
    let nodes = four_stores([reserve, exhausted]);
    let sources = |holders: &[&str]| {
        let plan = plan_many(20, holders, holders.len() + 1, &nodes);
        let mut sources: Vec<_> = plan.copies.into_iter().filter_map(|copy| copy.source).collect();
        sources.dedup();
        sources
    };
    assert_eq!(sources(&["a", "b"]), [NodeId::from("b")]);
    assert_eq!(sources(&["a"]), [NodeId::from("a")]);
    assert_eq!(sources(&["c"]), []);

    let view = View {
        nodes: nodes
            .nodes()
            .map(|node| (node.id.clone(), node.row.clone().into()))
            .collect(),
        ..View::default()
    };
    let row = on(&["a", "b", "c"]);
    let readable = view.readable_nodes(&row, &BTreeMap::new());
    assert_eq!(
        Vec::from_iter(readable.iter().map(|(id, _)| id.as_str())),
        ["b", "a"]
    );
}

#[test]
fn copies_for_a_throttled_node_take_at_most_half_a_minute() {
    // Each chunk takes ten seconds.
    let nodes = four_stores([store("d").capability("download-rate", "100")]);
    assert_eq!(plan_many(20, &["a", "b", "c"], 4, &nodes).copies.len(), 3);
    let nodes = four_stores([store("a").capability("upload-rate", "100")]);
    let plan = plan_many(20, &["a", "b"], 3, &nodes);
    let from_a = plan.copies.iter().filter(|copy| copy.source == Some("a".into()));
    assert_eq!((plan.copies.len(), from_a.count()), (20, 3));
    assert_eq!(plan_many(20, &["a"], 2, &nodes).copies.len(), 6);
}

#[test]
fn node_must_not_stop_if_the_other_copy_may_go_away() {
    for other in [
        laptop("b"),
        store("b").capability("traffic", "reserve"),
        store("b").capability("traffic", "exhausted"),
    ] {
        let (nodes, id) = (four_stores([other]), NodeId::from("a"));
        let row = nodes.node(&id).unwrap();
        let outage = Outage::new(&nodes, None, [(&id, row)].into());
        assert!(outage.risk(&on(&["a", "b"]), &id, row).is_some());
        assert_eq!(outage.risk(&on(&["a", "b", "c"]), &id, row), None);
    }
}
