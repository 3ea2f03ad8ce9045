//! What the node says in registrations and heartbeats.

use std::collections::HashMap;
use std::convert::Infallible;
use std::net::IpAddr;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use futures::TryFutureExt as _;
use parking_lot::Mutex;
use tokio::sync::watch;
use tokio::time::{Instant, sleep, timeout};
use tonic::{Code, Status};
use zephyrfs_agent::{self as agent, Agent, Heartbeat, Storage as _, send_inventories, until_accepted};
use zephyrfs_proto::capability::{self, DiskFault};
use zephyrfs_proto::coordinator as wire;
use zephyrfs_proto::coordinator::connectivity::Check;
use zephyrfs_proto::following::{
    BACKUP_DUE_METADATA, DIRECTORY_METADATA, FOLLOW_CHANGES_METADATA, SEEN_IP_METADATA,
};
use zephyrfs_proto::task::Task;
use zephyrfs_runtime::Throttle;
use zephyrfs_runtime::panics::{blocking, supervise};
use zephyrfs_tls::Voucher;

use super::system::{cpu_usage, memory_usage};
use super::tasks::Tasks;
use super::{ChunkError, DEFAULT_HEARTBEAT, Node, accounting};
use crate::disk::Mounts;
use crate::disks::DiskUsage;
use crate::traffic::TrafficReport;

/// Maximum time that the first registration waits until the chunks are counted. Large disks take minutes.
const COUNT_TIMEOUT: Duration = Duration::from_secs(2);

/// Maximum delay of a heartbeat by the disks. It goes without statistics then.
const USAGE_TIMEOUT: Duration = Duration::from_secs(2);

/// Maximum delay of a stop by its announcement.
const STOP_TIMEOUT: Duration = Duration::from_secs(1);
/// Minimum number of heartbeat intervals before another capacity is registered.
const CAPACITY_INTERVALS: u32 = 3;

/// Minimum time between two log lines about the same problem.
const LOG_INTERVAL: Duration = Duration::from_secs(30);

/// Interval at which a node without a disk looks for one.
const DISK_INTERVAL: Duration = Duration::from_millis(200);

/// What the node tells the coordinator about itself.
#[derive(Debug, Clone)]
pub(crate) struct Registration {
    pub(crate) profile: watch::Receiver<Profile>,
    /// Maximum interval between heartbeats.
    pub(crate) heartbeat: Option<Duration>,
    /// Heartbeats include the load of this machine.
    pub(crate) reports_load: bool,
}

/// The addresses and the capabilities.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct Profile {
    /// URLs for clients and other nodes, the most widely reachable one first.
    pub(crate) addresses: Vec<String>,
    /// Capabilities, with the failure domains.
    pub(crate) capabilities: HashMap<String, String>,
    /// The check of each address; empty if the node has none made.
    pub(crate) checks: Vec<Check>,
    /// The address that a replica outside the node's network sees.
    pub(crate) public_ip: Option<IpAddr>,
}

impl Profile {
    /// Returns true if the change from `registered` is more than a heartbeat can report.
    fn needs_registration(&self, registered: &Self) -> bool {
        self.addresses != registered.addresses
            || self.capabilities != registered.capabilities
            || self.checks.len() != registered.checks.len()
    }

    fn connectivity(&self, traffic: TrafficReport) -> wire::Connectivity {
        wire::Connectivity {
            allowance: wire::connectivity::Allowance::from(traffic.allowance).into(),
            monthly_limit: traffic.month.map_or(0, |month| month.limit),
            monthly_used: traffic.month.map_or(0, |month| month.used),
            checks: self.checks.iter().map(|check| i32::from(*check)).collect(),
            public_ip: self.public_ip.map(|ip| ip.to_string()).unwrap_or_default(),
        }
    }

    /// Returns the same state as [`Self::connectivity`], in the form of a registration.
    fn connectivity_capabilities(&self, traffic: TrafficReport) -> impl Iterator<Item = (String, String)> {
        let checks: Vec<_> = self.checks.iter().map(Check::as_str_name).collect();
        let texts = [
            (
                capability::TRAFFIC,
                traffic.allowance.capability().map(str::to_owned),
            ),
            (
                capability::MONTHLY_TRAFFIC,
                traffic.month.map(|month| month.to_string()),
            ),
            (
                capability::ADDRESS_CHECKS,
                (!checks.is_empty()).then(|| checks.join(" ").to_ascii_lowercase()),
            ),
            (capability::PUBLIC_IP, self.public_ip.map(|ip| ip.to_string())),
        ];
        texts
            .into_iter()
            .filter_map(|(key, text)| Some((key.to_owned(), text?)))
    }

    pub(crate) fn first_address(&self) -> &str {
        self.addresses.first().map_or("", String::as_str)
    }
}

