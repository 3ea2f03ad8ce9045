//! The work of the page in a large network.

use futures::StreamExt as _;
use futures::stream::iter;
use serde_json::json;
use zephyrfs_tests::{TestNode, until_ok};

use super::browser::Browser;

const NODES: u64 = 1_000;

/// Adds the changes of the section on nodes to `window.changes`. A new element counts with all that it contains.
const COUNT_CHANGES: &str = "new MutationObserver((records) => {
    const size = (node) => 1 + (node.querySelectorAll?.('*').length ?? 0);
    const added = records.flatMap((record) => [...record.addedNodes]);
    window.changes = added.reduce((sum, node) => sum + size(node), (window.changes ?? 0) + records.length);
}).observe(document.querySelector('#nodes'), {subtree: true, childList: true, attributes: true, characterData: true})";

async fn open_large_network() -> (TestNode, Browser) {
    // The nodes send no heartbeats.
    let node = TestNode::start_with(&[], &["--set", "coordinator.node_inactive_after=1d"]).await;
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
    (node, page)
}

/// Starts the maintenance of the next node, which makes the page read all nodes again. Waits until it is shown.
async fn change_node(coordinator: &TestNode, page: &Browser, number: usize) {
    let path = format!("/api/v1/nodes/n{number:04}/maintenance");
    let changed = coordinator.rest().post(&path, &json!({"for": "1h"})).await;
    assert_eq!(changed.status, 200, "{changed:?}");
    let shown = "document.querySelectorAll('.nodes .badge.notice').length";
    page.until(&format!("{shown} === {}", number + 1)).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "scripts/test browser"]
async fn page_with_1000_nodes_has_few_elements_and_redraws_only_what_changed() {
    let (mut coordinator, page) = open_large_network().await;
    let count = async |expression: &str| page.evaluate(expression).await.unwrap().as_u64().unwrap();
    page.evaluate(COUNT_CHANGES).await.unwrap();
    change_node(&coordinator, &page, 0).await;

    let elements = count("document.querySelectorAll('#nodes *').length").await;
    let changes = count("window.changes").await;
    assert!(elements < NODES, "{elements} elements");
    assert!(changes < 100, "{changes} changes");
    drop(page);
    assert_eq!(coordinator.stop().await, Some(0));
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "manual: needs chromium, chromedriver and a machine that is otherwise idle"]
async fn update_with_1000_nodes_takes_less_than_100_ms() {
    let (mut coordinator, page) = open_large_network().await;
    let mut times = Vec::new();
    let mut last_start = 0.0;
    for number in 0..15 {
        change_node(&coordinator, &page, number).await;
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
    }
    times.sort_by(f64::total_cmp);
    let median = times[times.len() / 2];
    println!("From the arrival of the data to the painted page: {times:.0?} ms, median {median:.0} ms");
    assert!(median < 100.0);
    drop(page);
    assert_eq!(coordinator.stop().await, Some(0));
}
