//! The page with hostile names, on a phone, and without a mouse.

use serde_json::{Value, json};
use zephyrfs_tests::{Rest, TestNode};

use super::browser::{Browser, ENTER, ESCAPE, TAB};

const HOSTILE: [&str; 5] = [
    "<img src=x onerror=document.title='hacked'>",
    "a/b c?d#e%2F&amp;",
    "it's \"quoted\" `${1}`",
    "🙂 ünï",
    "..",
];

async fn register(api: &Rest, id: &str) {
    let body = json!({"node_id": id, "addresses": ["10.0.0.1:7000"], "storage_capacity": 1_u64 << 40,
                      "capabilities": {"zone": "<b>zone</b>"}});
    let response = api.post("/api/v1/nodes/register", &body).await;
    assert_eq!(response.status, 200, "{response:?}");
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "scripts/test browser"]
async fn names_are_text_and_everything_fits_on_a_phone() {
    let mut node = TestNode::start_with(&[], &["--set", "limits.max_id_length=1000"]).await;
    let api = node.rest();
    let long = "long-".repeat(200);
    for id in HOSTILE.into_iter().chain([long.as_str()]) {
        register(&api, id).await;
    }
    let page = Browser::open(&format!("{}/", api.base())).await;
    page.resize(360, 740).await;
    page.until("document.querySelectorAll('.nodes tbody tr').length === 6")
        .await;
    let names = page
        .evaluate("[...document.querySelectorAll('.nodes tbody th a')].map((link) => link.textContent)")
        .await
        .unwrap();
    for id in HOSTILE.into_iter().chain([long.as_str()]) {
        assert!(
            names.as_array().unwrap().contains(&Value::from(id)),
            "{id}: {names}"
        );
    }
    fits(&page).await;
    for id in ["<img", "a/b", "it", "🙂", "long-"] {
        page.click(&format!("//table//a[starts-with(., \"{id}\")]")).await;
        page.until_text("#details", &["Storage node", id, "Drain…"]).await;
        fits(&page).await;
        page.press("Drain").await;
        page.until_text("#confirmation", &["Drain this node?", id]).await;
        fits(&page).await;
        page.press("Cancel").await;
        page.click("//button[@aria-label='Close']").await;
    }
    assert_eq!(page.evaluate("document.title").await.unwrap(), "ZephyrFS");
    drop(page);
    assert_eq!(node.stop().await, Some(0));
}

/// Checks that nothing needs horizontal scrolling.
async fn fits(page: &Browser) {
    let overflowing = "[document.documentElement, ...document.querySelectorAll('dialog[open], dialog[open] *')]\
                       .filter((one) => one.scrollWidth > one.clientWidth)\
                       .filter((one) => one === document.documentElement || /auto|scroll/.test(getComputedStyle(one).overflowX))\
                       .map((one) => `${one.tagName} ${one.className}: ${one.scrollWidth} > ${one.clientWidth}`)";
    let overflowing = page.evaluate(overflowing).await.unwrap();
    assert_eq!(overflowing, json!([]));
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "scripts/test browser"]
async fn maintenance_is_announced_with_the_keyboard_only() {
    let mut node = TestNode::start().await;
    register(&node.rest(), "n1").await;
    let page = Browser::open(&format!("{}/", node.rest().base())).await;
    page.until_text("#nodes", &["n1"]).await;

    tab_to(&page, "n1").await;
    page.type_text(&ENTER.to_string()).await;
    page.until_text("#details", &["Maintenance…"]).await;
    tab_to(&page, "Maintenance…").await;
    page.type_text(&ENTER.to_string()).await;
    page.until_text("#confirmation", &["Announce maintenance of this node?"])
        .await;
    tab_to(&page, "Announce maintenance").await;
    page.type_text(&ENTER.to_string()).await;
    page.until_text("#confirmation .result", &["Maintenance started"])
        .await;
    page.type_text(&ESCAPE.to_string()).await;
    page.type_text(&ESCAPE.to_string()).await;
    page.until("!document.querySelector('dialog[open]')").await;
    page.until_text("#nodes", &["maintenance"]).await;
    drop(page);
    assert_eq!(node.stop().await, Some(0));
}

/// Presses Tab until the element with this text has the focus, and checks that this is visible.
async fn tab_to(page: &Browser, text: &str) {
    let focused =
        "[document.activeElement.textContent.trim(), getComputedStyle(document.activeElement).outlineStyle]";
    for _ in 0..40 {
        page.type_text(&TAB.to_string()).await;
        let focused = page.evaluate(focused).await.unwrap();
        if focused[0] == text {
            assert_ne!(focused[1], "none", "the focus on {text} is visible");
            return;
        }
    }
    panic!("Tab does not reach {text}");
}
