//! The engine: proposes commands to the Raft log, waits until they are applied, and reads the rows.

mod clock;
mod cluster;
mod compacting;
mod elections;
mod engine_trait;
mod housekeeping;
mod installing;
mod leader_contact;
mod leader_outage;
mod leadership_timer;
mod opening;
mod options;
mod peer_service;
mod probing;
mod proposing;
mod reading;
mod scrub;
mod space;
mod start;
mod status;
mod takeover;
mod timing;

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock, Weak};

use openraft::Raft;
use openraft::async_runtime::WatchReceiver;
use openraft::type_config::AsyncRuntime;
use parking_lot::Mutex;
use tokio::sync::Semaphore;
use zephyrfs_core::encoding::Version;
use zephyrfs_core::units::Timestamp;

pub use clock::Clock;
pub use cluster::Formation;
pub use options::{Options, StartError};
pub use timing::Timing;

use crate::disk::{DatabaseKind, Disk};
use crate::error::StoreError;
use crate::log::{LogStore, record_reached};
use crate::machine::{Machine, StateStore};
use crate::peers::{AddressBook, Connections, Routes, Timeouts, Transport};
use crate::recent::Recent;
use crate::types::{Peer, RaftTypes};
use cluster::{ForeignReplicas, JoinStatus, MemberReports, StoredEntries, Versions};
use leader_contact::LeaderContact;
use leadership_timer::LeadershipTimer;
use proposing::{Forwarder, WaitingCommands};
use reading::ReadRounds;
use takeover::Stalls;

/// A replica of the embedded engine.
pub struct RaftEngine<R: AsyncRuntime> {
    /// Reference to this engine for background tasks.
    weak_self: Weak<Self>,
    raft: Raft<RaftTypes<R>, Machine<R>>,
    /// Id of this replica in the Raft protocol.
    raft_id: u64,
    /// Configured name and addresses of this replica.
    peer: Peer,
    formation: Formation,
    timing: Timing,
    timeouts: Arc<Timeouts>,
    /// False while a sole voter with peers looks for rivals.
    may_campaign: AtomicBool,
    transport: Arc<dyn Transport>,
    routes: Arc<Routes<R>>,
    addresses: Arc<AddressBook>,
    connections: Connections,
    probes: Connections,
    forwarder: Forwarder<R>,
    waiting_commands: WaitingCommands,
    read_rounds: ReadRounds<R>,
    recent: Arc<Recent>,
    leader_contact: Arc<LeaderContact<R::Instant>>,
    leadership_timer: LeadershipTimer<R::Instant>,
    stalls: Arc<Stalls<R::Instant>>,
    join_status: JoinStatus<R::Instant>,
    foreign: ForeignReplicas,
    member_reports: MemberReports<R::Instant>,
    /// Report of this replica's service for the others, and the term in which it leads.
    own_report: Mutex<(u64, Vec<u8>)>,
    stored_entries: StoredEntries,
    /// Set when another replica has shown that this one lost data. It does not take part any more.
    lost_data: OnceLock<String>,
    /// Last conclusive comparison with the other replicas.
    verdict: Mutex<Option<cluster::Verdict>>,
    versions: Versions<R::Instant>,
    /// Newest data version that this replica supports.
    newest_version: Version,
    /// Configured settings that decide about data.
    settings: String,
    pub(crate) store: Arc<StateStore>,
    pub(crate) log: LogStore<R>,
    disk: Arc<dyn Disk>,
    clock: Clock,
    /// Limits the bytes of pending commands, in units of [`proposing::ADMISSION_UNIT`].
    admission: Arc<Semaphore>,
    max_pending_bytes: usize,
    /// Lets reads of large files take turns.
    large_reads: Semaphore,
    /// The last snapshot that did not fit on the disk.
    oversized_snapshot: Mutex<Option<installing::OversizedSnapshot>>,
    /// Applied index at which a snapshot could not be written, and the reason.
    unwritten_snapshot: Mutex<Option<(u64, String)>>,
    compaction: Mutex<zephyrfs_proto::peer::Compaction>,
    /// All entries that were committed before the start are applied again.
    recovered: AtomicBool,
}

impl<R: AsyncRuntime> RaftEngine<R> {
    /// Returns the time of the cluster.
    fn cluster_time(&self) -> Timestamp {
        let leads = self.raft.server_metrics().borrow_watched().current_leader == Some(self.raft_id);
        let latest = self.store.read().header().last_time;
        self.clock.cluster_time(latest, leads)
    }

    /// Index of the last applied entry.
    fn applied_index(&self) -> u64 {
        self.store.applied_index()
    }

    /// Returns true if all entries that were committed before the start are applied again.
    fn is_recovered(&self) -> bool {
        self.recovered.load(Ordering::Acquire)
    }

    fn voter_ids(&self) -> Vec<u64> {
        let metrics = self.raft.server_metrics();
        let metrics = metrics.borrow_watched();
        metrics.membership_config.membership().voter_ids().collect()
    }

    /// Returns true if this replica has a vote in its cluster.
    fn is_voter(&self) -> bool {
        self.voter_ids().contains(&self.raft_id)
    }

    fn is_sole_voter(&self) -> bool {
        self.voter_ids() == [self.raft_id]
    }

    /// Leaves the Raft protocol, answers pending commands, writes all rows to disk, and closes the files.
    ///
    /// # Errors
    /// If the rows cannot be written. Acknowledged commands are in the log in any case.
    pub async fn stop(&self) -> Result<(), StoreError> {
        self.admission.close();
        if let Err(error) = self.raft.shutdown().await {
            tracing::warn!(%error, "The Raft task did not stop cleanly");
        }
        let flushed = self.store.close().await;
        self.log.close().await;
        // A directory that has replaced ours is left alone.
        if self.storage_failure().is_some()
            && !self.disk.is_state_gone()
            && let Err(error) =
                record_reached(&*self.disk, self.log.identity().raft_id, self.log.durable_index())
        {
            tracing::warn!(%error, "Cannot record the end of the Raft log; the next start may accept an older copy of it");
        }
        flushed
    }

    /// Returns the fatal error that stopped this replica, if there is one.
    pub fn failure(&self) -> Option<String> {
        let running = self.raft.metrics().borrow_watched().running_state.clone();
        self.storage_failure()
            .or_else(|| running.err().map(|fatal| format!("the Raft task ended: {fatal}")))
    }

    /// Like [`Self::failure`], but only for faults of the disk or the data.
    fn storage_failure(&self) -> Option<String> {
        let lost = self.lost_data.get().cloned();
        lost.or_else(|| self.log.failure())
            .or_else(|| self.store.failure())
    }

    fn bytes_on_disk(&self) -> Vec<(&'static str, u64)> {
        vec![
            ("state", self.disk.size(DatabaseKind::State)),
            ("log", self.disk.size(DatabaseKind::Log)),
        ]
    }
}
