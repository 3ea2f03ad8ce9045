//! The simulated machines, and what each fault does to them.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use bytes::Bytes;
use http_body_util::BodyExt as _;
use rand::RngExt as _;
use serde_json::{Value, json};
use tokio::time::sleep;
use tracing::Instrument as _;
use zephyrfs_api::auth::AuthMode;
use zephyrfs_client::{Client, EncryptionKey, Files, NodeClient, PutOptions, StoreOptions};
use zephyrfs_core::command::UpdateCluster;
use zephyrfs_core::id::RequestId;
use zephyrfs_core::row::capability;
use zephyrfs_core::{Command, Envelope, Proposal};
use zephyrfs_proto::coordinator::connectivity::Check;
use zephyrfs_runtime::Random;
use zephyrfs_service::Settings;
use zephyrfs_store::{Embedded, Limits, Settings as StoreSettings, TrafficGauge};

use super::bugs::Bug;
use super::cluster::{Cluster, cluster_id};
use super::engine::Stored;
use super::foreign::{Foreign, ForeignNode};
use super::network::{Network, OPERATOR, Process, private_host};
use crate::disks::{Disk, Machine};
use crate::story::{
    AWAY, CHUNK, Dice, Kind, LARGE_CHUNK, MONTH, NodeTruth, Owner, Plan, SCRUB, Work, World, chunk_size,
    damage, decode_disks, falsify,
};

/// Time in which the tasks of a killed process end.
const EXIT: Duration = Duration::from_millis(1);

/// Heartbeat intervals between two checks of the addresses of a node at home.
const ADDRESS_CHECK_BEATS: u32 = 12;

/// Size of the disks in a network that is filled. Only the limits of the owners make it full.
const LARGE_DISK: u64 = 1 << 30;

/// A storage network in memory. It needs the runtime of [`super::in_virtual_time`].
pub struct Simulation {
    plan: Plan,
    random: Random,
    network: Arc<Network>,
    pub(super) cluster: Cluster,
    other_cluster: Cluster,
    operator: Client,
    nodes: Vec<Node>,
    /// The limits that further nodes get, in turn.
    owners: Vec<Owner>,
    backups: BTreeMap<Kind, Stored>,
    /// The commands that led to each state that was given up.
    logs: Vec<Vec<Envelope>>,
}

struct Node {
    id: String,
    /// The event that added it.
    origin: Kind,
    machine: Machine,
    owner: Owner,
    traffic: Option<TrafficGauge>,
    /// The disk that belongs at each mount point, even while it is away; `None` if it was lost. Faults hit the first one.
    disks: Vec<Option<Disk>>,
    process: Option<Process>,
    fault: Option<Kind>,
    /// An earlier copy of the first disk.
    image: Option<Disk>,
    /// The node that the current fault has added.
    companion: Option<usize>,
    /// The files that the current fault has falsified, with their names.
    false_shards: Vec<(Disk, String, Vec<u8>)>,
}

impl Node {
    /// Returns the limits that its owner has set, for good or during the current event.
    fn limits(&self, beat: Duration) -> Limits {
        let rate = (self.fault == Some(Kind::RateLimits)).then_some(16 << 10);
        let no_traffic = (self.fault == Some(Kind::NoTraffic)).then_some(0);
        Limits {
            away_for: (self.owner.sleeps || self.fault == Some(Kind::Sleep)).then_some(beat * AWAY),
            upload_rate: rate,
            download_rate: rate,
            monthly_traffic: no_traffic.or(self.owner.monthly_traffic),
            longest_month: beat * MONTH,
        }
    }

    fn max_size(&self) -> Option<u64> {
        let small = (self.fault == Some(Kind::SmallNode)).then_some(24 * CHUNK as u64);
        small.or(self.owner.max_size)
    }

    fn is_out_of_traffic(&self) -> bool {
        self.fault == Some(Kind::NoTraffic) || self.traffic.as_ref().is_some_and(TrafficGauge::is_exhausted)
    }
}

impl Simulation {
    /// Returns the number of challenges that honest nodes have answered for cheaters.
    pub fn forwarded_challenges(&self) -> usize {
        self.network.forwarded_challenges.load(Ordering::Relaxed)
    }

    /// Returns the disks of a node, for faults that no event causes.
    pub fn disks(&self, node: usize) -> Vec<Disk> {
        self.nodes[node].disks.iter().flatten().cloned().collect()
    }

