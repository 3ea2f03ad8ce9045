//! The life of one upload: after its [begin](super::opening), it is sent, renewed meanwhile, and then committed or aborted.
//!
//! An upload is a whole local file, or one segment of a stream.

use std::collections::{BTreeSet, HashSet};
use std::convert::Infallible;
use std::future::pending;

use parking_lot::Mutex;
use tokio::time::{Instant, sleep};
use zephyrfs_api_client::ClientError;
use zephyrfs_proto::coordinator::{DeferredBegin, NewUpload, UploadCommit, UploadLimits};
use zephyrfs_tls::Voucher;

use super::content::HashedFile;
use super::opening::Draft;
use super::renewal::Renewal;
use super::requests::{Commit, only};
use super::retry::{self, RETRY_DELAY, Retry, ShortRound};
use super::sender::{FailedNodes, Plan, Receipts, Round, RoundResult};
use super::writer::Writer;
use crate::report::Outcome;

/// Further commits of an upload, if the coordinator does not count the copies that nodes have confirmed.
pub(crate) const MAX_RECOMMITS: usize = 4;

/// Times in a row that an upload begins again because it gets no tickets.
const MAX_RESTARTS: usize = 5;

/// A file on its way to the nodes.
pub(crate) struct Upload<'w> {
    pub(crate) writer: &'w Writer,
    /// With its key, which the coordinator has accepted.
    pub(crate) file: HashedFile,
    pub(crate) plan: Plan,
    pub(super) limits: UploadLimits,
    /// As in the [`Draft`].
    trusts_copies: bool,
    /// Sets this upload apart from equal ones.
    nonce: Option<String>,
    receipts: Receipts,
    /// `None` unless the nodes are asked for vouchers.
    vouchers: Option<Mutex<Vec<String>>>,
}

impl<'w> Upload<'w> {
    pub(super) fn new(writer: &'w Writer, draft: Draft, plan: Plan, limits: UploadLimits) -> Self {
        let copies: usize = plan.chunks.iter().map(|chunk| chunk.assigned.len()).sum();
        let takes_vouchers = draft.wants_vouchers && copies <= Voucher::MAX_PER_COMMIT;
        Self {
            writer,
            file: draft.file,
            plan,
            limits,
            trusts_copies: draft.trusts_copies,
            nonce: draft.nonce,
            receipts: Receipts::default(),
            vouchers: takes_vouchers.then(Mutex::default),
        }
    }

    /// Makes this an upload of its own, which no equal one can end, and no later call can resume.
    fn set_apart(&mut self) {
        if self.nonce.is_none() {
            self.nonce = Some(self.writer.random_name());
        }
    }

    /// Returns the nodes' receipts for the chunks, in their order.
    pub(crate) fn receipts(&self) -> Vec<String> {
        self.receipts.in_order()
    }

    /// Returns the vouchers for the commit.
    pub(crate) fn vouchers(&self) -> Vec<String> {
        let mut vouchers = self
            .vouchers
            .as_ref()
            .map_or_else(Vec::new, |all| all.lock().clone());
        vouchers.truncate(Voucher::MAX_PER_COMMIT);
        vouchers
    }

    fn description(&self) -> NewUpload {
        self.writer.describe(&self.file, self.nonce.as_deref())
    }

    /// Returns what the commit has to repeat of the begin.
    pub(crate) fn deferred(&self) -> Option<DeferredBegin> {
        self.plan.is_deferred.then(|| DeferredBegin {
            upload: Some(self.description()),
            chunks: self.plan.chunks.clone(),
        })
    }

    /// Returns a new plan without certain nodes. That also renews the upload, or begins it if it has ended or was deferred.
    async fn new_plan(&self, avoid: &[String]) -> Result<Plan, ClientError> {
        only(self.writer.request_plans(&[self.description()], avoid).await)
    }

    async fn renew(&self) -> Result<(), Infallible> {
        if let Err(error) = self.new_plan(&[]).await {
            tracing::debug!(
                %error,
                file_id = self.file.id,
                "Cannot renew an upload; the commit will show whether it is still valid"
            );
        }
        Ok(())
    }

    /// Sends the chunks in rounds, until each has enough copies. After a round in which nodes have failed, it gets a new plan.
    pub(crate) async fn send(&mut self) -> Result<(), ClientError> {
        let mut lacking = self.distinct_chunks();
        let failed_nodes = FailedNodes::default();
        let mut is_last_resort = false;
        let mut last_progress = Instant::now();
        let mut restarts = 0;
        while !lacking.is_empty() {
            let lacking_before = lacking.len();
            let failed_before = failed_nodes.count();
            let result = self.run_round(&mut lacking, &failed_nodes, is_last_resort).await;
            let has_progress = lacking.len() < lacking_before;
            if has_progress {
                restarts = 0;
            }
            let (fewest_copies, may_improve) = match result {
                Ok(RoundResult::Complete) => break,
                Ok(RoundResult::NeedsRecord) => {
                    self.plan = self.new_plan(&[]).await?;
                    continue;
                }
                Ok(RoundResult::Short {
                    fewest_copies,
                    may_improve,
                }) => (fewest_copies, may_improve),
                Err(error) if has_lost_its_tickets(&error) && restarts < MAX_RESTARTS => {
                    restarts += 1;
                    if !self.plan.is_deferred {
                        self.set_apart();
                    }
                    self.plan = self.new_plan(&[]).await?;
                    continue;
                }
                Err(error) => return Err(error),
            };

            let round = ShortRound {
                has_progress,
                failed_before,
                failed_after: failed_nodes.count(),
                was_last_resort: is_last_resort,
                may_improve,
                since_progress: last_progress.elapsed(),
            };
            match retry::next_step(&round) {
                Retry::AfterProgress => {
                    is_last_resort = false;
                    last_progress = Instant::now();
                }
                Retry::OtherNodes => {}
                Retry::LastResort => {
                    is_last_resort = true;
                    failed_nodes.forgive();
                }
                Retry::Later => {
                    sleep(RETRY_DELAY).await;
                    failed_nodes.forgive();
                }
                Retry::GiveUp => {
                    let error = ClientError::TooFewCopies {
                        copies: fewest_copies,
                        durability: self.plan.copies,
                        failures: failed_nodes.into_reasons(&self.writer.transfer.suspects),
                    };
                    return Err(error);
                }
            }
            let avoid = failed_nodes.to_avoid(&self.writer.transfer.suspects, is_last_resort);
            self.plan = self.new_plan(&avoid).await?;
        }
        Ok(())
    }

