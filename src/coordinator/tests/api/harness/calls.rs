//! Requests that both APIs offer, with the route and the RPC of each.

use reqwest::{Method, RequestBuilder};
use serde_json::{Value, json};
use tonic::Code;
use zephyrfs_proto::coordinator as wire;

use crate::harness::client::{Client, Reply};
use crate::harness::requests::{file_request, node_request, owned, watch_request};

/// A request. Its first text is the id of the node, file or chunk, unless noted otherwise.
#[derive(Debug, Clone, Copy)]
pub(crate) enum Call<'a> {
    RegisterNode(&'a wire::RegisterNodeRequest),
    Unregister(&'a str),
    Heartbeat(&'a str),
    GetNode(&'a str),
    ListNodes,
    ActiveNodes,
    Drain(&'a str),
    ForceDrain(&'a str),
    Decommission(&'a str),
    ForceDecommission(&'a str),
    CancelDrain(&'a str),
    /// With the number of chunks to list.
    DrainStatus(&'a str, u32),
    Activate(&'a str),
    /// With a duration.
    Maintain(&'a str, &'a str),
    RegisterFile(&'a wire::RegisterFileRequest),
    RegisterFiles(&'a [wire::RegisterFileRequest]),
    GetFile(&'a str),
    DeleteFile(&'a str),
    ListFiles,
    GetChunk(&'a str),
    ExplainChunk(&'a str),
    /// With the preferred number of nodes.
    Locations(&'a str, i32),
    FindChunks(&'a [&'a str]),
    /// With an operation and nodes.
    UpdateLocations(&'a str, &'a str, &'a [&'a str]),
    ListTasks,
    RepairStatus,
    ReleaseRepair,
    /// A kind of object and its id.
    Why(&'a str, &'a str),
    NetworkStatus,
    /// Only REST has a separate route for it.
    NetworkStats,
    ClusterStatus,
    TransferLeader(Option<&'a str>),
    RemoveMember(&'a str),
    Resize(i32),
    /// A watch after an index that is expected to be refused.
    Watch(u64),
}

/// Converts fields of a message to a JSON object.
macro_rules! fields {
    ($message:expr, $($field:ident),*) => {
        json!({$((stringify!($field)): $message.$field),*})
    };
}

impl Call<'_> {
    pub(super) fn rest_request(self, client: &Client<'_>) -> RequestBuilder {
        let [get, post, put, delete] = [Method::GET, Method::POST, Method::PUT, Method::DELETE]
            .map(|method| move |path: &str| client.rest_request(method.clone(), path));
        match self {
            Self::RegisterNode(node) => {
                let body = fields!(node, node_id, addresses, storage_capacity, capabilities);
                post("/nodes/register").json(&body)
            }
            Self::Unregister(id) => post(&format!("/nodes/{id}/unregister")),
            Self::Heartbeat(id) => post(&format!("/nodes/{id}/heartbeat")).json(&json!({"stats": {}})),
            Self::GetNode(id) => get(&format!("/nodes/{id}")),
            Self::ListNodes => get("/nodes"),
            Self::ActiveNodes => get("/nodes/active"),
            Self::Drain(id) => post(&format!("/nodes/{id}/drain")),
            Self::ForceDrain(id) => post(&format!("/nodes/{id}/drain")).json(&json!({"force": true})),
            Self::Decommission(id) => post(&format!("/nodes/{id}/decommission")),
            Self::ForceDecommission(id) => {
                post(&format!("/nodes/{id}/decommission")).json(&json!({"force": true}))
            }
            Self::CancelDrain(id) => post(&format!("/nodes/{id}/cancel-drain")),
            Self::DrainStatus(id, chunks) => get(&format!("/nodes/{id}/drain?chunks={chunks}")),
            Self::Activate(id) => post(&format!("/nodes/{id}/activate")),
            Self::Maintain(id, span) => post(&format!("/nodes/{id}/maintenance")).json(&json!({"for": span})),
            Self::RegisterFile(file) => post("/files/register").json(&file_body(file)),
            Self::RegisterFiles(files) => post("/files").json(&json!({"files": list(files, file_body)})),
            Self::GetFile(id) => get(&format!("/files/{id}")),
            Self::DeleteFile(id) => delete(&format!("/files/{id}")),
            Self::ListFiles => get("/files"),
            Self::GetChunk(id) => get(&format!("/chunks/{id}")),
            Self::ExplainChunk(id) => get(&format!("/chunks/{id}/explain")),
            Self::Locations(id, 0) => get(&format!("/chunks/{id}/locations")),
            Self::Locations(id, count) => get(&format!("/chunks/{id}/locations?preferred_count={count}")),
            Self::FindChunks(ids) => post("/chunk-locations").json(&json!({"chunk_ids": ids})),
            Self::UpdateLocations(id, operation, nodes) => {
                // The id in the path overrides the one in the body.
                let body = json!({"node_ids": nodes, "operation": operation, "chunk_id": "another"});
                put(&format!("/chunks/{id}/locations")).json(&body)
            }
            Self::ListTasks => get("/tasks"),
            Self::RepairStatus => get("/repair"),
            Self::ReleaseRepair => post("/repair/release"),
            Self::Why(kind, id) => get(&format!("/why/{kind}/{id}")),
            Self::NetworkStatus => get("/network/status"),
            Self::NetworkStats => get("/network/stats"),
            Self::ClusterStatus => get("/cluster"),
            Self::TransferLeader(to) => post("/cluster/transfer-leader").json(&json!({"to": to})),
            Self::RemoveMember(name) => delete(&format!("/cluster/members/{name}")),
            Self::Resize(replicas) => post("/cluster/resize").json(&json!({"replicas": replicas})),
            Self::Watch(after) => get(&format!("/watch?after={after}")),
        }
    }

    pub(super) async fn over_grpc(self, client: &Client<'_>) -> Reply {
        /// Calls an RPC and converts its response to JSON, by default only `success` and `message`.
        macro_rules! rpc {
            ($rpc:ident($request:expr)) => {
                rpc!($rpc($request), |it| fields!(it, success, message))
            };
            ($rpc:ident($request:expr), |$message:ident| $body:expr) => {
                match client
                    .replica
                    .grpc()
                    .$rpc(client.grpc_request($request))
                    .await
                {
                    Ok(response) => {
                        let $message = response.get_ref();
                        Reply::from_grpc(Code::Ok, response.metadata(), $body)
                    }
                    Err(status) => Reply::from_status(&status),
                }
            };
        }
        match self {
            Self::RegisterNode(node) => rpc!(register_node(node.clone()), |it| json!(it)),
            Self::Unregister(id) => rpc!(unregister_node(wire::UnregisterNodeRequest {
                node_id: id.into(),
                reason: String::new()
            })),
            Self::Heartbeat(id) => {
                let request = wire::NodeHeartbeatRequest {
                    node_id: id.into(),
                    stats: None,
                    connectivity: None,
                };
                rpc!(node_heartbeat(request), |it| fields!(it, success, message, tasks))
            }
            Self::GetNode(id) => rpc!(get_node(node_request(id)), |it| match &it.node {
                Some(node) if it.success => fields!(node, drained, held_until, returns),
                _ => fields!(it, success, message),
            }),
            Self::ListNodes => rpc!(list_nodes(wire::ListNodesRequest::default()), |_it| Value::Null),
            Self::ActiveNodes => {
                let request = wire::GetActiveNodesRequest::default();
                rpc!(get_active_nodes(request), |it| json!(it))
            }
            Self::Drain(id) | Self::ForceDrain(id) => {
                let request = wire::DrainNodeRequest {
                    node_id: id.into(),
                    force: matches!(self, Self::ForceDrain(_)),
                };
                rpc!(drain_node(request), |it| json!(it))
            }
            Self::Decommission(id) | Self::ForceDecommission(id) => {
                let request = wire::DecommissionNodeRequest {
                    node_id: id.into(),
                    force: matches!(self, Self::ForceDecommission(_)),
                };
                rpc!(decommission_node(request), |it| json!(it))
            }
            Self::CancelDrain(id) => {
                let request = wire::CancelDrainRequest { node_id: id.into() };
                rpc!(cancel_drain(request), |it| json!(it))
            }
            Self::DrainStatus(id, chunks) => {
                let request = wire::GetDrainStatusRequest {
                    node_id: id.into(),
                    chunks,
                };
                rpc!(get_drain_status(request), |it| drain_body(it))
            }
            Self::Activate(id) => {
                let request = wire::ActivateNodeRequest { node_id: id.into() };
                rpc!(activate_node(request), |it| json!(it))
            }
            Self::Maintain(id, span) => {
                let request = wire::MaintainNodeRequest {
                    node_id: id.into(),
                    r#for: span.into(),
                };
                rpc!(maintain_node(request), |it| json!(it))
            }
            Self::RegisterFile(file) => rpc!(register_file(file.clone()), |it| json!(it)),
            Self::RegisterFiles(files) => {
                let request = wire::RegisterFilesRequest { files: files.into() };
                rpc!(
                    register_files(request),
                    |it| json!({"results": list(&it.results, file_result)})
                )
            }
            Self::GetFile(id) => rpc!(get_file_info(file_request(id)), |it| json!(it)),
            Self::DeleteFile(id) => rpc!(delete_file(wire::DeleteFileRequest {
                file_id: id.into(),
                expected_hash: None
            })),
            Self::ListFiles => {
                let request = wire::ListFilesRequest::default();
                rpc!(list_files(request), |it| fields!(it, items))
            }
            Self::GetChunk(id) => {
                let request = wire::GetChunkRequest {
                    chunk_id: id.into(),
                    with_deleted: false,
                };
                rpc!(get_chunk(request), |it| match &it.chunk {
                    Some(chunk) => json!(chunk),
                    None => fields!(it, success, message),
                })
            }
            Self::ExplainChunk(id) => {
                let request = wire::ExplainChunkRequest { chunk_id: id.into() };
                rpc!(explain_chunk(request), |it| {
                    let mut body = fields!(it, success, message, wanted_replicas);
                    body["replicas"] = list(&it.replicas, |it| fields!(it, node_id, state, node_status));
                    body["candidates"] = list(&it.candidates, |it| fields!(it, node_id, eligible, reason));
                    body
                })
            }
            Self::Locations(id, preferred_count) => {
                let request = wire::FindChunkLocationsRequest {
                    chunk_id: id.into(),
                    preferred_count,
                };
                rpc!(find_chunk_locations(request), |it| json!(it))
            }
            Self::FindChunks(ids) => {
                let request = wire::FindChunksRequest {
                    chunk_ids: owned(ids),
                    skip_forbidden: false,
                };
                rpc!(find_chunks(request), |it| json!(it))
            }
            Self::UpdateLocations(id, operation, nodes) => {
                rpc!(update_chunk_locations(wire::UpdateChunkLocationsRequest {
                    chunk_id: id.into(),
                    node_ids: owned(nodes),
                    operation: operation.into(),
                    hash: String::new()
                }))
            }
            Self::ListTasks => rpc!(list_tasks(wire::ListTasksRequest::default()), |_it| Value::Null),
            Self::RepairStatus => rpc!(get_repair_status(wire::GetRepairStatusRequest {}), |it| {
                let brake = it.brake.as_ref().map(|it| fields!(it, since, silent, of));
                json!({"brake": brake, "report": it.report.as_ref().map(|it| fields!(it, rebalancing))})
            }),
            Self::ReleaseRepair => {
                let request = wire::ReleaseRepairRequest {};
                rpc!(release_repair(request), |it| fields!(it, nodes))
            }
            Self::Why(kind, id) => {
                let (kind, id) = (kind.into(), id.into());
                rpc!(why(wire::WhyRequest { kind, id }), |it| why_body(it))
            }
            Self::NetworkStatus | Self::NetworkStats => {
                rpc!(get_network_status(wire::GetNetworkStatusRequest {}), |it| {
                    fields!(it, network_stats, active_nodes, timestamp)
                })
            }
            Self::ClusterStatus => rpc!(get_cluster_status(wire::GetClusterStatusRequest {}), |it| {
                fields!(
                    it,
                    engine,
                    leader,
                    leader_address,
                    not_ready,
                    applied_index,
                    failure_tolerance,
                    members
                )
            }),
            Self::TransferLeader(to) => rpc!(transfer_leader(wire::TransferLeaderRequest {
                to: to.unwrap_or_default().into()
            })),
            Self::RemoveMember(name) => rpc!(remove_member(wire::RemoveMemberRequest { name: name.into() })),
            Self::Resize(replicas) => rpc!(resize_cluster(wire::ResizeClusterRequest { replicas })),
            Self::Watch(after) => rpc!(watch(watch_request(Some(after))), |_it| Value::Null),
        }
    }
}

fn list<T>(items: &[T], convert: fn(&T) -> Value) -> Value {
    items.iter().map(convert).collect()
}

pub(super) fn file_body(file: &wire::RegisterFileRequest) -> Value {
    let mut body = fields!(file, file_id, file_name, file_size, file_hash, owner_node_id);
    body["chunks"] = list(&file.chunks, |chunk| fields!(chunk, chunk_id, hash, size, index));
    body
}

/// Puts the gRPC code of a file where REST has its HTTP status.
fn file_result(result: &wire::RegisterFileResult) -> Value {
    let mut body = json!(result.response);
    body["status"] = json!(result.code);
    body
}

fn drain_body(drain: &wire::GetDrainStatusResponse) -> Value {
    let mut body = fields! {
        drain, success, message, progress_permille, copies_left, bytes_left, since, eta_seconds, then, drained
    };
    body["chunks"] = list(&drain.chunks, |chunk| fields!(chunk, chunk_id, reason));
    body
}

fn why_body(why: &wire::WhyResponse) -> Value {
    let mut body = fields!(why, success, message, summary, obstacles);
    if let Some(chunk) = &why.chunk {
        body["chunk"] = fields!(chunk, copies_wanted, copies_sure, class);
        body["chunk"]["replicas"] = list(&chunk.replicas, |copy| fields!(copy, node_id));
    }
    if let Some(node) = &why.node {
        body["node"] = fields!(node, in_brake, observed, silent_since, copies, written_off);
    }
    body
}
