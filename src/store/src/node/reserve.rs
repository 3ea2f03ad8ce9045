//! Decides which chunks a node sends from its reserve of traffic.

use std::collections::HashMap;
use std::net::IpAddr;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::{Instant, timeout};
use tonic::Status;
use zephyrfs_agent::Storage as _;
use zephyrfs_proto::{capability, coordinator as wire};

use super::Node;
use crate::chunk_id::ChunkId;
use crate::traffic::{Allowance, OutOfTraffic};

/// Time for which an answer is used. A reader may ask for many ranges of a chunk.
const MAX_AGE: Duration = Duration::from_secs(2);
const MAX_ANSWERS: usize = 1_000;

/// Maximum delay of a read by the questions to the coordinator.
const LOOKUP_TIMEOUT: Duration = Duration::from_secs(3);

/// Clients try all holders three times. One that returns after two refusals within this time has failed at the others.
const MAX_REFUSALS: u32 = 2;
const ATTEMPTS_TIME: Duration = Duration::from_secs(60);

type ChunkAndReader = (ChunkId, Option<IpAddr>);

/// What is known about recently requested chunks.
#[derive(Default)]
pub(super) struct Lookups {
    /// The time of the lookup, and whether another node can send the chunk.
    answers: Mutex<HashMap<ChunkId, (Instant, bool)>>,
    /// The time of the first request, and the number of requests since.
    requests: Mutex<HashMap<ChunkAndReader, (Instant, u32)>>,
}

impl Lookups {
    /// Counts a request that would be refused. Returns true if its reader was refused often enough before.
    fn insists(&self, id: ChunkId, reader: Option<IpAddr>) -> bool {
        let mut requests = self.requests.lock();
        if requests.len() >= MAX_ANSWERS {
            requests.clear();
        }
        let (since, count) = requests.entry((id, reader)).or_insert((Instant::now(), 0));
        if since.elapsed() > ATTEMPTS_TIME {
            (*since, *count) = (Instant::now(), 0);
        }
        *count = count.saturating_add(1);
        *count > MAX_REFUSALS
    }
}

impl Node {
    /// Checks that the month's traffic allows the node to send a chunk, or a shard that `needed` other nodes could replace.
    pub(crate) async fn may_send(
        &self,
        id: ChunkId,
        needed: u8,
        reader: Option<IpAddr>,
    ) -> Result<(), OutOfTraffic> {
        match self.traffic.allowance() {
            Allowance::Available => Ok(()),
            // The coordinator notices a failed holder late, and never one that only this reader cannot reach.
            Allowance::Reserve
                if !self.is_served_elsewhere(id, needed).await || self.lookups.insists(id, reader) =>
            {
                Ok(())
            }
            Allowance::Reserve | Allowance::Exhausted => Err(OutOfTraffic),
        }
    }

    /// In doubt, this copy is the last one.
    async fn is_served_elsewhere(&self, id: ChunkId, needed: u8) -> bool {
        let known = self.lookups.answers.lock().get(&id).copied();
        if let Some((_, is_served)) = known.filter(|(at, _)| at.elapsed() < MAX_AGE) {
            return is_served;
        }
        let is_served = match timeout(LOOKUP_TIMEOUT, Box::pin(self.find_other_senders(id, needed))).await {
            Ok(Ok(is_served)) => is_served,
            failure => {
                tracing::debug!(?failure, chunk_id = %id, "Cannot ask for other copies");
                false
            }
        };
        let mut lookups = self.lookups.answers.lock();
        if lookups.len() >= MAX_ANSWERS {
            lookups.clear();
        }
        lookups.insert(id, (Instant::now(), is_served));
        is_served
    }

    async fn find_other_senders(&self, id: ChunkId, mut needed: u8) -> Result<bool, Status> {
        let links = self.links();
        let question = wire::ExplainChunkRequest {
            chunk_id: id.to_string(),
        };
        let explained = links.coordinators.call(question, async |mut client, request| {
            client.explain_chunk(request).await
        });
        for copy in explained.await?.replicas {
            if copy.node_id == self.id() || copy.state != "stored" || copy.node_status != "active" {
                continue;
            }
            let question = wire::GetNodeRequest {
                node_id: copy.node_id,
            };
            let holder = links.coordinators.call(question, async |mut client, request| {
                client.get_node(request).await
            });
            if holder
                .await?
                .node
                .is_some_and(|holder| serves_everybody(&holder.capabilities))
            {
                needed = needed.saturating_sub(1);
            }
            if needed == 0 {
                return Ok(true);
            }
        }
        Ok(false)
    }
}

/// Returns false for a node that is short of traffic, may lack a disk, or may be reachable only within its LAN.
fn serves_everybody(capabilities: &HashMap<String, String>) -> bool {
    let checks = capabilities.get(capability::ADDRESS_CHECKS);
    !capabilities.contains_key(capability::TRAFFIC)
        && !capabilities.contains_key(capability::DISK_FAULT)
        && checks.is_none_or(|checks| checks.split(' ').any(|check| check == "public"))
}
