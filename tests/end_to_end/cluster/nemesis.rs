//! Runs of the nemesis with fixed seeds. `scripts/nemesis` uses random ones.

use zephyrfs_tests::nemesis::Run;

/// Number of faults of each run: every kind once.
const FAULTS: usize = 12;

async fn run(seed: u64) {
    let report = Run { seed, faults: FAULTS }.execute().await;
    println!("{report}");
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "scripts/test root"]
async fn history_is_linearizable_under_all_faults() {
    run(2).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "scripts/test root"]
async fn history_is_linearizable_when_replicas_need_snapshots() {
    run(1).await;
}
