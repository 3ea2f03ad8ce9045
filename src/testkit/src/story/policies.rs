//! An operator who changes policies, and what these demand at the end of a story.

use std::collections::BTreeMap;
use std::time::Duration;

use rand::RngExt as _;
use serde_json::json;
use tokio::time::{Instant, sleep};
use zephyrfs_client::ClientError;

use super::recovery::{items, text};
use super::{CHUNK, Dice, Finding, Kind, Property, Story, World};

/// Highest number of copies that a policy asks for.
pub(super) const MAX_COPIES: usize = 3;

/// Heartbeat intervals for which a power cut waits for a conversion to reach its cut.
const CUT_WAIT: u32 = 30;

/// What the policies ask for, by prefix.
pub(super) struct Demands {
    copies: BTreeMap<String, usize>,
    data_shards: BTreeMap<String, usize>,
}

impl Demands {
    /// Returns the number of copies of a file.
    pub(super) fn of(&self, file: &str) -> usize {
        of_longest_prefix(&self.copies, file)
    }

    /// Returns its number of data shards.
    pub(super) fn data_shards_of(&self, file: &str) -> usize {
        of_longest_prefix(&self.data_shards, file)
    }
}

fn of_longest_prefix(values: &BTreeMap<String, usize>, file: &str) -> usize {
    let mut longest_first = values.iter().rev();
    *longest_first
        .find(|(prefix, _)| file.starts_with(*prefix))
        .unwrap()
        .1
}

impl<W: World> Story<'_, W> {
    pub(super) async fn change_policy(&mut self, dice: &mut Dice) -> bool {
        let mut prefix = format!("f{:x}", dice.random_range(0..16));
        prefix.truncate(dice.random_range(1..=2));
        let copies = dice.random_range(0..=MAX_COPIES as u32);
        let keep = dice
            .random_bool(0.3)
            .then(|| (self.beat * dice.random_range(0..24)).as_secs());
        if let Some(seconds) = keep {
            self.history
                .note_retention(prefix.clone(), Duration::from_secs(seconds));
        }
        let keep = keep.map(|seconds| format!("{seconds}s"));
        let quota = if dice.random_bool(0.2) {
            dice.random_range(1..100) * CHUNK
        } else {
            0
        };
        if copies > 0 {
            self.lowest_factor = self.lowest_factor.min(copies);
        }
        let change = json!({"prefix": format!("{prefix}*"), "copies": copies, "keep_deleted": keep.unwrap_or_default(), "quota": quota});
        self.note(&change);
        self.order(&["policies"], change).await
    }

    /// The first change turns coding on for all files. Later ones change or end it, for all or for some.
    pub(super) async fn change_coding(&mut self, dice: &mut Dice) -> bool {
        let is_first = !self.report.happened.contains(&Kind::ChangeCoding);
        let mut prefix = format!("f{:x}", dice.random_range(0..16));
        prefix.truncate(if is_first || dice.random_bool(0.7) { 1 } else { 2 });
        let data_shards = dice.random_range(if is_first { 2 } else { 0 }..=4);
        let copies = dice.random_range(2..=MAX_COPIES as u32);
        self.lowest_factor = self.lowest_factor.min(copies);
        let change = json!({"prefix": format!("{prefix}*"), "copies": copies, "data_shards": data_shards});
        self.note(&change);
        self.order(&["policies"], change).await
    }

    /// Waits until a node is told to cut a whole copy, and takes its power just before or after that. Returns false if none is.
    pub(super) async fn cut_power_during_a_cut(
        &mut self,
        lasts: Duration,
        dice: &mut Dice,
    ) -> Result<bool, Finding> {
        let began = Instant::now();
        let mut found = None;
        while found.is_none() && began.elapsed() < self.beat * CUT_WAIT {
            self.wait_until(Instant::now() + self.beat / 4).await?;
            let tasks = self.list("tasks").await.unwrap_or_default();
            found = tasks.into_iter().find(|task| task["type"] == "cut");
        }
        let nodes = self.world.truth();
        let node = found
            .as_ref()
            .and_then(|task| nodes.iter().position(|node| task["node_id"] == node.id));
        if let Some((task, node)) = found.zip(node) {
            let until = Instant::now() + self.beat.mul_f64(dice.random_range(0.0..3.0));
            while Instant::now() < until && self.world.truth()[node].chunks.contains(text(&task["chunk_id"]))
            {
                sleep(self.beat / 40).await;
            }
        }
        self.postponed += began.elapsed();
        let Some(node) = node else { return Ok(false) };
        let has_crashed = self.begin_fault(Kind::Crash, node, lasts, dice).await;
        self.report.happened.extend(has_crashed.then_some(Kind::Crash));
        Ok(has_crashed)
    }

    /// Asks the coordinator, because a change without an answer, or a restored state, leaves the policies open.
    pub(super) async fn demands(&self) -> Result<Demands, ClientError> {
        let policies = self.ask(&["policies"]).await?;
        let by_prefix = |setting: &str, default: usize| {
            let set = items(&policies["items"]).iter().filter_map(|policy| {
                let value = policy[setting].as_u64().filter(|value| *value > 0)?;
                Some((text(&policy["prefix"]).to_owned(), value as usize))
            });
            [(String::new(), default)].into_iter().chain(set).collect()
        };
        Ok(Demands {
            copies: by_prefix("copies", self.factor()),
            data_shards: by_prefix("data_shards", 1),
        })
    }

    /// Checks that the usage of each policy is that of its files.
    pub(super) async fn check_usage(&self) -> Result<(), Finding> {
        let (policies, files) = (self.ask(&["policies"]).await?, self.list("files").await?);
        let policies = items(&policies["items"]);
        for policy in policies {
            let prefix = text(&policy["prefix"]);
            let has_other_quota = |id: &str| {
                let longer = policies
                    .iter()
                    .filter(|other| text(&other["prefix"]).len() > prefix.len());
                longer
                    .filter(|other| other["quota"] != 0)
                    .any(|other| id.starts_with(text(&other["prefix"])))
            };
            let counted = files.iter().filter(|file| {
                text(&file["file_id"]).starts_with(prefix) && !has_other_quota(text(&file["file_id"]))
            });
            let used: u64 = counted.map(|file| file["file_size"].as_u64().unwrap()).sum();
            if policy["used_bytes"] != used || policy["is_pending"] == true {
                return Property::Honest.fails(
                    "the usage of a policy is wrong",
                    format!("{used} bytes, but {policy}"),
                );
            }
        }
        Ok(())
    }
}