    /// Starts the coordinators and nodes of a plan.
    pub fn start(plan: &Plan) -> Self {
        Self::with_key(plan, None)
    }

    /// Starts a plan with a single replica, whose nodes keep its backups.
    pub fn start_alone(plan: &Plan) -> Self {
        Self::with_key(plan, Some(EncryptionKey::from_secret(&[1; 32])))
    }

    fn with_key(plan: &Plan, recovery_key: Option<EncryptionKey>) -> Self {
        let (random, policy) = (
            Random::seeded(plan.seed),
            plan.policy(Settings::default().heartbeat_interval),
        );
        let network = Network::new(random.clone());
        let mut cluster = Cluster::new("main", policy.clone(), &network, &random);
        if recovery_key.is_some() {
            cluster.shared.lock().is_alone = true;
            cluster.policy.node_backup_interval = Some(Duration::from_mins(5));
            cluster.recovery_key = recovery_key;
        }
        let mut world = Self {
            plan: plan.clone(),
            other_cluster: Cluster::new("other", policy, &network, &random),
            operator: cluster.client(OPERATOR),
            cluster,
            random,
            network,
            nodes: Vec::new(),
            owners: vec![Owner::default()],
            backups: BTreeMap::new(),
            logs: Vec::new(),
        };
        world.cluster.has_backups = plan.has_backups();
        world.cluster.start();
        for _ in 0..plan.nodes {
            world.add_empty(Kind::NewNode);
        }
        world
    }

    /// Returns the commands that led to the current state, and to each state that was given up.
    pub fn logs(&self) -> Vec<Vec<Envelope>> {
        let mut logs = self.logs.clone();
        logs.push(self.cluster.shared.lock().stored.log.clone());
        logs
    }

    /// Gives the coordinator a bug.
    pub fn plant(&self, bug: Option<Bug>) {
        self.cluster.shared.lock().bug = bug;
    }

    /// Puts deletions on hold, as a recovery does.
    pub fn hold_deletions(&self) {
        let proposal = Proposal {
            id: RequestId::from_bytes([0; 16]),
            idempotency: None,
            command: Command::UpdateCluster(UpdateCluster::Hold),
        };
        self.cluster.engine(0).apply(proposal).unwrap();
    }

    /// Lets the replicas report that they have different rows, or ends that.
    pub fn set_disputed(&self, is_disputed: bool) {
        self.cluster.shared.lock().is_disputed = is_disputed;
    }

    /// Sends one request to the REST API, with the token of a host. Returns the status and the body.
    pub async fn send(&self, from: &str, method: &str, path: &str, body: &Value) -> (u16, Value) {
        let request = http::Request::builder()
            .method(method)
            .uri(format!("{}/api/v1{path}", self.cluster.urls()[0]))
            .header(http::header::CONTENT_TYPE, "application/json")
            .body(tonic::body::Body::new(body.to_string()));
        let (head, body) = self
            .network
            .link(from)
            .send(request.unwrap())
            .await
            .unwrap()
            .into_parts();
        let body = body.collect().await.unwrap().to_bytes();
        (head.status.as_u16(), serde_json::from_slice(&body).unwrap())
    }

    /// Gives a token to each node, to the client and the operator, and to one more client with a prefix. Then enforces permissions.
    pub async fn protect(&mut self, limited: &str, prefix: &str) {
        let users = [
            json!({"name": OPERATOR, "role": "operator"}),
            json!({"name": "client", "role": "client"}),
            json!({"name": limited, "role": "client", "prefixes": [prefix]}),
        ];
        let nodes = self
            .nodes
            .iter()
            .map(|node| json!({"name": node.id, "role": "node", "node_id": node.id}));
        for user in nodes.chain(users) {
            let (_, created) = self.send(OPERATOR, "POST", "/tokens", &user).await;
            let [host, token] =
                [&user["name"], &created["token"]].map(|text| text.as_str().unwrap().to_owned());
            self.network.tokens.lock().insert(host, token);
        }
        self.with_stopped_cluster(|world| world.cluster.auth = AuthMode::Enforce)
            .await;
    }

    fn add_empty(&mut self, origin: Kind) -> usize {
        let number = self.build_empty(origin);
        self.launch(number);
        number
    }