/// The hints in the last response to a heartbeat.
#[derive(Debug, Clone, Default)]
pub(crate) struct News {
    /// Version of the directory; `None` if the coordinator has none, and takes no reports.
    pub(crate) directory: Option<String>,
    /// The IP address that the heartbeat came from.
    pub(crate) seen_ip: Option<String>,
    /// The node should ask for a backup.
    pub(crate) is_backup_due: bool,
    /// The node should call for changes.
    pub(crate) must_follow: bool,
    /// Number of the current registration. The coordinator may have lost what was reported before it.
    pub(crate) registration: u64,
}

/// The part of a registration that can change, mostly with the disks.
#[derive(Default)]
struct Offer {
    profile: Profile,
    /// In bytes. With 0, the coordinator goes by the heartbeats.
    capacity: u64,
    mounts: Mounts,
    disk_fault: Option<DiskFault>,
    traffic: TrafficReport,
    /// Number of offers so far.
    number: u64,
}

/// The latest registration.
struct Session {
    offer: Offer,
    cluster_id: String,
    registered: Instant,
    log_throttle: Throttle,
}

/// The node as a member of the storage network.
struct Member {
    node: Arc<Node>,
    registration: Registration,
    tasks: Tasks,
    started: Instant,
    /// The traffic in the last heartbeat.
    reported: Mutex<TrafficReport>,
}

/// Takes part in the storage network until the future is dropped. Fails if the data directories turn out to be unusable.
pub(crate) async fn take_part(node: Arc<Node>, registration: Registration) -> Result<Infallible, ChunkError> {
    let member = Member {
        node: Arc::clone(&node),
        registration,
        tasks: Tasks::new(Arc::clone(&node)),
        started: Instant::now(),
        reported: Mutex::default(),
    };
    let Offer { capacity, mounts, .. } = until_accepted(|| async {
        match member.former_offer().await {
            // A join token allows nothing but the first registration.
            Err(error) if error.code() == Code::PermissionDenied => Ok(Offer::default()),
            offer => offer,
        }
    })
    .await;
    let disks = Arc::clone(&node.disks);
    blocking(move || disks.recall(&mounts)).await??;
    let agent = Agent::new(member);
    loop {
        supervise("heartbeats", || async {
            agent.run(prepare(&node, capacity).await).await
        })
        .await;
    }
}

/// Waits until the node can register. `capacity` applies until the chunks are counted.
async fn prepare(node: &Node, capacity: u64) -> Session {
    // Without any disk the node stays silent, so that its chunks are repaired like those of a dead node.
    let cluster_id = loop {
        match node.disks.cluster_id() {
            Some(cluster_id) => break cluster_id,
            None => sleep(DISK_INTERVAL).await,
        }
    };
    let cluster = cluster_id.clone();
    if let Ok(Some(seen)) = node.on_disks(move |disks| disks.seen(&cluster)).await {
        node.process.recall(seen);
    }
    // Otherwise a node without traffic left would register as one that serves reads. A later success is registered too.
    let _is_restored = timeout(COUNT_TIMEOUT, accounting::restore(node)).await;
    let counting = node.on_disks(|disks| {
        disks
            .directories()
            .iter()
            .try_for_each(|directory| directory.count())
    });
    // The checks of the disks finish what is left.
    let _is_counted = timeout(COUNT_TIMEOUT, counting).await;
    let mounts = Mounts::default();
    Session {
        offer: Offer {
            capacity,
            mounts,
            ..Offer::default()
        },
        cluster_id,
        registered: Instant::now(),
        log_throttle: Throttle::new(LOG_INTERVAL),
    }
}

impl Member {
    /// Asks the coordinator what this node registered before.
    async fn former_offer(&self) -> Result<Offer, Status> {
        let (links, mut offer) = (self.node.links(), Offer::default());
        if self.node.disks.node_id().is_some() {
            let question = wire::GetNodeRequest {
                node_id: self.node.id(),
            };
            let known = links.coordinators.call(question, async |mut client, request| {
                client.get_node(request).await
            });
            if let Some(known) = known.await?.node {
                offer.capacity = known.storage_capacity.try_into().unwrap_or_default();
                offer.mounts.read(&known.capabilities);
            }
            return Ok(offer);
        }
        // The id may be on a disk that is not mounted, so any node of this host may be this one.
        let profile = self.registration.profile.borrow().clone();
        let mut question = wire::ListNodesRequest {
            limit: 500,
            ..Default::default()
        };
        loop {
            let page = links
                .coordinators
                .call(question.clone(), async |mut client, request| {
                    client.list_nodes(request).await
                });
            let page = page.await?;
            for known in page.items.iter().filter(|known| !known.removed) {
                if known
                    .addresses
                    .iter()
                    .any(|address| address == profile.first_address())
                    || known.capabilities.get(capability::HOST) == profile.capabilities.get(capability::HOST)
                {
                    offer.mounts.read(&known.capabilities);
                }
            }
            if page.next_page_token.is_empty() {
                return Ok(offer);
            }
            question.page_token = page.next_page_token;
        }
    }

