//! Plays the planner to its end on full networks with shards, through an outage and back. Each task succeeds in the round of its plan.

use std::collections::BTreeMap;

use rand::rngs::SmallRng;
use rand::{RngExt as _, SeedableRng as _};

use super::{DrainRehearsal, LackOfRoom, RepairPlan, RepairRound, plan};
use crate::NodeMap;
use crate::command::{CopyPlan, VerificationPlan};
use crate::copies::Layout;
use crate::drains::Shortfall;
use crate::id::{ChunkId, NodeId};
use crate::placement::PlacementPolicy;
use crate::repair::{Imbalance, RepairMemory, RepairPolicy, TaskLimits, Workload, assess};
use crate::row::{ChunkRow, CopyState, Form, Shard, TaskReason};
use crate::test_nodes::{CODING, NOW, chunk, node_map, store};
use crate::units::{ByteSize, Millis, Timestamp};

const SEEDS: u64 = 60;
const CHUNKS: usize = 48;
const MAX_ROUNDS: usize = 1_000;

/// The planner chooses verifiers at random, so one round without a step does not show that it is done.
const IDLE_ROUNDS: usize = 3;

const PLACEMENT: PlacementPolicy = PlacementPolicy {
    geographic_spread: true,
};

const LAYOUTS: [Layout; 6] = [
    Layout::new(2, 2),
    Layout::new(3, 2),
    Layout::new(2, 3),
    Layout::new(3, 4),
    Layout::new(3, 6),
    Layout::new(4, 6),
];

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum State {
    Up,
    Down,
    Draining,
}

#[derive(Debug, Clone)]
struct Node {
    id: NodeId,
    zone: usize,
    capacity: u64,
    may_sleep: bool,
    monthly_traffic: Option<u64>,
    state: State,
}

#[derive(Debug, Clone, Copy)]
struct Shape {
    layout: Layout,
    spare_nodes: usize,
    has_zones: bool,
    has_laptop: bool,
    /// Fill level of the fullest nodes, and how much emptier others may be.
    percent: u64,
    percent_below: u64,
}

impl Shape {
    /// Six equal nodes with 4+2.
    const fn six_nodes(percent: u64) -> Self {
        Self {
            layout: Layout::new(3, 4),
            spare_nodes: 0,
            has_zones: false,
            has_laptop: false,
            percent,
            percent_below: 0,
        }
    }

    fn random(dice: &mut SmallRng) -> Self {
        Self {
            layout: LAYOUTS[dice.random_range(0..LAYOUTS.len())],
            spare_nodes: dice.random_range(0..4_usize).saturating_sub(1),
            has_zones: dice.random_ratio(1, 3),
            has_laptop: dice.random_ratio(1, 4),
            percent: dice.random_range(50..=90),
            percent_below: dice.random_range(0..=25),
        }
    }
}

struct Model {
    seed: u64,
    shape: Shape,
    dice: SmallRng,
    nodes: Vec<Node>,
    chunks: Vec<(ChunkId, ChunkRow)>,
    memory: RepairMemory,
    /// Number of chunks that waited for room in the last round.
    lacking_room: usize,
}

/// Returns the bytes of a chunk on a node's disk.
fn bytes_on(row: &ChunkRow, node: &NodeId) -> u64 {
    let Some(copy) = row.copy_on(node) else { return 0 };
    let shard = copy.form.named_shard();
    let shard = shard.map_or(0, |shard| Shard::file_size(shard.data, row.size).get());
    match copy.form.shard() {
        Some(_) => shard,
        None => shard + row.size.get(),
    }
}

impl Model {
    fn random(seed: u64) -> Self {
        Self::new(seed, Shape::random(&mut SmallRng::seed_from_u64(!seed)))
    }

