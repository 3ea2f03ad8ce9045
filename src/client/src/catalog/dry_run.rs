//! Finds the refusals that a dry run has to report. The coordinator judges single changes.

use zephyrfs_api_client::{ClientError, StatusCode};
use zephyrfs_proto::rest::FileChange;

use super::batches::{Answer, send_changes};
use crate::put::writer;
use crate::report::Outcome;
use crate::transfer::Transfer;
use crate::transfer::growth::{quota_prefix, refusal};

/// A change, with what a dry run needs to know about it.
pub(crate) struct Planned {
    pub(crate) change: FileChange,
    /// The size that the file will have.
    pub(crate) size: u64,
    /// What a dry run reports if the coordinator has no objection.
    pub(crate) expected: Outcome,
}

impl Transfer {
    /// Checks new content of a file against its policy. A deletion has the size 0.
    pub(crate) async fn rehearse_write(
        &self,
        id: &str,
        size: u64,
        is_plain: bool,
    ) -> Result<(), ClientError> {
        let limits = writer::limits(self, Some(id)).await?;
        if is_plain && limits.requires_encryption {
            return Err(refusal(
                StatusCode::CONFLICT,
                "its policy requires encryption; store the file with --encryption-key".to_owned(),
            ));
        }
        self.growth.resize(id, size, limits.quota)
    }

    /// Makes changes, or finds out what they would do.
    pub(crate) async fn change(
        &self,
        planned: Vec<Planned>,
        names: &str,
        dry_run: bool,
    ) -> Vec<Result<Outcome, ClientError>> {
        let changes = planned.iter().map(|planned| planned.change.clone()).collect();
        let answers = send_changes(&self.api, changes, names, dry_run).await;
        let result = |(planned, answer): (Planned, Answer)| {
            if dry_run {
                self.add_up(&planned, answer)
            } else {
                answer.outcome
            }
        };
        planned.into_iter().zip(answers).map(result).collect()
    }

    /// Judges the quota of a change together with those before it.
    fn add_up(&self, planned: &Planned, answer: Answer) -> Result<Outcome, ClientError> {
        match answer.outcome {
            // Earlier changes of this run may make room.
            Err(error)
                if error.status() == Some(StatusCode::INSUFFICIENT_STORAGE) && answer.quota.is_some() => {}
            Err(error) => return Err(error),
            Ok(_) => {}
        }
        let FileChange {
            file_id, source_id, ..
        } = &planned.change;
        let quotas = answer.source_quota.zip(answer.quota);
        // A move within one quota needs no room.
        let stays =
            quotas.is_some_and(|(old, new)| quota_prefix(source_id, old) == quota_prefix(file_id, new));
        let size = if stays { 0 } else { planned.size };
        self.growth.resize(file_id, size, answer.quota)?;
        Ok(planned.expected)
    }
}
