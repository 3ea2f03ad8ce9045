//! Leaders on a slow link, disk or host: writes continue, and a faster replica takes over if there is one.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use crate::tests::runtime::{SimInstant, SimRuntime};
use openraft::type_config::AsyncRuntime;
use zephyrfs_testkit::dumps::dumped_rows;

use super::each_seed;
use super::network::now;
use super::simulation::{Crash, Simulation, random_below};
use super::workload::{CallHistory, Client, TIMEOUT, WriteResult, register_nodes};
use crate::engine::Timing;

const LONG: Duration = Duration::from_secs(30);

/// Maximum time without an acknowledged write at a healthy replica.
const MAX_GAP: Duration = Duration::from_secs(2);

/// Duration of a fault.
const FAULT: Duration = Duration::from_secs(6);

/// Clients per replica.
const CLIENTS: usize = 2;

/// Cause of the slowness.
#[derive(Debug, Clone, Copy)]
enum Slow {
    /// Upload limit in bytes per second.
    Link(u64),
    /// Syncs take 200 times longer.
    Disk,
    /// The process gets 3 ms of CPU every 250 ms.
    Host,
}

/// Event that coincides with the fault.
#[derive(Debug, Clone, Copy)]
enum Meanwhile {
    Nothing,
    /// A replica that lost its disk is promoted to voter.
    Promotion,
    Restart,
    /// A replica starts and needs a snapshot.
    Snapshot,
}

impl Slow {
    fn any(seed: u64, sim: &mut Simulation) -> Self {
        match seed % 3 {
            0 => Self::Link(4_000 << random_below(sim.random(), 5)),
            1 => Self::Disk,
            _ => Self::Host,
        }
    }

    fn begin(self, sim: &Simulation, name: &str) {
        match self {
            Self::Link(rate) => sim.network.throttle(name, Some(rate)),
            Self::Disk => sim.slow_disk(name, 200),
            Self::Host => sim.stutter(name, Duration::from_millis(3), Duration::from_millis(250)),
        }
    }

    fn end(self, sim: &Simulation, name: &str) {
        match self {
            Self::Link(_) => sim.network.throttle(name, None),
            Self::Disk => sim.slow_disk(name, 1),
            Self::Host => sim.end_stutter(name),
        }
    }
}

impl Meanwhile {
    const ALL: [Self; 4] = [Self::Nothing, Self::Promotion, Self::Restart, Self::Snapshot];

    async fn prepare(self, sim: &mut Simulation, name: &str) {
        match self {
            Self::Nothing | Self::Restart => {}
            Self::Promotion => {
                sim.crash(name, Crash::Kill);
                sim.wipe(name);
                sim.start(name).await;
                // Promotion follows ten seconds after catching up.
                let pause = 9_000 + random_below(sim.random(), 3_000);
                sim.advance(Duration::from_millis(pause)).await;
            }
            Self::Snapshot => {
                sim.crash(name, Crash::Kill);
                sim.advance(Duration::from_secs(5)).await;
            }
        }
    }

    async fn happen(self, sim: &mut Simulation, name: &str) {
        match self {
            Self::Nothing | Self::Promotion => {}
            Self::Restart => {
                sim.crash(name, Crash::Kill);
                sim.start(name).await;
            }
            Self::Snapshot => sim.start(name).await,
        }
    }
}

/// Production timing, with a log so short that lagging replicas need snapshots.
fn timing() -> Timing {
    Timing {
        heartbeat: Duration::from_millis(60),
        election: (Duration::from_millis(180), Duration::from_millis(280)),
        flush: Duration::from_millis(50),
        snapshot_every: 100,
        keep_entries: 20,
        upgrade_after: Duration::ZERO,
        upgrade_gate: Default::default(),
    }
}

async fn ready(seed: u64) -> Simulation {
    let mut sim = Simulation::new(seed, 3);
    sim.timing = timing();
    sim.start_all().await;
    sim.wait_ready(LONG).await;
    register_nodes(&sim).await;
    sim
}

/// Times of acknowledged writes by replica.
#[derive(Clone, Default)]
struct Acknowledged(Arc<Mutex<BTreeMap<String, Vec<SimInstant>>>>);

impl Acknowledged {
    /// Longest time between acknowledgements since `from`.
    fn longest_gap(&self, replica: &str, from: SimInstant) -> Duration {
        let acknowledged = self.0.lock().unwrap();
        let all = acknowledged.get(replica).into_iter().flatten().copied();
        let mut last = from;
        let mut longest = Duration::ZERO;
        for at in all.filter(|at| *at > from).chain([now()]) {
            longest = longest.max(at - last);
            last = at;
        }
        longest
    }
}

/// Starts clients that each write at one replica until the returned handle is dropped.
fn write_everywhere(seed: u64, sim: &Simulation) -> (Acknowledged, Arc<()>) {
    let (acknowledged, going_on) = (Acknowledged::default(), Arc::new(()));
    let names = sim.names().into_iter().cycle().take(3 * CLIENTS);
    for (number, name) in (0_u64..).zip(names) {
        let mut client = Client::new(seed, number + 1, sim.replicas(), CallHistory::default());
        let (replicas, acknowledged) = (sim.replicas(), acknowledged.clone());
        let going_on = Arc::downgrade(&going_on);
        drop(SimRuntime::spawn(async move {
            for turn in 0_u64.. {
                if going_on.upgrade().is_none() {
                    return;
                }
                if let Some(replica) = replicas.find(&name) {
                    let file = format!("own-{number}-{}", turn % 20);
                    let written = client.write_at(&replica, &file, false).await;
                    if matches!(written, WriteResult::Decided(..)) {
                        let mut all = acknowledged.0.lock().unwrap();
                        all.entry(name.clone()).or_default().push(now());
                    }
                }
                SimRuntime::sleep(Duration::from_millis(20)).await;
            }
        }));
    }
    (acknowledged, going_on)
}

