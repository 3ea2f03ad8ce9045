//! Cross-origin requests.

use reqwest::{Method, Response};

use crate::harness::Replica;

async fn preflight(replica: &Replica, origin: &str) -> Response {
    let request = replica
        .request(Method::OPTIONS, "/api/v1/chunks/c1/locations")
        .header("origin", origin)
        .header("access-control-request-method", "PUT")
        .header(
            "access-control-request-headers",
            "content-type,idempotency-key,authorization,x-custom",
        );
    request.send().await.unwrap()
}

fn header<'a>(response: &'a Response, name: &str) -> Option<&'a str> {
    response.headers().get(name).map(|value| value.to_str().unwrap())
}

#[tokio::test(flavor = "multi_thread")]
async fn star_allows_all_origins() {
    let replica = Replica::start_with(|settings| settings.rest.cors_origins = vec!["*".to_owned()]).await;
    let response = preflight(&replica, "https://any.example").await;
    assert_eq!(response.status(), 200);
    assert_eq!(header(&response, "access-control-allow-origin"), Some("*"));
    assert!(
        header(&response, "access-control-allow-methods")
            .unwrap()
            .contains("PUT")
    );
    let allowed = header(&response, "access-control-allow-headers").unwrap();
    for name in ["content-type", "idempotency-key", "authorization", "x-custom"] {
        assert!(allowed.contains(name), "no {name} in {allowed}");
    }

    for path in ["/api/v1/nodes/active", "/nowhere", "/api/v1/nodes/unknown"] {
        let request = replica
            .request(Method::GET, path)
            .header("origin", "https://any.example");
        let response = request.send().await.unwrap();
        assert_eq!(
            header(&response, "access-control-allow-origin"),
            Some("*"),
            "{path}"
        );
        assert!(
            header(&response, "access-control-expose-headers")
                .unwrap()
                .contains("x-applied-index")
        );
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn only_configured_origins_are_allowed() {
    let replica = Replica::start_with(|settings| {
        settings.rest.cors_origins = vec![
            "https://files.example".to_owned(),
            "http://localhost:3000".to_owned(),
        ];
    })
    .await;
    for (origin, allowed) in [
        ("https://files.example", Some("https://files.example")),
        ("http://localhost:3000", Some("http://localhost:3000")),
        ("https://evil.example", None),
        ("null", None),
    ] {
        let response = preflight(&replica, origin).await;
        assert_eq!(
            header(&response, "access-control-allow-origin"),
            allowed,
            "{origin}"
        );
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn no_origin_is_allowed_by_default() {
    let replica = Replica::start().await;
    let response = preflight(&replica, "https://any.example").await;
    assert_eq!(header(&response, "access-control-allow-origin"), None);
    assert_eq!(
        replica.get("/api/v1/nodes/active").await.status,
        200,
        "clients without an origin are not affected"
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn foreign_pages_can_neither_read_nor_write_unless_they_are_listed() {
    let allowed = "https://files.example";
    for (origins, refused) in [(vec!["*"], false), (vec![], true), (vec![allowed], true)] {
        let replica = Replica::start_with(|settings| {
            settings.rest.cors_origins = origins.iter().map(|&origin| origin.to_owned()).collect();
        })
        .await;
        // Browsers send this request without asking first, because a form could send it too.
        let post = async |origin: &str| {
            let request = replica
                .request(Method::POST, "/api/v1/admin/database/cleanup")
                .header("origin", origin);
            request.send().await.unwrap()
        };
        let response = post("https://evil.example").await;
        assert_eq!(response.status() == 403, refused, "{origins:?}");
        if refused {
            let body = response.text().await.unwrap();
            assert!(body.contains("https://evil.example must not"), "{body}");
        }
        assert_eq!(post(allowed).await.status() == 403, origins.is_empty());
        assert_eq!(
            post(&format!("http://{}", replica.rest_address())).await.status(),
            200,
            "a page of the server itself"
        );
        let read = replica
            .request(Method::GET, "/api/v1/nodes/active")
            .header("origin", "https://evil.example");
        assert_eq!(
            read.send().await.unwrap().status(),
            if refused { 403 } else { 200 }
        );
    }
}
