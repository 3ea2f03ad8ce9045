//! Changes policies, and applies them to existing files.

use serde::{Deserialize, Serialize};

use super::draft::Draft;
use crate::context::Context;
use crate::effects::{Effects, Mutation};
use crate::id::{FileId, RequestId};
use crate::rejection::Rejection;
use crate::response::Response;
use crate::row::{Policies, PolicyRow, PolicySettings};
use crate::units::{ByteSize, Millis};
use crate::view::{ReadSet, View};

/// Maximum number of policies. Each write of a file reads all of them.
pub const MAX_POLICIES: usize = 1_000;

/// Creates, changes or removes a policy. For each setting, `None` keeps it and `Some(None)` clears it.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ChangePolicy {
    /// Start of the ids of its files.
    pub prefix: String,
    /// See [`PolicySettings::copies`].
    pub copies: Option<Option<u32>>,
    /// See [`PolicySettings::keep_deleted`].
    pub keep_deleted: Option<Option<Millis>>,
    /// See [`PolicySettings::quota`].
    pub quota: Option<Option<ByteSize>>,
}

impl ChangePolicy {
    pub(super) fn reads() -> ReadSet {
        ReadSet {
            policies: true,
            ..ReadSet::default()
        }
    }

    /// Returns the policy after the change. `id` is that of the proposal.
    ///
    /// # Errors
    /// [`Rejection::PolicyNotFound`] or [`Rejection::TooManyPolicies`].
    pub fn changed(&self, id: RequestId, policies: &Policies) -> Result<PolicyRow, Rejection> {
        let known = policies.0.get(&self.prefix);
        let mut row = known.cloned().unwrap_or(PolicyRow {
            settings: PolicySettings::default(),
            id,
            files: 0,
            bytes: 0,
            pending: Some(id),
            is_counted: false,
        });
        let old = row.settings;
        row.settings = PolicySettings {
            copies: self.copies.unwrap_or(old.copies),
            keep_deleted: self.keep_deleted.unwrap_or(old.keep_deleted),
            quota: self.quota.unwrap_or(old.quota),
        };
        if row.is_removed() && known.is_none_or(PolicyRow::is_removed) {
            let prefix = self.prefix.clone();
            return Err(Rejection::PolicyNotFound { prefix });
        }
        if known.is_none() && policies.0.len() >= MAX_POLICIES {
            return Err(Rejection::TooManyPolicies);
        }
        if row.settings.copies != old.copies || row.is_removed() {
            row.pending = Some(id);
        }
        Ok(row)
    }

    pub(super) fn decide(&self, id: RequestId, view: &View) -> Result<Effects, Rejection> {
        let row = self.changed(id, &view.policies)?;
        Ok(Effects {
            mutations: vec![Mutation::PutPolicy(self.prefix.clone(), row)],
            response: Response::PoliciesChanged,
        })
    }
}

/// Lets files in any stage follow the current policies.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ApplyPolicies {
    /// Files that may follow earlier policies.
    pub files: Vec<FileId>,
    /// Prefix and [`PolicyRow::pending`] of a policy that all other files follow already.
    pub finished: Option<(String, RequestId)>,
}

impl ApplyPolicies {
    pub(super) fn reads(&self) -> ReadSet {
        ReadSet {
            file_chunks: self.files.iter().map(|file| (file.clone(), usize::MAX)).collect(),
            policies: true,
            ..ReadSet::default()
        }
    }

    pub(super) fn decide(&self, view: &View, context: &Context) -> Result<Effects, Rejection> {
        let mut draft = Draft::new(view, context);
        for (id, row) in &mut draft.view.files {
            row.policies = view.policies.applied_to(id);
        }
        let policies = &mut draft.view.policies.0;
        if let Some((prefix, change)) = &self.finished
            && let Some(row) = policies
                .get_mut(prefix)
                .filter(|row| row.pending == Some(*change))
        {
            (row.pending, row.is_counted) = (None, true);
            if row.is_removed() {
                policies.remove(prefix);
            }
        }
        draft.finish(Response::PoliciesChanged)
    }
}
