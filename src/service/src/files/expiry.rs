//! Searches for uploads, files and deleted versions that have expired.

use std::collections::BTreeSet;

use zephyrfs_core::command::{ApplyPolicies, DiscardFiles, Lifetimes};
use zephyrfs_core::engine::Freshness;
use zephyrfs_core::id::Stage;
use zephyrfs_core::retention::Retention;
use zephyrfs_core::row::{Policies, PolicyRow, PolicySettings, Reprieve};
use zephyrfs_core::units::{Millis, Timestamp};
use zephyrfs_core::{Command, Response, View};

use super::Files;
use super::stages::{adopt_retention, batches};
use crate::base::{ServiceError, local, unexpected_response};

/// Shortest pause between searches for versions that were kept only because they might have been uploaded.
const MIN_REGISTERED_SPAN: Millis = Millis::from_seconds(10);

/// Result of a search below a prefix.
#[derive(Debug, Default)]
struct Search {
    /// Earliest end of any file. A command may skip a file, so the discarded ones count too.
    earliest_end: Option<Timestamp>,
    /// Number of files that have not expired.
    kept: u64,
    discarded: u64,
}

/// Result of the last search.
#[derive(Debug, Default)]
pub(crate) struct ExpirySchedule {
    lifetimes: Option<Lifetimes>,
    retention: Millis,
    policies: Vec<(String, PolicySettings, [Option<Reprieve>; 2])>,
    /// With these, nothing in each of [`Stage::ALL`] expires before this time.
    next: [Timestamp; 3],
}

impl Files {
    /// Ends what has expired, unless nothing can have.
    pub(super) async fn discard_expired(&self, schedule: &mut ExpirySchedule) -> Result<(), ServiceError> {
        self.base.refresh_cluster_state().await?;
        let (mut rules, lifetimes, now) = (
            self.rules(local(), None).await?.value,
            self.lifetimes(),
            self.base.now(),
        );
        let has_leftovers = |(prefix, row): (&String, &PolicyRow)| {
            Retention::stored(&rules).remainder(prefix, row, now).as_ref() != Some(row)
        };
        if rules.policies.0.iter().any(has_leftovers) {
            self.base
                .propose_internal(Command::ApplyPolicies(ApplyPolicies {
                    files: Vec::new(),
                    finished: None,
                }))
                .await?;
        }
        let policies: Vec<_> = rules
            .policies
            .0
            .iter()
            .map(|(prefix, row)| {
                (
                    prefix.clone(),
                    row.settings,
                    [row.version_reprieve, row.file_reprieve],
                )
            })
            .collect();
        let default_retention = self.keep_for();
        if schedule.lifetimes != Some(lifetimes)
            || schedule.retention != default_retention
            || schedule.policies != policies
        {
            *schedule = ExpirySchedule {
                lifetimes: Some(lifetimes),
                retention: default_retention,
                policies,
                ..ExpirySchedule::default()
            };
        }
        for (stage, next) in Stage::ALL.into_iter().zip(&mut schedule.next) {
            if now < *next {
                continue;
            }
            let (retention, prefixes) = (
                Retention::new(&rules, lifetimes),
                rules.policies.0.keys().map(String::as_str),
            );
            // What is written from now on. Versions without a lifetime are not kept in the first place.
            let spans = prefixes
                .chain([""])
                .map(|prefix| {
                    let shortest = retention.shortest_lifetime(stage, prefix);
                    retention
                        .lifetime(stage, prefix)
                        .min(shortest.max(MIN_REGISTERED_SPAN))
                })
                .filter(|span| span.get() > 0);
            let mut earliest = now.plus(spans.fold(lifetimes.upload, Millis::min));
            let mut kept = 0;
            for prefix in searched_prefixes(stage, &rules.policies) {
                let search = self
                    .discard_below((stage, &prefix), &mut rules, lifetimes)
                    .await?;
                earliest = search.earliest_end.map_or(earliest, |end| end.min(earliest));
                kept += search.kept;
            }
            // In a month of history, some version expires at any moment. A millisecond for each keeps the searches rare.
            let pause = Millis::new(if stage == Stage::Deleted { kept } else { 0 });
            *next = earliest.max(now.plus(pause));
        }
        Ok(())
    }

    /// Discards the expired versions of a policy now, so that a later change cannot revive them.
    pub(super) async fn discard_versions_of(&self, prefix: &str) -> Result<(), ServiceError> {
        let mut rules = self.rules(Freshness::default(), None).await?.value;
        for start in rules.policies.searched_starts(prefix) {
            let below = (Stage::Deleted, start.as_str());
            while self
                .discard_below(below, &mut rules, self.lifetimes())
                .await?
                .discarded
                > 0
            {}
        }
        Ok(())
    }

    async fn discard_below(
        &self,
        below: (Stage, &str),
        rules: &mut View,
        lifetimes: Lifetimes,
    ) -> Result<Search, ServiceError> {
        let mut search = Search::default();
        let mut scan = self.base.scan_files(below, local(), None);
        while let Some(mut page) = scan.next_page().await? {
            rules.cluster = self.base.cluster_state.get();
            adopt_retention(rules);
            let (retention, now) = (Retention::new(rules, lifetimes), self.base.now());
            search.earliest_end = Timestamp::earlier(
                search.earliest_end,
                page.iter().filter_map(|(id, row)| retention.end(id, row)).min(),
            );
            let found = page.len();
            page.retain(|(id, row)| retention.has_expired(id, row, now));
            search.kept += (found - page.len()) as u64;
            for files in batches(page) {
                let command = Command::DiscardFiles(DiscardFiles {
                    files,
                    lifetimes: Some(lifetimes),
                });
                let Response::FilesDiscarded { files } = self.base.propose_internal(command).await? else {
                    return Err(unexpected_response("discard_files"));
                };
                tracing::info!(files, stage = ?below.0, "Expired files discarded");
                search.discarded += files;
            }
        }
        Ok(search)
    }
}

/// Returns the prefixes below which anything in a stage can expire. None starts with another.
fn searched_prefixes(stage: Stage, policies: &Policies) -> Vec<String> {
    if stage != Stage::Current {
        return vec![String::new()];
    }
    let expiring = policies
        .0
        .iter()
        .filter(|(_, row)| row.settings.expire_after.is_some());
    let sorted: BTreeSet<_> = expiring
        .flat_map(|(prefix, _)| policies.searched_starts(prefix))
        .collect();
    let mut prefixes = Vec::from_iter(sorted);
    prefixes.dedup_by(|longer, shorter| longer.starts_with(shorter.as_str()));
    prefixes
}
