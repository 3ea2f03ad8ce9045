use std::collections::{BTreeMap, BTreeSet};

use crate::NodeMap;
use crate::copies::Layout;
use crate::id::{ChunkId, NodeId};
use crate::placement::PlacementPolicy;
use crate::repair::{
    Imbalance, RepairMemory, RepairPlan, RepairPolicy, RepairRound, TaskClass, TaskLimits, TrafficForecast,
    Workload, plan,
};
use crate::row::CopyState::Stored;
use crate::row::{ChunkRow, Form, Shard};
use crate::test_nodes::{CODING, NOW, TestNode, chunk, node_map, store};
use crate::units::{ByteSize, Millis, Timestamp};

const NODES: [&str; 6] = ["a", "b", "c", "d", "e", "f"];
const SIZE: u64 = 1_000;

fn network(change: impl Fn(TestNode) -> TestNode) -> NodeMap {
    node_map(NODES.map(|id| change(store(id).capability("shards", "1"))))
}

/// Returns nodes that have used this share of a million bytes.
fn with_traffic_used(percent: u64) -> NodeMap {
    network(|node| node.capability("monthly-traffic", &format!("{}/1000000", percent * 10_000)))
}

/// Returns chunks that should become 4+2. The first nodes have whole copies, and the next ones have shards.
fn chunks(name: &str, count: usize, whole: usize, shards: usize) -> Vec<(ChunkId, ChunkRow)> {
    let holders: Vec<_> = NODES[..whole + shards].iter().map(|id| (*id, Stored)).collect();
    let numbered = |number| {
        let id = format!("{name}{number}");
        let mut row = chunk(&holders);
        row.hash = id.as_str().into();
        row.codings = vec![(4, 1)];
        for (copy, index) in row.replicas[whole..].iter_mut().zip(0..) {
            copy.form = Form::Shard(Shard { data: 4, index });
        }
        (ChunkId::from(id), row)
    };
    (0..count).map(numbered).collect()
}

fn without_policy(mut page: Vec<(ChunkId, ChunkRow)>) -> Vec<(ChunkId, ChunkRow)> {
    for (_, row) in &mut page {
        row.codings.clear();
    }
    page
}

/// Plans a page while all task slots are free.
fn plan_page(page: &[(ChunkId, ChunkRow)], nodes: &NodeMap, memory: &mut RepairMemory) -> RepairPlan {
    let delay = Millis::from_seconds(60);
    let round = RepairRound {
        nodes,
        topology: &nodes.topology,
        policy: &RepairPolicy {
            wanted: 3,
            delay,
            delay_few: delay,
            delay_last: delay,
            max_away: Millis::from_seconds(86_400),
            outage_ended_at: Timestamp::EPOCH,
        },
        placement: PlacementPolicy {
            geographic_spread: true,
        },
        coding: CODING,
        trim_after: delay,
        is_on_hold: false,
        now: NOW,
        seed: 0,
        promised: &BTreeMap::new(),
    };
    let limits = TaskLimits {
        per_target: 5_000,
        per_source: 5_000,
        per_domain: 50_000,
        ..TaskLimits::default()
    };
    let mut imbalance = Imbalance::of(&nodes.as_reported(), false);
    plan(page, &round, &mut Workload::new(limits), memory, &mut imbalance)
}

/// Returns the number of chunks that get a task.
fn started(page: &[(ChunkId, ChunkRow)], nodes: &NodeMap, memory: &mut RepairMemory) -> usize {
    let plan = plan_page(page, nodes, memory);
    plan.chunks().collect::<BTreeSet<_>>().len()
}

#[test]
fn new_conversions_wait_until_earlier_ones_end() {
    let nodes = network(|node| node);
    let memory = &mut RepairMemory::default();
    assert_eq!(started(&chunks("first", 100, 3, 0), &nodes, memory), 64);
    assert_eq!(started(&chunks("later", 100, 3, 0), &nodes, memory), 0);
    assert_eq!(started(&chunks("first", 10, 3, 3), &nodes, memory), 10);
    assert_eq!(started(&chunks("first", 10, 0, 6), &nodes, memory), 0);
    assert_eq!(started(&chunks("later", 100, 3, 0), &nodes, memory), 10);
}

#[test]
fn conversions_back_have_the_same_limits() {
    let page = without_policy(chunks("coded", 100, 0, 6));
    let count = |nodes: &NodeMap| started(&page, nodes, &mut RepairMemory::default());
    assert_eq!(count(&network(|node| node)), 64);
    assert_eq!(count(&with_traffic_used(50)), 0);
}

#[test]
fn lost_node_does_not_hold_back_the_conversions_of_its_chunks() {
    let mut page = without_policy(chunks("coded", 100, 0, 6));
    for (_, row) in &mut page {
        let mut lost = row.replicas[5].clone();
        lost.node = "lost".into();
        row.replicas.push(lost);
    }
    let lost = store("lost").capability("shards", "1").silent_for(600);
    let running = NODES.map(|id| store(id).capability("shards", "1"));
    let nodes = node_map(running.into_iter().chain([lost]));
    assert_eq!(started(&page, &nodes, &mut RepairMemory::default()), 64);
}

