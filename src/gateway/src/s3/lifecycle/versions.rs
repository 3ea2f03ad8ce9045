//! Lifecycle rules for noncurrent versions and markers. They become `keep_versions` in the policies of their prefixes.
//!
//! Unlike an expiry, that setting has no mark of its origin. So every such setting inside a bucket counts as one of its rules.

use std::collections::BTreeMap;

use zephyrfs_proto::coordinator::{FilePolicy, SetPolicyRequest, VersionSettings};
use zephyrfs_runtime::duration;

use super::rules::{Rule, version_expiry_by_prefix};
use super::{DAY, concurrent_change, id_of_policy};
use crate::failure::{Code, Result};
use crate::s3::call::{Call, id_of, key_of};
use crate::s3::versions::Versioning;

/// Days for which versions stay listed, by the prefix of their keys.
pub(in crate::s3) type VersionExpiry = BTreeMap<String, u64>;

fn expiry_of(rules: &[Rule]) -> VersionExpiry {
    let expiry = version_expiry_by_prefix(rules).into_iter();
    expiry
        .map(|(prefix, days)| (prefix.to_owned(), days.into()))
        .collect()
}

/// Returns true if a rule asks for the removal of markers, but they would stay. Only the expiry of versions removes them.
fn leaves_markers(rule: &Rule, expiry: &VersionExpiry) -> bool {
    let is_covered = expiry.keys().any(|prefix| rule.prefix.starts_with(prefix));
    !rule.is_disabled && rule.removes_markers == Some(true) && !is_covered
}

/// Makes rules show what takes effect. An action without effect is left out, or disables its rule if that has no other.
pub(in crate::s3) fn reconcile(rules: &mut Vec<Rule>, actual: &VersionExpiry, has_markers: bool) {
    let mut explained = expiry_of(rules);
    explained.retain(|prefix, days| actual.get(prefix) == Some(days));
    for rule in rules.iter_mut().filter(|rule| !rule.is_disabled) {
        let mut effective = rule.clone();
        if !explained.contains_key(&rule.prefix) {
            effective.version_days = None;
        }
        if has_markers && leaves_markers(rule, actual) {
            effective.removes_markers = None;
        }
        if effective.has_action() {
            *rule = effective;
        } else {
            rule.is_disabled = true;
        }
    }
    let others = actual
        .iter()
        .filter(|(prefix, _)| !explained.contains_key(*prefix));
    rules.extend(others.map(|(prefix, days)| Rule {
        id: format!("version {}", id_of_policy(prefix)),
        prefix: prefix.clone(),
        version_days: u32::try_from(days.saturating_sub(1).max(1)).ok(),
        ..Rule::default()
    }));
}

impl Call {
    async fn version_expiry(&self) -> Result<VersionExpiry> {
        let folder = self.id();
        let own = |policy: &FilePolicy| {
            let prefix = policy.prefix.strip_prefix('/').unwrap_or(&policy.prefix);
            let time = duration::parse(policy.versions.as_ref()?.keep_versions.as_deref()?)?;
            prefix
                .starts_with(&folder)
                .then(|| (key_of(prefix), time.as_secs() / DAY))
        };
        let policies = self.files.look_up(self.files.api().policies()).await?;
        Ok(policies.items.iter().filter_map(own).collect())
    }

    /// Returns true if a rule asks for the removal of markers, and the bucket can have some.
    async fn has_markers_for(&self, rules: &[Rule]) -> Result<bool> {
        let is_asked = rules.iter().any(|rule| rule.removes_markers == Some(true));
        Ok(is_asked && self.versioning_at(&self.id()).await? != Versioning::Off)
    }

    pub(super) async fn check_marker_rules(&self, rules: &[Rule]) -> Result<()> {
        let expiry = expiry_of(rules);
        if rules.iter().any(|rule| leaves_markers(rule, &expiry)) && self.has_markers_for(rules).await? {
            return Code::NotImplemented.fail(
                "delete markers expire only together with versions; add a NoncurrentVersionExpiration for this prefix",
            );
        }
        Ok(())
    }

    async fn set_version_expiry(&self, key_prefix: &str, days: Option<u64>) -> Result<()> {
        let versions = VersionSettings {
            keep_versions: Some(days.map(|days| format!("{days}d")).unwrap_or_default()),
            ..VersionSettings::default()
        };
        self.set_policy_of_rule(SetPolicyRequest {
            prefix: id_of(&self.bucket, key_prefix),
            versions: Some(versions),
            ..SetPolicyRequest::default()
        })
        .await
    }

    /// At each step, a version expires by an old rule or by a new one.
    pub(super) async fn replace_version_expiry(&self, rules: &[Rule]) -> Result<()> {
        let wanted = expiry_of(rules);
        let known = self.version_expiry().await?;
        if known.is_empty() && wanted.is_empty() {
            return Ok(());
        }
        for prefix in known.keys().filter(|prefix| !wanted.contains_key(*prefix)) {
            self.set_version_expiry(prefix, None).await?;
        }
        for (prefix, days) in &wanted {
            self.set_version_expiry(prefix, Some(*days)).await?;
        }
        if self.version_expiry().await? != wanted {
            return Err(concurrent_change());
        }
        Ok(())
    }

    pub(super) async fn show_version_expiry(&self, rules: &mut Vec<Rule>) -> Result<()> {
        let has_markers = self.has_markers_for(rules).await?;
        reconcile(rules, &self.version_expiry().await?, has_markers);
        Ok(())
    }
}
