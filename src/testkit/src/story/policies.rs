//! An operator who changes policies, and what these demand at the end of a story.

use std::collections::BTreeMap;

use rand::RngExt as _;
use serde_json::json;
use zephyrfs_client::ClientError;

use super::recovery::{items, text};
use super::{CHUNK, Dice, Finding, Property, Story, World};

/// Highest number of copies that a policy asks for.
pub(super) const MAX_COPIES: usize = 3;

/// Numbers of copies by prefix.
pub(super) struct Demands(BTreeMap<String, usize>);

impl Demands {
    pub(super) fn of(&self, file: &str) -> usize {
        let mut longest_first = self.0.iter().rev();
        *longest_first
            .find(|(prefix, _)| file.starts_with(*prefix))
            .unwrap()
            .1
    }
}

impl<W: World> Story<'_, W> {
    pub(super) async fn change_policy(&mut self, dice: &mut Dice) -> bool {
        let mut prefix = format!("f{:x}", dice.random_range(0..16));
        prefix.truncate(dice.random_range(1..=2));
        let copies = dice.random_range(0..=MAX_COPIES as u32);
        let keep = dice
            .random_bool(0.3)
            .then(|| format!("{}s", (self.beat * dice.random_range(0..24)).as_secs()));
        let quota = if dice.random_bool(0.2) {
            dice.random_range(1..100) * CHUNK
        } else {
            0
        };
        if copies > 0 {
            self.lowest_factor = self.lowest_factor.min(copies);
        }
        let change = json!({"prefix": prefix, "copies": copies, "keep_deleted": keep.unwrap_or_default(), "quota": quota});
        self.note(&change);
        self.order(&["policies"], change).await
    }

    /// Asks the coordinator, because a change without an answer, or a restored state, leaves the policies open.
    pub(super) async fn demands(&self) -> Result<Demands, ClientError> {
        let mut demands = BTreeMap::from([(String::new(), self.factor())]);
        for policy in items(&self.ask(&["policies"]).await?["items"]) {
            if let Some(copies) = policy["copies"].as_u64().filter(|copies| *copies > 0) {
                demands.insert(text(&policy["prefix"]).to_owned(), copies as usize);
            }
        }
        Ok(Demands(demands))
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
