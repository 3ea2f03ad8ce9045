//! Searches for uploads, files and deleted versions that have expired.

use std::collections::{BTreeMap, BTreeSet};

use zephyrfs_core::View;
use zephyrfs_core::command::{ApplyPolicies, DiscardFiles, Lifetimes};
use zephyrfs_core::engine::Freshness;
use zephyrfs_core::id::{FileId, Stage};
use zephyrfs_core::retention::Retention;
use zephyrfs_core::row::{Policies, PolicyRow, PolicySettings, Reprieve, VersionSettings, Versioning};
use zephyrfs_core::units::{Millis, Timestamp};

use super::PolicyKeeper;
use crate::base::{ServiceError, adopt_retention, batches, local};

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
    /// With these, nothing in an area expires before this time.
    next: BTreeMap<(Stage, String), Timestamp>,
}

/// Rows that are searched together.
struct Area {
    stage: Stage,
    prefix: String,
    /// Longer prefixes that are areas of their own.
    skipped: Vec<String>,
    /// Nothing that is written there from now on expires sooner.
    shortest: Millis,
}

impl Area {
    const fn whole(stage: Stage, prefix: String, shortest: Millis) -> Self {
        Self {
            stage,
            prefix,
            skipped: Vec::new(),
            shortest,
        }
    }

    fn skipped_around(&self, id: &FileId) -> Option<&String> {
        self.skipped
            .iter()
            .find(|prefix| id.parts().0.starts_with(prefix.as_str()))
    }
}

