//! Plays a [`Plan`] in a [`World`], and checks each [`Property`]. It knows the product only through its public API.

mod clients;
mod fill;
mod history;
mod ledger;
mod plan;
mod policies;
mod recovery;
mod room;
mod shards;
mod truthful;

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::time::Duration;

use bytes::Bytes;
use futures::future::BoxFuture;
use rand::{RngExt as _, SeedableRng as _};
use serde_json::{Value, json};
use tokio::time::{Instant, sleep_until};
use zephyrfs_client::{Client, ClientError, Request, RetrySafety};
use zephyrfs_coding::Shard;
use zephyrfs_service::Settings;

use clients::Clients;
pub use fill::{Fill, Owner};
use history::History;
use ledger::{Ledger, count_copies};
pub use plan::{Dice, Event, Kind, Plan};
use room::Baseline;
pub use shards::{Files, chunk_of, decode_disks, falsify, strength};

/// Size of most chunks in bytes.
pub const CHUNK: usize = 256;
/// A file of this size is one chunk, which nodes verify with challenges.
pub const LARGE_CHUNK: usize = 17_000;
/// Size of the chunks that fill a network. Beside these, the trailers of shards and the headers of requests are small.
const BULK_CHUNK: usize = 12_288;
/// A file of this size has such chunks.
const BULK_FILE: usize = 6 * BULK_CHUNK;
/// Length of a month in heartbeat intervals.
pub const MONTH: u32 = 100;
/// Heartbeat intervals for which a sleeping node may be away.
pub const AWAY: u32 = 40;
/// Period of the scrub in heartbeat intervals.
pub const SCRUB: u32 = 30;
/// Interval of backups in heartbeat intervals.
pub const BACKUP_INTERVAL: u32 = 4;
/// Timeout of an operator's requests.
const TIMEOUT: Duration = Duration::from_secs(10);

/// Returns the hash by which the checker knows a chunk.
pub fn hash(content: &[u8]) -> String {
    blake3::hash(content).to_hex().as_str().to_owned()
}

/// Returns the size of the chunks of a file.
pub const fn chunk_size(content: &[u8]) -> usize {
    match content.len() {
        LARGE_CHUNK => LARGE_CHUNK,
        BULK_FILE => BULK_CHUNK,
        _ => CHUNK,
    }
}

/// Work of a client. Dropping it kills the client.
pub type Work<T> = BoxFuture<'static, Result<T, String>>;

/// Coordinators, storage nodes and clients. Nodes are numbered in the order in which they were added.
#[allow(async_fn_in_trait, reason = "a story runs on one task")]
pub trait World {
    /// Returns the current settings of the coordinators.
    fn policy(&self) -> &Settings;
    /// Returns the REST client of the operator.
    fn operator(&self) -> &Client;
    /// Looks at the disks of all nodes, without the product's help.
    fn truth(&self) -> Vec<NodeTruth>;
    /// Returns for each node what a client could read from it now.
    fn readable(&self) -> Vec<NodeTruth> {
        let if_serving = |node: NodeTruth| {
            if node.is_serving {
                node
            } else {
                NodeTruth::default()
            }
        };
        self.truth().into_iter().map(if_serving).collect()
    }

    /// Returns the bytes that each node has sent so far; empty if this world does not count them.
    fn sent_bytes(&self) -> Vec<u64> {
        Vec::new()
    }
    /// Returns the chunks of the files that are current in the newest backup; empty if this world has none.
    fn backed_up_chunks(&self) -> BTreeSet<String> {
        BTreeSet::new()
    }
    /// Returns the size of all chunk files on each node, good or not. Only stories with a [`Fill`] need it.
    fn used_bytes(&self) -> Vec<u64> {
        panic!("this world cannot be filled")
    }
    /// Restarts the nodes with these limits, in turn. That includes later nodes. Only stories with a [`Fill`] need it.
    async fn set_owners(&mut self, _owners: &[Owner]) {
        panic!("this world cannot be filled")
    }
    /// Adds an empty node with the zone and the limits of another one. Only stories with a [`Fill`] need it.
    fn add_substitute(&mut self, _node: usize) {
        panic!("this world cannot be filled")
    }
    /// Returns false if a node has lost all its disks. Only stories with a [`Fill`] need it.
    fn has_disk(&self, _node: usize) -> bool {
        panic!("this world cannot be filled")
    }
    /// Returns true if the owner of a node has declared that it sleeps.
    fn may_sleep(&self, _node: usize) -> bool {
        false
    }
    /// Stores a file in chunks of [`chunk_size`].
    fn put(&self, id: String, content: Bytes, durability: usize) -> Work<()>;
    /// Like [`Self::put`], as a stream.
    fn put_stream(&self, id: String, content: Bytes, durability: usize) -> Work<()>;
    /// Reads a file.
    fn get(&self, id: String) -> Work<Vec<u8>>;
    /// Reads a file as a client that knows no shards; `None` if this world has no such client.
    fn get_without_shards(&self, _id: String) -> Option<Work<Vec<u8>>> {
        None
    }