    fn new(seed: u64, shape: Shape) -> Self {
        let width = shape.layout.nodes();
        let zones = if shape.has_zones {
            width.div_ceil(shape.layout.strength - 1)
        } else {
            1
        };
        let node = |number: usize| Node {
            id: format!("n{number}").into(),
            zone: number % zones,
            capacity: 0,
            monthly_traffic: None,
            may_sleep: number == width + shape.spare_nodes,
            state: State::Up,
        };
        let count = width + shape.spare_nodes + usize::from(shape.has_laptop);
        let mut model = Self {
            seed,
            shape,
            dice: SmallRng::seed_from_u64(seed),
            nodes: (0..count).map(node).collect(),
            chunks: Vec::new(),
            memory: RepairMemory::default(),
            lacking_room: 0,
        };
        for number in 0..CHUNKS {
            model.add_chunk(number);
        }
        for number in 0..count {
            let percent = shape.percent - model.dice.random_range(0..=shape.percent_below);
            let used = model.used(&model.nodes[number].id);
            model.nodes[number].capacity = if used == 0 { 1 << 20 } else { used * 100 / percent };
        }
        model
    }

    fn add_chunk(&mut self, number: usize) {
        let layout = self.shape.layout;
        let name = format!("c{number}");
        let mut row = chunk(&[]);
        row.hash = name.as_str().into();
        row.size = ByteSize::new(self.dice.random_range(50_000..=100_000));
        row.codings = vec![(layout.data, 1)];
        let mut free: Vec<_> = self.nodes.iter().filter(|node| !node.may_sleep).collect();
        let mut by_zone = BTreeMap::<usize, usize>::new();
        while row.replicas.len() < layout.nodes() {
            let node = free.swap_remove(self.dice.random_range(0..free.len()));
            let in_zone = by_zone.entry(node.zone).or_default();
            *in_zone += 1;
            if !self.shape.has_zones || *in_zone < layout.strength {
                let shard = row.free_shard(layout.data, |_| true).unwrap();
                row.set_copy(&node.id, CopyState::Stored, Form::Shard(shard));
            }
        }
        self.chunks.push((name.into(), row));
    }

    fn story(&self) -> String {
        format!(
            "seed {}, {:?}, now at {:?} %",
            self.seed,
            self.shape,
            self.percents()
        )
    }

    fn used(&self, node: &NodeId) -> u64 {
        self.chunks.iter().map(|(_, row)| bytes_on(row, node)).sum()
    }

    fn percents(&self) -> Vec<u64> {
        let percent = |node: &Node| self.used(&node.id) * 100 / node.capacity;
        self.nodes.iter().map(percent).collect()
    }

    fn nodes_in(&self, state: State) -> Vec<NodeId> {
        let nodes = self.nodes.iter().filter(|node| node.state == state);
        nodes.map(|node| node.id.clone()).collect()
    }

    /// Returns the strength and the bytes of each chunk on the nodes in service.
    fn standings(&self) -> Vec<(usize, u64)> {
        let up = self.nodes_in(State::Up);
        let standing = |(_, row): &(ChunkId, ChunkRow)| {
            let bytes: u64 = up.iter().map(|node| bytes_on(row, node)).sum();
            (row.strength_on(&up), bytes)
        };
        self.chunks.iter().map(standing).collect()
    }

    fn node_map(&self) -> NodeMap {
        node_map(self.nodes.iter().map(|node| {
            let mut test_node = store(node.id.as_str())
                .capability("shards", "1")
                .capability("zone", &format!("z{}", node.zone));
            if let Some(limit) = node.monthly_traffic {
                test_node = test_node.capability("monthly-traffic", &format!("0/{limit}"));
            }
            if node.may_sleep {
                test_node = test_node.capability("away-for", "36000");
            }
            let used = self.used(&node.id);
            test_node.row.capacity = ByteSize::new(node.capacity);
            test_node.beat.stats.storage_used = ByteSize::new(used);
            test_node.beat.stats.storage_available = ByteSize::new(node.capacity - used);
            match node.state {
                State::Up => test_node,
                State::Down => test_node.silent_for(3_600),
                State::Draining => test_node.draining(),
            }
        }))
    }

    const fn policy(&self) -> RepairPolicy {
        let delay = Millis::from_seconds(60);
        RepairPolicy {
            wanted: self.shape.layout.strength,
            delay,
            delay_few: delay,
            delay_last: delay,
            max_away: delay,
            outage_ended_at: Timestamp::EPOCH,
        }
    }

