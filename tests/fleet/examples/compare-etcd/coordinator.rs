//! The coordinator as a compared system.

use std::collections::HashMap;
use std::fs;
use std::path::Path;
use std::sync::Arc;

use futures::{StreamExt as _, TryStreamExt as _};
use tonic::metadata::MetadataValue;
use tonic::transport::Channel;
use tonic::{Request, Status};
use zephyrfs_proto::coordinator::coordinator_service_client::CoordinatorServiceClient;
use zephyrfs_proto::coordinator::{
    FindChunkLocationsRequest, FindChunksRequest, GetClusterStatusRequest, NodeHeartbeatRequest, NodeStats,
    RegisterFilesRequest, RegisterNodeRequest, VerifyClusterRequest,
};

use crate::api::{Api, BATCH, Content, MemberStatus, Operation, Timers};
use crate::error::CompareError;
use crate::process::Launch;

const NAMES: [&str; 3] = ["a", "b", "c"];
const ZONES: usize = 3;
/// Nodes that store chunks.
const NODES: usize = 12;
/// Nodes whose heartbeats are sent.
const HEARTBEAT_NODES: usize = 1000;
const FILES: usize = 500;
/// Large enough that no measurement fills a node.
const CAPACITY: i64 = 1 << 50;
const MAX_CONCURRENT_CALLS: usize = 16;
/// Heartbeat interval of 100 ms and election timeout of 1 to 2 s.
const SLOW_TIMERS: &str =
    "raft:\n  heartbeat_interval: 100ms\n  election_timeout_min: 1s\n  election_timeout_max: 2s\n";

/// Client for one replica of the coordinator.
#[derive(Clone, Debug)]
pub(crate) struct Coordinator {
    client: CoordinatorServiceClient<Channel>,
    port: u16,
}

impl Coordinator {
    async fn register_node(&self, number: usize) -> Result<(), Status> {
        let zone = format!("zone-{}", number % ZONES);
        let request = RegisterNodeRequest {
            node_id: node_id(number),
            addresses: vec![format!("10.0.{}.{}:7000", number / 250, number % 250 + 1)],
            storage_capacity: CAPACITY,
            capabilities: HashMap::from([("zone".to_owned(), zone)]),
        };
        let reply = self.client.clone().register_node(request).await?.into_inner();
        accepted(reply.success, reply.message)
    }

    async fn heartbeat(&self, number: usize) -> Result<(), Status> {
        let stats = NodeStats {
            storage_used: 1 << 40,
            storage_available: CAPACITY - (1 << 40),
            chunks_stored: 1 << 18,
            bandwidth_up: 1 << 27,
            bandwidth_down: 1 << 27,
            cpu_usage: 12.5,
            memory_usage: 37.5,
            uptime_seconds: 86_400,
        };
        let request = NodeHeartbeatRequest {
            node_id: node_id(number),
            stats: Some(stats),
            connectivity: None,
        };
        let reply = self.client.clone().node_heartbeat(request).await?.into_inner();
        accepted(reply.success, reply.message)
    }

    /// Replicas compare all rows 10 s after their start, and then every ten minutes. Unless that is done first, it always
    /// falls into the same loads.
    async fn compare_replicas(&self) -> Result<(), Status> {
        match self.client.clone().verify_cluster(VerifyClusterRequest {}).await {
            // Older releases do not compare.
            Err(status) if status.code() == tonic::Code::Unimplemented => Ok(()),
            reply => {
                let reply = reply?.into_inner();
                accepted(reply.success, reply.message)
            }
        }
    }

    async fn find(&self, chunk_id: &str, consistency: &'static str) -> Result<(), Status> {
        let mut request = Request::new(FindChunkLocationsRequest {
            chunk_id: chunk_id.to_owned(),
            preferred_count: 0,
        });
        let consistency = MetadataValue::from_static(consistency);
        request.metadata_mut().insert("consistency", consistency);
        let reply = self
            .client
            .clone()
            .find_chunk_locations(request)
            .await?
            .into_inner();
        accepted(reply.success && !reply.node_ids.is_empty(), reply.message)
    }
}

impl Api for Coordinator {
    const SYSTEM: &'static str = "the coordinator";
    const PORTS: usize = 4;
    type Dataset = Arc<[String]>;

