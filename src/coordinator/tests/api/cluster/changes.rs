//! Cluster membership changes: the requests that reach the engine and the responses to clients.

use std::time::Duration;

use serde_json::json;
use tonic::Code;
use zephyrfs_core::engine::{ClusterChange, ClusterError};

use crate::harness::calls::Call;
use crate::harness::client::{Transport, over_both};
use crate::harness::clock::StoppedClock;
use crate::harness::requests::owned;
use crate::harness::{DEFAULT_DEADLINE, Replica};

over_both!(cluster_changes_reach_the_engine);
async fn cluster_changes_reach_the_engine(transport: Transport) {
    let replica = Replica::scripted().await;
    let client = replica.client(transport);
    let to = |name: Option<&str>| ClusterChange::TransferLeader {
        to: name.map(str::to_owned),
    };
    let name = "c".to_owned();
    let cases = [
        (Call::TransferLeader(None), to(None)),
        (Call::TransferLeader(Some("b")), to(Some("b"))),
        (Call::RemoveMember("c"), ClusterChange::RemoveMember { name }),
        (Call::Resize(5), ClusterChange::Resize { replicas: 5 }),
    ];
    for (call, _) in &cases {
        let reply = client.call(*call).await;
        reply.assert_status(200, Code::Ok);
        assert_eq!(reply.body, json!({"success": true, "message": "done"}));
        assert!(reply.index.is_some());
    }
    let (changes, _): (Vec<_>, Vec<_>) = replica.scripted_engine().changes().into_iter().unzip();
    assert_eq!(changes, cases.map(|(_, change)| change));
}

over_both!(cluster_change_gets_the_client_deadline);
async fn cluster_change_gets_the_client_deadline(transport: Transport) {
    let replica = Replica::scripted().await;
    let client = replica.client(transport);
    let _clock = StoppedClock::new();
    let timeout = Duration::from_secs(2);
    client.ok(Call::Resize(3)).await;
    client.with_timeout(timeout).ok(Call::Resize(3)).await;
    let [(_, default), (_, limited)] = replica.scripted_engine().changes().try_into().unwrap();
    assert!(default > timeout && default <= DEFAULT_DEADLINE, "{default:?}");
    assert_eq!(limited, Duration::from_millis(1_900));
}

over_both!(engine_errors_reach_the_client_with_their_reason);
async fn engine_errors_reach_the_client_with_their_reason(transport: Transport) {
    let replica = Replica::scripted().await;
    let client = replica.client(transport);
    let because = "because of this";
    let reason = || because.to_owned();
    let no_such = ClusterError::NoSuchMember {
        name: "x".to_owned(),
        known: owned(&["a", "b"]),
    };
    let unavailable = ClusterError::Unavailable { reason: reason() };
    let unknown = ClusterError::UnknownOutcome { reason: reason() };
    let advice = "because of this; the change may or may not take effect: check the cluster status";
    for (error, http, grpc, details) in [
        (no_such, 404, Code::Ok, "no member named \"x\"; members: a, b"),
        (ClusterError::Refused { reason: reason() }, 409, Code::Ok, because),
        (unavailable, 503, Code::Unavailable, because),
        (unknown, 504, Code::DeadlineExceeded, advice),
    ] {
        replica.configure(|script| script.change = Err(error));
        let reply = client.call(Call::RemoveMember("x")).await;
        reply.assert_error(http, grpc, details);
    }
}

over_both!(invalid_cluster_changes_do_not_reach_the_engine);
async fn invalid_cluster_changes_do_not_reach_the_engine(transport: Transport) {
    let replica = Replica::scripted().await;
    let client = replica.client(transport);
    let long = "x".repeat(257);
    for (call, details) in [
        (Call::Resize(-1), "replicas: "),
        (Call::Resize(0), "replicas: must be from 1 to 99, got 0"),
        (Call::Resize(100), "replicas: must be from 1 to 99, got 100"),
        (
            Call::TransferLeader(Some("a\nb")),
            "to: must not contain control characters",
        ),
        (Call::RemoveMember(&long), "name: must be at most 256 bytes long"),
        transport.pick(
            (Call::TransferLeader(Some("")), "to: must not be empty"),
            (Call::RemoveMember(""), "name: "),
        ),
    ] {
        client.call(call).await.assert_invalid(details);
    }
    if transport == Transport::Rest {
        let response = replica.post("/api/v1/cluster/resize", json!({})).await;
        response.assert_error(400, "body: missing field `replicas`");
    }
    assert_eq!(replica.scripted_engine().changes(), []);
}

over_both!(single_replica_rejects_cluster_changes_with_a_reason);
async fn single_replica_rejects_cluster_changes_with_a_reason(transport: Transport) {
    let replica = Replica::start().await;
    let client = replica.client(transport);
    let transfer = Call::TransferLeader;
    for (call, http, details) in [
        (transfer(None), 409, "no other member could lead"),
        (transfer(Some("b")), 404, "no member named \"b\"; members: alone"),
        (Call::RemoveMember("b"), 404, "no member named \"b\""),
        (Call::RemoveMember("alone"), 409, "alone is the only voter"),
    ] {
        client.call(call).await.assert_error(http, Code::Ok, details);
    }
    let done = client.ok(transfer(Some("alone"))).await;
    assert_eq!(done["message"], "alone is already the leader");
    assert_eq!(client.ok(Call::Resize(1)).await["success"], true);
    let more = client.call(Call::Resize(3)).await;
    more.assert_error(409, Code::Ok, "");
    for setting in ["cluster.replicas", "cluster.peers"] {
        assert!(more.message().contains(setting), "{more:?}");
    }
    if transport == Transport::Rest {
        let response = replica.post_nothing("/api/v1/cluster/transfer-leader").await;
        response.assert_error(409, "no other member could lead");
    }
}
