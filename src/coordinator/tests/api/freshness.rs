//! Consistency levels and staleness bounds of all reads.

use std::time::Duration;

use reqwest::Method;
use tokio::time::advance;
use tonic::Code;

use crate::harness::calls::Call;
use crate::harness::client::{Transport, over_both};
use crate::harness::clock::StoppedClock;
use crate::harness::requests::registration;
use crate::harness::rest::send;
use crate::harness::scripted_engine::Script;
use crate::harness::{Replica, TIMEOUT};

const READS: [Call<'_>; 12] = [
    Call::GetFile("f"),
    Call::ListFiles,
    Call::GetChunk("c"),
    Call::Locations("c", 0),
    Call::FindChunks(&["c"]),
    Call::ExplainChunk("c"),
    Call::ListNodes,
    Call::ActiveNodes,
    Call::GetNode("n"),
    Call::NetworkStatus,
    Call::NetworkStats,
    Call::ListTasks,
];

over_both!(each_consistency_level_sees_an_earlier_write);
async fn each_consistency_level_sees_an_earlier_write(transport: Transport) {
    let replica = Replica::start().await;
    let client = replica.client(transport);
    let written = client.call(Call::RegisterNode(&registration("n"))).await.index;
    let after = client.with("at-least", &written.unwrap().to_string());
    for client in [
        after.with("consistency", "linearizable"),
        client.with("consistency", "leader"),
        after.with("consistency", "local").with("max-staleness", "1m"),
    ] {
        let reply = client.call(Call::GetNode("n")).await;
        reply.assert_status(200, Code::Ok);
        assert!(reply.index >= written && reply.body["success"] != false);
    }
}

over_both!(only_local_reads_succeed_without_leader);
async fn only_local_reads_succeed_without_leader(transport: Transport) {
    let replica = Replica::scripted().await;
    let client = replica.client(transport);
    replica.fill().await;
    let [local, leader, linearizable] =
        ["local", "leader", "linearizable"].map(|level| client.with("consistency", level));
    for read in READS {
        for client in [&local, &leader, &linearizable] {
            client.ok(read).await;
        }
    }
    replica.configure(|script| script.leader = None);
    for read in READS {
        local.with("max-staleness", "1h").ok(read).await;
        for client in [&client, &leader, &linearizable] {
            let reply = client.call(read).await;
            assert_eq!(reply.body["details"], "there is no leader", "{read:?}");
            reply.assert_status(503, Code::Unavailable);
        }
    }
}

over_both!(read_waits_for_at_least_index_until_deadline);
async fn read_waits_for_at_least_index_until_deadline(transport: Transport) {
    let replica = Replica::scripted().await;
    let client = replica.client(transport);
    replica.fill().await;
    let progress = "this replica has applied index 2";
    for read in READS {
        client.with("at-least", "2").ok(read).await;
        let reply = client.with("at-least", "3").call_until_deadline(read).await;
        reply.assert_error(504, Code::DeadlineExceeded, "");
        assert!(reply.message().ends_with(progress), "{read:?}: {reply:?}");
    }
}

over_both!(invalid_freshness_parameters_are_named);
async fn invalid_freshness_parameters_are_named(transport: Transport) {
    let replica = Replica::scripted().await;
    let client = replica.client(transport);
    replica.fill().await;
    for (client, name, value) in [
        (&client, "consistency", "strong"),
        (&client, "at-least", "-1"),
        (&client.with("consistency", "local"), "max-staleness", "soon"),
        // Only gRPC rejects a valid bound on a read that is not local.
        (&client, "max-staleness", transport.pick("soon", "5s")),
    ] {
        let details = format!("{}: ", name.replace('-', transport.pick("_", "-")));
        for read in READS {
            client.with(name, value).call(read).await.assert_invalid(&details);
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn local_explanation_does_not_wait_for_leader() {
    let replica = Replica::scripted().await;
    replica.fill().await;
    replica.configure(|script| script.leader = None);
    let explained = replica.get("/api/v1/chunks/c/explain?consistency=local");
    let explained = tokio::time::timeout(TIMEOUT, explained).await.unwrap();
    assert_eq!(explained.body["replicas"][0]["node_id"], "n", "{explained:?}");
    assert_eq!(explained.body["candidates"][0]["node_id"], "n", "{explained:?}");
}

#[tokio::test]
async fn local_reads_do_not_queue_behind_reads_that_wait_for_quorum() {
    let replica = Replica::scripted().await;
    let _clock = StoppedClock::new();
    replica.fill().await;
    replica.configure(Script::lose_quorum);
    let waiting = replica.request(Method::GET, "/api/v1/repair");
    let waiting = tokio::spawn(send(waiting.header("request-timeout", "5s")));
    replica.scripted_engine().wait_until_blocked().await;
    for path in ["/api/v1/repair", "/api/v1/why/node/n", "/api/v1/why/chunk/c"] {
        let local = replica.request(Method::GET, &format!("{path}?consistency=local"));
        let response = send(local.header("request-timeout", "3s")).await;
        assert_eq!(response.status, 200, "{path}: {response:?}");
    }
    assert!(
        !waiting.is_finished(),
        "the linearizable read must still wait for a leader"
    );
    advance(Duration::from_secs(5)).await;
    assert_eq!(waiting.await.unwrap().status, 503);
}

#[tokio::test(flavor = "multi_thread")]
async fn searches_without_a_turn_wait_for_the_quorum_together() {
    let replica = Replica::scripted().await;
    replica.fill().await;
    replica.configure(Script::lose_quorum);
    // If they waited for a turn first, the engine could only refuse a few at a time.
    let mut searches = tokio::task::JoinSet::new();
    for _ in 0..20 {
        let search = replica.request(Method::GET, "/api/v1/why/chunk/c");
        searches.spawn(send(search));
        replica.scripted_engine().wait_until_blocked().await;
    }
    assert!(searches.try_join_next().is_none());
}