impl PolicyKeeper {
    /// Ends what has expired, unless nothing can have.
    pub(super) async fn discard_expired(&self, schedule: &mut ExpirySchedule) -> Result<(), ServiceError> {
        self.base.refresh_cluster_state().await?;
        let (mut rules, lifetimes, now) = (
            self.base.retention_rules(local(), None).await?.value,
            self.base.lifetimes(),
            self.base.now(),
        );
        let has_leftovers = |(prefix, row): (&String, &PolicyRow)| {
            Retention::stored(&rules).remainder(prefix, row, now).as_ref() != Some(row)
        };
        if rules.policies.0.iter().any(has_leftovers) {
            self.base
                .propose_internal(ApplyPolicies {
                    files: Vec::new(),
                    finished: None,
                })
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
        let default_retention = self.base.keep_for();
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
        for area in areas(&rules, lifetimes) {
            let next = schedule
                .next
                .entry((area.stage, area.prefix.clone()))
                .or_default();
            if now < *next {
                continue;
            }
            let search = self.discard_below(&area, &mut rules, lifetimes).await?;
            let latest = now.plus(area.shortest);
            // In a month of history, some version expires at any moment. A millisecond for each keeps the searches rare.
            let pause = Millis::new(if area.stage == Stage::Deleted {
                search.kept
            } else {
                0
            });
            *next = search
                .earliest_end
                .unwrap_or(latest)
                .min(latest)
                .max(now.plus(pause));
        }
        Ok(())
    }

    /// Discards the expired versions of a policy now, so that a later change cannot revive them.
    pub(super) async fn discard_versions_of(&self, prefix: &str) -> Result<(), ServiceError> {
        let mut rules = self.base.retention_rules(Freshness::default(), None).await?.value;
        for start in rules.policies.searched_starts(prefix) {
            let area = Area::whole(Stage::Deleted, start, Millis::new(0));
            while self
                .discard_below(&area, &mut rules, self.base.lifetimes())
                .await?
                .discarded
                > 0
            {}
        }
        Ok(())
    }

    async fn discard_below(
        &self,
        area: &Area,
        rules: &mut View,
        lifetimes: Lifetimes,
    ) -> Result<Search, ServiceError> {
        let mut search = Search::default();
        let mut scan = self.base.scan_files((area.stage, &area.prefix), local(), None);
        let mut last_listed = None;
        while let Some(mut page) = scan.next_page().await? {
            if let Some((last, _)) = page.last()
                && let Some(prefix) = area.skipped_around(last)
            {
                let end = FileId::from(format!("{}{prefix}{}", area.stage.mark(), char::MAX));
                scan = scan.after(end.max(last.clone()));
            }
            page.retain(|(id, _)| area.skipped_around(id).is_none());
            rules.cluster = self.base.cluster_state.get();
            adopt_retention(rules);
            let (retention, now) = (Retention::new(rules, lifetimes), self.base.now());
            let found = page.len();
            page.retain(|(id, row)| {
                // Clients bring a file back by removing its marker, so that outlasts the versions below it.
                if row.is_marker() && last_listed == Some(id.public()) {
                    return false;
                }
                search.earliest_end = Timestamp::earlier(search.earliest_end, retention.due_at(id, row));
                let is_due = retention.is_due(id, row, now);
                if row.is_listed() && !is_due {
                    last_listed = Some(id.public());
                }
                is_due
            });
            search.kept += (found - page.len()) as u64;
            for files in batches(page) {
                let command = DiscardFiles {
                    files,
                    lifetimes: Some(lifetimes),
                };
                let files = self.base.propose_internal(command).await?;
                tracing::info!(files, stage = ?area.stage, "Expired files discarded");
                search.discarded += files;
            }
        }
        Ok(search)
    }
}

/// Returns where anything can expire.
fn areas(rules: &View, lifetimes: Lifetimes) -> Vec<Area> {
    let policies = &rules.policies;
    let retention = Retention::new(rules, lifetimes);
    let prefixes = || policies.0.keys().map(String::as_str).chain([""]);
    let shortest = |stage| {
        let span = |prefix| {
            let registered = retention.shortest_lifetime(stage, prefix);
            retention
                .lifetime(stage, prefix)
                .min(registered.max(MIN_REGISTERED_SPAN))
        };
        // Versions without a lifetime are not kept in the first place.
        let spans = prefixes().map(span).filter(|span| span.get() > 0);
        spans.fold(lifetimes.upload, Millis::min)
    };
    // Listed and locked versions are kept even then.
    let after_listing = |prefix: &str| {
        let settings = policies.version_settings(prefix);
        let lifetime = match retention.lifetime(Stage::Deleted, prefix) {
            lifetime if lifetime.get() == 0 => lifetimes.deleted,
            lifetime => lifetime,
        };
        let span = settings
            .keep_versions
            .map_or(lifetime, |listed| listed.min(lifetime));
        span.max(MIN_REGISTERED_SPAN)
    };

    let expiring = outermost(policies, |_, settings| settings.expire_after.is_some());
    let of_files = shortest(Stage::Current);
    let mut areas: Vec<_> = expiring
        .into_iter()
        .map(|prefix| Area::whole(Stage::Current, prefix, of_files))
        .collect();
    areas.push(Area::whole(Stage::Upload, String::new(), shortest(Stage::Upload)));

    // Such folders only grow, so they are left alone until something in them is due.
    let lasting = outermost(policies, |prefix, _| {
        let settings = policies.version_settings(prefix);
        settings.state() != Versioning::Off && settings.keep_versions.is_none()
    });
    for start in &lasting {
        let is_inside = |prefix: &&str| {
            let starts = policies.searched_starts(prefix);
            starts.iter().any(|own| own.starts_with(start.as_str()))
        };
        let spans = prefixes()
            .filter(is_inside)
            .chain([start.as_str()])
            .map(after_listing);
        let span = spans.min().unwrap_or(MIN_REGISTERED_SPAN);
        areas.push(Area::whole(Stage::Deleted, start.clone(), span));
    }
    if lasting.first().is_none_or(|start| !start.is_empty()) {
        let has_versions = |prefix: &&str| policies.version_settings(prefix) != VersionSettings::default();
        let spans = prefixes().filter(has_versions).map(after_listing);
        areas.push(Area {
            stage: Stage::Deleted,
            prefix: String::new(),
            skipped: lasting,
            shortest: spans.fold(shortest(Stage::Deleted), Millis::min),
        });
    }
    areas
}

/// Returns the starts of the ids that some policies can cover, in ascending order. None starts with another.
fn outermost(policies: &Policies, is_chosen: impl Fn(&str, &PolicySettings) -> bool) -> Vec<String> {
    let chosen = policies
        .0
        .iter()
        .filter(|(prefix, row)| *prefix != Policies::SHARED_BUDGET && is_chosen(prefix, &row.settings));
    let sorted: BTreeSet<_> = chosen
        .flat_map(|(prefix, _)| policies.searched_starts(prefix))
        .collect();
    let mut prefixes = Vec::from_iter(sorted);
    prefixes.dedup_by(|longer, shorter| longer.starts_with(shorter.as_str()));
    prefixes
}