#[test]
fn new_leader_finishes_what_has_begun_first() {
    let nodes = network(|node| node);
    let no_tasks = Workload::default();
    let memory = &mut RepairMemory::default();
    memory.conversions.start_round(&no_tasks, false, NOW);
    assert_eq!(started(&chunks("new", 10, 3, 0), &nodes, memory), 0);
    assert_eq!(started(&chunks("begun", 70, 3, 3), &nodes, memory), 64);

    memory.conversions.start_round(&no_tasks, true, NOW);
    plan_page(&chunks("begun", 10, 0, 6), &nodes, memory);
    assert_eq!(started(&chunks("new", 10, 3, 0), &nodes, memory), 0);
    assert_eq!(started(&chunks("begun", 70, 3, 3)[64..], &nodes, memory), 6);
    assert_eq!(started(&chunks("new", 10, 3, 0), &nodes, memory), 4);
}

#[test]
fn stuck_conversions_give_up_their_places() {
    let nodes = network(|node| node);
    let memory = &mut RepairMemory::default();
    plan_page(&chunks("stuck", 64, 3, 0), &nodes, memory);
    let later = NOW.plus(Millis::from_seconds(30));
    memory.conversions.start_round(&Workload::default(), true, later);
    assert_eq!(started(&chunks("new", 10, 3, 0), &nodes, memory), 10);
}

#[test]
fn fewer_conversions_run_on_nodes_with_little_space_or_traffic_or_a_slow_line() {
    let mut large = chunks("large", 100, 3, 0);
    for (_, row) in &mut large {
        row.size = ByteSize::new(32 << 20);
    }
    let small = chunks("small", 100, 3, 0);
    // Shards leave the last hundredth of a disk free, so 151 MiB remain for them.
    let nearly_full = network(|mut node| {
        node.beat.stats.storage_available = ByteSize::new(256 << 20);
        node
    });
    let slow = network(|node| node.capability("upload-rate", "100"));
    for (page, nodes, expected) in [
        (&large, nearly_full, 2),
        (&small, with_traffic_used(46), 10),
        (&small, slow, 3),
    ] {
        assert_eq!(started(page, &nodes, &mut RepairMemory::default()), expected);
    }
}

#[test]
fn conversion_begins_in_the_first_half_of_the_traffic_and_may_finish_later() {
    for (percent, begins, goes_on) in [(49, 1, 1), (50, 0, 1), (80, 0, 1), (85, 0, 0)] {
        let nodes = with_traffic_used(percent);
        let count = |shards| started(&chunks("c", 1, 3, shards), &nodes, &mut RepairMemory::default());
        assert_eq!((count(0), count(3)), (begins, goes_on), "{percent} %");
    }
}

#[test]
fn conversion_that_lacks_a_further_node_with_traffic_does_not_begin() {
    let nodes = network(|node| match node.id.as_str() {
        "f" => node.capability("monthly-traffic", "600000/1000000"),
        _ => node,
    });
    let plan = plan_page(&chunks("c", 1, 3, 0), &nodes, &mut RepairMemory::default());
    assert!(plan.copies.is_empty() && plan.findings[0].summary.conversion_awaits_traffic);
}

#[test]
fn surplus_shards_go_while_a_change_of_the_layout_waits() {
    let pending = |shards| {
        let mut page = chunks("c", 1, 0, shards);
        for (copy, index) in page[0].1.replicas.iter_mut().zip(0..) {
            copy.form = Form::Shard(Shard { data: 2, index });
        }
        let plan = plan_page(&page, &with_traffic_used(60), &mut RepairMemory::default());
        plan.findings[0].summary.pending
    };
    assert_eq!(pending(4), None);
    assert_eq!(pending(5), Some(TaskClass::Trim));
}

#[test]
fn rebalancing_stops_at_half_of_the_traffic_but_repair_goes_on() {
    let uneven = |used: &str| {
        network(|node| {
            let percent = if node.id.as_str() < "d" { 80 } else { 10 };
            node.filled(percent).capability("monthly-traffic", used)
        })
    };
    let count = |whole, used| {
        let page = without_policy(chunks("c", 10, whole, 0));
        started(&page, &uneven(used), &mut RepairMemory::default())
    };
    assert_eq!(count(3, "0/1000000"), 10);
    assert_eq!(count(3, "500000/1000000"), 0);
    assert_eq!(count(2, "800000/1000000"), 10);
}

#[test]
fn forecast_admits_conversions_until_half_of_the_traffic_is_used() {
    let holders = ["a", "b", "c"].map(NodeId::from);
    let admitted = |nodes: &NodeMap| {
        let mut forecast = TrafficForecast::new(nodes);
        let fits = |_: &usize| {
            forecast.admit(
                ByteSize::new(SIZE),
                &holders,
                Layout::new(3, 1),
                Layout::new(3, 4),
            )
        };
        (0..100).filter(fits).count()
    };
    assert_eq!(admitted(&network(|node| node)), 100);
    assert_eq!(admitted(&with_traffic_used(40)), 59);
    assert_eq!(admitted(&with_traffic_used(50)), 0);
}
