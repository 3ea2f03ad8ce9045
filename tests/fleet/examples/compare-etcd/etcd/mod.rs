//! etcd as a compared system, with default settings except for names, addresses and directories.

mod messages;

use std::path::Path;
use std::sync::Arc;

use futures::{StreamExt as _, TryStreamExt as _};
use rand::RngExt as _;
use tonic::client::Grpc;
use tonic::codegen::http::uri::PathAndQuery;
use tonic::transport::Channel;
use tonic::{Request, Status};
use tonic_prost::ProstCodec;

use crate::api::{Api, BATCH, Content, MemberStatus, Operation, Timers};
use crate::error::CompareError;
use crate::process::Launch;
use messages::{
    Compare, CompareResult, CompareTarget, CompareValue, LeaseGrantRequest, LeaseGrantResponse,
    LeaseKeepAliveRequest, LeaseKeepAliveResponse, PutRequest, RangeRequest, RangeResponse, RequestOperation,
    StatusRequest, StatusResponse, TransactionRequest, TransactionResponse,
};

/// One put for the file and one for each of its eight chunks.
const PUTS: usize = 9;
/// One letter and 16 hex digits.
const KEY_BYTES: usize = 17;
/// Approximate size of the locations of a chunk: three nodes with their addresses.
const LOCATIONS_BYTES: usize = 80;
const DATASET_TRANSACTIONS: usize = 40;
/// Below etcd's limit of 128 operations per transaction.
const DATASET_PUTS: usize = 100;
const LEASES: i64 = 1000;
/// Longer than any measurement.
const LEASE_SECONDS: i64 = 3600;
const MAX_CONCURRENT_CALLS: usize = 16;

/// Client for one member of etcd.
#[derive(Clone, Debug)]
pub(crate) struct Etcd {
    channel: Channel,
}

impl Etcd {
    async fn unary<Q, R>(&self, path: &'static str, message: Q) -> Result<R, Status>
    where
        Q: prost::Message + Send + Sync + 'static,
        R: prost::Message + Default + Send + Sync + 'static,
    {
        let mut grpc = Grpc::new(self.channel.clone());
        grpc.ready().await.map_err(unreachable)?;
        let codec = ProstCodec::<Q, R>::default();
        let path = PathAndQuery::from_static(path);
        let reply = grpc.unary(Request::new(message), path, codec).await?;
        Ok(reply.into_inner())
    }

    /// Writes all rows in one transaction if the first key does not exist.
    async fn put_new(&self, rows: Vec<(Vec<u8>, Vec<u8>)>) -> Result<(), Status> {
        let compare = rows.first().map(|(key, _)| Compare {
            result: CompareResult::Equal.into(),
            target: CompareTarget::Create.into(),
            key: key.clone(),
            value: Some(CompareValue::CreateRevision(0)),
        });
        let put = |(key, value)| RequestOperation {
            request: Some(messages::Request::Put(PutRequest { key, value })),
        };
        let request = TransactionRequest {
            compare: compare.into_iter().collect(),
            success: rows.into_iter().map(put).collect(),
        };
        let reply: TransactionResponse = self.unary("/etcdserverpb.KV/Txn", request).await?;
        if reply.succeeded {
            Ok(())
        } else {
            Err(Status::already_exists("a random key already exists"))
        }
    }

    async fn range(&self, key: Vec<u8>, serializable: bool) -> Result<(), Status> {
        let request = RangeRequest { key, serializable };
        let reply: RangeResponse = self.unary("/etcdserverpb.KV/Range", request).await?;
        match reply.kvs.as_slice() {
            [row] if !row.key.is_empty() && !row.value.is_empty() => Ok(()),
            _ => Err(Status::not_found("a written key is missing")),
        }
    }

    async fn ranges(&self, keys: Vec<Vec<u8>>) -> Result<(), Status> {
        let expected = keys.len();
        let range = |key| RequestOperation {
            request: Some(messages::Request::Range(RangeRequest {
                key,
                serializable: false,
            })),
        };
        let request = TransactionRequest {
            compare: Vec::new(),
            success: keys.into_iter().map(range).collect(),
        };
        let reply: TransactionResponse = self.unary("/etcdserverpb.KV/Txn", request).await?;
        let ranges = reply.responses.into_iter().filter_map(|response| response.range);
        if ranges.filter(|range| range.kvs.len() == 1).count() == expected {
            Ok(())
        } else {
            Err(Status::not_found("a written key is missing"))
        }
    }

    async fn grant(&self, id: i64) -> Result<(), Status> {
        let request = LeaseGrantRequest {
            time_to_live: LEASE_SECONDS,
            id,
        };
        let reply: LeaseGrantResponse = self.unary("/etcdserverpb.Lease/LeaseGrant", request).await?;
        if reply.id == id {
            Ok(())
        } else {
            Err(Status::internal("the lease has a different id than requested"))
        }
    }

    /// Opens a stream for one request and one response, the equivalent of a unary call.
    async fn keep_lease(&self, id: i64) -> Result<(), Status> {
        let mut grpc = Grpc::new(self.channel.clone());
        grpc.ready().await.map_err(unreachable)?;
        let codec = ProstCodec::<LeaseKeepAliveRequest, LeaseKeepAliveResponse>::default();
        let path = PathAndQuery::from_static("/etcdserverpb.Lease/LeaseKeepAlive");
        let requests = futures::stream::iter([LeaseKeepAliveRequest { id }]);
        let replies = grpc.streaming(Request::new(requests), path, codec).await?;
        match replies.into_inner().message().await? {
            Some(reply) if reply.time_to_live > 0 => Ok(()),
            Some(_) => Err(Status::not_found("a granted lease no longer exists")),
            None => Err(Status::internal(
                "the stream ended before the keep-alive response",
            )),
        }
    }
}

impl Api for Etcd {
    const SYSTEM: &'static str = "etcd";
    const PORTS: usize = 2;
    type Dataset = Arc<[Vec<u8>]>;