    fn add(&mut self, origin: Kind, id: String, disks: Vec<Option<Disk>>) -> usize {
        let number = self.build(origin, id, disks);
        self.launch(number);
        number
    }

    fn build_empty(&mut self, origin: Kind) -> usize {
        let number = self.nodes.len();
        let disks = if number % 3 == 2 && !self.plan.is_foreign {
            2
        } else {
            1
        };
        self.build(
            origin,
            format!("n{number}"),
            (0..disks).map(|_| Some(Disk::default())).collect(),
        )
    }

    /// Adds a node that does not run yet.
    fn build(&mut self, origin: Kind, id: String, disks: Vec<Option<Disk>>) -> usize {
        let number = self.nodes.len();
        let machine = Machine::new(disks.len());
        if self.plan.fill.is_some() {
            machine.set_disk_size(LARGE_DISK);
        }
        for (point, disk) in disks.iter().enumerate() {
            machine.mount(point, disk.clone());
        }
        self.nodes.push(Node {
            id,
            origin,
            machine,
            owner: self.owners[number % self.owners.len()],
            traffic: None,
            disks,
            process: None,
            fault: None,
            image: None,
            companion: None,
            false_shards: Vec::new(),
        });
        number
    }

    fn foreign(&self, cluster: &Cluster, host: &str) -> Foreign {
        Foreign {
            coordinator: cluster.client(host),
            nodes: NodeClient::over(self.network.link(host)).unwrap(),
        }
    }

    /// Returns the SDK of a user.
    pub fn files(&self) -> Files {
        let Foreign { coordinator, nodes } = self.foreign(&self.cluster, "client");
        Files::new(Arc::new(coordinator), nodes).with_random(self.random.clone())
    }

    fn zone_of(&self, number: usize) -> String {
        format!("z{}", number % self.plan.zones)
    }

    fn launch(&mut self, number: usize) {
        let node = &self.nodes[number];
        let host = format!("n{number}");
        let zone = self.zone_of(number);
        let beat = self.policy().heartbeat_interval;
        if self.plan.is_foreign || matches!(node.origin, Kind::OldNode | Kind::FalseClaims) {
            let node = Arc::new(ForeignNode {
                links: self.foreign(&self.cluster, &host),
                id: node.id.clone(),
                zone,
                disk: node.machine.disk(0),
                kind: node.origin,
            });
            self.nodes[number].process = Some(self.network.run(&host, node.routes(), node.run(beat)));
            return;
        }
        let mut settings = StoreSettings {
            id: Some(node.id.clone()),
            data: node.machine.roots(),
            max_size: node.max_size(),
            addresses: vec![match (node.origin, node.fault) {
                (Kind::WrongAddress, _) => format!("http://wrong{number}"),
                (_, Some(Kind::SharedAddress)) => format!("http://n{}", usize::from(number == 0)),
                _ => format!("http://{host}"),
            }],
            capabilities: [("zone", &*zone), ("host", &host), ("chunks-http", "1")]
                .map(|(key, value)| (key.to_owned(), value.to_owned()))
                .into(),
            heartbeat: None,
            scrub: beat * SCRUB,
            disk_timeout: beat * 3,
            limits: node.limits(beat),
        };
        if self.cluster.recovery_key.is_some() {
            let names = [capability::FOLLOWS, capability::FOLLOWS_CHANGES];
            settings
                .capabilities
                .extend(names.map(|name| (name.to_owned(), "1".to_owned())));
        }
        let is_at_home = self.plan.has_homes;
        let public_ip = format!("203.0.113.{}", number % self.plan.zones).parse().unwrap();
        if is_at_home {
            settings.addresses.push(format!("http://{}", private_host(&host)));
            self.network.homes.lock().insert(host.clone(), zone);
        }
        let cluster = if node.fault == Some(Kind::OtherCluster) {
            &self.other_cluster
        } else {
            &self.cluster
        };
        let urls: Vec<_> = cluster.urls().iter().map(|url| url.parse().unwrap()).collect();
        let Embedded {
            routes,
            work,
            checks,
            traffic,
        } = zephyrfs_store::embed(
            settings,
            &urls,
            Arc::new(node.machine.clone()),
            self.network.link(&host),
            self.random.clone(),
        )
        .unwrap();
        self.nodes[number].traffic = Some(traffic);
        // The coordinator's check of the public address needs real TLS, so the network gives its result.
        let network = Arc::clone(&self.network);
        let checked = host.clone();
        let checking = async move {
            loop {
                let check = if network.is_behind_closed_router(&checked) {
                    Check::Failed
                } else {
                    Check::Public
                };
                checks.set(vec![check, Check::Untested], public_ip);
                sleep(beat * ADDRESS_CHECK_BEATS).await;
            }
        };
        let work = async move {
            tokio::select! {
                biased;
                () = checking, if is_at_home => {}
                error = work => tracing::warn!(%error, "The node has exited"),
            }
        };
        self.nodes[number].process = Some(self.network.run(
            &host,
            routes,
            work.instrument(tracing::info_span!("node", host)),
        ));
    }

