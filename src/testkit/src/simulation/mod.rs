//! The code that we ship, in one thread and in virtual time: the coordinator's APIs, service and jobs, `store` with the
//! node agent, and the SDK. Only the engine, the disks, the network and the clock are replaced.

mod backups;
mod bugs;
mod cluster;
mod engine;
mod foreign;
pub mod loss;
mod network;
mod world;

use std::cell::Cell;
use std::sync::Once;

use zephyrfs_core::Envelope;

use crate::conformance::Sequence;
use crate::story::{self, Finding, Kind, Plan, Report};
pub use bugs::Bug;
pub use world::Simulation;

/// Number of events in a simulated story.
pub const EVENTS: usize = 30;

thread_local! {
    static HAS_PANICKED: Cell<bool> = const { Cell::new(false) };
}

/// Runs a future on this thread, with a clock that jumps ahead whenever all tasks wait.
///
/// # Panics
/// If any task panics, even one that the product isolates or restarts.
pub fn in_virtual_time<T>(work: impl Future<Output = T>) -> T {
    static HOOK: Once = Once::new();
    HOOK.call_once(|| {
        let print = std::panic::take_hook();
        std::panic::set_hook(Box::new(move |panic| {
            HAS_PANICKED.set(true);
            print(panic);
        }));
    });
    zephyrfs_runtime::panics::block_in_place();
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_time()
        .start_paused(true)
        .build()
        .unwrap();
    let result = runtime.block_on(work);
    assert!(!HAS_PANICKED.take(), "a task of the simulation panicked");
    result
}

/// Plays a plan. Returns the report, and the commands as [`Simulation::logs`] does.
pub fn simulate(plan: &Plan) -> (Report, Vec<Vec<Envelope>>) {
    in_virtual_time(async {
        let mut world = Simulation::start(plan);
        (story::play(plan, &mut world).await, world.logs())
    })
}

/// Leaves out events as long as the plan fails with the same symptom.
pub fn shrink(mut plan: Plan, finding: &Finding) -> Plan {
    for length in [16, 8, 4, 2, 1] {
        for start in (0..plan.events.len()).step_by(length).rev() {
            let mut shorter = plan.clone();
            shorter.events.drain(start..plan.events.len().min(start + length));
            if simulate(&shorter)
                .0
                .finding
                .is_some_and(|found| found.symptom == finding.symptom)
            {
                plan = shorter;
            }
        }
    }
    plan
}

/// Returns the commands of some stories, to repeat them on a real engine: `few`, or as many as `HISTORIES` says.
pub fn histories(few: u64) -> impl Iterator<Item = Sequence> {
    let count = std::env::var("HISTORIES").map_or(few, |count| count.parse().expect("HISTORIES is a number"));
    let kinds = [
        Kind::Replace,
        Kind::Delete,
        Kind::ReplacedDisk,
        Kind::Crash,
        Kind::Decommission,
        Kind::ChangeFactor,
        Kind::ClockJump,
        Kind::Restore,
    ];
    let coded = |seed| {
        let kinds = [
            Kind::ChangeCoding,
            Kind::FalseShards,
            Kind::DeadNode,
            Kind::CutPower,
            Kind::Drain,
        ];
        simulate(&Plan {
            has_default_delays: false,
            ..Plan::random(seed, &kinds, EVENTS / 3)
        })
        .1
    };
    (0..count)
        .flat_map(move |seed| {
            simulate(&Plan {
                is_foreign: seed % 2 == 0,
                has_default_delays: false,
                ..Plan::random(seed, &kinds, EVENTS)
            })
            .1
        })
        .chain((0..count.div_ceil(4)).flat_map(coded))
        .map(Sequence::new)
}
