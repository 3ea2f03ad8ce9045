//! Fills a network before the events. After them, the same files must fit into the same space again.

use std::collections::{BTreeMap, BTreeSet};

use rand::SeedableRng as _;
use serde_json::json;
use tokio::time::Instant;
use zephyrfs_coding::Trailer;

use super::ledger::Version;
use super::recovery::{items, text};
use super::{BULK_CHUNK, Dice, Fill, Finding, Kind, MONTH, NodeTruth, Owner, Property, Story, World};

/// Number of files that fill a network.
const FILES: usize = 8;

/// Heartbeat intervals in which the space must return. Monthly limits may spread the work over several months.
const ROOM_TIMEOUT: u32 = 5 * MONTH;

/// Heartbeat intervals between two uploads during the first conversion.
const PROBE_INTERVAL: u32 = 12;

/// The full network before its events.
#[derive(Debug, Default)]
pub(super) struct Baseline {
    files: BTreeMap<String, Vec<Version>>,
    upload_fits: bool,
}

impl<W: World> Story<'_, W> {
    /// Stores files, waits for their conversion, and takes the spare space away.
    pub(super) async fn fill(&mut self, fill: &Fill) -> Result<(), Finding> {
        let dice = &mut Dice::seed_from_u64(self.plan.seed.rotate_left(16));
        self.world.set_owners(&fill.owners).await;
        self.wait(2).await?;
        self.set_first_policy(fill).await;
        for _ in 0..FILES {
            if let Err(error) = self.put_bulk_file(dice).await {
                return Property::Roomy.fails("an empty network refuses a file", error);
            }
        }
        self.baseline.files = self.ledger.files.clone();
        if fill.data_shards > 1 {
            self.report.happened.insert(Kind::ChangeCoding);
            self.await_conversion().await?;
        } else {
            self.await_extra_copies(fill).await?;
        }

        let used = self.world.used_bytes();
        let owners = fill.tight_owners(&used);
        let sizes: Vec<_> = owners.iter().filter_map(|owner| owner.max_size).collect();
        self.note(format!("the nodes use {used:?} of {sizes:?} bytes"));
        self.world.set_owners(&owners).await;
        self.wait(3).await?;
        let refusal = self.probe(self.factor()).await?;
        self.baseline.upload_fits = refusal.is_none();
        self.note(refusal.unwrap_or_else(|| "an upload fits".to_owned()));
        self.postponed = self.began.elapsed();
        Ok(())
    }

    async fn set_first_policy(&mut self, fill: &Fill) {
        let policy = json!({"prefix": "f*", "copies": self.plan.factor, "data_shards": fill.data_shards, "keep_deleted": "", "quota": 0});
        self.order(&["policies"], policy).await;
    }

    /// Waits for the copies that chunks on sleepers need besides. A network with too few other nodes never gets all of them.
    async fn await_extra_copies(&mut self, fill: &Fill) -> Result<(), Finding> {
        let deadline = Instant::now() + self.beat * MONTH;
        while self.world.used_bytes().iter().sum::<u64>() < self.all_bytes_needed(fill)
            && Instant::now() < deadline
        {
            self.wait(3).await?;
        }
        Ok(())
    }

    /// Waits until all chunks are coded. Uploads must work in the meantime.
    async fn await_conversion(&mut self) -> Result<(), Finding> {
        let deadline = Instant::now() + self.beat * ROOM_TIMEOUT;
        loop {
            self.wait(PROBE_INTERVAL).await?;
            let nodes = self.world.truth();
            let is_whole = |chunk: &&String| nodes.iter().any(|node| node.chunks.contains(*chunk));
            let Some(waiting) = self.ledger.needed().find(is_whole) else {
                return Ok(());
            };
            if Instant::now() > deadline {
                return Property::Roomy.fails("a conversion does not end", waiting);
            }
            if let Some(refusal) = self.probe(self.factor()).await? {
                return Property::Roomy.fails("a conversion keeps uploads out", refusal);
            }
        }
    }

    /// Returns to the nodes, the policies and the files from before the events, and waits for the space. Then the limits end.
    pub(super) async fn check_room_returns(&mut self, fill: &Fill) -> Result<(), Finding> {
        self.wait(3).await?;
        for id in self.ledger.files.clone().keys() {
            self.check_readable(id).await?;
        }
        self.replace_lost_nodes();
        self.restore_policies(fill).await?;
        let first_files = &self.baseline.files;
        self.ledger
            .files
            .retain(|id, versions| first_files.get(id) == Some(versions));
        self.clients.abandoned.clear();
        if self.report.happened.contains(&Kind::Keep) {
            self.approve().await;
        }

        let limit = self.beat * ROOM_TIMEOUT;
        self.eventually(limit, async |story| story.check_room(fill).await)
            .await?;
        self.note("the space has returned, and the limits end");
        self.world.set_owners(&[Owner::default()]).await;
        Ok(())
    }

    /// Adds a substitute for each of the first nodes that is lost or leaves.
    fn replace_lost_nodes(&mut self) {
        for node in 0..self.plan.nodes {
            if self.draining.contains(&node) || !self.world.has_disk(node) {
                self.note(format!("a new node replaces n{node}"));
                self.world.add_substitute(node);
                self.report.happened.insert(Kind::NewNode);
            }
        }
    }

    async fn restore_policies(&mut self, fill: &Fill) -> Result<(), Finding> {
        if self.world.policy().replication_factor != self.plan.factor {
            self.world.set_factor(self.plan.factor).await;
        }
        let policies = self.ask(&["policies"]).await?;
        let prefixes = items(&policies["items"])
            .iter()
            .map(|policy| text(&policy["prefix"]));
        for prefix in prefixes.filter(|prefix| prefix.len() > 1) {
            let change = json!({"prefix": format!("{prefix}*"), "copies": 0, "data_shards": 0, "keep_deleted": "", "quota": 0});
            self.order(&["policies"], change).await;
        }
        self.set_first_policy(fill).await;
        Ok(())
    }

    async fn check_room(&mut self, fill: &Fill) -> Result<(), Finding> {
        self.give_up_lost_files();
        self.delete_doubtful_files().await?;
        self.approve_if_needed().await?;

        let nodes = self.world.truth();
        let chunks: BTreeSet<_> = self.ledger.needed().collect();
        let needed = self.all_bytes_needed(fill);
        let used = self.world.used_bytes();
        if used.iter().sum::<u64>() > needed {
            let is_wasteful =
                |chunk: &&&String| bytes_held(&nodes, chunk) > self.bytes_needed(fill, &nodes, chunk);
            let example = match chunks.iter().find(is_wasteful) {
                Some(chunk) => {
                    // The reason only helps the reader, so an error may take its place.
                    let reason = self.ask(&["why", "chunk", chunk]).await;
                    let reason =
                        reason.map_or_else(|error| error.to_string(), |why| why["obstacles"].to_string());
                    format!("{chunk} as {}: {reason}", describe_copies(&nodes, chunk))
                }
                None => "garbage".to_owned(),
            };
            let details =
                format!("{needed} bytes are needed, but the nodes use {used:?}, such as for {example}");
            return Property::Roomy.fails("the space does not return", details);
        }
        self.check_redundancy().await?;
        self.check_no_tasks().await?;
        if self.baseline.upload_fits
            && let Some(refusal) = self.probe(self.factor()).await?
        {
            let details = format!("the nodes use {used:?}: {refusal}");
            return Property::Roomy.fails("an upload no longer fits", details);
        }
        Ok(())
    }

    fn all_bytes_needed(&self, fill: &Fill) -> u64 {
        let nodes = self.world.truth();
        let chunks: BTreeSet<_> = self.ledger.needed().collect();
        let sizes = chunks.iter().map(|chunk| self.bytes_needed(fill, &nodes, chunk));
        sizes.sum::<usize>() as u64
    }

    /// Returns the bytes that a chunk may take on all disks together, by the figures of the manual.
    fn bytes_needed(&self, fill: &Fill, nodes: &[NodeTruth], chunk: &str) -> usize {
        let copies = self.factor();
        if fill.data_shards > 1 {
            let shards = fill.data_shards + copies - 1;
            return shards * shard_bytes(fill.data_shards);
        }
        // Two copies must be on nodes that never sleep.
        let holders = (0..nodes.len()).filter(|node| nodes[*node].holds(chunk));
        let on_sleepers = holders.filter(|node| self.world.may_sleep(*node)).count();
        copies.max(on_sleepers.min(copies) + 2) * BULK_CHUNK
    }
}

const fn shard_bytes(data_shards: usize) -> usize {
    BULK_CHUNK / data_shards + Trailer::LENGTH
}

/// Returns the size of the good files of a chunk.
fn bytes_held(nodes: &[NodeTruth], chunk: &str) -> usize {
    let whole = nodes.iter().filter(|node| node.chunks.contains(chunk));
    let shards = nodes.iter().filter_map(|node| node.shards.get(chunk)).flatten();
    let in_shards: usize = shards.map(|shard| shard_bytes(shard.data().into())).sum();
    whole.count() * BULK_CHUNK + in_shards
}

fn describe_copies(nodes: &[NodeTruth], chunk: &str) -> String {
    let mut copies = Vec::new();
    for node in nodes {
        if node.chunks.contains(chunk) {
            copies.push(format!("whole on {}", node.id));
        }
        for shard in node.shards.get(chunk).into_iter().flatten() {
            copies.push(format!("{shard} on {}", node.id));
        }
    }
    copies.join(", ")
}