    fn launch(
        program: &Path,
        folder: &Path,
        ports: &[Vec<u16>],
        member: usize,
        timers: Timers,
    ) -> Result<Launch, CompareError> {
        let peers: Vec<_> = ports
            .iter()
            .map(|ports| format!("127.0.0.1:{}", ports[3]))
            .collect();
        let own = &ports[member];
        let mut environment = vec![
            ("REPLICA_NAME", NAMES[member].to_owned()),
            ("CLUSTER_REPLICAS", ports.len().to_string()),
            ("CLUSTER_PEERS", peers.join(",")),
            ("PEER_ADVERTISE", peers[member].clone()),
            ("GRPC_PORT", own[0].to_string()),
            ("HTTP_PORT", own[1].to_string()),
            ("METRICS_PORT", own[2].to_string()),
            ("PEER_PORT", own[3].to_string()),
            ("DATA_PATH", folder.join("data").display().to_string()),
            ("LOG_FORMAT", "text".to_owned()),
        ];
        match timers {
            Timers::Default => {}
            Timers::Slow => {
                let file = folder.join("config.yaml");
                fs::create_dir_all(folder)
                    .and_then(|()| fs::write(&file, SLOW_TIMERS))
                    .map_err(CompareError::io(format!("write {}", file.display())))?;
                environment.push(("CONFIG_PATH", file.display().to_string()));
            }
        }
        Ok(Launch {
            program: program.to_owned(),
            arguments: vec!["serve".to_owned()],
            environment: environment
                .into_iter()
                .map(|(name, value)| (name.to_owned(), value))
                .collect(),
            folder: folder.to_owned(),
        })
    }

    fn from_channel(channel: Channel, port: u16) -> Self {
        Coordinator {
            client: CoordinatorServiceClient::new(channel),
            port,
        }
    }

    async fn status(&self) -> Result<MemberStatus, Status> {
        let request = GetClusterStatusRequest {};
        let reply = self
            .client
            .clone()
            .get_cluster_status(request)
            .await?
            .into_inner();
        Ok(MemberStatus {
            is_leader: reply.leader_address == format!("127.0.0.1:{}", self.port),
            has_leader: !reply.leader.is_empty(),
            term: reply.term,
        })
    }

    async fn keep_alive(&self) -> Result<(), Status> {
        for number in 0..NODES {
            match self.heartbeat(number).await {
                Ok(()) => {}
                // The node is not registered yet.
                Err(status) if status.code() == tonic::Code::FailedPrecondition => {
                    self.register_node(number).await?;
                    self.heartbeat(number).await?;
                }
                Err(status) => return Err(status),
            }
        }
        Ok(())
    }

    async fn write_dataset(&self, content: &mut Content) -> Result<Arc<[String]>, Status> {
        let files: Vec<_> = (0..FILES).map(|_| content.files.file(&node_id(0))).collect();
        let chunks = files.iter().flat_map(|file| &file.chunks);
        let chunks = chunks.map(|chunk| chunk.chunk_id.clone()).collect();
        futures::stream::iter(files)
            .map(|file| async {
                let reply = self.client.clone().register_file(file).await?.into_inner();
                accepted(reply.success, reply.message)
            })
            .buffer_unordered(MAX_CONCURRENT_CALLS)
            .try_collect::<()>()
            .await?;
        self.compare_replicas().await?;
        Ok(chunks)
    }

    async fn prepare_heartbeats(&self) -> Result<(), Status> {
        futures::stream::iter(NODES..HEARTBEAT_NODES)
            .map(|number| self.register_node(number))
            .buffer_unordered(MAX_CONCURRENT_CALLS)
            .try_collect()
            .await
    }

    async fn call(
        &self,
        operation: Operation,
        chunks: &Arc<[String]>,
        content: &mut Content,
    ) -> Result<(), Status> {
        match operation {
            Operation::Write => {
                let file = content.files.file(&node_id(0));
                let reply = self.client.clone().register_file(file).await?.into_inner();
                accepted(reply.success, reply.message)
            }
            Operation::WriteBatch => {
                let files = (0..BATCH).map(|_| content.files.file(&node_id(0))).collect();
                let reply = self
                    .client
                    .clone()
                    .register_files(RegisterFilesRequest { files })
                    .await?;
                let failed = reply
                    .into_inner()
                    .results
                    .into_iter()
                    .find(|result| result.code != 0);
                accepted(failed.is_none(), format!("{failed:?}"))
            }
            Operation::Read => {
                self.find(&chunks[content.pick(0..chunks.len())], "linearizable")
                    .await
            }
            Operation::ReadLocal => self.find(&chunks[content.pick(0..chunks.len())], "local").await,
            Operation::ReadBatch => {
                let request = FindChunksRequest {
                    chunk_ids: (0..BATCH)
                        .map(|_| chunks[content.pick(0..chunks.len())].clone())
                        .collect(),
                    skip_forbidden: false,
                };
                let reply = self.client.clone().find_chunks(request).await?.into_inner();
                let found = reply
                    .results
                    .iter()
                    .filter(|chunk| !chunk.node_ids.is_empty())
                    .count();
                accepted(found == BATCH, format!("found {found} of {BATCH} chunks"))
            }
            Operation::Heartbeat => self.heartbeat(content.pick(0..HEARTBEAT_NODES)).await,
        }
    }
}

fn node_id(number: usize) -> String {
    format!("node-{number:04}")
}

/// Converts a refusal into an error.
fn accepted(success: bool, message: String) -> Result<(), Status> {
    if success {
        Ok(())
    } else {
        Err(Status::failed_precondition(message))
    }
}
