//! The settings and the rows that say how long uploads and deleted versions are kept.

use std::time::Instant;

use zephyrfs_core::command::{Lifetimes, PAGE};
use zephyrfs_core::engine::{At, Freshness};
use zephyrfs_core::id::FileId;
use zephyrfs_core::row::FileRow;
use zephyrfs_core::units::Millis;
use zephyrfs_core::{ReadSet, View};

use super::Base;
use crate::base::ServiceError;

impl Base {
    /// Returns the time for which a deleted or replaced file without a policy is kept.
    pub(crate) fn keep_for(&self) -> Millis {
        self.settings().retention()
    }

    pub(crate) fn lifetimes(&self) -> Lifetimes {
        let policy = self.settings();
        Lifetimes {
            deleted: policy.gc_grace.into(),
            upload: policy.upload_timeout.into(),
        }
    }

    /// Reads the rows that [`Retention`](zephyrfs_core::retention::Retention) needs.
    pub(crate) async fn retention_rules(
        &self,
        freshness: Freshness,
        deadline: Option<Instant>,
    ) -> Result<At<View>, ServiceError> {
        let reads = ReadSet {
            policies: true,
            cluster: true,
            ..ReadSet::default()
        };
        let mut rules = self.view("the policies", reads, freshness, deadline).await?;
        adopt_retention(&mut rules.value);
        Ok(rules)
    }
}

/// Applies the default retention even before the data version has risen. The leader then proposes no earlier end.
pub(crate) fn adopt_retention(rules: &mut View) {
    if let Some(cluster) = &mut rules.cluster {
        cluster.adopt_retention();
    }
}

/// Groups files for commands that load all their chunks. A group has about one page of rows, or a single file.
pub(crate) fn batches(files: Vec<(FileId, FileRow)>) -> Vec<Vec<FileId>> {
    let (mut batches, mut rows) = (Vec::<Vec<FileId>>::new(), 0);
    for (id, file) in files {
        rows += file.chunks.len() + 1;
        match batches.last_mut().filter(|_| rows <= PAGE) {
            Some(batch) => batch.push(id),
            None => {
                batches.push(vec![id]);
                rows = file.chunks.len() + 1;
            }
        }
    }
    batches
}
