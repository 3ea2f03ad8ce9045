//! Measuring the round trips to the other replicas.

use std::sync::{Arc, Weak};
use std::time::Duration;

use openraft::async_runtime::WatchReceiver;
use openraft::type_config::AsyncRuntime;
use zephyrfs_proto::peer::GreetRequest;

use super::RaftEngine;
use crate::peers::{MAX_MEASURED, PROBE_INTERVAL, ProbeAnswer};

impl<R: AsyncRuntime> RaftEngine<R> {
    /// Starts a task that measures all members until the engine is dropped.
    pub(super) fn start_probing(self: &Arc<Self>) {
        let engine = Arc::downgrade(self);
        drop(R::spawn(async move {
            while let Some(engine) = engine.upgrade() {
                for (_, address) in engine.other_members() {
                    engine.probe(address);
                }
                engine.update_timeouts();
                drop(engine);
                R::sleep(PROBE_INTERVAL).await;
            }
        }));
    }

    /// Measures a round trip in the background. Probes have their own connections with a fixed, long timeout, so that they
    /// succeed while all other timeouts are still too short.
    pub(super) fn probe(&self, address: String) {
        let started = self.log.meter().now();
        if address.is_empty() || address == self.peer.address || !self.timeouts.begin_probe(&address, started)
        {
            return;
        }
        let service = self.probes.get_or_connect(&address, MAX_MEASURED);
        let engine = Weak::clone(&self.weak_self);
        drop(R::spawn(async move {
            // Every release answers this from memory, also before it belongs to a cluster.
            let request = GreetRequest {
                sender: None,
                is_probe: true,
            };
            let reply = R::timeout(MAX_MEASURED, service.greet(request)).await;
            let Some(engine) = engine.upgrade() else { return };
            let meter = engine.log.meter();
            let answer = reply.ok().and_then(Result::ok).map(|reply| ProbeAnswer {
                round_trip: meter.since(started),
                election_timeout: Duration::from_millis(reply.election_timeout_ms.into()),
            });
            if engine.timeouts.end_probe(&address, answer, meter.now()) {
                engine.probe(address);
            }
            engine.update_timeouts();
        }));
    }

    fn update_timeouts(&self) {
        let voters = self.voter_ids();
        let others = self
            .other_members()
            .into_iter()
            .filter(|(id, _)| voters.contains(id));
        let addresses: Vec<String> = others.map(|(_, address)| address).collect();
        let meter = self.log.meter();
        self.timeouts.update(&addresses, meter.now());
        meter.observer().election_timeout(self.timeouts.election().1);
    }

    /// Ids and last known addresses of the other members.
    pub(super) fn other_members(&self) -> Vec<(u64, String)> {
        let metrics = self.raft.server_metrics();
        let metrics = metrics.borrow_watched();
        let members = metrics.membership_config.membership().nodes();
        let others = members.filter(|(id, _)| **id != self.raft_id);
        others
            .map(|(id, peer)| (*id, self.addresses.find(*id, &peer.address)))
            .collect()
    }
}
