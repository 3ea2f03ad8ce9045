//! Plans for networks that are nearly full, and whose owners have set limits.

use std::fmt;

use rand::seq::IndexedRandom as _;
use rand::{RngExt as _, SeedableRng as _};

use super::{Dice, Event, Kind, Plan};

/// The kinds that do not occur in a full network. They replace the files that it is compared by, or need chunks of another size.
const EXCLUDED: [Kind; 5] = [
    Kind::EmptyState,
    Kind::Restore,
    Kind::Rollback,
    Kind::KeepLostFiles,
    Kind::Cheater,
];

/// The kinds that make repair spend space. Each full network has one of them in addition, and one `Sleep`.
const OUTAGES: [Kind; 4] = [Kind::Crash, Kind::Pause, Kind::DeadNode, Kind::Drain];

/// Size of the smallest node while there is plenty of space.
const ROOMY_SIZE: u64 = 20_000_000;

/// The lasting limits of a node. The default has none.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Owner {
    /// Space for chunks in bytes.
    pub max_size: Option<u64>,
    /// Bytes in a [month](super::MONTH).
    pub monthly_traffic: Option<u64>,
    /// The node may be [away](super::AWAY).
    pub sleeps: bool,
}

/// The state of a full network before its events. Its policy has as many copies as the replication factor.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Fill {
    /// Used share of all nodes' space.
    pub percent: u64,
    /// Data shards of the policy; 1 for whole copies.
    pub data_shards: usize,
    /// The limits of each node while the files are stored. Then the sizes shrink, and the free space is divided in their proportion.
    pub owners: Vec<Owner>,
}

impl Fill {
    /// Returns the limits with which nodes that use these bytes are full.
    pub(super) fn tight_owners(&self, used: &[u64]) -> Vec<Owner> {
        let weight = |owner: &Owner| owner.max_size.unwrap_or(ROOMY_SIZE);
        let all_weights: u64 = self.owners.iter().map(weight).sum();
        let all_free = used.iter().sum::<u64>() * (100 - self.percent) / self.percent;
        let shrink = |(owner, used): (&Owner, &u64)| Owner {
            max_size: Some(used + all_free * weight(owner) / all_weights),
            ..*owner
        };
        self.owners.iter().zip(used).map(shrink).collect()
    }
}

impl fmt::Display for Fill {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let sleepers = self.owners.iter().filter(|owner| owner.sleeps);
        let limited = self.owners.iter().filter(|owner| owner.monthly_traffic.is_some());
        write!(
            f,
            "{} % full, {} data shards, {} sleeping, {} with a monthly limit",
            self.percent,
            self.data_shards,
            sleepers.count(),
            limited.count()
        )
    }
}

impl Plan {
    /// Like [`Self::random`], in a network that is 50 to 90 % full. Two in three have erasure coding.
    pub fn full(seed: u64, kinds: &[Kind], count: usize) -> Self {
        let mut kinds = kinds.to_vec();
        kinds.retain(|kind| !EXCLUDED.contains(kind));
        let plan = Self::random(seed, &kinds, count);
        let dice = &mut Dice::seed_from_u64(seed.rotate_left(32) ^ 1);

        let copies = dice.random_range(2..=3);
        let data_shards = if dice.random_ratio(2, 3) {
            dice.random_range(2..=4)
        } else {
            1
        };
        let width = data_shards + copies - 1;
        let steady = width + dice.random_range(0..=2);
        let nodes = steady + dice.random_range(0..=3_usize).saturating_sub(1);
        // The layout must survive the loss of a zone.
        let possible_zones: Vec<_> = (1..=3)
            .filter(|zones| *zones == 1 || data_shards == 1 || zones * (copies - 1) >= width)
            .collect();
        let has_monthly_limits = dice.random();
        let draw_owner = |node| Owner {
            max_size: Some(ROOMY_SIZE * dice.random_range(1..=3)),
            monthly_traffic: (has_monthly_limits && dice.random_ratio(2, 3))
                .then(|| dice.random_range(2_000_000..6_000_000)),
            sleeps: node >= steady,
        };
        let fill = Fill {
            owners: (0..nodes).map(draw_owner).collect(),
            percent: dice.random_range(50..=90),
            data_shards,
        };
        Self {
            nodes,
            zones: *possible_zones.choose(dice).unwrap(),
            factor: copies as u32,
            is_foreign: false,
            has_default_delays: false,
            fill: Some(fill),
            events: with_outages(plan.events, &kinds, dice),
            ..plan
        }
    }
}

/// Leaves out the first files and their policy, which the fill replaces, and adds outages that outlast the repair delay.
fn with_outages(events: Vec<Event>, kinds: &[Kind], dice: &mut Dice) -> Vec<Event> {
    let is_preparation = |event: &Event| matches!(event.kind, Kind::ChangeCoding | Kind::Put);
    let mut events: Vec<_> = events.into_iter().skip_while(is_preparation).collect();
    let end = events.last().map_or(1.0, |event| event.at);
    let outages: Vec<_> = OUTAGES.into_iter().filter(|kind| kinds.contains(kind)).collect();
    let sleep = kinds.iter().find(|kind| **kind == Kind::Sleep);
    for kind in outages.choose(dice).into_iter().chain(sleep) {
        events.push(Event {
            kind: *kind,
            at: dice.random_range(0.0..end),
            lasts: dice.random_range(25.0..60.0),
            seed: dice.random(),
        });
    }
    events.sort_by(|one, other| one.at.total_cmp(&other.at));
    events
}
