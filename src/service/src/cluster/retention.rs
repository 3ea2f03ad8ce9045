//! Keeps a change of the settings from ending versions by surprise.

use std::time::Instant;

use zephyrfs_core::ReadSet;
use zephyrfs_core::engine::Freshness;
use zephyrfs_core::id::Stage;
use zephyrfs_core::retention::Retention;
use zephyrfs_core::row::{DataSettings, Fate};
use zephyrfs_core::units::ByteSize;
use zephyrfs_runtime::clock;

use super::Cluster;
use crate::base::{ServiceError, Settings, has_passed, local_at, time_left};

impl Cluster {
    /// Refuses settings that shorten the retention of existing versions, and says how many they are.
    pub(super) async fn check_retention(
        &self,
        settings: DataSettings,
        deadline: Option<Instant>,
    ) -> Result<(), ServiceError> {
        let reads = ReadSet {
            policies: true,
            cluster: true,
            ..ReadSet::default()
        };
        let rules = self
            .base
            .view("the policies", reads, Freshness::default(), deadline)
            .await?;
        let mut old = rules.value;
        let Some(cluster) = &mut old.cluster else {
            return Ok(());
        };
        let before = cluster.settings.retention();
        let after = settings.retention();
        if after >= before {
            return Ok(());
        }
        cluster.adopt_retention();
        let mut new = old.clone();
        if let Some(cluster) = &mut new.cluster {
            cluster.settings = settings;
            cluster.adopt_retention();
        }
        let old = Retention::stored(&old);
        let new = Retention::stored(&new);
        let until = clock::now() + time_left(deadline) / 2;
        let now = self.base.now();
        let mut versions = 0_u64;
        let mut at_once = 0_u64;
        let mut bytes = ByteSize::ZERO;
        let mut scan = self
            .base
            .scan_files((Stage::Deleted, ""), local_at(rules.index), deadline);
        while !has_passed(Some(until))
            && let Some(page) = scan.next_page().await?
        {
            for (id, row) in &page {
                let end = new.end(id, row);
                if end < old.end(id, row) && row.provenance.fate != Fate::Purged {
                    versions += 1;
                    at_once += u64::from(end <= Some(now));
                    bytes = bytes.plus(row.history_size());
                }
            }
        }
        if versions == 0 && scan.is_complete() {
            return Ok(());
        }
        let bound = if scan.is_complete() { "" } else { "at least " };
        let plural = if versions == 1 { "" } else { "s" };
        Err(ServiceError::ClusterRefused {
            reason: format!(
                "these settings shorten the retention from {} to {}: {bound}{versions} version{plural} ({bytes}) would end earlier, \
                 {at_once} of them at once. Set coordinator.keep_deleted to keep them, or confirm with --force",
                Settings::describe_retention(before),
                Settings::describe_retention(after)
            ),
        })
    }
}