    fn plan_round(&mut self) -> RepairPlan {
        let nodes = self.node_map();
        let round = RepairRound {
            nodes: &nodes,
            topology: &nodes.topology,
            policy: &self.policy(),
            placement: PLACEMENT,
            coding: CODING,
            trim_after: Millis::new(0),
            is_on_hold: false,
            now: NOW,
            seed: self.dice.random(),
            promised: &BTreeMap::new(),
        };
        // Few slots interrupt the steps of a chunk.
        let slots = if self.seed.is_multiple_of(2) { 200 } else { 20 };
        let mut workload = Workload::new(TaskLimits {
            per_target: slots,
            per_source: slots,
            ..TaskLimits::default()
        });
        let imbalance = &mut Imbalance::default();
        plan(&self.chunks, &round, &mut workload, &mut self.memory, imbalance)
    }

    fn row_mut(&mut self, id: &ChunkId) -> &mut ChunkRow {
        let found = self.chunks.iter_mut().find(|(other, _)| other == id);
        &mut found.unwrap().1
    }

    fn copy(&mut self, copy: &CopyPlan) {
        let row = self.row_mut(&copy.chunk);
        let form = match copy
            .data_shards
            .map(|data| row.free_shard(data, |_| true).unwrap())
        {
            Some(shard) if row.copy_on(&copy.target).is_some() => Form::Split(shard),
            Some(shard) => Form::Shard(shard),
            None => Form::Whole,
        };
        row.set_copy(&copy.target, CopyState::Stored, form);
    }

    fn verify(&mut self, verification: &VerificationPlan) {
        let up = self.nodes_in(State::Up);
        let row = self.row_mut(&verification.chunk);
        let leaving = verification.leaving.as_ref().unwrap();
        if verification.reason != TaskReason::Coding {
            row.replicas.retain(|copy| copy.node != *leaving);
        } else if matches!(row.form_on(leaving), Form::Split(_)) {
            for copy in &mut row.replicas {
                if let Form::Split(shard) = copy.form {
                    copy.form = Form::Shard(shard);
                }
            }
        } else {
            row.replicas
                .retain(|copy| copy.form.shard().is_none() || !up.contains(&copy.node));
        }
    }

    /// Plays rounds until the planner is done. No disk may overflow, and no chunk may lose strength that it needs.
    fn settle(&mut self) {
        let mut idle_rounds = 0;
        for _ in 0..MAX_ROUNDS {
            let before = self.standings();
            let plan = self.plan_round();
            let findings = plan.findings.iter();
            self.lacking_room = findings.filter(|finding| finding.summary.lacks_room).count();
            plan.copies.iter().for_each(|copy| self.copy(copy));
            for node in &self.nodes {
                assert!(self.used(&node.id) <= node.capacity, "{}", self.story());
            }
            plan.verifications.iter().for_each(|step| self.verify(step));
            for ((old, _), (new, _)) in before.into_iter().zip(self.standings()) {
                assert!(new >= old.min(self.shape.layout.strength), "{}", self.story());
            }
            let is_idle = plan.copies.is_empty() && plan.verifications.is_empty();
            idle_rounds = if is_idle { idle_rounds + 1 } else { 0 };
            if is_idle {
                // Time passes, so conversions that are stuck give up their places.
                let later = NOW.plus(Millis::from_seconds(60));
                self.memory
                    .conversions
                    .start_round(&Workload::default(), true, later);
            }
            if idle_rounds == IDLE_ROUNDS {
                return;
            }
        }
        panic!("the planner does not come to an end: {}", self.story());
    }

    /// Stops one or two nodes, as far as the layout survives that.
    fn lose_nodes(&mut self) {
        let most = (self.shape.layout.strength - 1).min(2);
        let count = self.dice.random_range(1..=most);
        for node in &mut self.nodes[..count] {
            node.state = State::Down;
        }
    }

    /// Starts each stopped node again, or adds an empty one like it.
    fn heal(&mut self) {
        for number in 0..self.nodes.len() {
            if self.nodes[number].state != State::Down {
                continue;
            }
            if self.dice.random_ratio(2, 3) {
                self.nodes[number].state = State::Up;
            } else {
                let substitute = Node {
                    id: format!("new{number}").into(),
                    state: State::Up,
                    ..self.nodes[number].clone()
                };
                self.nodes.push(substitute);
            }
        }
    }

