//! Makes changes, or finds the refusals that their dry run has to report. The coordinator judges single changes.

use zephyrfs_api_client::{ClientError, StatusCode};
use zephyrfs_proto::rest::FileChange;

use super::batches::{Answer, change_files, send_changes};
use super::reencryption::{Reencryption, needs_other_key};
use crate::content::budget::Budget;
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
        lacks_own_key: bool,
    ) -> Result<(), ClientError> {
        let limits = writer::limits(self, id).await?;
        if lacks_own_key && limits.requires_encryption {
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
        if !dry_run {
            return Box::pin(self.make_changes(planned, names, None)).await;
        }
        let changes = planned.iter().map(|planned| planned.change.clone()).collect();
        let answers = send_changes(&self.api, changes, names, true).await;
        let result = |(planned, answer): (Planned, Answer)| self.add_up(&planned, answer);
        planned.into_iter().zip(answers).map(result).collect()
    }

    /// Makes changes, and takes care of the keys of files that go to another top-level name. `budget` is that of a proxy.
    pub(crate) async fn make_changes(
        &self,
        planned: Vec<Planned>,
        names: &str,
        budget: Option<&Budget>,
    ) -> Vec<Result<Outcome, ClientError>> {
        if let Err(error) = self.hand_over_keys(&planned, names).await {
            return planned.iter().map(|_| Err(error.duplicate())).collect();
        }
        let changes: Vec<_> = planned.into_iter().map(|planned| planned.change).collect();
        let mut results = change_files(&self.api, changes.clone(), names).await;
        let reencryption = Reencryption::new(self, budget);
        reencryption.complete(&changes, names, &mut results).await;
        results
    }

    /// Judges the quota of a change together with those before it.
    pub(super) fn add_up(&self, planned: &Planned, answer: Answer) -> Result<Outcome, ClientError> {
        match answer.outcome {
            // The real run encrypts the file again.
            refused if needs_other_key(&refused) => {}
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
