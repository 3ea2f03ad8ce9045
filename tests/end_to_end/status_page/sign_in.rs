//! The page with permissions.

use serde_json::json;
use zephyrfs_tests::TestAuthority;

use super::browser::Browser;
use crate::security::start_protected;

#[tokio::test(flavor = "multi_thread")]
#[ignore = "scripts/test browser"]
async fn page_asks_for_a_token_and_names_the_role_that_an_action_needs() {
    let authority = TestAuthority::new();
    let mut node = start_protected(&authority).await;
    let port = node.endpoints().rest;
    let operator = authority.identity(Some("operator")).rest(port);
    let body = json!({"node_id": "s1", "addresses": ["s1:7000"], "storage_capacity": 1_000_000});
    assert_eq!(operator.post("/api/v1/nodes/register", &body).await.status, 200);
    let created = operator
        .post("/api/v1/tokens", &json!({"name": "screen", "role": "viewer"}))
        .await;
    let token = created.body["token"].as_str().unwrap().to_owned();

    let page = Browser::open(&format!("https://localhost:{port}/")).await;
    page.until_text("#sign-in", &["Sign in", "token"]).await;
    let field = "//input[@name='token']";
    page.fill(field, "wrong\u{e007}").await;
    page.until_text("#sign-in .error", &["token"]).await;
    page.fill(field, &format!("{token}\u{e007}")).await;
    page.until_text("#nodes", &["s1", "active"]).await;
    page.until("!document.querySelector('dialog[open]')").await;
    let url = page.evaluate("location.href").await.unwrap();
    assert_eq!(url, format!("https://localhost:{port}/"));
    let stored = page
        .evaluate("[localStorage.length, document.cookie]")
        .await
        .unwrap();
    assert_eq!(stored, json!([0, ""]));

    page.click("//table//a[.='s1']").await;
    page.press("Maintenance").await;
    page.press("Announce").await;
    page.until_text("#confirmation .error", &["forbidden", "operator"])
        .await;
    page.press("Cancel").await;
    page.until(
        "[...document.querySelectorAll('#details .buttons button')].every((button) => button.disabled)",
    )
    .await;

    // A viewer with a prefix gets no counts, but the lists of nodes and files.
    let body = json!({"name": "ana", "role": "viewer", "prefixes": ["photos/"]});
    let limited = operator.post("/api/v1/tokens", &body).await;
    page.click("//button[@aria-label='Close']").await;
    page.press("Sign out").await;
    let typed = format!("{}\u{e007}", limited.body["token"].as_str().unwrap());
    page.fill(field, &typed).await;
    page.until_text("#summary", &["is unknown", "do not cover all files"])
        .await;
    page.until_text("#nodes", &["s1"]).await;
    page.click("//a[.='List the files']").await;
    page.until_text("#details", &["Found 0 in 0 files."]).await;
    drop(page);
    assert_eq!(node.stop().await, Some(0));
    let log = node.log().join("\n");
    assert!(!log.contains(&token), "the token is in the log");
}