    /// Restarts the coordinators with another replication factor.
    async fn set_factor(&mut self, factor: u32);
    /// Begins a fault. Returns false if it is impossible now.
    async fn begin(&mut self, kind: Kind, node: usize, dice: &mut Dice) -> bool;
    /// Returns the chunks of which the last fault destroyed a copy. Where copies arrive during a fault, a comparison of the
    /// disks before and after it misses some.
    fn take_destroyed(&mut self) -> Vec<String> {
        Vec::new()
    }
    /// Ends a fault that lasts.
    async fn end(&mut self, kind: Kind, node: usize);
}

/// What a node really has.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct NodeTruth {
    /// Its id: `n` and its number, unless it shares the id of another node.
    pub id: String,
    /// Hashes of the content of its chunk files, also on disks that are away.
    pub chunks: BTreeSet<String>,
    /// Its good shards, likewise, by the hash of their chunk.
    pub shards: BTreeMap<String, BTreeSet<Shard>>,
    /// It runs, has all these chunks mounted, and can be reached.
    pub is_serving: bool,
}

impl NodeTruth {
    /// Returns true if it has a good copy of a chunk, whole or as a shard.
    pub fn holds(&self, chunk: &str) -> bool {
        self.chunks.contains(chunk) || self.shards.contains_key(chunk)
    }

    /// Returns the chunks that it holds.
    pub fn held(&self) -> impl Iterator<Item = &String> {
        self.chunks.iter().chain(self.shards.keys())
    }
}

/// A promise of the product.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Property {
    /// No deletion, no cut and no "can be switched off" makes acknowledged data unreadable or weaker.
    Safe,
    /// Whatever clients send, every version of an uploaded file is readable until its time.
    Kept,
    /// A recovery can read every file of its backup. One from the nodes of a single replica has every acknowledged change.
    Recoverable,
    /// After a scrub and an inventory, reported copies and health match the disks.
    Honest,
    /// Once faults have lasted for their detection time, the answers of `status` match real reads, writes and copies.
    Truthful,
    /// If every chunk has a good copy on a reachable node, `get` returns the file.
    Readable,
    /// After faults stop, redundancy returns and garbage is freed in bounded time.
    Healing,
    /// Then a full network uses only the space that its policies need, and an upload that fitted before fits again.
    Roomy,
    /// After that, no more tasks are created, and the nodes send little.
    Quiet,
}

/// A broken promise.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("not {property:?}: {symptom}: {details}")]
pub struct Finding {
    /// The promise.
    pub property: Property,
    /// The check that failed.
    pub symptom: &'static str,
    /// The chunk, file or task.
    pub details: String,
}

impl Property {
    /// Returns true if a finding may only show that work is not finished yet.
    const fn can_heal(self) -> bool {
        !matches!(self, Self::Safe | Self::Kept | Self::Recoverable)
    }

    fn fails<T>(self, symptom: &'static str, details: impl fmt::Display) -> Result<T, Finding> {
        Err(Finding {
            property: self,
            symptom,
            details: details.to_string(),
        })
    }
}

/// Result of a story.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Report {
    /// The first broken promise. It ended the story.
    pub finding: Option<Finding>,
    /// What happened, with times in heartbeat intervals.
    pub log: Vec<String>,
    /// Kinds of the events that took place.
    pub happened: BTreeSet<Kind>,
    /// Number of acknowledged uploads.
    pub stored: usize,
    /// Number of downloads with the right content.
    pub read: usize,
}

