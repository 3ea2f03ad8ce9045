//! Paging, causes and retry safety of the typed client, tested with real HTTP servers.

use std::sync::Arc;
use std::time::Duration;

use futures::TryStreamExt as _;
use serde_json::{Value, json};
use tonic::{Code, Status};
use zephyrfs_fixtures::http::{FakeServer, Reaction};
use zephyrfs_proto::coordinator::{
    AbortUploadRequest, BeginUploadsRequest, CommitUploadsRequest, ComposeFileRequest, Refusal,
};

use super::{Api, FolderQuery};
use crate::{Cause, Client, ClientError, StatusCode};

fn api(server: &FakeServer) -> Api {
    let client = Client::new(server.url().parse().unwrap(), "test/1.0");
    Api::new(Arc::new(client), Duration::from_secs(30))
}

fn server(bodies: &[Value]) -> FakeServer {
    FakeServer::start(bodies.iter().map(|body| Reaction::reply(200, body.to_string())))
}

fn page(ids: &[&str], next_page_token: Option<&str>) -> Value {
    let items: Vec<_> = ids.iter().map(|id| json!({"file_id": id})).collect();
    json!({"items": items, "next_page_token": next_page_token})
}

#[tokio::test]
async fn list_continues_after_an_empty_page_and_ends_at_an_empty_token() {
    let server = server(&[
        page(&["a", "b"], Some("1")),
        page(&[], Some("2")),
        page(&["c"], Some("")),
    ]);
    let files = api(&server).files("p").items();
    let ids: Vec<_> = files.map_ok(|file| file.file_id).try_collect().await.unwrap();
    assert_eq!(ids, ["a", "b", "c"]);
    assert_eq!(
        server.lines(),
        [
            "GET /api/v1/files?limit=1000&prefix=p",
            "GET /api/v1/files?limit=1000&prefix=p&page_token=1",
            "GET /api/v1/files?limit=1000&prefix=p&page_token=2",
        ]
    );
}

#[tokio::test]
async fn first_item_needs_no_further_page() {
    let server = server(&[page(&[], Some("1")), page(&["a"], Some("2"))]);
    let first = api(&server).entries("").first().await.unwrap();
    assert_eq!(first.unwrap().file_id, "a");
    assert_eq!(
        server.lines(),
        [
            "GET /api/v1/files?limit=1&all_kinds=true",
            "GET /api/v1/files?limit=1&all_kinds=true&page_token=1",
        ]
    );
}

#[tokio::test]
async fn page_that_refers_to_itself_is_noticed() {
    let server = server(&[page(&["a"], Some("1")), page(&["b"], Some("1"))]);
    let mut pages = api(&server).files("");
    for is_stuck in [false, true] {
        pages.next_page().await.unwrap().unwrap();
        assert_eq!(pages.is_stuck(), is_stuck);
    }
    let error = pages.next_page().await.unwrap_err();
    assert!(error.to_string().contains("refers to itself"), "{error}");
    assert_eq!(server.lines().len(), 2);
}

#[tokio::test]
async fn sample_is_taken_from_the_first_page_with_items() {
    let server = server(&[
        page(&[], Some("1")),
        page(&[], Some("2")),
        page(&["a", "b"], Some("3")),
    ]);
    assert_eq!(api(&server).files("").first_items().await.unwrap().len(), 2);
    assert_eq!(server.lines().len(), 3);
}

#[tokio::test]
async fn first_entry_of_a_folder_is_found_behind_empty_pages() {
    let last = json!({"items": [{"file": {"file_id": "a"}}]});
    let server = server(&[page(&[], Some("1")), page(&[], Some("2")), last]);
    let first = api(&server)
        .first_in_folder(&FolderQuery::default())
        .await
        .unwrap();
    assert_eq!(first.unwrap().file_id, "a");
}

#[tokio::test]
async fn only_writes_that_need_a_key_have_one() {
    let server = server(&[json!({})]);
    let api = api(&server);
    let upload = AbortUploadRequest::default();
    api.begin_uploads(&BeginUploadsRequest::default()).await.unwrap();
    api.commit_uploads(&CommitUploadsRequest::default())
        .await
        .unwrap();
    api.abort_upload(&upload).await.unwrap();
    api.abort_upload_once(&upload).await.unwrap();
    api.compose(&ComposeFileRequest::default()).await.unwrap();
    api.discard_file("a").await.unwrap();
    api.delete_file("a").await.unwrap();
    let received = server.received();
    let requests: Vec<_> = received
        .iter()
        .map(|request| (request.line.as_str(), request.key.is_some()))
        .collect();
    assert_eq!(
        requests,
        [
            ("POST /api/v1/uploads", false),
            ("POST /api/v1/uploads/commit", true),
            ("POST /api/v1/uploads/abort", false),
            ("POST /api/v1/uploads/abort", true),
            ("POST /api/v1/compositions", true),
            ("DELETE /api/v1/files/a", false),
            ("DELETE /api/v1/files/a", true),
        ]
    );
}