    fn launch(
        program: &Path,
        folder: &Path,
        ports: &[Vec<u16>],
        member: usize,
        timers: Timers,
    ) -> Result<Launch, CompareError> {
        let client_url = format!("http://127.0.0.1:{}", ports[member][0]);
        let peer_url = |member: usize| format!("http://127.0.0.1:{}", ports[member][1]);
        let all: Vec<_> = (0..ports.len())
            .map(|member| format!("member{member}={}", peer_url(member)))
            .collect();
        let mut arguments = vec![
            format!("--name=member{member}"),
            format!("--data-dir={}", folder.join("data").display()),
            format!("--listen-client-urls={client_url}"),
            format!("--advertise-client-urls={client_url}"),
            format!("--listen-peer-urls={}", peer_url(member)),
            format!("--initial-advertise-peer-urls={}", peer_url(member)),
            format!("--initial-cluster={}", all.join(",")),
            "--initial-cluster-state=new".to_owned(),
        ];
        match timers {
            Timers::Default => {}
            Timers::Slow => {
                arguments.extend(["--heartbeat-interval=100", "--election-timeout=1000"].map(str::to_owned));
            }
        }
        Ok(Launch {
            program: program.to_owned(),
            arguments,
            environment: vec![],
            folder: folder.to_owned(),
        })
    }

    fn from_channel(channel: Channel, _port: u16) -> Self {
        Etcd { channel }
    }

    async fn status(&self) -> Result<MemberStatus, Status> {
        let reply: StatusResponse = self
            .unary("/etcdserverpb.Maintenance/Status", StatusRequest {})
            .await?;
        let own = reply.header.unwrap_or_default().member_id;
        Ok(MemberStatus {
            is_leader: reply.leader != 0 && reply.leader == own,
            has_leader: reply.leader != 0,
            term: reply.raft_term,
        })
    }

    async fn keep_alive(&self) -> Result<(), Status> {
        Ok(())
    }

    async fn write_dataset(&self, content: &mut Content) -> Result<Arc<[Vec<u8>]>, Status> {
        let mut keys = Vec::with_capacity(DATASET_TRANSACTIONS * DATASET_PUTS);
        let mut transactions = Vec::with_capacity(DATASET_TRANSACTIONS);
        for _ in 0..DATASET_TRANSACTIONS {
            let rows = new_rows(content, DATASET_PUTS, DATASET_PUTS * LOCATIONS_BYTES);
            keys.extend(rows.iter().map(|(key, _)| key.clone()));
            transactions.push(rows);
        }
        futures::stream::iter(transactions)
            .map(|rows| self.put_new(rows))
            .buffer_unordered(MAX_CONCURRENT_CALLS)
            .try_collect::<()>()
            .await?;
        Ok(keys.into())
    }

    async fn prepare_heartbeats(&self) -> Result<(), Status> {
        futures::stream::iter(1..=LEASES)
            .map(|id| self.grant(id))
            .buffer_unordered(MAX_CONCURRENT_CALLS)
            .try_collect()
            .await
    }

    async fn call(
        &self,
        operation: Operation,
        keys: &Arc<[Vec<u8>]>,
        content: &mut Content,
    ) -> Result<(), Status> {
        match operation {
            Operation::Write => {
                let value_bytes = content.registration_bytes.saturating_sub(PUTS * KEY_BYTES);
                self.put_new(new_rows(content, PUTS, value_bytes)).await
            }
            Operation::WriteBatch => Err(Status::unimplemented("etcd has no batches")),
            Operation::Read => self.range(keys[content.pick(0..keys.len())].clone(), false).await,
            Operation::ReadLocal => self.range(keys[content.pick(0..keys.len())].clone(), true).await,
            Operation::ReadBatch => {
                let picked = (0..BATCH)
                    .map(|_| keys[content.pick(0..keys.len())].clone())
                    .collect();
                self.ranges(picked).await
            }
            Operation::Heartbeat => self.keep_lease(content.rng.random_range(1..=LEASES)).await,
        }
    }
}

/// Generates `count` rows with new keys. The values have `value_bytes` bytes in total.
fn new_rows(content: &mut Content, count: usize, value_bytes: usize) -> Vec<(Vec<u8>, Vec<u8>)> {
    let row = |number: usize| {
        let key = format!("k{:016x}", content.rng.random::<u64>()).into_bytes();
        // The first value includes the remainder of the division.
        let extra = if number == 0 { value_bytes % count } else { 0 };
        (key, content.bytes(value_bytes / count + extra))
    };
    (0..count).map(row).collect()
}

fn unreachable(error: tonic::transport::Error) -> Status {
    Status::from_error(Box::new(error))
}

#[cfg(test)]
mod tests {
    use super::{KEY_BYTES, PUTS, new_rows};
    use crate::api::Content;

    #[test]
    fn transaction_has_the_size_of_a_file_registration() {
        let mut content = Content::new();
        let expected = content.registration_bytes;
        let rows = new_rows(&mut content, PUTS, expected - PUTS * KEY_BYTES);
        let bytes: usize = rows.iter().map(|(key, value)| key.len() + value.len()).sum();
        assert_eq!((rows.len(), bytes), (PUTS, expected));
    }
}