/// All replicas become ready and have the same rows.
async fn assert_recovers(sim: &Simulation) {
    // Pending writes of the clients.
    sim.advance(TIMEOUT * 2).await;
    sim.wait_ready(LONG).await;
    let names = sim.running();
    sim.wait_until("all replicas have applied the same", LONG, |sim| {
        let applied = |name: &String| sim.status(name).applied;
        names.iter().all(|name| applied(name) == applied(&names[0]))
    })
    .await;
    let mut all = Vec::new();
    for name in names {
        let dumped = sim.call(&name, |engine| {
            Box::pin(async move {
                let dumped = dumped_rows(&*engine).await;
                dumped.map(|(_, rows)| rows.iter().map(|row| format!("{row:?}")).collect::<BTreeSet<_>>())
            })
        });
        all.push(dumped.await.unwrap().unwrap());
    }
    assert!(
        all.windows(2).all(|two| two[0] == two[1]),
        "replicas have different rows"
    );
    sim.assert_no_failures();
}

#[test]
fn writes_continue_when_the_leader_becomes_slow() {
    each_seed(0..6, |seed| async move {
        let mut sim = ready(seed).await;
        let slow = Slow::any(seed, &mut sim);
        // The first seeds cover every fault and event.
        let meanwhile = Meanwhile::ALL[usize::try_from((seed / 3 + seed + 1) % 4).unwrap()];
        let (acknowledged, clients) = write_everywhere(seed, &sim);
        let leader = sim.leader().unwrap();
        let other = sim.names().into_iter().find(|name| *name != leader).unwrap();
        meanwhile.prepare(&mut sim, &other).await;
        let leader = sim.leader().unwrap_or(leader);
        // Without the promotion, a quorum needs the slow leader.
        let is_promoted = !sim.is_running(&other) || {
            let raft_id = sim.raft_id(&other);
            let members = sim.status(&leader).members;
            members
                .iter()
                .any(|member| member.voter && member.raft_id == raft_id)
        };
        let before = sim.safety_checker().elections();
        slow.begin(&sim, &leader);
        let began = now();
        meanwhile.happen(&mut sim, &other).await;
        sim.advance(FAULT).await;
        let elections = sim.safety_checker().elections() - before;
        for name in sim.names().into_iter().filter(|name| *name != leader) {
            // A replica that restarts or installs a snapshot may take longer.
            let is_healthy = is_promoted
                && (name != other || matches!(meanwhile, Meanwhile::Nothing | Meanwhile::Promotion));
            let gap = acknowledged.longest_gap(&name, began);
            assert!(
                gap <= MAX_GAP || !is_healthy,
                "{slow:?}, {meanwhile:?}: no write acknowledged at {name} for {gap:?}"
            );
        }
        assert!(
            elections <= 2,
            "{slow:?}, {meanwhile:?}: {elections} leader changes"
        );
        slow.end(&sim, &leader);
        sim.advance(Duration::from_secs(1)).await;
        drop(clients);
        assert_recovers(&sim).await;
    });
}

#[test]
fn equally_slow_replicas_keep_their_leader() {
    each_seed(0..3, |seed| async move {
        let mut sim = ready(seed).await;
        let slow = match Slow::any(seed, &mut sim) {
            // Slower links delay heartbeats beyond the election timeout.
            Slow::Link(rate) => Slow::Link(rate.max(16_000)),
            slow => slow,
        };
        let (_, clients) = write_everywhere(seed, &sim);
        let before = sim.safety_checker().elections();
        for name in sim.names() {
            slow.begin(&sim, &name);
        }
        sim.advance(FAULT * 6).await;
        let elections = sim.safety_checker().elections() - before;
        assert!(elections <= 3, "{slow:?}: {elections} leader changes");
        for name in sim.names() {
            slow.end(&sim, &name);
        }
        drop(clients);
        assert_recovers(&sim).await;
    });
}

#[test]
fn slow_leader_without_a_successor_keeps_committing() {
    each_seed(0..2, |seed| async move {
        let mut sim = ready(seed).await;
        let leader = sim.leader().unwrap();
        let rest: Vec<String> = sim.names().into_iter().filter(|name| *name != leader).collect();
        let (acknowledged, clients) = write_everywhere(seed, &sim);
        sim.crash(&rest[0], Crash::Kill);
        sim.advance(Duration::from_secs(1)).await;
        let slow = Slow::Link(16_000);
        slow.begin(&sim, &leader);
        let began = now();
        sim.advance(FAULT).await;
        for name in [&leader, &rest[1]] {
            let gap = acknowledged.longest_gap(name, began);
            assert!(gap <= MAX_GAP * 2, "no write acknowledged at {name} for {gap:?}");
        }
        // At 500 bytes per second it cannot commit any more, and reports that.
        assert_eq!(sim.status(&leader).stalls, 0);
        Slow::Link(500).begin(&sim, &leader);
        sim.wait_until("the leader reports a stall", LONG, |sim| {
            let status = sim.status(&leader);
            status.stalled.is_some() && status.stalls == 1
        })
        .await;
        slow.end(&sim, &leader);
        sim.start(&rest[0]).await;
        drop(clients);
        assert_recovers(&sim).await;
    });
}
