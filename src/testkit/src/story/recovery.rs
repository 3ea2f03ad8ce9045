//! The end of a story: without further faults, the network must heal, tell the truth, and come to rest.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use rand::SeedableRng as _;
use serde_json::{Value, json};
use tokio::time::Instant;
use zephyrfs_client::{ClientError, Request};
use zephyrfs_core::row::TaskReason;

use super::ledger::count_copies;
use super::policies::MAX_COPIES;
use super::shards::zone_strength;
use super::{
    BACKUP_INTERVAL, Dice, Finding, Kind, NodeTruth, Property, SCRUB, Story, TIMEOUT, World, strength,
};

/// Time for restoring copies in addition to the configured delays, in heartbeat intervals. Repair after a dead node fits well.
const REPAIR_TIMEOUT: u32 = 60;
/// The same if nothing but lost disks and nodes got in the way, so that no task had to fail.
const PLAIN_REPAIR_TIMEOUT: u32 = 16;
/// The same for later steps. A task that fails is repeated for 60.
const STEP_TIMEOUT: u32 = 120;
/// Time in which no task may be created, in heartbeat intervals.
const QUIET: u32 = 20;
/// Pause after a wave of rebalancing in which no copy could move, in heartbeat intervals.
const REBALANCING_PAUSE: u32 = 60;
/// Bytes that a node may send in [`QUIET`]. At the default interval, this is 50 MB a day.
const QUIET_BYTES: u64 = 115_000;
/// The minutes of each hour in which nodes get that hour's audits, and time for the last of them.
const WAKING_TIME: Duration = Duration::from_mins(5);

impl From<ClientError> for Finding {
    fn from(error: ClientError) -> Self {
        Self {
            property: Property::Healing,
            symptom: "a request fails",
            details: error.to_string(),
        }
    }
}

/// A chunk of the registered files.
pub(super) struct Registered {
    pub(super) id: String,
    /// The highest number of copies that one of them asks for, and the lowest number of data shards.
    wanted: usize,
    data_shards: usize,
}

pub(super) fn text(value: &Value) -> &str {
    value.as_str().unwrap()
}

pub(super) fn items(value: &Value) -> &[Value] {
    value.as_array().unwrap()
}

