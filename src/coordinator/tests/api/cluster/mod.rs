//! Status of the cluster and the network. Every response contains the address of the leader.

mod changes;

use serde_json::json;
use tonic::Code;
use tonic_health::pb::HealthCheckRequest;
use tonic_health::pb::health_client::HealthClient;
use zephyrfs_core::Command;
use zephyrfs_core::command::UpdateCluster;
use zephyrfs_core::encoding::Version;
use zephyrfs_core::row::DataSettings;

use crate::harness::Replica;
use crate::harness::calls::Call;
use crate::harness::client::{Transport, over_both};
use crate::harness::requests::file;
use crate::harness::rest::column;

over_both!(single_replica_reports_itself_as_leader);
async fn single_replica_reports_itself_as_leader(transport: Transport) {
    let replica = Replica::start().await;
    let client = replica.client(transport);
    let status = client.call(Call::ClusterStatus).await;
    status.assert_status(200, Code::Ok);
    assert_eq!(status.body["engine"], "raft");
    assert_eq!(status.body["leader"], "alone");
    assert_eq!(status.body["leader_address"], "127.0.0.1:8080");
    assert_eq!(status.body["failure_tolerance"], 0);
    assert_eq!(status.body["applied_index"], status.index.unwrap());
    let id = &status.body["members"][0]["raft_id"];
    let expected = json!([{
        "name": "alone", "raft_id": id, "raft_id_text": id.to_string(), "role": "voter", "address": "127.0.0.1:8092",
        "healthy": true, "lag": 0, "newest_data_version": Version::NEWEST, "program_version": env!("CARGO_PKG_VERSION"),
        "settings": "",
    }]);
    assert_eq!(status.body["members"], expected);
}

over_both!(network_status_counts_nodes_files_and_chunks);
async fn network_status_counts_nodes_files_and_chunks(transport: Transport) {
    let replica = Replica::start().await;
    let client = replica.client(transport);
    replica.register_nodes(&["n1", "n2", "n3"]).await;
    replica.add_file(file("f", &["c1", "c2"])).await;
    let status = client.ok(Call::NetworkStatus).await;
    let mut expected = json!({
        "total_nodes": 3, "removed_nodes": 0, "active_nodes": 3, "total_storage_capacity": 3_000_000_000_u64,
        "total_storage_used": 0, "total_files": 1, "total_chunks": 2, "average_node_uptime": 0.0,
        "network_uptime_seconds": 0,
    });
    assert_eq!(status["network_stats"], expected);
    assert_eq!(column(&status["active_nodes"], "node_id"), ["n1", "n2", "n3"]);
    assert_eq!(status["active_nodes"][0]["status"], "active");
    assert_eq!(status["timestamp"], 1_700_000_000);
    if transport == Transport::Rest {
        expected["timestamp"] = json!(1_700_000_000);
        assert_eq!(client.ok(Call::NetworkStats).await, expected);
    }
}

over_both!(responses_and_errors_name_the_leader);
async fn responses_and_errors_name_the_leader(transport: Transport) {
    let replica = Replica::scripted().await;
    let client = replica.client(transport);
    for address in ["b.example:8080", "c.example:8080"] {
        replica.configure(|script| script.leader_address = Some(address));
        // These errors are returned before any handler runs.
        let malformed = client.with(transport.pick("limit", "grpc-timeout"), "x");
        for (client, call, http, grpc) in [
            (&client, Call::ListNodes, 200, Code::Ok),
            (&client, Call::GetNode("unknown"), 404, Code::Ok),
            // REST has no route for an empty id.
            (&client, Call::GetNode(""), 404, Code::InvalidArgument),
            (&malformed, Call::ListNodes, 400, Code::InvalidArgument),
        ] {
            let reply = client.call(call).await;
            reply.assert_status(http, grpc);
            assert_eq!(reply.leader.as_deref(), Some(address), "{reply:?}");
        }
        let cluster = client.ok(Call::ClusterStatus).await;
        assert_eq!(cluster["leader"], "b");
        assert_eq!(cluster["leader_address"], address);
        assert_eq!(cluster["not_ready"], transport.pick(json!(null), json!("")));
    }
    if transport == Transport::Grpc {
        let mut health = HealthClient::new(replica.channel());
        let checked = health.check(HealthCheckRequest::default()).await.unwrap();
        assert_eq!(checked.metadata().get("leader").unwrap(), "c.example:8080");
    }
}

over_both!(unknown_leader_address_is_omitted);
async fn unknown_leader_address_is_omitted(transport: Transport) {
    let replica = Replica::scripted().await;
    let client = replica.client(transport);
    for address in [Some("line\nbreak"), None] {
        replica.configure(|script| script.leader_address = address);
        let reply = client.call(Call::ListNodes).await;
        reply.assert_status(200, Code::Ok);
        assert_eq!(reply.leader, None);
    }
    replica.configure(|script| script.leader = None);
    let status = client.ok(Call::ClusterStatus).await;
    let none = transport.pick(json!(null), json!(""));
    assert_eq!((&status["leader"], &status["leader_address"]), (&none, &none));
}

#[tokio::test(flavor = "multi_thread")]
async fn status_has_the_settings_that_the_leader_stored() {
    let replica = Replica::scripted().await;
    let supervise = UpdateCluster::Supervise {
        cluster_id: "cluster".to_owned(),
        settings: DataSettings {
            replication_factor: 2,
            ..DataSettings::default()
        },
    };
    replica.execute(Command::UpdateCluster(supervise)).await;
    let settings = replica.get("/api/v1/cluster").await.body["settings"].clone();
    let expected = "replication_factor 2, gc_grace 0s, quarantine 0s, trim_after 0s";
    assert_eq!(settings, expected);
}