    async fn kill(&mut self, number: usize) {
        self.nodes[number].process = None;
        sleep(EXIT).await;
    }

    async fn restart(&mut self, number: usize) {
        self.kill(number).await;
        self.launch(number);
    }

    async fn destroy(&mut self, number: usize) {
        self.kill(number).await;
        self.nodes[number].disks.clear();
    }

    /// Restarts a node with another first disk.
    async fn replace_disk(&mut self, number: usize, disk: Disk) {
        self.kill(number).await;
        self.nodes[number].machine.mount(0, Some(disk.clone()));
        self.nodes[number].disks[0] = Some(disk);
        self.launch(number);
    }

    /// Stops the coordinators, changes them, and starts them unless they are down anyway.
    async fn with_stopped_cluster(&mut self, change: impl FnOnce(&mut Self)) {
        let was_running = !std::mem::take(&mut self.cluster.replicas).is_empty();
        sleep(EXIT).await;
        change(self);
        if was_running {
            self.cluster.start();
        }
    }

    pub(super) async fn replace_state(&mut self, mut stored: Stored, keeps_id: bool) {
        if !keeps_id {
            stored.cluster_id = cluster_id(&format!("restored{}", self.logs.len()));
        }
        self.with_stopped_cluster(|world| {
            world.cluster.shared.lock().backup = None;
            world
                .logs
                .push(std::mem::replace(&mut world.cluster.shared.lock().stored, stored).log)
        })
        .await;
    }

    /// Starts a cluster with ten times as many chunks.
    async fn start_other_cluster(&mut self) {
        self.other_cluster.start();
        let client = self.foreign(&self.other_cluster, OPERATOR);
        let node = json!({"node_id": "large", "addresses": ["large"], "storage_capacity": 1_u64 << 40});
        client.post(&["nodes", "register"], node).await.unwrap();
        client.register("large", &vec![0; 600 * CHUNK]).await.unwrap();
    }

    /// Begins or ends a fault of several nodes, which `chosen` selects.
    fn set_for_group(&self, kind: Kind, chosen: usize, is_on: bool) {
        let groups = if kind == Kind::Partition {
            self.plan.zones.max(2)
        } else {
            self.plan.zones
        };
        for (number, node) in self.nodes.iter().enumerate() {
            let is_hit = is_on
                && if kind == Kind::FullNetwork {
                    number != chosen
                } else {
                    number % groups == chosen % groups
                };
            if kind == Kind::Partition {
                self.network.set(kind, &format!("n{number}"), is_hit);
            } else if is_hit || !is_on {
                node.disks
                    .iter()
                    .flatten()
                    .for_each(|disk| disk.state().is_full = is_on);
            }
        }
    }

