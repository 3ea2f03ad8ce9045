//! Deadlines of requests: the response arrives before the client gives up, and says whether a write may have been
//! applied.

use std::time::{Duration, Instant};

use tonic::Code;
use zephyrfs_coordinator::service::{RequestContext, ServiceError};

use crate::harness::Replica;
use crate::harness::calls::Call;
use crate::harness::client::{Transport, over_both};
use crate::harness::requests::{registration, wire_file};
use crate::harness::rest::{column, items};
use crate::harness::scripted_engine::Script;

over_both!(client_deadline_is_enforced);
async fn client_deadline_is_enforced(transport: Transport) {
    let replica = Replica::scripted().await;
    let client = replica.client(transport);
    let never = client.with("consistency", "local").with("at-least", "1000000");
    let reply = never.call_until_deadline(Call::ListNodes).await;
    let reason = "the deadline passed while reading the list of nodes";
    reply.assert_error(504, Code::DeadlineExceeded, reason);
    if transport == Transport::Grpc {
        let reply = client.with("grpc-timeout", "soon").call(Call::ListNodes).await;
        reply.assert_invalid("grpc-timeout: ");
    }
}

over_both!(write_without_leader_is_unavailable);
async fn write_without_leader_is_unavailable(transport: Transport) {
    let replica = Replica::scripted().await;
    let client = replica.client(transport);
    replica.configure(|script| script.leader = None);
    let node = registration("n");
    let reply = client.call_until_deadline(Call::RegisterNode(&node)).await;
    reply.assert_error(503, Code::Unavailable, "");
    assert_eq!(reply.message(), "there is no leader");
}

over_both!(read_that_times_out_without_leader_is_unavailable);
async fn read_that_times_out_without_leader_is_unavailable(transport: Transport) {
    let replica = Replica::scripted().await;
    let client = replica.client(transport);
    replica.fill().await;
    replica.configure(Script::lose_quorum);
    let late = "the deadline passed while reading the file; this replica has applied index 2";
    for not_ready in [None, Some("no majority answers")] {
        replica.configure(|script| script.not_ready = not_ready);
        let reply = client.call_until_deadline(Call::GetFile("f")).await;
        let reason = not_ready.unwrap_or("there is no leader");
        reply.assert_error(503, Code::Unavailable, reason);
        assert_eq!(reply.message(), format!("{reason}; {late}"));
    }
}

over_both!(drain_status_lists_chunks_found_before_the_deadline);
async fn drain_status_lists_chunks_found_before_the_deadline(transport: Transport) {
    let replica = Replica::scripted().await;
    let client = replica.client(transport);
    replica.fill().await;
    replica.store("c", &["n"]).await;
    client.ok(Call::ForceDrain("n")).await;
    replica.configure(|script| script.scan_hangs = true);
    let reply = client.call_until_deadline(Call::DrainStatus("n", 2)).await;
    reply.assert_status(200, Code::Ok);
    assert_eq!(column(&reply.body["chunks"], "chunk_id"), ["c"]);
    assert_eq!(reply.body["copies_left"], 1);
}

over_both!(write_without_answer_from_leader_has_unknown_outcome);
async fn write_without_answer_from_leader_has_unknown_outcome(transport: Transport) {
    let replica = Replica::scripted().await;
    let client = replica.client(transport);
    replica.configure(|script| script.loses_writes = true);
    let node = registration("n");
    let reply = client.call_until_deadline(Call::RegisterNode(&node)).await;
    let reason = "the leader did not answer; the write may or may not take effect";
    reply.assert_error(504, Code::DeadlineExceeded, reason);
}

over_both!(each_file_of_a_request_has_the_status_of_a_missed_deadline);
async fn each_file_of_a_request_has_the_status_of_a_missed_deadline(transport: Transport) {
    let replica = Replica::scripted().await;
    let client = replica.client(transport);
    replica.configure(|script| script.loses_writes = true);
    // More files than are registered at the same time: the last ones are never sent to the leader.
    let files: Vec<_> = (0..300).map(|at| wire_file(&format!("f{at}"), &[])).collect();
    let reply = client.call_until_deadline(Call::RegisterFiles(&files)).await;
    reply.assert_status(200, Code::Ok);
    let (status, field) = transport.pick((504, "details"), (Code::DeadlineExceeded as i32, "message"));
    for result in items(&reply.body["results"]) {
        assert_eq!(result["status"], status, "{result}");
    }
    let messages = column(&reply.body["results"], field);
    assert_eq!(messages.len(), 300);
    assert!(messages[0].starts_with("the leader did not answer"), "{reply:?}");
    assert!(messages[299].starts_with("the deadline passed"), "{reply:?}");
}

over_both!(heartbeat_of_inactive_node_fails_without_leader);
async fn heartbeat_of_inactive_node_fails_without_leader(transport: Transport) {
    let replica = Replica::scripted().await;
    let client = replica.client(transport);
    replica.fill().await;
    replica.expire("n").await;
    replica.configure(|script| script.leader = None);
    let client = client.with_timeout(Duration::from_secs(8));
    let early = Duration::from_secs(5);
    let reply = client.call_blocked(Call::Heartbeat("n"), early).await;
    reply.assert_error(503, Code::Unavailable, "");
    assert_eq!(reply.message(), "there is no leader");
}

#[tokio::test(flavor = "multi_thread")]
async fn expired_deadline_prevents_cluster_change() {
    let replica = Replica::scripted().await;
    let context = RequestContext {
        deadline: Some(Instant::now()),
        ..RequestContext::default()
    };
    let error = replica
        .service
        .cluster
        .resize_cluster(3, context)
        .await
        .unwrap_err();
    assert!(
        matches!(&error, ServiceError::DeadlineExceeded { reason } if reason.contains("nothing was changed")),
        "{error:?}"
    );
    assert_eq!(replica.scripted_engine().changes(), []);
}

#[tokio::test(flavor = "multi_thread")]
async fn read_waits_for_at_least_index_until_request_timeout() {
    let replica = Replica::start_with(|settings| {
        settings.rest.request_timeout = Duration::from_millis(300);
    })
    .await;
    let late = replica.get("/api/v1/files?at_least=1000000").await;
    late.assert_error(504, "");
    assert_eq!(late.body["error"], "deadline exceeded");
}
