//! Requests are exported as OpenTelemetry spans, and logged at the debug level.

use std::collections::BTreeMap;
use std::io::Read as _;
use std::sync::{Arc, Mutex};

use axum::Router;
use axum::body::Bytes;
use axum::extract::State;
use axum::http::{HeaderMap, Uri};
use axum::routing::post;
use flate2::read::GzDecoder;
use opentelemetry_proto::tonic::collector::trace::v1::ExportTraceServiceRequest;
use opentelemetry_proto::tonic::common::v1::any_value::Value;
use opentelemetry_proto::tonic::trace::v1::Span;
use prost::Message as _;
use serde_json::json;
use zephyrfs_proto::coordinator::GetNetworkStatusRequest;
use zephyrfs_tests::{TestNode, until};

type Received = Arc<Mutex<Vec<Span>>>;

/// Starts a collector that keeps all spans. Returns its address.
async fn collector(received: Received) -> String {
    let receive = async |State(received): State<Received>, body: Bytes| {
        let request = ExportTraceServiceRequest::decode(body).unwrap();
        let spans = request.resource_spans.into_iter();
        let spans = spans
            .flat_map(|resource| resource.scope_spans)
            .flat_map(|scope| scope.spans);
        received.lock().unwrap().extend(spans);
    };
    let app = Router::new()
        .route("/v1/traces", post(receive))
        .with_state(received);
    let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = format!("http://{}", listener.local_addr().unwrap());
    tokio::spawn(async move { axum::serve(listener, app).await });
    address
}