    async fn begin_at_node(&mut self, kind: Kind, number: usize, dice: &mut Dice) -> bool {
        let node = &mut self.nodes[number];
        if kind == Kind::Restart && node.disks.iter().any(Option::is_some) {
            self.restart(number).await;
            return true;
        }
        let Some(disk) = node
            .disks
            .first()
            .cloned()
            .flatten()
            .filter(|_| node.origin == Kind::NewNode)
        else {
            return false;
        };
        if !kind.is_instant() {
            node.fault = Some(kind);
        }
        let id = node.id.clone();
        match kind {
            Kind::BitRot | Kind::VanishedChunks | Kind::EmptyChunks => {
                for (id, content) in disk.chunks() {
                    disk.set_chunk(&id, damage(kind, content, dice));
                }
            }
            Kind::FalseShards => {
                for (name, file) in disk.chunks() {
                    if let Some(other) = falsify(&name, &file, dice).filter(|_| dice.random()) {
                        disk.set_chunk(&name, Some(other.clone()));
                        node.false_shards.push((disk.clone(), name, other));
                    }
                }
            }
            Kind::HungDisk => disk.state().hangs = true,
            Kind::ReadErrors => disk.state().has_bad_sectors = true,
            Kind::FullDisk => disk.state().is_full = true,
            Kind::ReadOnlyDisk => disk.state().is_read_only = true,
            Kind::UnmountedDisk => drop(node.machine.mount(0, None)),
            Kind::LateMount => {
                node.machine.mount(0, None);
                self.restart(number).await;
            }
            Kind::FailedDisk => {
                node.machine.mount(0, None);
                node.disks[0] = None;
            }
            Kind::ReplacedDisk => self.replace_disk(number, Disk::default()).await,
            Kind::OldDisk => node.image = Some(disk.copy()),
            Kind::MovedDisk => {
                node.machine.mount(0, None);
                self.nodes[number].companion = Some(self.add(kind, id, vec![Some(disk)]));
            }
            Kind::ClonedNode => {
                let disks = node
                    .disks
                    .iter()
                    .map(|disk| disk.as_ref().map(Disk::copy))
                    .collect();
                self.nodes[number].companion = Some(self.add(kind, id, disks));
            }
            Kind::WrongAddress | Kind::FalseClaims | Kind::OldNode => {
                self.nodes[number].companion = Some(self.add_empty(kind))
            }
            Kind::Crash => {
                self.kill(number).await;
                for disk in self.nodes[number].disks.iter().flatten() {
                    disk.cut_power(dice);
                }
            }
            Kind::Pause
            | Kind::Unreachable
            | Kind::SlowDisk
            | Kind::SlowLink
            | Kind::BlindNode
            | Kind::BadMemory => self.network.set(kind, &id, true),
            Kind::Sleep => {
                self.restart(number).await;
                // Usually enough to register.
                sleep(self.policy().heartbeat_interval / 2).await;
                self.kill(number).await;
            }
            Kind::Cheater => {
                for (chunk, mut content) in disk.chunks() {
                    if content.len() == LARGE_CHUNK {
                        let at = dice.random_range(0..LARGE_CHUNK);
                        content[at] = content[at].wrapping_add(1);
                        disk.set_chunk(&chunk, Some(content));
                    }
                }
                self.network.set(kind, &id, true);
            }
            Kind::SmallNode | Kind::SharedAddress | Kind::RateLimits | Kind::NoTraffic => {
                self.restart(number).await
            }
            Kind::OtherCluster => {
                if self.other_cluster.replicas.is_empty() {
                    self.start_other_cluster().await;
                }
                self.restart(number).await;
            }
            _ => panic!("{kind:?} is not a fault of a node"),
        }
        true
    }

    async fn end_at_node(&mut self, kind: Kind, number: usize) {
        if let Some(companion) = self.nodes[number].companion.take() {
            self.destroy(companion).await;
        }
        let node = &mut self.nodes[number];
        node.fault = None;
        // Audits are samples, so they would take longer than a story. What they have not found becomes ordinary damage.
        for (disk, name, mut file) in node.false_shards.drain(..) {
            if disk.chunks().get(&name) == Some(&file) {
                file[0] = file[0].wrapping_add(128);
                disk.set_chunk(&name, Some(file));
            }
        }
        self.network.set(kind, &node.id, false);
        let Some(disk) = node.disks.first().cloned().flatten() else {
            return;
        };
        disk.state().is_full = false;
        disk.state().hangs = false;
        disk.state().has_bad_sectors = false;
        disk.state().is_read_only = false;
        node.machine.mount(0, Some(disk));
        if let Some(image) = node.image.take() {
            self.replace_disk(number, image).await;
        } else if matches!(
            kind,
            Kind::Crash
                | Kind::SharedAddress
                | Kind::SmallNode
                | Kind::Sleep
                | Kind::RateLimits
                | Kind::NoTraffic
                | Kind::OtherCluster
                | Kind::MovedDisk
                | Kind::ClonedNode
        ) {
            self.restart(number).await;
        }
    }
}

impl Drop for Simulation {
    fn drop(&mut self) {
        self.network.clear();
    }
}

impl World for Simulation {
    fn policy(&self) -> &Settings {
        &self.cluster.policy
    }

    fn operator(&self) -> &Client {
        &self.operator
    }

