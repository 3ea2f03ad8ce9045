//! Stories in which the only replica is destroyed at a random moment, and recovered from its nodes.
//!
//! They check [`Property::Recoverable`] for every acknowledged change. `users` makes the changes, and `recovery` brings them back.

mod recovery;
mod users;

use std::collections::BTreeSet;
use std::time::Duration;

use rand::seq::{IndexedRandom as _, SliceRandom as _};
use rand::{RngExt as _, SeedableRng as _};
use tokio::time::sleep;
use zephyrfs_core::id::NodeId;
use zephyrfs_service::backups::Completeness;

use super::{Bug, Simulation, in_virtual_time};
use crate::story::{Dice, Finding, Kind, Plan, Property, World as _};
use recovery::{Recovered, reach_on};
use users::Users;

/// Faults of nodes while users work. They hit two nodes at most, so one of the three holders always answers.
const FAULTS: [Kind; 7] = [
    Kind::Crash,
    Kind::Pause,
    Kind::SlowLink,
    Kind::SlowDisk,
    Kind::FullDisk,
    Kind::HungDisk,
    Kind::Restart,
];
const FAULTY_NODES: usize = 2;
/// Time in which nodes register, and get their first backups.
const SETTLING: Duration = Duration::from_secs(40);

/// What one node does during the recovery.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Conduct {
    /// Like the others.
    Honest,
    /// It is switched off.
    Away,
    /// Each of its messages takes seconds.
    Slow,
    /// It offers its backup, but sends other bytes.
    SendsOtherBytes,
    /// It offers only the beginning of its backup.
    HidesChanges,
}

/// What has happened in a story.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Outcome {
    /// What one node did.
    pub conduct: Conduct,
    /// The first recovery said that it was complete.
    pub was_complete: bool,
    /// Number of acknowledged changes.
    pub acknowledged: usize,
}

fn finding(symptom: &'static str, details: impl std::fmt::Debug) -> Finding {
    Finding {
        property: Property::Recoverable,
        symptom,
        details: format!("{details:?}"),
    }
}

/// Plays the story of a seed.
///
/// # Errors
/// The first broken promise.
pub fn play(seed: u64, bug: Option<Bug>) -> Result<Outcome, Finding> {
    let mut dice = Dice::seed_from_u64(seed);
    let plan = Plan {
        seed,
        nodes: dice.random_range(3..=5),
        zones: 3,
        factor: 3,
        is_foreign: false,
        has_default_delays: true,
        has_homes: false,
        fill: None,
        events: Vec::new(),
    };
    in_virtual_time(async {
        let mut world = Simulation::start_alone(&plan);
        world.plant(bug);
        sleep(SETTLING).await;
        let mut nodes: Vec<_> = (0..plan.nodes).collect();
        nodes.shuffle(&mut dice);
        let users = Users::start(&world, &mut dice);
        work_until_loss(&mut world, &users, &nodes[..FAULTY_NODES], &mut dice).await;
        nodes.shuffle(&mut dice);
        recover(&mut world, &users, &nodes, &mut dice).await
    })
}

async fn work_until_loss(world: &mut Simulation, users: &Users, faulty: &[usize], dice: &mut Dice) {
    let mut faults = Vec::new();
    for _ in 0..dice.random_range(0..3) {
        for (kind, node) in std::mem::take(&mut faults) {
            world.end(kind, node).await;
        }
        for node in &faulty[..dice.random_range(0..=faulty.len())] {
            let kind = *FAULTS.choose(dice).unwrap();
            world.begin(kind, *node, dice).await;
            faults.extend((!kind.is_instant()).then_some((kind, *node)));
        }
        if dice.random_ratio(1, 4) {
            world.begin(Kind::Downtime, 0, dice).await;
            sleep(Duration::from_millis(dice.random_range(1..20_000))).await;
            world.end(Kind::Downtime, 0).await;
        }
        sleep(Duration::from_millis(dice.random_range(1..45_000))).await;
    }
    sleep(Duration::from_millis(dice.random_range(1..10_000))).await;
    if dice.random() {
        users.until_next_acknowledgement().await;
    }
    world.begin(Kind::Downtime, 0, dice).await;
    users.stop();
    for (kind, node) in faults {
        world.end(kind, node).await;
    }
}

/// The first of the nodes has a random conduct.
async fn recover(
    world: &mut Simulation,
    users: &Users,
    nodes: &[usize],
    dice: &mut Dice,
) -> Result<Outcome, Finding> {
    if dice.random_ratio(1, 3) {
        // The power has failed everywhere.
        for node in nodes {
            world.begin(Kind::Crash, *node, dice).await;
            world.end(Kind::Crash, *node).await;
        }
    }
    let conducts = [
        Conduct::Honest,
        Conduct::Away,
        Conduct::Slow,
        Conduct::SendsOtherBytes,
        Conduct::HidesChanges,
    ];
    let odd = nodes[0];
    let conduct = *conducts.choose(dice).unwrap();
    misbehave(world, odd, conduct, dice).await;

    let mut recovered = Recovered::from_nodes(world).await?;
    let was_complete = recovered.completeness == Completeness::Complete;
    // A change is excused only if the liar alone had it.
    let mut excused_after = None;
    match conduct {
        Conduct::Honest | Conduct::Slow => {}
        Conduct::Away => {
            let is_named = |ids: &BTreeSet<_>| ids.contains(&NodeId::from(format!("n{odd}").as_str()));
            world.end(Kind::Crash, odd).await;
            if matches!(&recovered.completeness, Completeness::MayBeOn(ids) if is_named(ids)) {
                recovered = Recovered::from_nodes(world).await?;
            }
        }
        Conduct::SendsOtherBytes | Conduct::HidesChanges => {
            excused_after = nodes[1..]
                .iter()
                .map(|node| reach_on(&world.disks(*node)).index)
                .max();
        }
    }
    let verdict = excused_after.map_or_else(|| recovered.require_complete(world, nodes), |_| Ok(()));
    recovered.compare_with_lost_state(world)?;
    recovered.start(world).await;
    sleep(SETTLING).await;
    users.check(world, excused_after).await.and(verdict)?;
    Ok(Outcome {
        conduct,
        was_complete,
        acknowledged: users.acknowledged(),
    })
}

async fn misbehave(world: &mut Simulation, node: usize, conduct: Conduct, dice: &mut Dice) {
    match conduct {
        Conduct::Honest => {}
        Conduct::Away => drop(world.begin(Kind::Crash, node, dice).await),
        Conduct::Slow => drop(world.begin(Kind::SlowLink, node, dice).await),
        Conduct::SendsOtherBytes => {
            for disk in world.disks(node) {
                disk.change_backups(|file| file.last_mut().into_iter().for_each(|byte| *byte ^= 1));
            }
        }
        Conduct::HidesChanges => {
            world.begin(Kind::Crash, node, dice).await;
            for disk in world.disks(node) {
                disk.change_backups(|file| file.truncate(dice.random_range(0..=file.len())));
            }
            world.end(Kind::Crash, node).await;
        }
    }
}
