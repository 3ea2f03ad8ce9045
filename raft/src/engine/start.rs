//! Starting a replica: opening its databases, checking that they belong together, and joining the Raft protocol.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock, Weak};

use openraft::Raft;
use openraft::type_config::AsyncRuntime;
use parking_lot::Mutex;
use tokio::sync::Semaphore;

use super::cluster::{ForeignReplicas, JoinStatus, MemberReports, StoredEntries, Versions};
use super::housekeeping::start_housekeeping;
use super::leadership_timer::LeadershipTimer;
use super::opening::{OpenedData, open_data};
use super::proposing::{self, Forwarder};
use super::reading::ReadRounds;
use super::takeover::Stalls;

use super::{Options, RaftEngine, StartError};
use crate::machine::Machine;
use crate::peers::{AddressBook, ConnectionPurpose, Connections, PeerNetwork, Routes, Timeouts};
use crate::recent::Recent;

impl<R: AsyncRuntime> RaftEngine<R> {
    /// Starts a replica. If it belongs to a cluster, it takes part immediately, so its peers must be able to reach it:
    /// see [`RaftEngine::peer_service`]. The engine reports that it is not ready until [`RaftEngine::recovered`]
    /// returns.
    ///
    /// # Errors
    /// [`StartError`]; the message says what to do.
    pub async fn start(options: Options) -> Result<Arc<Self>, StartError> {
        let OpenedData { log, store } = open_data::<R>(&options).await?;
        let Options {
            peer,
            formation,
            transport,
            disk,
            workers: _,
            clock,
            cache_size: _,
            max_pending_bytes,
            timing,
            newest_version,
            settings,
            observer: _,
        } = options;
        let raft_id = log.identity().raft_id;
        store.write().header_mut().raft_id = raft_id;
        let config = timing
            .to_config(&peer.name)
            .validate()
            .map_err(|e| StartError::Settings(e.to_string()))?;
        let recent = Arc::new(Recent::default());
        let machine = Machine::new(Arc::clone(&store), Arc::clone(&recent), raft_id, newest_version);
        let routes = Routes::new(log.clone());
        let addresses = Arc::new(AddressBook::default());
        let timeouts = Arc::new(Timeouts::new(timing.heartbeat, timing.election));
        let stalled_ms = Arc::default();
        let network = PeerNetwork {
            transport: Arc::clone(&transport),
            routes: Arc::clone(&routes),
            log: log.clone(),
            addresses: Arc::clone(&addresses),
            replaced: Arc::default(),
            votes: Arc::new(Connections::new(&transport, ConnectionPurpose::Log)),
            stalled_ms: Arc::clone(&stalled_ms),
            timeouts: Arc::clone(&timeouts),
        };
        let raft = Raft::new(raft_id, Arc::new(config), network, log.clone(), machine)
            .await
            .map_err(|fatal| StartError::Raft(fatal.to_string()))?;
        let membership =
            raft.with_raft_state(|state| state.membership_state.effective().membership().clone());
        let membership = membership
            .await
            .map_err(|fatal| StartError::Raft(fatal.to_string()))?;
        if membership
            .get_node(&raft_id)
            .is_some_and(|stored| stored.address != peer.address)
        {
            addresses.ignore_stored();
        }
        let may_campaign = formation.is_alone() || !membership.voter_ids().eq([raft_id]);
        let flush_every = timing.flush;
        let engine = Arc::new_cyclic(|weak_self| Self {
            weak_self: Weak::clone(weak_self),
            raft,
            raft_id,
            peer,
            formation,
            timing,
            forwarder: Forwarder::new(Arc::clone(&transport), Arc::clone(&routes), Arc::clone(&timeouts)),
            member_reports: MemberReports::new(Arc::clone(&timeouts)),
            timeouts,
            may_campaign: AtomicBool::new(may_campaign),
            connections: Connections::new(&transport, ConnectionPurpose::Requests),
            probes: Connections::new(&transport, ConnectionPurpose::Requests),
            transport,
            routes,
            addresses,
            waiting_commands: proposing::WaitingCommands::default(),
            read_rounds: ReadRounds::default(),
            recent,
            leader_contact: Arc::default(),
            leadership_timer: LeadershipTimer::default(),
            stalls: Stalls::new(stalled_ms),
            join_status: JoinStatus::default(),
            foreign: ForeignReplicas::default(),
            own_report: Mutex::default(),
            stored_entries: StoredEntries::default(),
            lost_data: OnceLock::new(),
            verdict: Mutex::default(),
            versions: Versions::default(),
            newest_version,
            settings,
            store,
            log,
            disk,
            clock,
            admission: Arc::new(Semaphore::new(max_pending_bytes / proposing::ADMISSION_UNIT)),
            max_pending_bytes,
            large_reads: Semaphore::new(1),
            oversized_snapshot: Mutex::default(),
            unwritten_snapshot: Mutex::default(),
            compaction: Mutex::default(),
            recovered: AtomicBool::new(false),
        });
        start_housekeeping::<R>(&engine, flush_every);
        engine.start_scrub();
        engine.start_compacting();
        engine.maintain_membership();
        engine.log_leader_changes();
        engine.monitor_leader();
        engine.start_probing();
        engine.start_election_timer();
        Ok(engine)
    }

    /// Waits until this replica is a member of a cluster, and all entries that were committed before the start are
    /// applied again. It forms or joins a cluster if necessary, and waits for its peers without a time limit.
    ///
    /// # Errors
    /// If the Raft task or the storage failed.
    pub async fn recovered(&self) -> Result<(), StartError> {
        self.become_member().await?;
        self.raft
            .wait_for_recovery(None)
            .await
            .map_err(|error| StartError::Raft(self.failure().unwrap_or_else(|| error.to_string())))?;
        // A new cluster gets its data version now, instead of at the next periodic check.
        self.maintain_version(&self.members()).await;
        self.recovered.store(true, Ordering::Release);
        Ok(())
    }
}