/// Plays the events, ends all faults, and waits until the network has recovered.
pub async fn play(plan: &Plan, world: &mut impl World) -> Report {
    let mut story = Story {
        beat: world.policy().heartbeat_interval,
        lowest_factor: plan.factor,
        plan,
        world,
        began: Instant::now(),
        postponed: Duration::ZERO,
        ledger: Ledger::default(),
        history: History::default(),
        baseline: Baseline::default(),
        backups: BTreeMap::new(),
        stranded: BTreeSet::new(),
        replaced_disks: Vec::new(),
        silent_drains: BTreeSet::new(),
        clients: Clients::default(),
        faults: Vec::new(),
        faults_changed: Instant::now(),
        grace_ends: Instant::now(),
        draining: BTreeSet::new(),
        report: Report::default(),
    };
    let finding = story.run().await.err();
    story.note(
        finding
            .as_ref()
            .map_or_else(|| "recovered".to_owned(), Finding::to_string),
    );
    Report {
        finding,
        ..story.report
    }
}

struct Story<'a, W> {
    plan: &'a Plan,
    world: &'a mut W,
    began: Instant,
    /// Time by which examinations have delayed the events.
    postponed: Duration,
    /// Interval of heartbeats: the unit of time.
    beat: Duration,
    lowest_factor: u32,
    ledger: Ledger,
    history: History,
    baseline: Baseline,
    /// The ledger and the disks at the time of each backup.
    backups: BTreeMap<Kind, (Ledger, Vec<NodeTruth>)>,
    /// Files whose copies moved after the backup that was restored, on nodes without inventories. Nothing can locate them.
    stranded: BTreeSet<String>,
    /// Time, node and former chunks of each replaced disk.
    replaced_disks: Vec<(Instant, usize, BTreeSet<String>)>,
    /// Nodes that were inactive during their drain.
    silent_drains: BTreeSet<usize>,
    clients: Clients,
    /// Faults in progress with their nodes, ordered by their end.
    faults: Vec<(Instant, Kind, usize)>,
    /// Last time at which a fault began or ended.
    faults_changed: Instant,
    /// End of the grace period of the files that users deleted after the faults.
    grace_ends: Instant,
    /// Nodes that the operator wants to switch off.
    draining: BTreeSet<usize>,
    report: Report,
}

