//! One short story on real processes for each engine. `scripts/nemesis --storage` plays random ones.

use zephyrfs_testkit::story::{Event, Kind, Plan};
use zephyrfs_tests::Engine;
use zephyrfs_tests::nemesis::storage;

async fn play(engine: Engine) {
    let kinds = [
        Kind::Put,
        Kind::Put,
        Kind::Put,
        Kind::Crash,
        Kind::LeaderChange,
        Kind::Put,
        Kind::BitRot,
        Kind::Decommission,
        Kind::Replace,
        Kind::Get,
        Kind::Delete,
    ];
    let events = (1_u32..).zip(kinds).map(|(number, kind)| Event {
        kind,
        at: f64::from(number) * 2.0,
        lasts: 10.0,
        seed: number.into(),
    });
    let plan = Plan {
        nodes: 5,
        factor: 3,
        events: events.collect(),
        ..storage::plan(0, &[], 0)
    };
    let report = storage::play(&plan, engine).await;
    assert!(
        report.read > 0 && report.happened.contains(&Kind::LeaderChange),
        "{report:?}"
    );
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "scripts/test slow"]
async fn disks_match_the_reports_after_faults() {
    play(Engine::Raft).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "scripts/test postgres"]
async fn disks_match_the_reports_of_postgres_after_faults() {
    play(Engine::Postgres).await;
}
