//! Policies by prefix: their changes, and the passes that apply them to existing files.

mod coding;
mod effect;
mod expiry;
pub(crate) mod jobs;
mod prefix;
mod shared_budget;
mod validate;

use std::sync::Arc;
use std::time::{Duration, Instant};

use zephyrfs_core::command::{ApplyPolicies, ChangePolicy};
use zephyrfs_core::engine::{At, Freshness};
use zephyrfs_core::id::Stage;
use zephyrfs_core::retention::Retention;
use zephyrfs_core::row::{Coverage, Policies, PolicySettings, VersionSettings};
use zephyrfs_core::units::{AppliedIndex, ByteSize, Millis};
use zephyrfs_core::{ReadSet, View};
use zephyrfs_proto::coordinator as wire;
use zephyrfs_runtime::clock;

use crate::base::validate::plain_text;
use crate::base::{
    Base, Fingerprinter, RequestContext, Scope, ServiceError, batches, has_passed, local, local_at, time_left,
};
use crate::placement::Placer;

pub use effect::PolicyEffect;

/// Longest time for which a request applies its change itself. The leader does the rest.
const APPLY_TIME: Duration = Duration::from_secs(2);

/// A policy with its usage.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PolicyDetails {
    /// Start of the ids of its files.
    pub prefix: String,
    /// It also covers the file that has the name of this folder.
    pub includes_file: bool,
    /// Settings.
    pub settings: PolicySettings,
    /// Number and size of the files that count for its quota.
    pub usage: (u64, ByteSize),
    /// Size of its versions, without those that count for the budget of a longer prefix.
    pub history: ByteSize,
    /// The last change has not reached all files yet.
    pub is_pending: bool,
}

/// The policies that a caller may see.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PolicyList {
    /// Ordered by prefix.
    pub items: Vec<PolicyDetails>,
    /// Size of the versions outside of the policies' budgets.
    pub shared_history: ByteSize,
    /// The budget that they share.
    pub shared_budget: Option<ByteSize>,
}

/// Result of a change of a policy.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ChangedPolicy {
    /// The policy after the change; `None` if it is removed.
    pub policy: Option<PolicyDetails>,
    /// What the change would do, in a dry run.
    pub effect: Option<PolicyEffect>,
    /// What the change does, if it was made and shortens a lifetime.
    pub consequence: Option<PolicyEffect>,
    /// The reason why no chunk can get the shards that a change has asked for.
    pub obstacle: Option<String>,
}

fn details(policies: &Policies, prefix: &str) -> Option<PolicyDetails> {
    let row = policies.0.get(prefix);
    let row = row.filter(|row| !row.is_removed() && prefix != Policies::SHARED_BUDGET)?;
    Some(PolicyDetails {
        prefix: prefix.to_owned(),
        includes_file: row.coverage == Coverage::Name,
        settings: row.settings,
        usage: policies.usage(prefix),
        history: ByteSize::new(row.history_bytes),
        is_pending: row.pending.is_some(),
    })
}

/// Returns the part of a policy that a caller may see.
///
/// A policy around the caller's prefixes governs the caller's own files, so its settings are visible: a client needs them to warn
/// before a move. Its quota and usage concern the files of others too, and stay hidden.
fn visible_to(scope: &Scope, policy: PolicyDetails) -> Option<PolicyDetails> {
    if scope.shows_all(&policy.prefix) {
        return Some(policy);
    }
    let spellings = Policies::spellings(&policy.prefix);
    let is_covered = |own: &String| spellings.iter().any(|prefix| own.starts_with(prefix));
    let settings = PolicySettings {
        quota: None,
        history_budget: None,
        ..policy.settings
    };
    if !scope.prefixes()?.iter().any(is_covered) || settings == PolicySettings::default() {
        return None;
    }
    Some(PolicyDetails {
        settings,
        usage: (0, ByteSize::ZERO),
        history: ByteSize::ZERO,
        ..policy
    })
}

/// Returns true if a change gives some files below a prefix a shorter lifetime in a stage.
fn shortens((old, new): (&View, &View), stage: Stage, prefix: &str) -> bool {
    let listed_for = |rules: &View| {
        let span = rules.policies.version_settings(prefix).keep_versions;
        span.map_or(u64::MAX, Millis::get)
    };
    if stage == Stage::Deleted && listed_for(new) < listed_for(old) {
        return true;
    }
    let old = Retention::stored(old);
    let new = Retention::stored(new);
    new.lifetime(stage, prefix) < old.lifetime(stage, prefix)
        || new.shortest_lifetime(stage, prefix) < old.shortest_lifetime(stage, prefix)
}

/// Returns where the files of a policy are.
fn places(policies: &Policies, prefix: &str) -> Vec<(Stage, String)> {
    if prefix == Policies::SHARED_BUDGET {
        return vec![(Stage::Deleted, String::new())];
    }
    policies
        .searched_starts(prefix)
        .into_iter()
        .flat_map(|prefix| Stage::ALL.map(|stage| (stage, prefix.clone())))
        .collect()
}