    /// Returns the positions of the chunks to send. Equal chunks are sent once, so the repetitions count as progress now.
    fn distinct_chunks(&self) -> BTreeSet<usize> {
        let mut seen = HashSet::new();
        let mut positions = BTreeSet::new();
        let mut repeated_bytes = 0;
        for (position, chunk) in self.file.chunks.iter().enumerate() {
            if seen.insert(chunk.hash) {
                positions.insert(position);
            } else {
                repeated_bytes += chunk.size;
            }
        }
        self.writer.transfer.advance(repeated_bytes);
        positions
    }

    async fn run_round(
        &self,
        lacking: &mut BTreeSet<usize>,
        failed_nodes: &FailedNodes,
        is_last_resort: bool,
    ) -> Result<RoundResult, ClientError> {
        let round = Round {
            writer: self.writer,
            file: &self.file,
            plan: &self.plan,
            receipts: &self.receipts,
            vouchers: self.vouchers.as_ref(),
            trusts_copies: self.trusts_copies,
            failed_nodes,
            is_last_resort,
        };
        // Each round follows a new plan, which has renewed the upload. So the end of a round may cancel a renewal.
        let mut renewal = Renewal::new(&self.limits);
        let renewing = renewal.during(pending::<Infallible>(), || self.renew());
        tokio::select! {
            biased;
            result = round.run(lacking) => result,
            Ok(never) = renewing => match never {},
        }
    }

    /// Sends the copies that the coordinator has missed at a commit, and avoids the nodes that have not reported theirs.
    pub(crate) async fn send_again(&mut self) -> Result<(), ClientError> {
        self.writer.deliveries.forget(&self.file.chunks);
        // A voucher or a deferred plan can be outdated through no fault of its node. This time, the nodes report themselves.
        let vouchers = self.vouchers.take().unwrap_or_default().into_inner();
        let had_vouchers = self.plan.is_deferred || !vouchers.is_empty();
        self.plan = self.new_plan(&[]).await?;
        for chunk in &self.plan.chunks {
            if had_vouchers || chunk.stored.len() >= self.plan.copies {
                continue;
            }
            for node in &chunk.assigned {
                let reason = format!("{node}: it has not reported its copy to the coordinator");
                self.writer.transfer.suspects.blame(node, reason);
            }
        }
        self.send().await
    }

    /// Commits sent uploads of one writer with a single request. Pass each answer to [`Self::finish`].
    pub(crate) async fn commit_all(writer: &Writer, uploads: &[Self]) -> Vec<Result<Commit, ClientError>> {
        let describe = |upload: &Self| UploadCommit {
            new_version: None,
            file_id: upload.file.id.clone(),
            upload_id: upload.plan.upload_id.clone(),
            receipts: upload.receipts(),
            vouchers: upload.vouchers(),
            copies: writer.requested_copies(),
            replaces: None,
            rules: writer.rules_of_commit(),
            deferred: upload.deferred(),
        };
        let commits: Vec<_> = uploads.iter().map(describe).collect();
        writer.request_commits(&commits).await
    }

    /// Returns the outcome of a commit. If that has lacked copies, or the upload had ended, it sends and commits again.
    pub(crate) async fn finish(&mut self, commit: Commit) -> Result<Outcome, ClientError> {
        // "Upload not found" can mean that an earlier commit succeeded and its response was lost.
        let result = self.commit_until_done(commit).await;
        result.map_err(ClientError::after_unknown_outcome)
    }

    async fn commit_until_done(&mut self, mut commit: Commit) -> Result<Outcome, ClientError> {
        let mut recommits = 0;
        loop {
            match commit {
                Commit::Done(outcome) => return Ok(outcome),
                Commit::Lacking(reason) | Commit::Ended(reason) if recommits == MAX_RECOMMITS => {
                    let advice = "check for draining or failing nodes, then store the file again";
                    return Err(ClientError::Refused(format!("{reason}; {advice}")));
                }
                Commit::Lacking(_) if recommits > 0 => sleep(RETRY_DELAY).await,
                Commit::Lacking(_) => {}
                Commit::Ended(_) => self.set_apart(),
            }
            recommits += 1;
            self.send_again().await?;
            commit = only(Self::commit_all(self.writer, std::slice::from_ref(self)).await)?;
        }
    }

    /// Ends the upload, if it was recorded. Its chunks become garbage, which a prompt retry can still use.
    pub(crate) async fn abort(&self) {
        if !self.plan.is_deferred {
            self.writer
                .request_abort(&self.file.id, &self.plan.upload_id)
                .await;
        }
    }
}

/// A caller with a prefix gets tickets only while its upload exists. An abort ends that, and so does another command that commits
/// the same file.
fn has_lost_its_tickets(error: &ClientError) -> bool {
    error.is_forbidden()
}
