//! Finds the tokens and policies of older releases whose prefix covers more than the folder of that name.

use std::sync::Arc;
use std::time::{Duration, Instant};

use async_trait::async_trait;
use zephyrfs_core::id::{FileId, Stage};
use zephyrfs_core::row::{Coverage, Policies, PolicyRow, PolicySettings, TokenRow};
use zephyrfs_runtime::clock;
use zephyrfs_runtime::prefix::{self, Prefix};

use super::Health;
use crate::base::{Job, JobError, ServiceError, local, of_kind};

/// A search reads all tokens.
const SEARCH_INTERVAL: Duration = Duration::from_secs(60);

/// The findings travel with each report of the leader.
const MAX_FINDINGS: usize = 20;

/// Returns true if the author of a policy may have meant a folder. The prefix of an S3 rule is raw by definition.
fn is_unintended(prefix: &str, row: &PolicyRow) -> bool {
    let mut of_operator = row.settings;
    if of_operator.is_lifecycle_rule {
        of_operator.is_lifecycle_rule = false;
        of_operator.expire_after = None;
    }
    let is_raw = matches!(Prefix::of_start(prefix), Prefix::Raw(_));
    is_raw && row.coverage == Coverage::Start && of_operator != PolicySettings::default()
}

impl Health {
    async fn prefixes_with_neighbours(&self) -> Result<Vec<String>, ServiceError> {
        let mut candidates = Vec::new();
        let now = self.base.now();
        let mut scan = self.base.scan_named_rows();
        while let Some(page) = scan.next_page().await? {
            for (id, token) in of_kind::<TokenRow>(page) {
                if !token.is_expired(now) {
                    for start in prefix::unintended(&token.prefixes) {
                        let label = format!("token {id} of {} for {start}*", token.name);
                        candidates.push((label, start.clone()));
                    }
                }
            }
        }
        let policies = self.base.policies(local(), None).await?.value;
        for (prefix, row) in &policies.0 {
            if prefix != Policies::SHARED_BUDGET && is_unintended(prefix, row) {
                let starts = Policies::spellings(prefix).into_iter();
                let covered = starts.filter(|start| row.ignores_slash || start == prefix);
                candidates.extend(covered.map(|start| (format!("policy {prefix}*"), start)));
            }
        }

        let mut findings = Vec::new();
        for (label, start) in candidates {
            if findings.len() < MAX_FINDINGS
                && findings.last() != Some(&label)
                && self.has_neighbour(&start).await?
            {
                findings.push(label);
            }
        }
        Ok(findings)
    }

    /// Returns true if an id starts with a name, but is neither that name nor in that folder.
    async fn has_neighbour(&self, name: &str) -> Result<bool, ServiceError> {
        let folder = format!("{name}/");
        // Neighbours sort before or after the folder.
        for after in [name.to_owned(), format!("{folder}{}", char::MAX)] {
            let after = Some(FileId::from(after));
            let reading = self
                .base
                .files_below((Stage::Current, name), after, 1, local(), None);
            let files = reading.await?.value.items;
            if files.iter().any(|(id, _)| !id.as_str().starts_with(&folder)) {
                return Ok(true);
            }
        }
        Ok(false)
    }
}

/// Reports the prefixes that cover a neighbour.
pub struct WidePrefixes {
    health: Arc<Health>,
    searched: Option<Instant>,
    findings: Vec<String>,
}

impl WidePrefixes {
    /// Creates a job that searches once a minute.
    pub const fn new(health: Arc<Health>) -> Self {
        Self {
            health,
            searched: None,
            findings: Vec::new(),
        }
    }
}

#[async_trait]
impl Job for WidePrefixes {
    fn name(&self) -> &'static str {
        "search for wide prefixes"
    }

    fn interval(&self) -> Duration {
        Duration::from_secs(1)
    }

    async fn run(&mut self, _led_for: Duration) -> Result<(), JobError> {
        if self.searched.is_none_or(|at| clock::since(at) >= SEARCH_INTERVAL) {
            self.findings = self.health.prefixes_with_neighbours().await?;
            self.searched = Some(clock::now());
        }
        // Each term starts with an empty report.
        self.health.repair.report_wide_prefixes(self.findings.clone());
        Ok(())
    }
}