impl<W: World> Story<'_, W> {
    pub(super) async fn recover(&mut self) -> Result<(), Finding> {
        let dice = &mut Dice::seed_from_u64(self.plan.seed);
        self.wait(3).await?;
        if self.has_only(Kind::Rollback) && !self.ledger.orphans.is_empty() {
            self.eventually(self.beat * 8, Self::check_unknown_chunks).await?;
        }
        let scrubbed = Instant::now() + self.beat * SCRUB;
        if self.has_only(Kind::Put) {
            self.check_files_are_complete().await?;
        }
        let has_policies = [Kind::ChangePolicy, Kind::ChangeCoding]
            .iter()
            .any(|kind| self.report.happened.contains(kind));
        while self.in_service().len() < if has_policies { MAX_COPIES } else { self.factor() } {
            self.world.begin(Kind::NewNode, 0, dice).await;
        }
        if !self.stranded.is_empty() {
            // Their copies must still survive repair and trimming.
            self.wait(REPAIR_TIMEOUT).await?;
            self.ledger.files.retain(|id, _| !self.stranded.contains(id));
        }
        for (id, versions) in self.ledger.files.clone() {
            if versions.len() > 1 {
                self.check_readable(&id).await?;
            }
        }
        self.ledger.files.retain(|_, versions| versions.len() == 1);
        if !self.report.happened.contains(&Kind::KeepLostFiles) {
            self.give_up_lost_files();
        }
        self.delete_doubtful_files().await?;
        let policy = self.world.policy();
        let limit = self.beat * STEP_TIMEOUT
            + policy.repair_delay
            + policy.trim_after
            + policy.quarantine
            + policy.gc_grace;
        let is_plain = self
            .report
            .happened
            .iter()
            .all(|kind| matches!(kind, Kind::FailedDisk | Kind::DeadNode | Kind::Put | Kind::Get));
        self.eventually(
            self.beat
                * if is_plain {
                    PLAIN_REPAIR_TIMEOUT
                } else {
                    REPAIR_TIMEOUT
                }
                + policy.repair_delay,
            Self::check_redundancy,
        )
        .await?;

        self.wait_until(scrubbed).await?;
        self.note("each node restarts and sends an inventory");
        for node in self.in_service() {
            self.world.begin(Kind::Restart, node, dice).await;
        }
        self.wait(2).await?;
        self.eventually(limit, Self::check_honesty).await?;
        for id in self.ledger.files.clone().keys() {
            self.check_readable(id).await?;
        }

        self.give_up_lost_files();
        for file in self.list("fsck").await? {
            if matches!(text(&file["health"]), "unavailable" | "lost") {
                self.clients.abandoned.remove(text(&file["file_id"]));
            }
        }
        self.delete_doubtful_files().await?;
        self.outlast_locks().await?;
        if !self.ledger.orphans.is_empty() {
            let policy = self.world.policy();
            self.wait_until(Instant::now() + (policy.quarantine + policy.gc_grace) * 2)
                .await?;
        }
        self.approve().await;
        if self.plan.is_foreign {
            // Foreign nodes may have these chunks without saying so, which holds up drains. Repair must give up on them first.
            self.eventually(limit, async |story| story.check_no_tasks().await)
                .await?;
            self.clients.abandoned.clear();
            self.delete_doubtful_files().await?;
            self.wait_until(Instant::now() + self.world.policy().gc_grace)
                .await?;
        }
        self.settle(limit).await?;
        match self.check_quiet(QUIET).await {
            // A wave of moves, each of which ends with a trim, may have waited out a long pause, and a conversion the backoff of a
            // node. After it, the network must be quiet for longer than such a pause.
            Err(finding)
                if ["rebalance", "trim", "coding"]
                    .iter()
                    .any(|class| finding.to_string().contains(&format!(r#""class":"{class}""#))) =>
            {
                self.settle(limit).await?;
                self.check_quiet(QUIET + REBALANCING_PAUSE).await?;
            }
            result => result?,
        }
        self.check_honesty().await?;
        for id in self.ledger.files.keys() {
            self.check_readable_without_shards(id).await?;
        }
        self.check_answers(true).await
    }

    /// Waits until all work has ended.
    async fn settle(&mut self, limit: Duration) -> Result<(), Finding> {
        // Twice, because the end of one kind of work can start another one after the next heartbeat and the pause of rebalancing.
        self.eventually(limit, async |story| {
            story.check_tidy().await?;
            story.wait(6).await?;
            story.check_tidy().await
        })
        .await?;
        // A lost file leaves no garbage to wait for, but its nodes are still told to delete it.
        let for_backups = if self.plan.has_backups() {
            2 * BACKUP_INTERVAL
        } else {
            0
        };
        self.wait_until(self.grace_ends + self.beat * (6 + for_backups))
            .await
    }

    /// Checks that nothing happens for some heartbeat intervals.
    async fn check_quiet(&mut self, beats: u32) -> Result<(), Finding> {
        if self.excess_traffic_while_idle(beats).await?.is_none() {
            return Ok(());
        }
        // The sample may have met the hour's audits. The next one cannot.
        self.wait_until(Instant::now() + WAKING_TIME).await?;
        match self.excess_traffic_while_idle(beats).await? {
            Some(details) => Property::Quiet.fails("an idle node sends too much", details),
            None => Ok(()),
        }
    }

    /// Fails if there is any work. Otherwise describes a node that has sent too much, if there is one.
    async fn excess_traffic_while_idle(&mut self, beats: u32) -> Result<Option<String>, Finding> {
        let (disks, sent_before) = (self.world.truth(), self.world.sent_bytes());
        for _ in 0..beats {
            self.wait(1).await?;
            self.check_no_tasks().await?;
        }
        if disks != self.world.truth() {
            return Property::Quiet.fails("chunks still move", "the disks have changed");
        }
        for (node, (before, now)) in sent_before.into_iter().zip(self.world.sent_bytes()).enumerate() {
            if now - before > QUIET_BYTES * u64::from(beats) / u64::from(QUIET) {
                return Ok(Some(format!("{} bytes from n{node}", now - before)));
            }
        }
        Ok(None)
    }

    /// Waits until a check passes. The operator releases the brake, because the silent nodes will not return.
    pub(super) async fn eventually(
        &mut self,
        limit: Duration,
        check: impl AsyncFn(&mut Self) -> Result<(), Finding>,
    ) -> Result<(), Finding> {
        let deadline = Instant::now() + limit;
        loop {
            match check(self).await {
                Err(finding) if finding.property.can_heal() && Instant::now() < deadline => {
                    self.wait(4).await?
                }
                result => return result,
            }
            if !self.ask(&["repair"]).await?["brake"].is_null() {
                self.order(&["repair", "release"], json!({})).await;
            }
        }
    }

    /// Checks that no interrupted upload has left a file that cannot be read.
    async fn check_files_are_complete(&mut self) -> Result<(), Finding> {
        for file in self.list("files").await? {
            if let Err(error) = self.world.get(text(&file["file_id"]).to_owned()).await {
                return Property::Readable.fails("an incomplete upload is a file", error);
            }
        }
        Ok(())
    }

    pub(super) fn give_up_lost_files(&mut self) {
        let copies = count_copies(&self.world.truth());
        self.ledger
            .files
            .retain(|_, versions| versions[0].chunks.iter().all(|chunk| copies.contains_key(chunk)));
    }

    pub(super) fn in_service(&self) -> Vec<usize> {
        let nodes = self.world.truth();
        (0..nodes.len())
            .filter(|node| nodes[*node].is_serving && !self.draining.contains(node))
            .collect()
    }

    pub(super) async fn list(&self, name: &str) -> Result<Vec<Value>, ClientError> {
        let page = self
            .world
            .operator()
            .send(&Request::get([name]).query("limit", "1000"), TIMEOUT)
            .await?;
        Ok(items(&page.body["items"]).to_vec())
    }

    /// Users delete what failed uploads and restored states have left.
    pub(super) async fn delete_doubtful_files(&mut self) -> Result<(), Finding> {
        for file in self.list("files").await? {
            let id = text(&file["file_id"]);
            if !self.ledger.files.contains_key(id) && !self.clients.abandoned.contains(id) {
                self.delete(id).await?;
                self.grace_ends = Instant::now() + self.world.policy().gc_grace;
            }
        }
        Ok(())
    }

    /// Returns what the registered files ask for each of their chunks, by its hash.
    pub(super) async fn registered_chunks(&self) -> Result<BTreeMap<String, Registered>, ClientError> {
        let (mut chunks, demands) = (BTreeMap::new(), self.demands().await?);
        for file in self.list("files").await? {
            let id = text(&file["file_id"]);
            for chunk in items(&self.ask(&["files", id]).await?["file_info"]["chunks"]) {
                let known = chunks
                    .entry(text(&chunk["hash"]).to_owned())
                    .or_insert(Registered {
                        id: text(&chunk["chunk_id"]).to_owned(),
                        wanted: 0,
                        data_shards: usize::MAX,
                    });
                known.wanted = known.wanted.max(demands.of(id));
                known.data_shards = known.data_shards.min(demands.data_shards_of(id));
            }
        }
        Ok(chunks)
    }

    pub(super) async fn check_redundancy(&mut self) -> Result<(), Finding> {
        let (demands, copies) = (self.demands().await?, count_copies(&self.world.truth()));
        let lacking: BTreeSet<_> = self
            .ledger
            .needs()
            .filter(|(file, chunk)| {
                copies
                    .get(*chunk)
                    .is_some_and(|copies| *copies < demands.of(file))
            })
            .map(|(_, chunk)| chunk)
            .collect();
        lacking.first().map_or(Ok(()), |chunk| {
            Property::Healing.fails(
                "copies are not restored",
                format!("{} chunks, such as {chunk}", lacking.len()),
            )
        })
    }

    /// Checks that running nodes have reported the chunks that a rollback left without a file.
    async fn check_unknown_chunks(&mut self) -> Result<(), Finding> {
        let (shown, orphans) = (
            &self.ask(&["deletions"]).await?["waiting"]["chunks"],
            self.ledger.orphans.len(),
        );
        if shown.as_u64() < Some(orphans as u64) {
            return Property::Honest.fails(
                "a rollback is not noticed",
                format!("{shown} of {orphans} unknown chunks"),
            );
        }
        Ok(())
    }

    async fn check_honesty(&mut self) -> Result<(), Finding> {
        let (nodes, serving, chunks) = (
            self.world.truth(),
            self.in_service(),
            self.registered_chunks().await?,
        );
        let holders = |chunk: &String| -> BTreeSet<&str> {
            serving
                .iter()
                .map(|node| &nodes[*node])
                .filter(|node| node.holds(chunk))
                .map(|node| node.id.as_str())
                .collect()
        };
        let strength = |chunk: &String| strength(serving.iter().map(|node| &nodes[*node]), chunk);
        if let Some(chunk) = self.ledger.needed().find(|chunk| !chunks.contains_key(*chunk)) {
            return Property::Honest.fails("an acknowledged chunk is in no file", chunk);
        }
        let mut by_copies = BTreeMap::<usize, u64>::new();
        for chunk in chunks.keys() {
            *by_copies.entry(strength(chunk)).or_default() += 1;
        }
        let repair = self.ask(&["repair"]).await?;
        let pass = &repair["report"]["last_pass"];
        // Foreign nodes send no inventories, so they cannot confirm the copies in a restored state.
        let is_in_doubt = self.plan.is_foreign
            && items(&repair["problems"])
                .iter()
                .any(|problem| problem["kind"] == "state_restored");
        if pass["by_copies"] != json!(by_copies) {
            return Property::Honest.fails(
                "the numbers of copies are wrong",
                format!("{by_copies:?} on the disks, but {pass}"),
            );
        }
        let copies = count_copies(&nodes);
        let lost: BTreeSet<_> = self
            .ledger
            .needed()
            .filter(|chunk| !copies.contains_key(*chunk))
            .collect();
        if pass["without_source"].as_u64() < Some(lost.len() as u64) {
            return Property::Honest.fails(
                "lost chunks raise no alert",
                format!("{} are lost, but {pass}", lost.len()),
            );
        }
        self.check_usage().await?;
        for file in self.list("fsck").await? {
            let Some(versions) = self.ledger.files.get(text(&file["file_id"])) else {
                continue;
            };
            let fewest = versions[0].chunks.iter().map(strength).min().unwrap();
            let is_short = |chunk: &String| strength(chunk) < chunks[chunk].wanted;
            let lacks_copies = versions[0].chunks.iter().any(is_short);
            let is_true = match text(&file["health"]) {
                "healthy" => !lacks_copies,
                "degraded" | "unconfirmed" if is_in_doubt => fewest > 0,
                "degraded" => fewest > 0 && lacks_copies,
                "unavailable" | "lost" => fewest == 0,
                _ => false,
            };
            if !is_true {
                return Property::Honest.fails(
                    "the health of a file is wrong",
                    format!("{fewest} copies, but {file}"),
                );
            }
        }
        for (chunk, Registered { id, .. }) in &chunks {
            let explained = self.ask(&["chunks", id, "explain"]).await?;
            let counted = items(&explained["replicas"])
                .iter()
                .filter(|copy| copy["state"] == "stored" && copy["node_status"] == "active");
            let reported: BTreeSet<_> = counted.map(|copy| text(&copy["node_id"])).collect();
            if reported != holders(chunk) {
                return Property::Honest.fails(
                    "copies are elsewhere",
                    format!("{id} is on {:?}, not {reported:?}", holders(chunk)),
                );
            }
        }
        Ok(())
    }

    /// Approves the deletion of unknown chunks, if there are any or a drain may wait for that.
    pub(super) async fn approve_if_needed(&mut self) -> Result<(), ClientError> {
        if self.ask(&["deletions"]).await?["waiting"]["chunks"] != 0 || !self.draining.is_empty() {
            self.approve().await;
        }
        Ok(())
    }

    /// Checks that the disks have what the files need, well spread, and nothing else.
    async fn check_tidy(&mut self) -> Result<(), Finding> {
        self.approve_if_needed().await?;
        self.check_redundancy().await?;
        self.check_no_tasks().await?;
        // Without inventories, nothing can find the chunks that an older state lacks, so their nodes are never drained.
        let has_hidden_chunks = self.plan.is_foreign && self.was_restored();
        if let Some(node) = self
            .draining
            .iter()
            .find(|node| !has_hidden_chunks || self.world.truth()[**node].chunks.is_empty())
        {
            let drain = self.ask(&["nodes", &format!("n{node}"), "drain"]).await?;
            return Property::Healing.fails("a drain does not end", drain);
        }
        let (nodes, serving, registered) = (
            self.world.truth(),
            self.in_service(),
            self.registered_chunks().await?,
        );
        let zones = |nodes: &[usize]| {
            nodes
                .iter()
                .map(|node| node % self.plan.zones)
                .collect::<BTreeSet<_>>()
                .len()
        };
        // A node without any working disk cannot delete what it has written below a mount point.
        let running = nodes.iter().filter(|node| node.is_serving);
        for chunk in running.flat_map(NodeTruth::held).collect::<BTreeSet<_>>() {
            let holders: Vec<_> = serving
                .iter()
                .copied()
                .filter(|node| nodes[*node].holds(chunk))
                .collect();
            let wanted = registered.get(chunk).map_or(0, |chunk| chunk.wanted);
            let symptom = if wanted == 0 {
                if has_hidden_chunks {
                    continue;
                }
                "garbage is not freed"
            } else if let Some(symptom) = self.fault_of_layout(chunk, &registered[chunk], &nodes) {
                symptom
            } else if holders.iter().any(|node| nodes[*node].shards.contains_key(chunk)) {
                continue;
            } else if holders.len() > wanted {
                "surplus copies stay"
            } else if zones(&holders) < zones(&serving).min(wanted) {
                "copies share a zone"
            } else {
                continue;
            };
            return Property::Healing.fails(symptom, format!("{chunk} on {holders:?}"));
        }
        Ok(())
    }

    /// Returns what is wrong with the shards of a chunk that has come to rest, or with their absence.
    fn fault_of_layout(&self, chunk: &str, demand: &Registered, nodes: &[NodeTruth]) -> Option<&'static str> {
        let serving = self.in_service();
        let if_serving = |(at, node): (usize, &NodeTruth)| {
            if serving.contains(&at) {
                node.clone()
            } else {
                NodeTruth::default()
            }
        };
        let holders: Vec<_> = nodes.iter().enumerate().map(if_serving).collect();
        // A disk that was away can bring a second shard, which its node keeps.
        let shards: Vec<_> = holders
            .iter()
            .filter_map(|node| node.shards.get(chunk)?.first())
            .collect();
        let whole = holders.iter().filter(|node| node.chunks.contains(chunk)).count();
        let Registered {
            wanted, data_shards, ..
        } = *demand;
        if strength(&holders, chunk) == 0 {
            return None;
        }
        if data_shards == 1 || wanted == 1 {
            return (!shards.is_empty()).then_some("shards stay without a policy");
        }
        let needed = data_shards + wanted - 1;
        let in_zone = |zone| {
            serving
                .iter()
                .filter(|node| *node % self.plan.zones == zone)
                .count()
        };
        let zones = (0..self.plan.zones).filter(|zone| in_zone(*zone) > 0).count();
        let room: usize = (0..self.plan.zones)
            .map(|zone| in_zone(zone).min(wanted - 1))
            .sum();
        let is_possible = serving.len() >= needed && (zones == 1 || room >= needed);
        let is_coded = whole == 0
            && shards.len() == needed
            && shards
                .iter()
                .all(|shard| usize::from(shard.data()) == data_shards);
        if is_possible && !is_coded {
            Some("a chunk does not reach its layout")
        } else if is_possible && zones > 1 && zone_strength(&holders, self.plan.zones, chunk) < 2 {
            Some("one zone has too many shards")
        } else if holders.iter().filter(|node| node.holds(chunk)).count() > needed {
            Some("surplus shards stay")
        } else {
            None
        }
    }

    pub(super) async fn check_no_tasks(&self) -> Result<(), Finding> {
        let nodes = self.world.truth();
        // A deletion waits for its node, which could still return.
        let is_work = |task: &&Value| {
            task["type"] != "delete"
                || nodes
                    .iter()
                    .any(|node| node.is_serving && task["node_id"] == node.id)
        };
        self.list("tasks")
            .await?
            .iter()
            // Audits never end.
            .filter(|task| task["reason"] != TaskReason::Audit.as_str())
            .find(is_work)
            .map_or(Ok(()), |task| Property::Quiet.fails("tasks do not stop", task))
    }
}