    fn truth(&self) -> Vec<NodeTruth> {
        let look = |node: &Node| {
            // A coordinator without its state does not remember mounts, so a node may write below one.
            let below = node
                .disks
                .first()
                .map(|_| node.machine.disk(0))
                .filter(|_| node.disks[0].is_none() || node.fault.is_some());
            // A copy that can never be read is no good copy, and a moved disk counts at its own node.
            let disks = node
                .disks
                .iter()
                .flatten()
                .chain(&below)
                .filter(|_| !matches!(node.origin, Kind::WrongAddress | Kind::MovedDisk));
            let is_astray = matches!(
                node.fault,
                Some(
                    Kind::UnmountedDisk
                        | Kind::LateMount
                        | Kind::HungDisk
                        | Kind::ReadErrors
                        | Kind::MovedDisk
                        | Kind::SharedAddress
                        | Kind::OtherCluster
                )
            );
            // Clients get the address of whichever twin has registered last.
            let has_hidden_twin = node.fault == Some(Kind::ClonedNode)
                && node
                    .companion
                    .is_some_and(|twin| self.network.is_behind_closed_router(&format!("n{twin}")));
            let truth = NodeTruth {
                id: node.id.clone(),
                is_serving: node.origin == Kind::NewNode
                    && !is_astray
                    && !node.is_out_of_traffic()
                    && !has_hidden_twin
                    && node.disks.iter().any(Option::is_some)
                    && self.network.reaches(&node.id),
                ..NodeTruth::default()
            };
            (truth, disks.flat_map(Disk::files).collect())
        };
        decode_disks(self.nodes.iter().map(look).collect())
    }

    fn readable(&self) -> Vec<NodeTruth> {
        let look = |node: &Node| {
            let mounted = (0..node.disks.len()).map(|point| node.machine.disk(point));
            let works = |disk: &Disk| {
                let state = disk.state();
                !state.hangs && !state.has_bad_sectors
            };
            let disks = mounted.filter(|disk| {
                works(disk)
                    && node.origin != Kind::WrongAddress
                    && !node.is_out_of_traffic()
                    && self.network.reaches(&node.id)
            });
            (
                NodeTruth::default(),
                disks.flat_map(|disk| disk.files()).collect(),
            )
        };
        decode_disks(self.nodes.iter().map(look).collect())
    }

    fn backed_up_chunks(&self) -> BTreeSet<String> {
        let backup = self.cluster.shared.lock().backup.clone();
        backup.map(|backup| backup.chunks).unwrap_or_default()
    }

    fn sent_bytes(&self) -> Vec<u64> {
        (0..self.nodes.len())
            .map(|number| self.network.sent_by(&format!("n{number}")))
            .collect()
    }

    fn used_bytes(&self) -> Vec<u64> {
        let used = |node: &Node| {
            let files = node.disks.iter().flatten().flat_map(Disk::files);
            files.map(|(_, content)| content.len() as u64).sum()
        };
        self.nodes.iter().map(used).collect()
    }

    async fn set_owners(&mut self, owners: &[Owner]) {
        self.owners = owners.to_vec();
        for number in 0..self.nodes.len() {
            self.nodes[number].owner = owners[number % owners.len()];
            if self.has_disk(number) {
                self.restart(number).await;
            }
        }
    }

    fn add_substitute(&mut self, node: usize) {
        // The number decides the zone, so some may have to stay unused.
        while self.zone_of(self.nodes.len()) != self.zone_of(node) {
            self.build(Kind::NewNode, format!("n{}", self.nodes.len()), Vec::new());
        }
        let number = self.build_empty(Kind::NewNode);
        self.nodes[number].owner = self.nodes[node].owner;
        self.launch(number);
    }

    fn has_disk(&self, node: usize) -> bool {
        self.nodes[node].disks.iter().any(Option::is_some)
    }

    fn may_sleep(&self, node: usize) -> bool {
        self.nodes[node].owner.sleeps
    }

    fn put(&self, id: String, content: Bytes, durability: usize) -> Work<()> {
        if self.plan.is_foreign {
            let client = self.foreign(&self.cluster, "client");
            return Box::pin(async move {
                client
                    .put(&id, &content, durability)
                    .await
                    .map_err(|error| error.to_string())
            });
        }
        let (files, options) = (
            self.files(),
            PutOptions {
                durability,
                chunk_size: Some(chunk_size(&content) as u64),
            },
        );
        Box::pin(async move {
            files
                .put_bytes(&id, content, &options)
                .await
                .map(drop)
                .map_err(|error| error.to_string())
        })
    }

