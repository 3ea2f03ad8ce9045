//! Replicas prove that they are equal.
//!
//! The leader appends checkpoints. At each one, every replica reports a digest of its latest writes, which costs nearly nothing. If
//! these differ or are incomplete, a full checkpoint follows, at which they report a digest of all rows. Only that one decides.

use std::time::Duration;

use openraft::type_config::AsyncRuntime;
use zephyrfs_core::engine::{ClusterError, Comparison};
use zephyrfs_proto::peer::{Replica, StateDigest};

use super::CHANGE_TIMEOUT;
use super::members::{MemberView, Members};
use crate::disk::DatabaseKind;
use crate::engine::RaftEngine;
use crate::error::StoreError;
use crate::types::LogData;

/// Interval between two checkpoints, and between two full ones without a reason.
const INTERVAL: Duration = Duration::from_secs(10);
const FULL_INTERVAL: Duration = Duration::from_secs(600);

/// The pause after a scan is at least this many times its duration: with a reason, and without one.
const URGENT_PAUSE: u32 = 20;
const USUAL_PAUSE: u32 = 100;

/// Interval at which an operator's check looks for results.
const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// What the leader remembers between two checkpoints.
#[derive(Debug, Default)]
pub(super) struct Checkpoints {
    last: Option<Duration>,
    /// Only a full checkpoint can show that the replicas are equal.
    is_in_doubt: bool,
}

/// Result of a full checkpoint, as far as the replicas have reported.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(in crate::engine) struct Verdict {
    index: u64,
    /// Names of the largest group with equal rows, of the others with a result, and of those without one.
    equal: Vec<String>,
    different: Vec<String>,
    missing: Vec<String>,
    /// The largest group is a majority of the voters.
    has_majority: bool,
    /// End of the own scan, by the replica's meter.
    at: Duration,
}

impl Verdict {
    fn of(index: u64, digests: &[(&MemberView, Option<Vec<u8>>)]) -> Self {
        let votes = |digest: &Option<Vec<u8>>| {
            digests
                .iter()
                .filter(|(member, other)| member.is_voter && other == digest)
                .count()
        };
        let common = digests
            .iter()
            .map(|(_, digest)| digest)
            .filter(|digest| digest.is_some())
            .max_by_key(|digest| votes(digest));
        let voters = digests.iter().filter(|(member, _)| member.is_voter).count();
        let mut verdict = Self {
            index,
            has_majority: common.is_some_and(|common| votes(common) * 2 > voters),
            ..Self::default()
        };
        for (member, digest) in digests {
            let names = match digest {
                None => &mut verdict.missing,
                _ if Some(digest) == common => &mut verdict.equal,
                _ => &mut verdict.different,
            };
            names.push(member.peer.name.clone());
            names.sort();
        }
        // A replica that is being replaced has two members with its name.
        let has_result = |name: &String| verdict.equal.contains(name) || verdict.different.contains(name);
        verdict.missing.retain(|name| !has_result(name));
        verdict.missing.dedup();
        verdict
    }

    const fn is_disputed(&self) -> bool {
        !self.has_majority && !self.different.is_empty()
    }

    fn describe(&self) -> String {
        let [equal, different, missing] =
            [&self.equal, &self.different, &self.missing].map(|names| names.join(", "));
        let mut text = match (self.different.is_empty(), self.has_majority) {
            (true, _) if self.equal.len() == 1 => format!("{equal} has read all rows"),
            (true, _) => format!("{equal} have equal rows"),
            (false, true) => format!("the rows of {different} differ from those of the majority, {equal}"),
            (false, false) => {
                format!("the rows of {different} differ from those of {equal}, and no majority agrees")
            }
        };
        text += &format!(" at index {}", self.index);
        if !missing.is_empty() {
            text += &format!("; no result from {missing}");
        }
        text
    }
}

