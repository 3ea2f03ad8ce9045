use std::sync::Arc;

use axum::body::{Body, to_bytes};
use axum::http::{Method, Request};
use tower::ServiceExt as _;

use super::visitor::token_of;
use super::{router, routes};
use crate::failure::Code;
use crate::testing::{OfflineGateway, headers, outcome};

#[test]
fn token_comes_only_from_a_bearer_header() {
    for (line, expected) in [
        ("authorization: Bearer zfs_a_b", Ok(Some("zfs_a_b"))),
        ("authorization: bearer   zfs_a_b", Ok(Some("zfs_a_b"))),
        ("cookie: token=zfs_a_b", Ok(None)),
        // A malformed header must not make its sender an anonymous caller.
        ("authorization: ", Err(Code::Unauthenticated)),
        ("authorization: zfs_a_b", Err(Code::Unauthenticated)),
        ("authorization: Bearer ", Err(Code::Unauthenticated)),
        ("authorization: Bearer two words", Err(Code::Unauthenticated)),
        ("authorization: Bearer é", Err(Code::Unauthenticated)),
        ("authorization: Basic dXNlcjpwYXNz", Err(Code::Unauthenticated)),
    ] {
        let (mut request, ()) = Request::new(()).into_parts();
        request.headers = headers(&[line]);
        let expected = expected.map(|token| token.map(|token| token.parse().unwrap()));
        assert_eq!(outcome(token_of(&request)), expected, "{line}");
    }
}

#[tokio::test]
async fn every_route_refuses_the_parameters_that_it_would_ignore() {
    let offline = OfflineGateway::new();
    let app = router(Arc::clone(&offline.gateway)).with_state(Arc::clone(&offline.gateway));
    let assert_refused = async |request: Request<Body>, name: &str| {
        let description = format!("{request:?}");
        let response = app.clone().oneshot(request).await.unwrap();
        assert_eq!(response.status(), 400, "{description}");
        let body = to_bytes(response.into_body(), 10_000).await.unwrap();
        let body: serde_json::Value = serde_json::from_slice(&body).unwrap();
        let details = body["details"].as_str().unwrap();
        assert!(
            details.starts_with(&format!("{name}: ")),
            "{description}: {details}"
        );
    };
    let declared = routes().declared;
    assert!(declared.len() >= 11);
    for route in declared {
        let path = route.path().replace("{*id}", "a/b");
        let request = |query: &str| {
            Request::builder()
                .method(route.method())
                .uri(format!("{path}?{query}"))
        };
        let mut names = vec!["at", "version", "versionId", "prefix", "recursive"];
        if route.method() != Method::GET {
            names.extend(["dry_run", "dryRun", "dry_rn", "if_match", "replaces", "append"]);
            let with_header = request("").header("x-dry-run", "true");
            assert_refused(with_header.body(Body::empty()).unwrap(), "x-dry-run").await;
        }
        for name in names {
            // A parameter that the route reads must have only one value.
            let query = format!("{name}=1&{name}=2");
            assert_refused(request(&query).body(Body::empty()).unwrap(), name).await;
            if matches!(*route.method(), Method::GET | Method::DELETE) {
                let body = Body::from(format!(r#"{{"{name}": "1"}}"#));
                assert_refused(request("").body(body).unwrap(), name).await;
            }
        }
    }
}

#[tokio::test]
async fn unchanged_file_of_the_page_is_not_sent_again() {
    let offline = OfflineGateway::new();
    let app = router(Arc::clone(&offline.gateway)).with_state(Arc::clone(&offline.gateway));
    let get = async |known: &str| {
        let request = Request::get("/page/main.js").header("if-none-match", known);
        app.clone()
            .oneshot(request.body(Body::empty()).unwrap())
            .await
            .unwrap()
    };
    let first = get("\"other\"").await;
    assert_eq!(first.status(), 200);
    assert_eq!(get(first.headers()["etag"].to_str().unwrap()).await.status(), 304);
}
