//! Compares the three answers of `status` with real reads, a real write, and the copies that clients can reach.

use bytes::Bytes;
use serde_json::Value;

use super::recovery::{items, text};
use super::shards::zone_strength;
use super::{CHUNK, Finding, Kind, Property, Story, World, strength};

/// Heartbeat intervals in which every fault is detected. The scrub fits too.
const DETECTION: u32 = 60;

/// Repair may change the facts during a comparison, so only this many differences in a row count.
const LOOKS: u32 = 3;

impl<W: World> Story<'_, W> {
    /// Lets the current faults last for the detection time, and checks the answers. Returns false if that would show nothing.
    pub(super) async fn examine(&mut self) -> Result<bool, Finding> {
        // With these, requests fail by chance, an id does not stand for one machine, or only samples find the fault.
        let prevents = |kind: &Kind| {
            matches!(
                kind,
                Kind::Downtime
                    | Kind::ClockJump
                    | Kind::MovedDisk
                    | Kind::ClonedNode
                    | Kind::SharedAddress
                    | Kind::OtherCluster
                    | Kind::FalseShards
            ) || (Kind::DelayedMessages..=Kind::SlowInventories).contains(kind)
        };
        // Two witnesses with bad memory agree on the same wrong result, and a third may be missing.
        let bad_witnesses = self
            .faults
            .iter()
            .filter(|(_, kind, _)| *kind == Kind::BadMemory)
            .count();
        let time = self.beat * (DETECTION + 2 * LOOKS);
        if self.plan.is_foreign
            || self.faults.is_empty()
            || bad_witnesses >= 2 && bad_witnesses + 1 >= self.in_service().len()
            || self.postponed >= time * 2
            || self.faults.iter().any(|(_, kind, _)| prevents(kind))
        {
            return Ok(false);
        }
        self.note("the faults last");
        self.postponed += time;
        self.faults.iter_mut().for_each(|(end, ..)| *end += time);
        self.wait(DETECTION).await?;
        self.delete_tampered_files().await?;
        for _ in 1..LOOKS {
            if self.check_answers(false).await.is_ok() {
                return Ok(true);
            }
            tokio::time::sleep(self.beat * 2).await;
        }
        self.check_answers(false).await.map(|()| true)
    }

    /// Checks the answers. With `is_exact`, all faults have ended and are repaired.
    pub(super) async fn check_answers(&mut self, is_exact: bool) -> Result<(), Finding> {
        // Other programs send no inventories, and have no durability.
        if self.plan.is_foreign {
            return Ok(());
        }
        let status = self.ask(&["repair"]).await?;
        let summary = &status["summary"];
        let has = |kinds: &[&str]| {
            items(&status["problems"])
                .iter()
                .any(|problem| kinds.contains(&text(&problem["kind"])))
        };
        let may_be_unknown =
            !is_exact && has(&["links_broken", "disk_fault", "nodes_in_doubt", "nodes_local"]);
        let needed = self.registered_chunks().await?;
        let has_empty_node = self
            .world
            .readable()
            .iter()
            .any(|node| !node.held().any(|chunk| needed.contains_key(chunk)));
        let check = |question: &str, symptom, failure: Option<String>| {
            let is_true = match text(&summary[question]["grade"]) {
                "unknown" => may_be_unknown || question == "can_store" && has_empty_node,
                grade => (grade == "bad") == failure.is_some(),
            };
            if is_true {
                Ok(())
            } else {
                Property::Truthful.fails(
                    symptom,
                    format!("{failure:?}, but {}, {}", summary[question], status["problems"]),
                )
            }
        };
        self.check_tolerance(&summary["tolerated_failures"], is_exact)
            .await?;
        let mut failure = None;
        for file in self.list("files").await? {
            failure = failure.or(self.world.get(text(&file["file_id"]).to_owned()).await.err());
        }
        if failure.is_none() && !is_exact && summary["can_read"]["grade"] == "bad" {
            failure = self.chunk_with_only_forgotten_copies().await?;
        }
        check("can_read", "the answer about reads is wrong", failure)?;
        let wanted = summary["room_bytes"]
            .as_object()
            .unwrap()
            .keys()
            .map(|copies| copies.parse::<usize>().unwrap());
        let most_copies = wanted.max().unwrap();
        let mut failure = self.probe(most_copies.min(2)).await?;
        // Full nodes may refuse only the files whose policy asks for more copies than the first probe has.
        if failure.is_none() && has(&["nodes_full"]) {
            let refusal = self.probe(most_copies).await?;
            failure = refusal.filter(|reason| reason.contains("room for only"));
        }
        check("can_store", "the answer about uploads is wrong", failure)
    }

    /// Stores and deletes a new file. Returns the failure of the upload.
    pub(super) async fn probe(&mut self, durability: usize) -> Result<Option<String>, Finding> {
        let id = format!("probe {durability} {:?}", self.began.elapsed());
        let content = Bytes::from(format!("{id:CHUNK$}"));
        let failure = self.world.put(id.clone(), content, durability).await.err();
        self.delete(&id).await?;
        Ok(failure)
    }

    /// Returns a chunk that clients find only by asking all nodes: its copy on a read-only disk was replaced, and then forgotten.
    async fn chunk_with_only_forgotten_copies(&self) -> Result<Option<String>, Finding> {
        if !self.faults.iter().any(|(_, kind, _)| *kind == Kind::ReadOnlyDisk) {
            return Ok(None);
        }
        let nodes = self.world.truth();
        let readable = self.world.readable();
        for (chunk, registered) in self.registered_chunks().await? {
            let explained = self.ask(&["chunks", &registered.id, "explain"]).await?;
            let is_recorded = |id: &str| {
                items(&explained["replicas"])
                    .iter()
                    .any(|copy| copy["node_id"] == id)
            };
            let recorded = nodes
                .iter()
                .zip(&readable)
                .filter(|(node, _)| is_recorded(&node.id));
            if strength(recorded.map(|(_, files)| files), &chunk) == 0 {
                return Ok(Some(chunk));
            }
        }
        Ok(None)
    }

    async fn check_tolerance(&self, claimed: &Value, is_exact: bool) -> Result<(), Finding> {
        let (nodes, chunks) = (self.world.readable(), self.registered_chunks().await?);
        for level in ["node", "zone"] {
            let spread = |chunk: &str| match level {
                "node" => strength(&nodes, chunk),
                _ => zone_strength(&nodes, self.plan.zones, chunk),
            };
            let Some(actual) = chunks
                .keys()
                .map(|chunk| spread(chunk).saturating_sub(1) as u64)
                .min()
            else {
                continue;
            };
            let promised = claimed[level].as_u64().unwrap_or_default();
            if promised > actual || is_exact && promised < actual {
                return Property::Truthful.fails(
                    "the tolerance is wrong",
                    format!("{actual} for {level}, but {claimed}"),
                );
            }
        }
        Ok(())
    }
}