impl<R: AsyncRuntime> RaftEngine<R> {
    /// Returns one of the digests of each member at a checkpoint, if the member has reported it.
    fn digests_at<'m>(
        &self,
        index: u64,
        members: &'m Members,
        of: fn(Replica) -> Option<StateDigest>,
    ) -> Vec<(&'m MemberView, Option<Vec<u8>>)> {
        let digest = |member: &MemberView| {
            let report = if member.id == self.raft_id {
                self.describe_self()
            } else {
                Replica::clone(&*self.versions.report_of(member.id)?)
            };
            of(report)
                .filter(|digest| digest.index == index)
                .map(|digest| digest.digest)
        };
        members
            .all
            .iter()
            .map(|member| (member, digest(member)))
            .collect()
    }

    /// As the leader, appends the checkpoint that is due.
    pub(super) async fn keep_comparing(&self, members: &Members, checkpoints: &mut Checkpoints) {
        let meter = self.log.meter();
        let is_due = meter.since(*checkpoints.last.get_or_insert_with(|| meter.now())) >= INTERVAL;
        if !is_due || members.all.len() < 2 || self.check_served().is_err() {
            return;
        }
        let own = self.store.digests().latest();
        let last_full = own.rows.as_ref().map(|rows| rows.index);
        if let Some(writes) = own.writes.filter(|writes| Some(writes.index) != last_full) {
            let reported = self.digests_at(writes.index, members, |replica| replica.writes);
            let is_equal = |(member, digest): &(&MemberView, Option<Vec<u8>>)| {
                digest
                    .as_ref()
                    .map_or(!member.in_contact, |digest| *digest == writes.digest)
            };
            checkpoints.is_in_doubt |= writes.digest.is_empty() || !reported.iter().all(is_equal);
        }
        let is_settled = |verdict: &Verdict| {
            verdict.has_majority
                && members
                    .all
                    .iter()
                    .all(|member| !member.in_contact || verdict.equal.contains(&member.peer.name))
        };
        let is_urgent = checkpoints.is_in_doubt || !self.verdict.lock().as_ref().is_some_and(is_settled);
        let pause = |took: Duration| {
            if is_urgent {
                took * URGENT_PAUSE
            } else {
                FULL_INTERVAL.max(took * USUAL_PAUSE)
            }
        };
        let is_full = !own.is_scanning
            && own
                .scanned
                .is_none_or(|(at, took)| meter.since(at) >= pause(took));
        checkpoints.is_in_doubt &= !is_full;
        // If this fails, the next checkpoint covers the same entries.
        drop(
            R::timeout(
                CHANGE_TIMEOUT,
                self.propose_entry(LogData::Checkpoint { is_full }),
            )
            .await,
        );
        checkpoints.last = Some(meter.now());
    }

    /// Compares the digests of the last full checkpoint. Stops this replica if it differs from the majority. `own` is what it has
    /// told the others.
    pub(super) async fn judge_digests(&self, members: &Members, own: &Replica) {
        let Some(rows) = &own.rows else { return };
        let digests = self.digests_at(rows.index, members, |replica| replica.rows);
        let agreeing = digests
            .iter()
            .filter(|(member, digest)| member.is_voter && digest.as_ref() == Some(&rows.digest));
        let is_outvoted = agreeing.count() * 2 <= members.voters().count();
        let verdict = Verdict::of(rows.index, &digests);
        let is_outvoted = is_outvoted && verdict.has_majority;
        self.record_verdict(verdict);
        if is_outvoted {
            if let Err(error) = self.disk.open(DatabaseKind::Outvoted) {
                tracing::error!(%error, "Cannot mark the data of this replica as wrong; delete it before the next start");
            }
            self.stop_for(&StoreError::Outvoted {
                path: self.store.path().to_owned(),
            })
            .await;
        }
    }

    fn record_verdict(&self, mut verdict: Verdict) {
        // Until a majority agrees, a dispute is not over.
        if !verdict.has_majority && !verdict.is_disputed() {
            return;
        }
        verdict.at = self.store.digests().latest().scanned.unwrap_or_default().0;
        let mut last = self.verdict.lock();
        if last.as_ref().is_some_and(|last| last.index > verdict.index) {
            return;
        }
        if !verdict.different.is_empty()
            && last
                .as_ref()
                .is_none_or(|last| last.different != verdict.different)
        {
            tracing::error!(result = verdict.describe(), "The replicas have different data");
        }
        *last = Some(verdict);
    }

    /// Returns the last result for operators.
    pub(in crate::engine) fn comparison(&self) -> Option<Comparison> {
        self.verdict.lock().as_ref().map(|verdict| Comparison {
            summary: format!(
                "{} s ago: {}",
                self.log.meter().since(verdict.at).as_secs(),
                verdict.describe()
            ),
            is_disputed: verdict.is_disputed(),
        })
    }

    /// As the leader, has all replicas read their rows, and waits for the digests of those that answer.
    pub(super) async fn verify(&self) -> Result<String, ClusterError> {
        if let Err(error) = self.check_served() {
            let reason = error.to_string();
            return Err(ClusterError::Refused { reason });
        }
        let before = self.applied_index();
        self.propose_entry(LogData::Checkpoint { is_full: true }).await;
        // Those that differ stop, and may be replaced before the others have a result.
        let members = self.members();
        loop {
            R::sleep(POLL_INTERVAL).await;
            // A refusal tells the operator that the data is wrong.
            if let Some(reason) = self.storage_failure() {
                return Err(ClusterError::Refused { reason });
            }
            if self.failure().is_some() {
                let reason = "the leader stopped during the comparison; try again".to_owned();
                return Err(ClusterError::Unavailable { reason });
            }
            let current = self.members();
            if let Some(rows) = self
                .store
                .digests()
                .latest()
                .rows
                .filter(|rows| rows.index > before)
            {
                let digests = self.digests_at(rows.index, &members, |replica| replica.rows);
                let is_awaited = |id| current.find(id).is_some_and(MemberView::can_commit);
                if digests
                    .iter()
                    .all(|(member, digest)| digest.is_some() || !is_awaited(member.id))
                {
                    let verdict = Verdict::of(rows.index, &digests);
                    // So that the status shows the result at once.
                    self.record_verdict(verdict.clone());
                    let reason = verdict.describe();
                    return if !verdict.different.is_empty() {
                        Err(ClusterError::Refused { reason })
                    } else if verdict.has_majority {
                        Ok(reason)
                    } else {
                        let reason = format!("too few replicas answered for a comparison: {reason}");
                        Err(ClusterError::Unavailable { reason })
                    };
                }
            }
            if !current.leads {
                let reason =
                    "the leader changed or lost its quorum during the comparison; try again".to_owned();
                return Err(ClusterError::Unavailable { reason });
            }
        }
    }
}