    /// Registers the node and returns the id of the cluster.
    async fn send_offer(&self, offer: &Offer, cluster_id: &str) -> Result<String, Status> {
        let (node, registration) = (&self.node, &offer.profile);
        let mut capabilities = registration.capabilities.clone();
        capabilities.extend(offer.mounts.capabilities());
        capabilities.insert(capability::REGISTRATION.to_owned(), offer.number.to_string());
        capabilities.insert(capability::VERIFIES.to_owned(), "1".to_owned());
        capabilities.insert(capability::SHARDS.to_owned(), "1".to_owned());
        capabilities.insert(
            capability::INCARNATION.to_owned(),
            node.process.incarnation().to_string(),
        );
        capabilities.extend(
            offer
                .disk_fault
                .map(|fault| (capability::DISK_FAULT.to_owned(), fault.as_str().to_owned())),
        );
        if let Some(key) = &node.voucher_key {
            capabilities.insert(capability::VOUCHER_KEY.to_owned(), Voucher::capability_of(key));
        }
        capabilities.extend(registration.connectivity_capabilities(offer.traffic));
        if !cluster_id.is_empty() {
            capabilities.insert(capability::CLUSTER_ID.to_owned(), cluster_id.to_owned());
        }
        let request = wire::RegisterNodeRequest {
            node_id: node.id(),
            addresses: registration.addresses.clone(),
            storage_capacity: signed(offer.capacity),
            capabilities,
        };
        let links = node.links();
        let registered = links
            .coordinators
            .call(request, |mut client, request| async move {
                let response = client.register_node(node.process.sign(request)).await?;
                if response.get_ref().success {
                    node.process.registered(&response);
                }
                Ok(response)
            });
        let response = registered.await?;
        if !response.success {
            return Err(Status::aborted(response.message));
        }
        tracing::info!(
            node_id = node.id(),
            address = registration.first_address(),
            "Registered"
        );
        self.set_interval(response.heartbeat_interval_ms);
        let cluster_id = response.cluster_id.clone();
        // A failure was logged.
        let _recorded = node.on_disks(move |disks| disks.set_cluster(&cluster_id)).await;
        Ok(response.cluster_id)
    }

    /// Follows the coordinator's interval, unless `--heartbeat` is shorter. A longer one would make the node look dead.
    fn set_interval(&self, millis: u32) {
        let requested = (millis > 0).then(|| Duration::from_millis(millis.into()));
        let interval = requested
            .into_iter()
            .chain(self.registration.heartbeat)
            .min()
            .unwrap_or(DEFAULT_HEARTBEAT);
        self.node
            .heartbeat
            .send_if_modified(|current| std::mem::replace(current, interval) != interval);
    }

    async fn usage(&self) -> Option<DiskUsage> {
        timeout(USAGE_TIMEOUT, self.node.on_disks(|disks| disks.usage()))
            .await
            .ok()?
            .ok()?
    }
}

impl agent::Node for Member {
    type Session = Session;

    async fn register(&self, session: &mut Session) -> bool {
        let offer = &mut session.offer;
        offer.capacity = self.usage().await.map_or(offer.capacity, |usage| usage.capacity);
        offer.mounts = self.node.disks.mounts();
        offer.profile = self.registration.profile.borrow().clone();
        offer.number = self.node.process.begin_registration();
        offer.disk_fault = self.node.disks.fault();
        offer.traffic = self.node.traffic.report();
        self.node.is_listing.store(true, Ordering::Relaxed);
        session.cluster_id = until_accepted(|| self.send_offer(&session.offer, &session.cluster_id)).await;
        let has_fault = session.offer.disk_fault.is_some();
        self.node.has_registered_fault.store(has_fault, Ordering::Relaxed);
        (session.registered, session.log_throttle) = (Instant::now(), Throttle::new(LOG_INTERVAL));
        // The first inventory covers them.
        self.node.disks.take_news();
        true
    }

    async fn while_registered(&self) {
        let node = &self.node;
        let send = || send_inventories(node, &node.needs_inventory, &node.disks.random);
        let mut profile = self.registration.profile.clone();
        let registered = profile.borrow().addresses.clone();
        tokio::select! {
            biased;
            () = supervise("inventories", send) => {}
            // Clients cannot wait for the next heartbeat.
            Ok(()) = profile.wait_for(|profile| profile.addresses != registered).map_ok(drop) => {}
        }
    }