impl<W: World> Story<'_, W> {
    async fn run(&mut self) -> Result<(), Finding> {
        if let Some(fill) = &self.plan.fill {
            self.fill(fill).await?;
        }
        for event in &self.plan.events {
            self.wait_until(self.began + self.postponed + self.beat.mul_f64(event.at))
                .await?;
            if self.begin(event).await? {
                self.report.happened.insert(event.kind);
            }
        }
        while !self.faults.is_empty() || self.clients.is_busy() {
            self.wait(1).await?;
        }
        self.note("no more faults");
        if let Some(fill) = &self.plan.fill {
            self.check_room_returns(fill).await?;
        }
        self.recover().await
    }

    fn note(&mut self, text: impl fmt::Display) {
        let line = format!("{:6.1} {text}", self.began.elapsed().div_duration_f64(self.beat));
        tracing::info!("{line}");
        self.report.log.push(line);
    }

    fn factor(&self) -> usize {
        self.world.policy().replication_factor as usize
    }

    async fn wait(&mut self, beats: u32) -> Result<(), Finding> {
        self.wait_until(Instant::now() + self.beat * beats).await
    }

    /// Lets time pass: faults end, clients finish, the operator watches drains, and the checker watches the disks.
    async fn wait_until(&mut self, until: Instant) -> Result<(), Finding> {
        loop {
            let next = self.faults.first().map_or(until, |(end, ..)| until.min(*end));
            sleep_until(next.min(Instant::now() + self.beat)).await;
            self.collect_uploads();
            self.switch_off_drained().await;
            self.check_safety()?;
            while self
                .faults
                .first()
                .is_some_and(|(end, ..)| *end <= Instant::now())
            {
                let (_, kind, node) = self.faults.remove(0);
                self.check_noticed(kind, node).await?;
                self.end_fault(kind, node).await;
                self.faults_changed = Instant::now();
            }
            if Instant::now() >= until {
                return Ok(());
            }
        }
    }

    fn check_safety(&mut self) -> Result<(), Finding> {
        let unknowable = self.world.policy().node_timeout + self.beat * 2;
        let mut check = || {
            let copies = count_copies(&self.world.truth());
            self.ledger
                .check(&copies, self.lowest_factor as usize, unknowable)?;
            self.check_history(&copies)
        };
        // Real disks change while they are listed, so one look can miss a chunk that moves.
        check().or_else(|_| check())
    }

    /// Returns true if nothing but this kind of event has disturbed the network so far.
    fn has_only(&self, kind: Kind) -> bool {
        let is_expected = |other: &Kind| *other == kind || (Kind::Put..=Kind::KeepLostFiles).contains(other);
        !self.plan.is_foreign && self.report.happened.iter().all(is_expected)
    }

    /// Returns true if the coordinator has returned, or will return, to an earlier state.
    fn was_restored(&self) -> bool {
        self.report
            .happened
            .range(Kind::EmptyState..=Kind::Rollback)
            .next()
            .is_some()
    }

    /// Checks that `status` names a fault that is about to end. Overlapping faults could hide it, so they are skipped.
    async fn check_noticed(&self, kind: Kind, node: usize) -> Result<(), Finding> {
        let (problem, beats) = match kind {
            Kind::ReadOnlyDisk => ("disk_fault", 5),
            Kind::ClonedNode => ("shared_id", 5),
            Kind::SharedAddress => ("shared_address", 5),
            Kind::Unreachable => ("nodes_unreachable", 50),
            _ => return Ok(()),
        };
        if !self.has_only(kind)
            || !self.faults.is_empty()
            || self.faults_changed.elapsed() < self.beat * beats
        {
            return Ok(());
        }
        // Audits read only chunks that files need.
        let truth = &self.world.truth()[node];
        if kind == Kind::Unreachable && !self.ledger.needed().any(|chunk| truth.holds(chunk)) {
            return Ok(());
        }
        let problems = &self.ask(&["repair"]).await?["problems"];
        if problems
            .as_array()
            .unwrap()
            .iter()
            .any(|shown| shown["kind"] == problem)
        {
            return Ok(());
        }
        Property::Honest.fails(
            "a lasting fault is not shown",
            format!("{}, but {problems}", describe(kind, node)),
        )
    }

    /// Returns false if the event is impossible now.
    async fn begin(&mut self, event: &Event) -> Result<bool, Finding> {
        let (kind, dice) = (event.kind, &mut Dice::seed_from_u64(event.seed));
        let (nodes, lasts) = (self.world.truth(), self.beat.mul_f64(event.lasts));
        let mut node = dice.random_range(0..nodes.len());
        if kind == Kind::Sleep {
            let sleepers = (0..nodes.len()).filter(|node| self.world.may_sleep(*node));
            node = sleepers
                .min_by_key(|sleeper| sleeper.abs_diff(node))
                .unwrap_or(node);
        }
        let id = nodes[node].id.as_str();
        Ok(match kind {
            Kind::Drain | Kind::Decommission => {
                // A clone has the id of an earlier node.
                self.draining
                    .insert(nodes.iter().position(|other| other.id == id).unwrap());
                self.order(
                    &[
                        "nodes",
                        id,
                        if kind == Kind::Drain {
                            "drain"
                        } else {
                            "decommission"
                        },
                    ],
                    json!({}),
                )
                .await
            }
            Kind::Maintenance => {
                self.order(
                    &["nodes", id, "maintenance"],
                    json!({"for": format!("{}s", lasts.as_secs() + 1)}),
                )
                .await
            }
            Kind::Keep => self.order(&["deletions", "keep"], json!({})).await,
            Kind::KeepLostFiles => true,
            Kind::Examine => self.examine().await?,
            Kind::ReadHistory => self.read_history(dice).await?,
            Kind::Approve => self.approve().await,
            Kind::ReleaseBrake => self.order(&["repair", "release"], json!({})).await,
            Kind::ChangeFactor => {
                let factor = dice.random_range(1..=3);
                self.note(format!("replication factor {factor}"));
                self.lowest_factor = self.lowest_factor.min(factor);
                self.world.set_factor(factor).await;
                true
            }
            Kind::ChangePolicy => self.change_policy(dice).await,
            Kind::ChangeCoding => self.change_coding(dice).await,
            Kind::CutPower => self.cut_power_during_a_cut(lasts, dice).await?,
            _ if kind.is_action() => self.begin_client(kind, dice).await?,
            _ => self.begin_fault(kind, node, lasts, dice).await,
        })
    }

    async fn begin_fault(&mut self, kind: Kind, node: usize, lasts: Duration, dice: &mut Dice) -> bool {
        let collides = |&(_, other, at): &(Instant, Kind, usize)| {
            if kind.occupies_node() {
                other.occupies_node() && at == node
            } else {
                other == kind
            }
        };
        if self.faults.iter().any(collides) {
            return false;
        }
        if matches!(kind, Kind::Restore | Kind::Rollback | Kind::EmptyState) {
            self.finish_uploads().await;
        }
        let mut before = self.world.truth();
        if !self.world.begin(kind, node, dice).await {
            return false;
        }
        let after = self.world.truth();
        self.ledger.excuse_shards(&before, &after);
        let mut had = count_copies(&before);
        let has = count_copies(&after);
        for chunk in self.world.take_destroyed() {
            let left = has.get(&chunk).copied().unwrap_or_default();
            had.insert(chunk, left + 1);
        }
        self.ledger.excuse(&had, &has);
        self.note(describe(kind, node));
        self.faults_changed = Instant::now();
        match kind {
            Kind::ReplacedDisk => {
                self.replaced_disks
                    .push((Instant::now(), node, before.swap_remove(node).chunks))
            }
            Kind::Restore | Kind::Rollback => {
                // The backup still names the copies of a disk whose loss is not recorded yet.
                let unrecorded = self.world.policy().repair_delay_few + self.beat * 3;
                let mut disks = self.world.truth();
                for (_, node, chunks) in self
                    .replaced_disks
                    .iter()
                    .filter(|(at, ..)| at.elapsed() < unrecorded)
                {
                    disks[*node].chunks.extend(chunks.iter().cloned());
                }
                self.backups.insert(kind, (self.ledger.clone(), disks));
            }
            Kind::EmptyState => {
                self.ledger.roll_back(&Ledger::default());
                self.history.roll_back();
            }
            _ => {}
        }
        if !kind.is_instant() {
            // Only a heartbeat can show the nodes the state that a rollback takes away.
            let lasts = if kind == Kind::Rollback {
                lasts.max(self.beat * 3)
            } else {
                lasts
            };
            self.faults.push((Instant::now() + lasts, kind, node));
            self.faults.sort();
        }
        true
    }

    async fn end_fault(&mut self, kind: Kind, node: usize) {
        if let Some((backup, disks)) = self.backups.remove(&kind) {
            self.finish_uploads().await;
            self.ledger.roll_back(&backup);
            self.history.roll_back();
            if self.plan.is_foreign {
                let now = self.world.truth();
                let has_moved = |chunk: &String| {
                    now.iter().enumerate().any(|(at, node)| {
                        node.chunks.contains(chunk)
                            != disks.get(at).is_some_and(|then| then.chunks.contains(chunk))
                    })
                };
                let moved = self.ledger.files.iter().filter(|(_, versions)| {
                    versions.iter().flat_map(|version| &version.chunks).any(has_moved)
                });
                self.stranded.extend(moved.map(|(id, _)| id.clone()));
                self.clients.abandoned.clear();
                // Such nodes cannot reveal a rollback either.
                if kind == Kind::Rollback {
                    self.ledger.orphans.clear();
                    self.ledger.files.retain(|id, _| !self.stranded.contains(id));
                }
            }
        }
        let before = self.world.truth();
        self.world.end(kind, node).await;
        let after = self.world.truth();
        self.ledger.excuse_shards(&before, &after);
        self.ledger.excuse(&count_copies(&before), &count_copies(&after));
        self.note(format!("end of {}", describe(kind, node)));
    }

    /// Throws away the nodes that "can be switched off". Nothing excuses what is lost with them.
    async fn switch_off_drained(&mut self) {
        for node in self.draining.clone() {
            let id = format!("n{node}");
            match self.ask(&["nodes", &id, "drain"]).await {
                Ok(drain) if drain["drained"] == true => {
                    self.note(format!("{id} is drained and switched off"));
                    // No node verifies the other copies of garbage, so the drain may have relied on a false one.
                    let drained = self.world.truth().swap_remove(node);
                    self.history.excuse_backup(|chunk| drained.holds(chunk));
                    self.world
                        .begin(Kind::DeadNode, node, &mut Dice::seed_from_u64(0))
                        .await;
                }
                Ok(drain) => {
                    if drain["status"] == "inactive" {
                        self.silent_drains.insert(node);
                    }
                    if !self.gives_up(node, &drain) {
                        continue;
                    }
                    self.note(format!("{id} is given up and switched off"));
                    self.world
                        .begin(Kind::DeadNode, node, &mut Dice::seed_from_u64(0))
                        .await;
                }
                Err(ClientError::Rejected { .. }) => {}
                Err(_) => continue,
            }
            self.draining.remove(&node);
        }
    }

    /// Returns true if the operator follows the advice to unregister a foreign node. Its copies were forgotten while it was away, and no
    /// inventory can show that they are the ones it reports. After a restore, the operator keeps a disk that may have unknown chunks.
    fn gives_up(&self, node: usize, drain: &Value) -> bool {
        let is_advised = drain["obstacle"]
            .as_str()
            .is_some_and(|text| text.contains("unregister it"));
        let may_have_unknown_chunks = self.was_restored() && !self.world.truth()[node].chunks.is_empty();
        self.plan.is_foreign && self.silent_drains.contains(&node) && is_advised && !may_have_unknown_chunks
    }

    async fn approve(&mut self) -> bool {
        self.ledger.orphans.clear();
        // After a restore, the chunks of earlier versions count as unknown, even if a later file has shared them.
        let was_restored = self.was_restored();
        self.history.excuse_backup(|_| was_restored);
        let request = Request::post(["deletions", "approve"], &json!({}), RetrySafety::Idempotent).unwrap();
        self.send_order("deletions approve", request.query("include_kept", "true"))
            .await
    }

    /// Sends a command of the operator. Returns false if it was refused or not answered.
    async fn order(&mut self, path: &[&str], body: Value) -> bool {
        let request = Request::post(path, &body, RetrySafety::Idempotent).unwrap();
        self.send_order(&path.join(" "), request).await
    }

    async fn send_order(&mut self, name: &str, request: Request<'_>) -> bool {
        let failure = self.world.operator().send(&request, TIMEOUT).await.err();
        self.note(format!(
            "{name}{}",
            failure
                .as_ref()
                .map_or_else(String::new, |error| format!(": {error}"))
        ));
        failure.is_none()
    }

    async fn ask(&self, path: &[&str]) -> Result<Value, ClientError> {
        Ok(self
            .world
            .operator()
            .send(&Request::get(path), TIMEOUT)
            .await?
            .body)
    }
}

fn describe(kind: Kind, node: usize) -> String {
    let is_new = matches!(
        kind,
        Kind::NewNode | Kind::WrongAddress | Kind::FalseClaims | Kind::OldNode
    );
    if kind <= Kind::OldNode && !is_new {
        format!("{kind:?} at n{node}")
    } else {
        format!("{kind:?}")
    }
}

/// Returns what a fault leaves of one chunk file. It spares most of them.
pub fn damage(kind: Kind, mut content: Vec<u8>, dice: &mut Dice) -> Option<Vec<u8>> {
    match kind {
        _ if content.is_empty() || dice.random_ratio(3, 4) => {}
        Kind::VanishedChunks => return None,
        Kind::EmptyChunks => content.clear(),
        _ => {
            let at = dice.random_range(0..content.len());
            content[at] = content[at].wrapping_add(1);
        }
    }
    Some(content)
}