/// The policies, and the expiry that they demand.
pub struct PolicyKeeper {
    base: Arc<Base>,
    placement: Arc<Placer>,
}

impl PolicyKeeper {
    pub(crate) fn new(base: &Arc<Base>, placement: &Arc<Placer>) -> Arc<Self> {
        Arc::new(Self {
            base: Arc::clone(base),
            placement: Arc::clone(placement),
        })
    }

    /// Returns the settings for versions and locks that are in effect below a prefix.
    ///
    /// # Errors
    /// [`ServiceError`].
    pub async fn version_settings(
        &self,
        prefix: String,
        context: RequestContext,
    ) -> Result<At<VersionSettings>, ServiceError> {
        let prefix = plain_text("prefix", prefix, self.base.limits.for_files().max_id_length)?;
        context.scope.narrow(&prefix)?;
        let reads = ReadSet {
            file_policies: vec![prefix.as_str().into()],
            ..ReadSet::default()
        };
        let reading = self
            .base
            .view("the policies", reads, context.freshness, context.deadline);
        let At { index, value: view } = reading.await?;
        let value = view.policies.version_settings(&prefix);
        Ok(At { index, value })
    }

    /// Returns the policies that the caller may see, ordered by prefix.
    ///
    /// # Errors
    /// [`ServiceError`].
    pub async fn list_policies(&self, context: RequestContext) -> Result<At<PolicyList>, ServiceError> {
        let At {
            index,
            value: policies,
        } = self.base.policies(context.freshness, context.deadline).await?;
        let items = policies
            .0
            .keys()
            .filter_map(|prefix| details(&policies, prefix))
            .filter_map(|policy| visible_to(&context.scope, policy))
            .collect();
        let shared = policies.budget(Policies::SHARED_BUDGET);
        let value = PolicyList {
            items,
            shared_history: shared.map_or(ByteSize::ZERO, |budget| budget.history),
            shared_budget: shared
                .map(|budget| budget.limit)
                .filter(|limit| *limit != shared_budget::UNLIMITED),
        };
        Ok(At { index, value })
    }

    /// Creates, changes or removes a policy.
    ///
    /// # Errors
    /// [`ServiceError`]; `Rejected` if there is none to remove.
    pub async fn change_policy(
        &self,
        request: wire::SetPolicyRequest,
        context: RequestContext,
    ) -> Result<At<ChangedPolicy>, ServiceError> {
        let (deadline, is_dry_run) = (context.deadline, request.dry_run);
        let mut change = validate::policy_change(
            &self.base.limits,
            self.base.settings().max_nodes_per_chunk,
            request,
        )?;
        let idempotency = self.base.idempotency(&context, || {
            Fingerprinter::of("change_policy")
                .text(&format!("{change:?}"))
                .finish()
        })?;
        let old = self.base.retention_rules(Freshness::default(), deadline).await?;
        let written = change.prefix.clone();
        prefix::resolve(&mut change, &old.value.policies)?;
        let prefix = change.prefix.clone();
        let new = change.changed(self.base.ids.request(), &old.value, &self.base.rules_context());
        if new.is_ok() && change.coverage == Coverage::Name {
            Box::pin(self.base.check_prefix(&written, deadline)).await?;
        }
        if let Ok(new) = &new
            && (change.copies.flatten().is_some() || change.data_shards.flatten().is_some())
        {
            self.check_layout(&prefix, &new.policies)?;
        }
        if is_dry_run {
            let new = new.map_err(|rejection| ServiceError::Rejected {
                rejection,
                index: old.index,
            })?;
            return self
                .try_policy(&prefix, &old, new, time_left(deadline) * 3 / 4)
                .await;
        }
        let is_shorter = |new: &View| {
            Stage::ALL.into_iter().any(|stage| {
                Retention::stored(new).lifetime(stage, &prefix).get() == 0
                    || shortens((&old.value, new), stage, &prefix)
            })
        };
        let layout = new
            .as_ref()
            .ok()
            .map(|new| self.layout_below(&prefix, &new.policies));
        let obstacle = match layout.filter(|layout| layout.is_coded() && change.data_shards.is_some()) {
            Some(layout) => self.obstacle_to(layout).await?,
            None => None,
        };
        let ends_versions = change.keep_deleted == Some(Some(Millis::new(0)));
        // The command reports a rejection, or repeats its earlier result.
        let consequence = match new.ok().filter(is_shorter) {
            Some(new) => {
                self.try_policy(&prefix, &old, new, APPLY_TIME.min(time_left(deadline) / 4))
                    .await?
                    .value
                    .effect
            }
            None => None,
        };
        let At { index, .. } = self.base.propose(change, idempotency, deadline).await?;
        if ends_versions {
            let time = APPLY_TIME.min(time_left(deadline) / 4);
            let discarded = tokio::time::timeout(time, self.discard_versions_of(&prefix)).await;
            if !matches!(discarded, Ok(Ok(()))) {
                tracing::debug!(?discarded, prefix, "The leader will discard the versions");
            }
        }
        let policies = self.settle_policy(&prefix, index, deadline).await?;
        let value = ChangedPolicy {
            policy: details(&policies.value, &prefix),
            effect: None,
            consequence,
            obstacle: obstacle.map(|obstacle| obstacle.to_string()),
        };
        Ok(At {
            index: policies.index,
            value,
        })
    }