    fn put_stream(&self, id: String, content: Bytes, durability: usize) -> Work<()> {
        let (files, mut options) = (self.files(), StoreOptions::default());
        (options.durability, options.chunk_size) = (Some(durability), Some(CHUNK as u64));
        Box::pin(async move {
            let report = files
                .put_stream(&id, &content[..], &options)
                .await
                .map_err(|error| error.to_string())?;
            report
                .failures
                .first()
                .map_or(Ok(()), |(_, error)| Err(error.to_string()))
        })
    }

    fn get(&self, id: String) -> Work<Vec<u8>> {
        if self.plan.is_foreign {
            let client = self.foreign(&self.cluster, "client");
            return Box::pin(async move { client.get(&id).await.map_err(|error| error.to_string()) });
        }
        let files = self.files();
        Box::pin(async move { files.get_bytes(&id).await.map_err(|error| error.to_string()) })
    }

    fn get_without_shards(&self, id: String) -> Option<Work<Vec<u8>>> {
        let client = self.foreign(&self.cluster, "client");
        Some(Box::pin(async move {
            client.get(&id).await.map_err(|error| error.to_string())
        }))
    }

    async fn set_factor(&mut self, factor: u32) {
        self.with_stopped_cluster(|world| world.cluster.policy.replication_factor = factor)
            .await;
    }

    async fn begin(&mut self, kind: Kind, node: usize, dice: &mut Dice) -> bool {
        let is_for_any_node = matches!(
            kind,
            Kind::ReplacedDisk | Kind::Crash | Kind::Restart | Kind::Pause | Kind::Unreachable
        );
        match kind {
            Kind::NewNode => drop(self.add_empty(kind)),
            Kind::DeadNode => self.destroy(node).await,
            Kind::DelayedMessages | Kind::DuplicatedMessages | Kind::LostMessages => {
                self.network.set(kind, "", true)
            }
            Kind::SlowInventories => {
                self.network.set(kind, "", true);
                for number in 0..self.nodes.len() {
                    if self.nodes[number].fault.is_none() {
                        self.begin_at_node(Kind::Restart, number, dice).await;
                    }
                }
            }
            Kind::Partition | Kind::FullZone | Kind::FullNetwork if self.plan.is_foreign => return false,
            Kind::Partition | Kind::FullZone | Kind::FullNetwork => self.set_for_group(kind, node, true),
            Kind::ClosedHome if self.plan.is_foreign || !self.plan.has_homes => return false,
            Kind::ClosedHome => self.network.set(kind, &self.zone_of(node), true),
            Kind::LeaderChange => self.cluster.shared.lock().term += 1,
            Kind::Downtime => self.cluster.replicas.clear(),
            Kind::FailingBackups => self.cluster.shared.lock().backups_fail = true,
            Kind::ClockJump => {
                self.cluster.shared.lock().clock_error = dice.random_range(-500..500_i64).pow(3)
            }
            Kind::EmptyState => self.replace_state(Stored::default(), false).await,
            Kind::Restore | Kind::Rollback => drop(
                self.backups
                    .insert(kind, self.cluster.shared.lock().stored.clone()),
            ),
            _ => {
                return (is_for_any_node || !self.plan.is_foreign)
                    && self.begin_at_node(kind, node, dice).await;
            }
        }
        true
    }

    async fn end(&mut self, kind: Kind, node: usize) {
        match kind {
            Kind::Downtime => self.cluster.start(),
            Kind::FailingBackups => self.cluster.shared.lock().backups_fail = false,
            Kind::ClockJump => self.cluster.shared.lock().clock_error = 0,
            Kind::Restore | Kind::Rollback => {
                let stored = self.backups.remove(&kind).unwrap();
                self.replace_state(stored, kind == Kind::Rollback).await;
            }
            Kind::Partition | Kind::FullZone | Kind::FullNetwork => self.set_for_group(kind, node, false),
            Kind::ClosedHome => self.network.set(kind, &self.zone_of(node), false),
            _ if kind.occupies_node() => self.end_at_node(kind, node).await,
            _ => self.network.set(kind, "", false),
        }
    }
}
