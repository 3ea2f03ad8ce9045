//! Finds out how much room history takes, and in which folders.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use async_trait::async_trait;
use zephyrfs_core::health::HistoryFacts;
use zephyrfs_core::id::{FileId, Stage};
use zephyrfs_core::row::Policies;
use zephyrfs_core::units::ByteSize;
use zephyrfs_runtime::clock;

use super::Health;
use crate::base::{Job, JobError, ServiceError, local};

/// Pause between searches for the largest folders, and what each version adds to it.
const MIN_PAUSE: Duration = Duration::from_secs(2);
const PAUSE_PER_VERSION: Duration = Duration::from_millis(1);

/// A search keeps only the largest folders once it has seen twice as many.
const MAX_FOLDERS: usize = 1_000;

/// Reports the size of the history. While room is short, it also searches the folders that have the most.
pub struct HistorySurvey {
    health: Arc<Health>,
    /// Result of the last search, and the size of all history at its time.
    largest: Vec<(String, ByteSize)>,
    searched_at_size: ByteSize,
    next_search: Instant,
}

impl HistorySurvey {
    /// Creates a job that reads the counters every second.
    pub fn new(health: Arc<Health>) -> Self {
        Self {
            health,
            largest: Vec::new(),
            searched_at_size: ByteSize::ZERO,
            next_search: clock::now(),
        }
    }

    fn lacks_space(&self) -> bool {
        let diagnosis = self.health.known_diagnosis();
        let mut problems = diagnosis.into_iter().flat_map(|diagnosis| diagnosis.problems);
        problems.any(|problem| problem.kind.is_lack_of_space())
    }

    async fn search(&mut self, policies: &Policies, only_shared: bool) -> Result<(), ServiceError> {
        let mut sizes = BTreeMap::<String, ByteSize>::new();
        let mut pause = MIN_PAUSE;
        let mut scan = self.health.base.scan_files((Stage::Deleted, ""), local(), None);
        while let Some(page) = scan.next_page().await? {
            for (id, version) in &page {
                pause += PAUSE_PER_VERSION;
                let own_budget = policies
                    .budget_prefix(id)
                    .filter(|prefix| *prefix != Policies::SHARED_BUDGET);
                if version.history_size() == ByteSize::ZERO || only_shared && own_budget.is_some() {
                    continue;
                }
                let size = sizes.entry(folder_of(id, own_budget).to_owned()).or_default();
                *size = size.plus(version.history_size());
            }
            if sizes.len() > 2 * MAX_FOLDERS {
                sizes = largest(sizes, MAX_FOLDERS).into_iter().collect();
            }
        }
        self.largest = largest(sizes, HistoryFacts::MAX_FOLDERS);
        self.next_search = clock::now() + pause;
        Ok(())
    }
}

/// Returns the folder that is named for a version: that of its budget, or else its topmost one. Outside of folders, it is the file.
fn folder_of<'a>(version: &'a FileId, budget: Option<&'a str>) -> &'a str {
    if let Some(folder) = budget.filter(|prefix| prefix.len() > 1 && prefix.ends_with('/')) {
        return folder;
    }
    let name = version.parts().0;
    let slash = name.match_indices('/').find(|(at, _)| *at > 0);
    slash.map_or(name, |(at, _)| &name[..=at])
}

fn largest(sizes: BTreeMap<String, ByteSize>, count: usize) -> Vec<(String, ByteSize)> {
    let mut folders = Vec::from_iter(sizes);
    folders.sort_by_key(|(_, size)| Reverse(*size));
    folders.truncate(count);
    folders
}

#[async_trait]
impl Job for HistorySurvey {
    fn name(&self) -> &'static str {
        "survey of the history"
    }

    fn interval(&self) -> Duration {
        Duration::from_secs(1)
    }

    async fn run(&mut self, _led_for: Duration) -> Result<(), JobError> {
        let policies = self.health.base.policies(local(), None).await?.value;
        let mut facts = HistoryFacts::of(&policies);
        if facts.bytes != self.searched_at_size && clock::now() >= self.next_search {
            self.next_search = clock::now() + MIN_PAUSE;
            let lacks_space = self.lacks_space();
            if lacks_space || facts.is_shared_budget_full {
                self.search(&policies, !lacks_space).await?;
                // A search of the shared budget alone does not serve a network that fills up later.
                self.searched_at_size = if lacks_space { facts.bytes } else { ByteSize::ZERO };
            } else {
                self.largest.clear();
                self.searched_at_size = ByteSize::ZERO;
            }
        }
        facts.largest.clone_from(&self.largest);
        self.health.repair.report_history(facts);
        Ok(())
    }
}
