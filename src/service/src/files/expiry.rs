//! Searches for uploads, files and deleted versions that have expired.

use std::collections::BTreeSet;

use zephyrfs_core::command::{ApplyPolicies, DiscardFiles, Lifetimes};
use zephyrfs_core::id::Stage;
use zephyrfs_core::retention::Retention;
use zephyrfs_core::row::{Policies, PolicyRow, PolicySettings, Reprieve};
use zephyrfs_core::units::{Millis, Timestamp};
use zephyrfs_core::{Command, Response, View};

use super::Files;
use super::stages::batches;
use crate::base::{ServiceError, local, unexpected_response};

/// Result of the last search.
#[derive(Debug, Default)]
pub(crate) struct ExpirySchedule {
    lifetimes: Option<Lifetimes>,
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
        if schedule.lifetimes != Some(lifetimes) || schedule.policies != policies {
            *schedule = ExpirySchedule {
                lifetimes: Some(lifetimes),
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
                .map(|prefix| retention.lifetime(stage, prefix))
                .filter(|span| span.get() > 0);
            let mut earliest = now.plus(spans.fold(lifetimes.upload, Millis::min));
            for prefix in searched_prefixes(stage, &rules.policies) {
                earliest = self
                    .discard_below((stage, &prefix), &mut rules, lifetimes)
                    .await?
                    .map_or(earliest, |end| end.min(earliest));
            }
            *next = earliest;
        }
        Ok(())
    }

    /// Returns the earliest end of any of the files. A command may skip a file, so the discarded ones count too.
    async fn discard_below(
        &self,
        below: (Stage, &str),
        rules: &mut View,
        lifetimes: Lifetimes,
    ) -> Result<Option<Timestamp>, ServiceError> {
        let (mut earliest, mut scan) = (None, self.base.scan_files(below, local(), None));
        while let Some(mut page) = scan.next_page().await? {
            rules.cluster = self.base.cluster_state.get();
            let (retention, now) = (Retention::new(rules, lifetimes), self.base.now());
            earliest = Timestamp::earlier(
                earliest,
                page.iter().filter_map(|(id, row)| retention.end(id, row)).min(),
            );
            page.retain(|(id, row)| retention.has_expired(id, row, now));
            for files in batches(page) {
                let command = Command::DiscardFiles(DiscardFiles {
                    files,
                    lifetimes: Some(lifetimes),
                });
                let Response::FilesDiscarded { files } = self.base.propose_internal(command).await? else {
                    return Err(unexpected_response("discard_files"));
                };
                tracing::info!(files, stage = ?below.0, "Expired files discarded");
            }
        }
        Ok(earliest)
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