    /// Grows shards one by one until the disks are 95 % full, as release 0.19 did during an outage.
    fn fill_like_0_19(&mut self) {
        let up = self.nodes_in(State::Up);
        let wanted = self.shape.layout.strength;
        let steps_in_a_row = self.dice.random_range(1..=wanted);
        for _ in 0..wanted {
            for number in (0..CHUNKS * steps_in_a_row).map(|step| step / steps_in_a_row) {
                let row = &self.chunks[number].1;
                let can_grow = |node: &&Node| {
                    let used = self.used(&node.id);
                    let has_room = used * 100 < node.capacity * 95 && used + row.size.get() <= node.capacity;
                    node.state == State::Up && has_room && row.form_on(&node.id).shard().is_some()
                };
                let targets: Vec<_> = self.nodes.iter().filter(can_grow).collect();
                if targets.is_empty() || row.strength_on(&up) >= wanted {
                    continue;
                }
                let target = targets[self.dice.random_range(0..targets.len())].id.clone();
                let row = &mut self.chunks[number].1;
                row.set_copy(&target, CopyState::Stored, Form::Whole);
                if row.strength(|copy| copy.form == Form::Whole) >= wanted {
                    row.replicas
                        .retain(|copy| copy.form == Form::Whole || !up.contains(&copy.node));
                }
            }
        }
    }

    fn rehearse_drain(&self, node: &NodeId, sample: usize) -> Result<(), Shortfall> {
        let nodes = self.node_map();
        let mut others = nodes.candidates.clone();
        others.retain(|other| other.id != *node);
        let rehearsal = DrainRehearsal {
            node,
            used: ByteSize::new(self.used(node)),
            nodes: &nodes,
            others: &others,
            policy: &self.policy(),
            placement: PLACEMENT,
            coding: CODING,
            now: NOW,
        };
        rehearsal.check(&self.chunks[..sample])
    }
}

#[test]
fn outage_costs_space_only_for_strength_and_all_of_it_returns() {
    for seed in 0..SEEDS {
        let mut model = Model::random(seed);
        let healthy = model.standings();
        model.lose_nodes();
        let weakened = model.standings();
        model.settle();
        for (before, after) in weakened.into_iter().zip(model.standings()) {
            assert!(after.1 <= before.1 || after.0 > before.0, "{}", model.story());
        }
        let standings = model.standings().into_iter();
        let weak = standings.filter(|(strength, _)| *strength < model.shape.layout.strength);
        assert_eq!(model.lacking_room, weak.count(), "{}", model.story());

        model.heal();
        model.settle();
        assert!(model.standings() == healthy, "{}", model.story());
    }
}

#[test]
fn network_that_release_0_19_has_filled_recovers() {
    for seed in 0..SEEDS {
        let mut model = Model::random(seed);
        let healthy = model.standings();
        model.lose_nodes();
        model.fill_like_0_19();
        model.heal();
        model.settle();
        assert!(model.standings() == healthy, "{}", model.story());
    }
}

#[test]
fn outage_leaves_room_for_uploads_until_chunks_have_no_spare_shard() {
    for (lost, levels) in [(1, 70..=80), (2, 81..=90)] {
        let mut model = Model::new(0, Shape::six_nodes(65));
        for node in &mut model.nodes[..lost] {
            node.state = State::Down;
        }
        model.settle();
        let fullest = model.percents().into_iter().max().unwrap();
        assert!(levels.contains(&fullest), "{}", model.story());
    }
}

#[test]
fn holders_that_begin_to_sleep_leave_a_full_network_its_room() {
    for state in [State::Up, State::Down] {
        let mut model = Model::new(0, Shape::six_nodes(85));
        model.nodes[0].state = state;
        model.nodes[1].may_sleep = true;
        model.nodes[2].may_sleep = true;
        let before = model.standings();
        model.settle();
        assert!(model.standings() == before, "{state:?}: {}", model.story());
    }
}

#[test]
fn turning_coding_off_leaves_room_for_uploads() {
    let mut model = Model::new(0, Shape::six_nodes(70));
    for (_, row) in &mut model.chunks {
        row.codings.clear();
    }
    model.settle();
    assert!(
        model.chunks.iter().any(|(_, row)| !row.has_shards()),
        "{}",
        model.story()
    );
    assert!(
        model.percents().iter().all(|percent| *percent <= 80),
        "{}",
        model.story()
    );
}

