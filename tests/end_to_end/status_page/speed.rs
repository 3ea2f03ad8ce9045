//! Time from the arrival of new data to the painted page.

use futures::StreamExt as _;
use futures::stream::iter;
use serde_json::json;
use zephyrfs_tests::{TestNode, until_ok};

use super::browser::Browser;

const NODES: usize = 1_000;

/// In milliseconds.
const LIMIT: f64 = 100.0;

/// Maximum number of updates. Other tests share the processors, so only the fastest one shows how much work it is.
const UPDATES: usize = 40;

#[tokio::test(flavor = "multi_thread")]
#[ignore = "scripts/test browser"]
async fn update_with_1000_nodes_takes_less_than_100_ms() {
    let mut node = TestNode::start().await;
    let api = node.rest();
    let registrations = (0..NODES).map(async |number| {
        let body = json!({"node_id": format!("n{number:04}"), "addresses": ["10.0.0.1:7000"], "storage_capacity": 1_u64 << 40,
                          "capabilities": {"zone": format!("z{}", number % 3), "rack": format!("r{}", number % 12)}});
        api.post("/api/v1/nodes/register", &body).await.status
    });
    let statuses: Vec<u16> = iter(registrations).buffer_unordered(64).collect().await;
    assert!(statuses.iter().all(|status| *status == 200));

    let page = Browser::open(&format!("{}/", api.base())).await;
    page.until_text("#nodes", &["334 nodes", "333 nodes"]).await;
    let mut times = Vec::new();
    let mut last_start = 0.0;
    for number in 0..UPDATES {
        // The change of a node makes the page read all of them again.
        let path = format!("/api/v1/nodes/n{number:04}/maintenance");
        let changed = api.post(&path, &json!({"for": "1h"})).await;
        assert_eq!(changed.status, 200, "{changed:?}");
        let shown = "document.querySelectorAll('.nodes .badge.notice').length";
        page.until(&format!("{shown} === {}", number + 1)).await;
        let (start, duration) = until_ok("the update is measured", async || {
            let measured = page
                .evaluate(
                    "performance.getEntriesByName('update').map((one) => [one.startTime, one.duration])[0]",
                )
                .await?;
            match (measured[0].as_f64(), measured[1].as_f64()) {
                (Some(start), Some(duration)) if start > last_start => Ok((start, duration)),
                _ => Err(measured.to_string()),
            }
        })
        .await;
        last_start = start;
        times.push(duration);
        if duration < LIMIT {
            break;
        }
    }
    let fastest = times.iter().copied().fold(f64::INFINITY, f64::min);
    println!("Updates of the page with {NODES} nodes took {times:.0?} ms, the fastest {fastest:.0} ms");
    assert!(fastest < LIMIT, "{times:?}");
    drop(page);
    assert_eq!(node.stop().await, Some(0));
}
