//! Malformed requests and unknown routes.

use reqwest::{Method, header};

use crate::harness::Replica;
use crate::harness::clock::StoppedClock;
use crate::harness::rest::{exchange, send};

const REGISTER: &str = "/api/v1/nodes/register";

#[tokio::test(flavor = "multi_thread")]
async fn bodies_other_than_json_objects_are_rejected() {
    let replica = Replica::start().await;
    let post = |content_type: Option<&'static str>, body: Vec<u8>| {
        let mut request = replica.request(Method::POST, REGISTER).body(body);
        if let Some(content_type) = content_type {
            request = request.header(header::CONTENT_TYPE, content_type);
        }
        send(request)
    };
    const JSON: Option<&str> = Some("application/json");
    let good = br#"{"addresses": ["a:1"], "storage_capacity": 1}"#.to_vec();
    for (content_type, body, status, details) in [
        (JSON, &b"{"[..], 400, "body: EOF while parsing"),
        (JSON, b"{} {}", 400, "body: "),
        (JSON, b"\xff", 400, "body: invalid UTF-8"),
        (
            JSON,
            b"[]",
            400,
            "body: invalid type: sequence, expected an object",
        ),
        (JSON, b"7", 400, "body: invalid type: integer"),
        (JSON, b"", 400, "body: is missing; send a JSON object"),
        (None, b"", 400, "body: is missing; send a JSON object"),
        (
            Some("text/plain"),
            &good,
            415,
            "the body is \"text/plain\"; send application/json",
        ),
        (
            Some("application/x-www-form-urlencoded"),
            &good,
            415,
            "the body is",
        ),
    ] {
        let response = post(content_type, body.to_vec()).await;
        response.assert_error(status, details);
    }
    for content_type in [
        "application/json; charset=utf-8",
        "Application/JSON",
        "application/vnd.api+json",
    ] {
        assert_eq!(
            post(Some(content_type), good.clone()).await.status,
            200,
            "{content_type}"
        );
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn json_is_read_as_programs_send_it() {
    let replica = Replica::start().await;
    let text = r#"{"addresses": null, "storage_capacity": 1}"#;
    let utf16: Vec<u8> = format!("\u{feff}{text}")
        .encode_utf16()
        .flat_map(u16::to_le_bytes)
        .collect();
    for body in [text.into(), format!("\u{feff}{text}").into_bytes(), utf16] {
        // Without a Content-Type.
        let request = || replica.request(Method::POST, REGISTER).body(body.clone());
        let response = send(request()).await;
        assert_eq!(response.status, 200, "{response:?}");
        let own_origin = format!("http://{}", replica.rest_address());
        let from_a_page = send(request().header(header::ORIGIN, own_origin)).await;
        from_a_page.assert_error(415, "the Content-Type header is missing");
    }
}

#[tokio::test]
async fn oversized_body_is_rejected() {
    let replica = Replica::scripted_with(|settings| settings.rest.max_body_size = 100_000).await;
    let _clock = StoppedClock::new();
    for size in [100_001, 3_000_000] {
        let body = format!("{{\"addresses\": [\"{}\"]}}", "a".repeat(size));
        let request = replica
            .request(Method::POST, REGISTER)
            .header(header::CONTENT_TYPE, "application/json")
            .body(body);
        send(request)
            .await
            .assert_error(413, "body: must be at most 100000 bytes long");
    }
    // A client that sends `Expect: 100-continue` is rejected before it sends the body.
    let head = "POST /api/v1/nodes/register HTTP/1.1\r\nhost: a\r\nexpect: 100-continue\r\n\
                content-type: application/json\r\ncontent-length: 100001\r\nconnection: close\r\n\r\n";
    let response = exchange(replica.connect().await, head.as_bytes()).await;
    assert!(response.starts_with("HTTP/1.1 413 "), "{response}");
}

#[tokio::test(flavor = "multi_thread")]
async fn unknown_paths_and_methods_return_json_errors() {
    let replica = Replica::start().await;
    for path in [
        "/nowhere",
        "/api/v1",
        "/api/v1/nodes/",
        "/api/v1/nodes/a/b/c",
        "/api/v2/nodes",
        "/docs/missing.js",
    ] {
        let response = replica.get(path).await;
        response.assert_error(404, "there is no resource at /");
    }
    for (method, path, allowed) in [
        (Method::DELETE, "/api/v1/nodes/active", "GET,HEAD"),
        (Method::PUT, REGISTER, "POST"),
        (Method::POST, "/api/v1/files/f1", "GET,HEAD,DELETE"),
        (Method::PATCH, "/api/v1/chunks/c1/locations", "GET,HEAD,PUT"),
        (Method::TRACE, "/", "GET,HEAD"),
    ] {
        let response = replica.request(method.clone(), path).send().await.unwrap();
        assert_eq!(response.status(), 405, "{method} {path}");
        assert_eq!(response.headers()["allow"], allowed, "{method} {path}");
        let body: serde_json::Value = response.json().await.unwrap();
        assert_eq!(body["error"], "method not allowed");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn invalid_request_targets_are_rejected() {
    let replica = Replica::start().await;
    let response = replica.get("/api/v1/nodes/%FF").await;
    response.assert_error(400, "the id in the path is not UTF-8");
    let response = replica.get("/api/v1/nodes/%00").await;
    response.assert_error(400, "node_id: must not contain control characters");
    let endless = "x".repeat(33_000);
    let response = replica.get(&format!("/api/v1/files/{endless}")).await;
    response.assert_error(414, "path and query must be at most");
}

#[tokio::test(flavor = "multi_thread")]
async fn head_requests_match_get_requests() {
    let replica = Replica::start().await;
    replica.register_node("n1").await;
    for path in [
        "/",
        "/health",
        "/api/v1/nodes/n1",
        "/api/v1/nodes/unknown",
        "/docs/",
        "/api/openapi.json",
    ] {
        let get = replica.request(Method::GET, path).send().await.unwrap();
        let head = replica.request(Method::HEAD, path).send().await.unwrap();
        assert_eq!(head.status(), get.status(), "{path}");
        assert_eq!(
            head.headers()["content-type"],
            get.headers()["content-type"],
            "{path}"
        );
        assert!(head.bytes().await.unwrap().is_empty());
    }
}