#[tokio::test]
async fn batch_tells_that_an_earlier_attempt_may_have_taken_effect() {
    let unknown = Reaction::reply(504, r#"{"error":"unknown outcome","details":"too late"}"#);
    let server = FakeServer::start([unknown, Reaction::reply(200, "{}")]);
    for follows_unknown_outcome in [true, false] {
        let batch = api(&server)
            .commit_uploads(&CommitUploadsRequest::default())
            .await
            .unwrap();
        assert_eq!(batch.follows_unknown_outcome, follows_unknown_outcome);
        assert_eq!(batch.url, server.url());
    }
}

#[tokio::test]
async fn circuit_breaker_stops_all_clones_after_an_outage() {
    // A 404 that is not JSON means that no coordinator is at this address.
    let server = FakeServer::start([Reaction::reply(404, "nothing"), Reaction::reply(200, "{}")]);
    let guarded = api(&server).with_circuit_breaker();
    let clone = guarded.clone();
    guarded.cluster_status().await.unwrap_err();
    let error = clone.cluster_status().await.unwrap_err();
    assert!(matches!(error, ClientError::Unavailable { .. }), "{error}");
    assert_eq!(server.lines().len(), 1);

    let unguarded = api(&server);
    unguarded.give_up();
    unguarded.cluster_status().await.unwrap();
}

#[tokio::test]
async fn responses_have_a_cause_by_their_name_and_not_by_their_wording() {
    let named = |name: &str| json!({"error": name, "details": "any text"});
    let worded = |text: &str| json!({"success": false, "message": text});
    for (status, body, cause) in [
        (404, named("file not found"), None),
        (403, named("receipt missing"), Some(Cause::ReceiptMissing)),
        (404, worded("there is no resource at /api/v1/x"), None),
        (507, worded("no active node has room"), None),
    ] {
        let server = FakeServer::start([Reaction::reply(status, body.to_string())]);
        let error = api(&server).cluster_status().await.unwrap_err();
        assert_eq!(error.cause(), cause, "{body}");
        assert_eq!(error.duplicate().cause(), cause, "{body}");
        assert_eq!(error.status(), StatusCode::from_u16(status).ok());
    }
}

#[tokio::test]
async fn missing_route_means_an_old_coordinator_and_not_a_missing_item() {
    let server = FakeServer::start([Reaction::reply(
        404,
        r#"{"error":"not found","details":"no route"}"#,
    )]);
    let error = api(&server).file("a").await.unwrap_err();
    assert!(matches!(error, ClientError::CoordinatorTooOld { .. }), "{error}");
    assert_eq!(server.lines().len(), 1);
}

#[test]
fn refusals_have_a_cause_by_their_fields() {
    let absent = "no active node has room: all 3 nodes are inactive";
    for (error, cause, details, expected) in [
        ("unknown outcome", "", "", Some(Cause::UnknownOutcome)),
        ("upload not found", "", "", Some(Cause::UploadNotFound)),
        ("too few copies", "", "", Some(Cause::TooFewCopies)),
        ("receipt missing", "", "", Some(Cause::ReceiptMissing)),
        ("quota exceeded", "", "", None),
        (
            "no node has room",
            "no active nodes",
            "",
            Some(Cause::NoActiveNodes),
        ),
        ("no node has room", "nodes full", absent, Some(Cause::NodesFull)),
        ("no node has room", "", absent, None),
        (
            "too few copies",
            "a cause of a later release",
            "",
            Some(Cause::TooFewCopies),
        ),
    ] {
        let refusal = Refusal {
            error: error.to_owned(),
            cause: cause.to_owned(),
            details: details.to_owned(),
            ..Refusal::default()
        };
        assert_eq!(Cause::of_refusal(&refusal), expected, "{refusal:?}");
    }
}

#[test]
fn grpc_statuses_have_a_cause_by_their_code_or_their_wording() {
    for (code, message, expected) in [
        (Code::Unimplemented, "", Some(Cause::UnknownRoute)),
        (Code::PermissionDenied, "a node must not call DeleteFile", None),
        (
            Code::ResourceExhausted,
            "decoded message length too large",
            Some(Cause::MessageTooLarge),
        ),
        (Code::ResourceExhausted, "too many watchers", None),
    ] {
        assert_eq!(
            Cause::of_grpc_status(&Status::new(code, message)),
            expected,
            "{message}"
        );
    }
}
