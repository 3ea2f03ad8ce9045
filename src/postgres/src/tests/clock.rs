//! The clock of the database is set back.

use zephyrfs_core::engine::Engine as _;
use zephyrfs_core::units::{Millis, Timestamp};

use super::support::{MAX_WAIT, database, leader, node, sql, start, wait_until};

const HOUR: Millis = Millis::from_seconds(3_600);

/// Time of the cluster when the last instance stopped, and the time by which the clock was set back since then.
fn set_clock_back(name: &str) -> Timestamp {
    let millis = sql(
        name,
        "UPDATE cluster_clock SET latest = now() + interval '1 hour' \
         RETURNING floor(extract(epoch FROM latest) * 1000)::bigint",
    );
    Timestamp::from_millis(millis.lines().next().unwrap().trim().parse().unwrap())
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "scripts/test postgres"]
async fn time_of_the_cluster_continues_and_approaches_the_clock() {
    let url = database("clock");
    let one = start(&url, "one").await;
    leader(&[&one]).await;
    one.stop().await;
    let latest = set_clock_back("clock");

    let other = start(&url, "other").await;
    leader(&[&other]).await;
    assert!(other.now() >= latest, "{:?} is before {latest:?}", other.now());
    wait_until("the time advances", || {
        other.now() >= latest.plus(Millis::from_seconds(7))
    })
    .await;
    other.execute(node("n1"), MAX_WAIT).await.unwrap();
    let registered_at = "SELECT registered_at > now() + interval '59 minutes' FROM nodes";
    assert_eq!(sql("clock", registered_at).trim(), "t");
    let ahead: u64 = sql("clock", "SELECT ahead FROM cluster_clock")
        .trim()
        .parse()
        .unwrap();
    assert!(ahead < HOUR.get() && ahead > HOUR.get() - 60_000, "{ahead}");
    other.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "scripts/test postgres"]
async fn lease_from_before_the_clock_was_set_back_is_taken() {
    let url = database("old_lease");
    let one = start(&url, "one").await;
    leader(&[&one]).await;
    one.stop().await;
    sql(
        "old_lease",
        "UPDATE coordinator SET leader = 'gone', leader_until = now() + interval '1 hour'",
    );
    let other = start(&url, "other").await;
    wait_until("an instance leads", || other.status().leads).await;
    other.stop().await;
}
