//! Without authentication, a web page cannot reach a server under a host name of its own.

use reqwest::StatusCode;
use zephyrfs_tests::{Rest, TestGateway, TestNode, binary};

const FOREIGN: (&str, &str) = ("host", "other.example:8090");

async fn get(client: &Rest, url: &str, headers: &[(&str, &str)]) -> (StatusCode, String) {
    let mut request = client.http().get(url);
    for (name, value) in headers {
        request = request.header(*name, *value);
    }
    let response = request.send().await.unwrap();
    (response.status(), response.text().await.unwrap())
}

#[tokio::test(flavor = "multi_thread")]
async fn coordinator_answers_only_under_the_listed_names() {
    let settings = [
        ("HTTP_ALLOWED_HOSTS", "coordinator-1,proxy.example"),
        ("HTTP_CORS_ORIGINS", "*"),
    ];
    let node = TestNode::start_with(&settings, &[]).await;
    let rest = node.rest();
    let files = format!("{}/api/v1/files", rest.base());
    let page = format!("{}/docs/", rest.base());
    let metrics = format!("{}/metrics", node.health().base());
    for url in [&files, &page, &metrics] {
        for host in [
            "localhost:8090",
            "10.0.0.1",
            "coordinator-1:8091",
            "proxy.example",
        ] {
            assert_eq!(get(&rest, url, &[("host", host)]).await.0, 200, "{url} {host}");
        }
        let (status, body) = get(&rest, url, &[FOREIGN]).await;
        assert_eq!(status, 403, "{url}");
        assert!(
            body.contains("other.example") && body.contains("http.allowed_hosts"),
            "{body}"
        );
    }
    // The origin `*` must not let the page in by the address instead.
    for (origin, expected) in [
        ("https://other.example", 403),
        ("http://localhost:3000", 200),
        (rest.base(), 200),
    ] {
        assert_eq!(
            get(&rest, &files, &[("origin", origin)]).await.0,
            expected,
            "{origin}"
        );
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn coordinator_without_a_list_answers_only_programs_under_any_name() {
    let node = TestNode::start().await;
    let rest = node.rest();
    let files = format!("{}/api/v1/files", rest.base());
    assert_eq!(get(&rest, &files, &[FOREIGN]).await.0, 200);
    let from_a_browser = [FOREIGN, ("accept-language", "en")];
    assert_eq!(get(&rest, &files, &from_a_browser).await.0, 403);
}

#[tokio::test(flavor = "multi_thread")]
async fn gateway_refuses_a_foreign_name_even_with_a_made_up_token() {
    let node = TestNode::start().await;
    let rest = node.rest();
    let gateway = TestGateway::start(&binary("gateway"), rest.base(), &["--allow-host=proxy.example"]).await;
    for path in ["/", "/api/folder"] {
        let url = format!("{}{path}", gateway.http());
        assert_eq!(get(&rest, &url, &[("host", "proxy.example")]).await.0, 200);
        for headers in [vec![FOREIGN], vec![FOREIGN, ("authorization", "Bearer made-up")]] {
            let (status, body) = get(&rest, &url, &headers).await;
            assert_eq!(status, 403, "{path} {headers:?}");
            assert!(body.contains("--allow-host other.example"), "{body}");
        }
    }
}