#[test]
fn chunk_that_needs_a_further_shard_of_a_node_counts_as_readable() {
    let model = Model::new(0, Shape::six_nodes(50));
    let topology = model.node_map().topology;
    let mut row = model.chunks[0].1.clone();
    let rescued = row.replicas[5].form.shard().unwrap();
    row.replicas.truncate(3);
    let nodes = Vec::from_iter(row.replicas.iter().map(|copy| copy.node.clone()));
    assert_eq!(topology.spread_of_copies(&row, &nodes).nodes(), 0);
    row.replicas[0].further = row.replicas[0].further.with(rescued);
    assert_eq!(topology.spread_of_copies(&row, &nodes).nodes(), 1);
}

#[test]
fn chunk_that_cannot_gain_strength_takes_no_space_and_says_why() {
    let mut model = Model::new(0, Shape::six_nodes(85));
    // Two whole copies would fit, but they add nothing to five shards.
    model.nodes[1].capacity *= 10;
    model.nodes[2].capacity *= 10;
    model.nodes[0].state = State::Down;
    let before = model.standings();
    model.settle();
    assert_eq!((model.standings(), model.lacking_room), (before, CHUNKS));

    let nodes = model.node_map();
    let (id, row) = &model.chunks[0];
    let health = assess(row, &nodes, NOW, &model.policy());
    let lack = LackOfRoom::of((id, row), &health, model.shape.layout, &nodes, PLACEMENT);
    assert!(lack.unwrap().to_string().contains("below 80 % (3 needed)"));
}

#[test]
fn node_that_is_full_for_uploads_still_counts_for_shards() {
    for (percent, is_possible) in [(96, true), (100, false)] {
        let model = Model::new(0, Shape::six_nodes(percent));
        let topology = model.node_map().topology;
        let checked = model
            .shape
            .layout
            .check_nodes(&topology, PLACEMENT, |_, has_space| has_space);
        assert_eq!(checked.is_ok(), is_possible, "{percent}");
    }
}

#[test]
fn drain_that_passes_its_rehearsal_finishes() {
    let mut passed = 0;
    for seed in 0..SEEDS {
        let mut shape = Shape::random(&mut SmallRng::seed_from_u64(!seed));
        shape.percent -= 20;
        let mut model = Model::new(seed, shape);
        let node = model.nodes[0].id.clone();
        if model.rehearse_drain(&node, CHUNKS).is_ok() {
            passed += 1;
            model.nodes[0].state = State::Draining;
            model.settle();
            assert_eq!(model.used(&node), 0, "{}", model.story());
        }
    }
    assert!((SEEDS / 4..SEEDS).contains(&passed), "{passed}");
}

#[test]
fn drain_without_a_spare_node_needs_room_for_whole_copies() {
    // Three copies on five nodes fill them 2.4 times as much as 4+2 on six.
    for sample in [CHUNKS, CHUNKS / 2] {
        let rehearse =
            |percent| Model::new(0, Shape::six_nodes(percent)).rehearse_drain(&"n0".into(), sample);
        assert_eq!(rehearse(28), Ok(()));
        let refusal = rehearse(45).unwrap_err().to_string();
        assert!(refusal.contains("4+2 needs 6 other nodes"), "{refusal}");
    }
}

#[test]
fn drain_needs_a_spare_node_with_enough_monthly_traffic() {
    // The chunks have about 3.6 MB, and their shards a quarter of that.
    let rehearse = |monthly_traffic| {
        let mut model = Model::new(0, Shape::six_nodes(80));
        let spare = Node {
            id: "spare".into(),
            capacity: 100_000_000,
            monthly_traffic: Some(monthly_traffic),
            ..model.nodes[0].clone()
        };
        model.nodes.push(spare);
        model.rehearse_drain(&"n0".into(), CHUNKS)
    };
    assert_eq!(rehearse(6_000_000), Ok(()));
    let refusal = rehearse(2_000_000).unwrap_err().to_string();
    assert!(
        refusal.contains("node spare would use up its monthly traffic"),
        "{refusal}"
    );
}