fn attributes(span: &Span) -> BTreeMap<&str, Option<&Value>> {
    let pairs = span.attributes.iter().map(|pair| {
        let value = pair.value.as_ref().and_then(|value| value.value.as_ref());
        (pair.key.as_str(), value)
    });
    pairs.collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn request_continues_the_trace_of_its_client() {
    let received = Received::default();
    let address = collector(Arc::clone(&received)).await;
    let variables = [
        ("OTEL_EXPORTER_OTLP_ENDPOINT", address.as_str()),
        ("OTEL_BSP_SCHEDULE_DELAY", "50"),
    ];
    let mut node = TestNode::start_with(&variables, &[]).await;
    node.register_nodes(1).await;
    let file = json!({"file_id": "f", "file_name": "f", "file_size": 0, "file_hash": "h", "chunks": []});
    let url = format!("{}/api/v1/files/register", node.rest().base());
    let request = node.rest().http().post(url).json(&file);
    let request = request
        .header(
            "traceparent",
            "00-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-01",
        )
        .header("x-request-id", "proxy-7");
    assert_eq!(request.send().await.unwrap().status(), 201);
    let span = until("the span has arrived", async || {
        let received = received.lock().unwrap();
        let own = received
            .iter()
            .find(|span| span.name == "POST /api/v1/files/register");
        own.cloned()
    })
    .await;
    assert_eq!(
        span.trace_id,
        0x0af7_6519_16cd_43dd_8448_eb21_1c80_319c_u128.to_be_bytes()
    );
    assert_eq!(span.parent_span_id, 0xb7ad_6b71_6920_3331_u64.to_be_bytes());
    let attributes = attributes(&span);
    assert_eq!(
        attributes["http.response.status_code"],
        Some(&Value::IntValue(201)),
        "{span:?}"
    );
    assert_eq!(
        attributes["zephyrfs.request_id"],
        Some(&Value::StringValue("proxy-7".to_owned()))
    );
    assert!(attributes.contains_key("zephyrfs.log_sync_ms"), "{span:?}");

    let mut grpc = node.grpc().await;
    grpc.get_network_status(GetNetworkStatusRequest {}).await.unwrap();
    assert_eq!(node.stop().await, Some(0));
    let is_last = |span: &Span| span.name == "zephyrfs.coordinator.CoordinatorService/GetNetworkStatus";
    assert!(
        received.lock().unwrap().iter().any(is_last),
        "the last spans are sent"
    );
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "scripts/test slow"]
async fn unreachable_collector_is_reported_once() {
    let variables = [
        ("OTEL_EXPORTER_OTLP_ENDPOINT", "http://127.0.0.1:1"),
        ("OTEL_BSP_SCHEDULE_DELAY", "20"),
    ];
    let mut node = TestNode::start_with(&variables, &[]).await;
    let problem = "Cannot send spans to the collector; they are dropped until it accepts them";
    until("the problem is reported", async || {
        node.rest().get("/api/v1/nodes").await;
        (!node.events(problem).is_empty()).then_some(())
    })
    .await;
    for _ in 0..20 {
        assert_eq!(node.rest().get("/api/v1/nodes").await.status, 200);
    }
    assert_eq!(node.stop().await, Some(0));
    assert_eq!(node.events(problem).len(), 1);
}

#[tokio::test(flavor = "multi_thread")]
async fn malformed_header_is_reported_without_its_value() {
    for (headers, is_reported) in [("a=1, key=hunter2,", false), ("a=1,Authorization: hunter2", true)] {
        let environment = [("OTEL_EXPORTER_OTLP_HEADERS", headers)];
        let node = TestNode::start_with(&environment, &["--set", "spans.collector=http://127.0.0.1:1"]).await;
        let log = node.log().concat();
        assert_eq!(log.contains("must be a list of name=value"), is_reported, "{log}");
        assert!(!log.contains("hunter2"), "{log}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn huge_queue_is_limited() {
    let size = usize::MAX.to_string();
    let environment = [
        ("OTEL_BSP_MAX_QUEUE_SIZE", &*size),
        ("OTEL_BSP_MAX_EXPORT_BATCH_SIZE", &size),
    ];
    let mut node = TestNode::start_with(&environment, &["--set", "spans.collector=http://127.0.0.1:1"]).await;
    assert!(
        node.log()
            .concat()
            .contains("OTEL_BSP_MAX_QUEUE_SIZE is too large")
    );
    assert_eq!(node.stop().await, Some(0));
}

#[tokio::test(flavor = "multi_thread")]
async fn standard_variables_apply() {
    let received = Arc::new(Mutex::new(Vec::new()));
    let shared = Arc::clone(&received);
    let receive = move |uri: Uri, headers: HeaderMap, body: Bytes| async move {
        let mut message = body.to_vec();
        if headers.contains_key("content-encoding") {
            message.clear();
            GzDecoder::new(&body[..]).read_to_end(&mut message).unwrap();
        }
        let mut request = ExportTraceServiceRequest::decode(&message[..]).unwrap();
        let attributes = request.resource_spans.remove(0).resource.unwrap().attributes;
        let name = attributes.into_iter().find(|pair| pair.key == "service.name");
        if let Some(Value::StringValue(name)) = name.unwrap().value.unwrap().value {
            shared.lock().unwrap().push(format!("{uri} {name}"));
        }
    };
    let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = format!("http://{}", listener.local_addr().unwrap());
    tokio::spawn(async move { axum::serve(listener, Router::new().fallback(receive)).await });
    let other = format!("{address}/other");
    let named = ("OTEL_RESOURCE_ATTRIBUTES", "service.name=eu");
    for (variables, expected) in [
        (&[("OTEL_SDK_DISABLED", "TRUE")][..], None),
        (&[("OTEL_TRACES_EXPORTER", "none")], None),
        (&[("OTEL_EXPORTER_OTLP_TRACES_ENDPOINT", "no url")], None),
        (&[("OTEL_EXPORTER_OTLP_CERTIFICATE", "/missing")], None),
        (
            &[("OTEL_EXPORTER_OTLP_TRACES_ENDPOINT", &other)],
            Some("/other coordinator"),
        ),
        (
            &[named, ("OTEL_EXPORTER_OTLP_COMPRESSION", "gzip")],
            Some("/v1/traces eu"),
        ),
        (
            &[
                named,
                ("OTEL_SERVICE_NAME", "own"),
                ("OTEL_EXPORTER_OTLP_PROTOCOL", "grpc"),
            ],
            Some("/v1/traces own"),
        ),
    ] {
        let general = [("OTEL_EXPORTER_OTLP_ENDPOINT", address.as_str())];
        let mut node = TestNode::start_with(&[&general, variables].concat(), &[]).await;
        node.rest().get("/api/v1/nodes").await;
        assert_eq!(node.stop().await, Some(0));
        let found = std::mem::take(&mut *received.lock().unwrap());
        assert_eq!(found.first().map(String::as_str), expected, "{variables:?}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn debug_level_logs_each_request_but_no_token() {
    let mut node = TestNode::start_with(&[("LOG_LEVEL", "debug")], &[]).await;
    let created = node
        .rest()
        .post("/api/v1/tokens", &json!({"name": "n", "role": "viewer"}))
        .await;
    let token = created.body["token"].as_str().unwrap();
    for path in [
        "files/missing",
        &format!("tokens/{token}"),
        &format!("mistyped/{token}"),
    ] {
        node.rest()
            .request("DELETE", &format!("/api/v1/{path}"), None)
            .await;
    }
    node.grpc()
        .await
        .get_network_status(GetNetworkStatusRequest {})
        .await
        .unwrap();
    assert_eq!(node.stop().await, Some(0));
    let events = node.events("Request answered");
    let logged: Vec<_> = events
        .iter()
        .map(|event| (event["path"].as_str().unwrap(), &event["status"]))
        .collect();
    let rpc = "/zephyrfs.coordinator.CoordinatorService/GetNetworkStatus";
    for expected in [
        ("/api/v1/files/missing", &json!(404)),
        ("unmatched", &json!(404)),
        (rpc, &json!(0)),
    ] {
        assert!(logged.contains(&expected), "{logged:?}");
    }
    assert!(!node.log().concat().contains(token));
}