    /// Validates the settings of a folder, for a command that changes more than its policy.
    pub(crate) async fn plan_policy(
        &self,
        request: wire::SetPolicyRequest,
        context: &RequestContext,
    ) -> Result<ChangePolicy, ServiceError> {
        let max_copies = self.base.settings().max_nodes_per_chunk;
        let mut change = validate::policy_change(&self.base.limits, max_copies, request)?;
        let policies = self.base.policies(Freshness::default(), context.deadline).await?;
        prefix::resolve(&mut change, &policies.value)?;
        Ok(change)
    }

    /// Applies the change that was made at `index` to existing files for a moment, and returns the policies.
    pub(crate) async fn settle_policy(
        &self,
        prefix: &str,
        index: AppliedIndex,
        deadline: Option<Instant>,
    ) -> Result<At<Policies>, ServiceError> {
        let policies = self.base.policies(local_at(index), deadline).await?;
        let row = policies.value.0.get(prefix);
        if row.is_some_and(|row| row.pending.is_some()) {
            let until = clock::now() + APPLY_TIME.min(time_left(deadline) / 2);
            match self.apply_policy(prefix, &policies, Some(until)).await {
                Ok(()) => return self.base.policies(Freshness::default(), deadline).await,
                Err(error) => tracing::debug!(%error, prefix, "The leader will apply the policy"),
            }
        }
        Ok(policies)
    }

    async fn try_policy(
        &self,
        prefix: &str,
        old: &At<View>,
        mut new: View,
        time: Duration,
    ) -> Result<At<ChangedPolicy>, ServiceError> {
        let mut effect = self
            .estimate(
                prefix,
                (&old.value, &mut new),
                local_at(old.index),
                clock::now() + time,
            )
            .await?;
        let is_risky = shortens((&old.value, &new), Stage::Deleted, prefix)
            || effect::inherits_publicity((&old.value.policies, &new.policies), prefix);
        effect.needs_confirmation =
            effect.shortened_versions > 0 || effect.published_files > 0 || !effect.is_complete && is_risky;
        if effect.saved < 0 {
            let needed = ByteSize::new(effect.saved.unsigned_abs());
            effect.notes.extend(self.note_about_space(needed).await?);
        }
        let policy = details(&new.policies, prefix).map(|policy| PolicyDetails {
            is_pending: false,
            ..policy
        });
        Ok(At {
            index: old.index,
            value: ChangedPolicy {
                policy,
                effect: Some(effect),
                consequence: None,
                obstacle: None,
            },
        })
    }

    /// Applies pending changes of policies; with `all`, also checks the files of the others. Returns the settings of all.
    pub(super) async fn apply_policies(&self, all: bool) -> Result<Vec<PolicySettings>, ServiceError> {
        let policies = self.base.policies(local(), None).await?;
        self.extend_to_other_forms(&policies.value).await?;
        self.adjust_shared_budget(&policies.value).await?;
        for (prefix, row) in &policies.value.0 {
            if all || row.pending.is_some() {
                self.apply_policy(prefix, &policies, None).await?;
            }
        }
        Ok(policies.value.0.values().map(|row| row.settings).collect())
    }

    /// Lets the policies of earlier releases cover the ids that look like their prefixes.
    async fn extend_to_other_forms(&self, policies: &Policies) -> Result<(), ServiceError> {
        for prefix in policies.0.keys() {
            if policies.extends_by_itself(prefix) {
                let change = ChangePolicy {
                    prefix: prefix.clone(),
                    ..ChangePolicy::default()
                };
                self.base.propose_internal(change).await?;
            }
        }
        Ok(())
    }

    /// Lets the files below a prefix follow the policies. The change stays pending if that takes until after `until`.
    async fn apply_policy(
        &self,
        prefix: &str,
        policies: &At<Policies>,
        until: Option<Instant>,
    ) -> Result<(), ServiceError> {
        let apply = |files, finished| self.base.propose_internal(ApplyPolicies { files, finished });
        for (stage, prefix) in places(&policies.value, prefix) {
            let mut scan = self
                .base
                .scan_files((stage, &prefix), local_at(policies.index), until);
            while let Some(mut page) = scan.next_page().await? {
                page.retain(|(id, row)| row.policies != policies.value.applied_to(id));
                for files in batches(page) {
                    if has_passed(until) {
                        return Ok(());
                    }
                    apply(files, None).await?;
                }
            }
        }
        if let Some(change) = policies.value.0.get(prefix).and_then(|row| row.pending) {
            apply(Vec::new(), Some((prefix.to_owned(), change))).await?;
            if prefix != Policies::SHARED_BUDGET {
                tracing::info!(prefix, "Policy applied to existing files");
            }
        }
        Ok(())
    }
}
