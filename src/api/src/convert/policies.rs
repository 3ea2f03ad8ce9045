//! Converts messages about policies.

use std::time::Duration;

use zephyrfs_core::row::{Publicity, VersionSettings};
use zephyrfs_core::units::Millis;
use zephyrfs_proto::coordinator as wire;
use zephyrfs_runtime::duration;
use zephyrfs_service::{ChangedPolicy, InvalidField, PolicyDetails, PolicyEffect, PolicyList, ServiceError};

use crate::convert::Convert;

impl Convert<ChangedPolicy> for wire::ChangePolicyResponse {
    fn convert(
        ChangedPolicy {
            policy,
            effect,
            consequence,
            obstacle,
        }: ChangedPolicy,
    ) -> Self {
        let message = match (&policy, &effect) {
            (_, Some(_)) => "nothing was changed",
            (Some(_), None) => "policy set",
            (None, None) => "policy removed",
        };
        let obstacle = obstacle.map(|obstacle| format!("; no chunk can be converted yet: {obstacle}"));
        Self {
            success: true,
            notes: effect.iter().flat_map(|effect| effect.notes.clone()).collect(),
            message: message.to_owned()
                + &obstacle.unwrap_or_default()
                + &consequence.as_ref().map(warning).unwrap_or_default(),
            consequence: consequence.map(Convert::convert),
            policy: policy.map(Convert::convert),
            effect: effect.map(Convert::convert),
        }
    }
}

/// Says what a change ends. It is part of the message, which older clients show too.
fn warning(effect: &PolicyEffect) -> String {
    let bound = if effect.is_complete { "" } else { "at least " };
    let later = format!(
        "by {}, unless you change the policy back before then",
        String::convert(effect.ends_at)
    );
    let kinds = [
        (
            effect.expiring_files,
            "deleted version",
            if effect.ends_versions_at_once {
                "at once"
            } else {
                &later
            },
        ),
        (effect.expiring_current_files, "file", &later),
    ];
    let named = kinds
        .into_iter()
        .filter(|(count, ..)| *count > 0 || !effect.is_complete);
    named
        .map(|(count, kind, when)| {
            format!(
                "; {bound}{count} {kind}{} will expire {when}",
                if count == 1 { "" } else { "s" }
            )
        })
        .collect()
}

pub(super) fn to_text(span: Millis) -> String {
    duration::to_text(Duration::from_millis(span.get()))
}

fields!(effect: PolicyEffect => {
    expiring_files, expiring_current_files, ends_at, is_complete, conversion_traffic, nodes_needed,
    shortened_versions, shortened_bytes, needs_confirmation, published_files,
    bytes_saved: effect.saved,
    bytes_to_copy: effect.to_copy,
    bytes_to_delete: effect.to_delete,
} for wire::PolicyEffect);

fields!(policy: PolicyDetails => {
    prefix, includes_file, is_pending,
    copies: policy.settings.copies,
    data_shards: policy.settings.data_shards.map(u32::from),
    keep_deleted: policy.settings.keep_deleted.map(to_text),
    expire_after: policy.settings.expire_after.map(to_text),
    encryption: policy.settings.requires_encryption.map(|is_required| if is_required { "required" } else { "optional" }),
    public: policy.settings.public.map(Publicity::as_str),
    is_lifecycle_rule: policy.settings.is_lifecycle_rule,
    quota: policy.settings.quota,
    files: policy.usage.0,
    used_bytes: policy.usage.1,
    history_bytes: policy.history,
    history_budget: policy.settings.history_budget,
    versions: Some(policy.settings.versions).filter(|own| *own != VersionSettings::default()),
} for wire::FilePolicy);

fields!(list: PolicyList => {
    items,
    shared_history_bytes: list.shared_history,
    shared_history_budget: list.shared_budget,
} for wire::ListPoliciesResponse);

/// Returns the change that removes a policy.
pub(crate) const fn policy_removal(prefix: String, dry_run: bool) -> wire::SetPolicyRequest {
    wire::SetPolicyRequest {
        versions: Some(wire::VersionSettings {
            versioning: Some(String::new()),
            keep_versions: Some(String::new()),
            lock_for: Some(String::new()),
            lock_mode: Some(String::new()),
            max_lock: Some(String::new()),
        }),
        prefix,
        copies: Some(0),
        data_shards: Some(0),
        keep_deleted: Some(String::new()),
        quota: Some(0),
        history_budget: Some(0),
        encryption: Some(String::new()),
        expire_after: Some(String::new()),
        public: Some(String::new()),
        is_lifecycle_rule: false,
        dry_run,
    }
}

/// Refuses a change that could delete data if its prefix was forgotten, because it would apply to all files.
///
/// gRPC cannot tell a forgotten prefix from an empty one, so its callers must send `/`.
pub(crate) fn check_policy_prefix(
    change: &wire::SetPolicyRequest,
    has_prefix: bool,
) -> Result<(), ServiceError> {
    let can_delete = change.copies.is_some()
        || change.keep_deleted.is_some()
        || change.expire_after.is_some()
        || change.versions.is_some();
    if can_delete && !has_prefix {
        let problem = "is required to change copies, keep_deleted, expire_after or versions, and to remove a policy; \
            send \"/\" for all files";
        return Err(InvalidField::new("prefix", problem).into());
    }
    Ok(())
}