    async fn heartbeat(&self, session: &Session) -> Heartbeat {
        let (node, offer, usage) = (&self.node, &session.offer, self.usage().await);
        let is_settled = session.registered.elapsed() / CAPACITY_INTERVALS >= *node.heartbeat.borrow();
        let profile = self.registration.profile.borrow().clone();
        if node.disks.mounts() != offer.mounts
            || profile.needs_registration(&offer.profile)
            || node.disks.fault() != offer.disk_fault
            || (is_settled && usage.is_some_and(|usage| differs(usage.capacity, offer.capacity)))
        {
            return Heartbeat::MustRegister;
        }
        if node.disks.take_news() {
            node.needs_inventory.notify_one();
        }
        let stats = usage.map(|usage| wire::NodeStats {
            storage_used: signed(usage.used),
            storage_available: signed(usage.available),
            chunks_stored: signed(usage.chunks),
            bandwidth_up: 0,
            bandwidth_down: 0,
            cpu_usage: if self.registration.reports_load {
                cpu_usage()
            } else {
                0.0
            },
            memory_usage: if self.registration.reports_load {
                memory_usage()
            } else {
                0.0
            },
            uptime_seconds: signed(self.started.elapsed().as_secs()),
        });
        let traffic = node.traffic.report();
        *self.reported.lock() = traffic;
        let beat = wire::NodeHeartbeatRequest {
            node_id: node.id(),
            stats,
            connectivity: Some(profile.connectivity(traffic)),
        };
        match send_heartbeat(node, beat, offer.number).await {
            Ok(response) if response.success => {
                node.metrics.heartbeats.inc();
                self.set_interval(response.heartbeat_interval_ms);
                return Heartbeat::Accepted(response.tasks);
            }
            Ok(response) => {
                tracing::warn!(
                    reason = response.message,
                    "The coordinator refused a heartbeat; registering again"
                );
                return Heartbeat::MustRegister;
            }
            Err(error) if session.log_throttle.allows(zephyrfs_runtime::clock::now()) => {
                tracing::warn!(
                    error = error.message(),
                    "No coordinator accepts heartbeats; trying again"
                );
            }
            Err(_) => {}
        }
        Heartbeat::Failed
    }

    fn rest(&self, last_began: Instant) -> Duration {
        self.node.heartbeat.borrow().saturating_sub(last_began.elapsed())
    }

    async fn urgent_change(&self) {
        let reported = *self.reported.lock();
        self.node.traffic.report_changed(reported).await;
    }

    async fn execute(&self, task: &Task, received: Instant) -> bool {
        self.tasks.execute(task, received).await
    }
}

/// Returns true if a capacity is worth another registration. Space above the registered capacity is never used, whereas
/// heartbeats already show if there is less.
fn differs(capacity: u64, registered: u64) -> bool {
    capacity > 0
        && !(registered - registered / 10..=registered.saturating_add(registered / 50)).contains(&capacity)
}

async fn send_heartbeat(
    node: &Node,
    beat: wire::NodeHeartbeatRequest,
    registration: u64,
) -> Result<wire::NodeHeartbeatResponse, Status> {
    let links = node.links();
    let sent = links.coordinators.call(beat, |mut client, request| async move {
        let response = client.node_heartbeat(node.process.sign(request)).await?;
        if response.get_ref().success {
            node.process.observe(&response);
            let metadata = response.metadata();
            let text = |key| Some(metadata.get(key)?.to_str().ok()?.to_owned());
            node.news.send_replace(News {
                directory: text(DIRECTORY_METADATA),
                seen_ip: text(SEEN_IP_METADATA),
                is_backup_due: metadata.contains_key(BACKUP_DUE_METADATA),
                must_follow: metadata.contains_key(FOLLOW_CHANGES_METADATA),
                registration,
            });
        }
        Ok(response)
    });
    sent.await
}

fn signed(value: u64) -> i64 {
    i64::try_from(value).unwrap_or(i64::MAX)
}

/// Tells the coordinator that this process ends, so that `ok-to-stop` no longer counts on it.
pub(crate) async fn announce_stop(node: &Node) {
    if node.process.seen().is_none() {
        return;
    }
    let (beat, links) = (
        wire::NodeHeartbeatRequest {
            node_id: node.id(),
            stats: None,
            connectivity: None,
        },
        node.links(),
    );
    let sent = links
        .coordinators
        .call(beat, |mut client, mut request| async move {
            request.metadata_mut().insert("stopping", 1.into());
            client.node_heartbeat(node.process.sign(request)).await
        });
    if !matches!(timeout(STOP_TIMEOUT, sent).await, Ok(Ok(_))) {
        tracing::warn!("Cannot tell the coordinator that this node is stopping");
    }
}
