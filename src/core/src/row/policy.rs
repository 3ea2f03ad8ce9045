//! Policies: settings for the files whose ids start with a prefix.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::id::{FileId, RequestId};
use crate::rejection::Rejection;
use crate::units::{ByteSize, Millis};

/// Settings of a policy. For each one that is `None`, a shorter prefix or the cluster decides.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct PolicySettings {
    /// Number of copies of each chunk.
    pub copies: Option<u32>,
    /// Time for which deleted and replaced files can be restored.
    pub keep_deleted: Option<Millis>,
    /// Maximum size of all current files together.
    pub quota: Option<ByteSize>,
}

/// A policy. One without settings was removed, and stays until its files follow the other policies.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename = "PolicyRow@10")]
pub struct PolicyRow {
    /// Settings.
    pub settings: PolicySettings,
    /// Id of the proposal that created it.
    pub id: RequestId,
    /// Number of current files that name this policy in [`AppliedPolicies::counted_in`].
    pub files: u64,
    /// Their size. It wraps around, so that absurd sizes leave no trace once their files are gone.
    pub bytes: u64,
    /// Last change, until it was applied to all files.
    pub pending: Option<RequestId>,
    /// All files that existed before the policy were counted.
    pub is_counted: bool,
}

/// What the policies meant for a file when it was last written.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct AppliedPolicies {
    /// Number of copies that the rows of its chunks record for it; `None` for the replication factor.
    pub copies: Option<u32>,
    /// Policies whose usage includes the file.
    pub counted_in: Vec<RequestId>,
}

/// All policies, by prefix.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Policies(pub BTreeMap<String, PolicyRow>);

impl PolicyRow {
    /// Returns true if an operator has removed the policy.
    pub fn is_removed(&self) -> bool {
        self.settings == PolicySettings::default()
    }
}

impl Policies {
    /// Returns the policies of a file in any stage, the longest prefix first.
    fn of<'p>(&'p self, file: &'p FileId) -> impl Iterator<Item = (&'p String, &'p PolicyRow)> {
        let id = file.parts().0;
        self.0
            .iter()
            .rev()
            .filter(move |(prefix, _)| id.starts_with(*prefix))
    }

    /// Returns the number of copies that a file needs; `None` for the replication factor.
    pub fn copies(&self, file: &FileId) -> Option<u32> {
        self.of(file).find_map(|(_, row)| row.settings.copies)
    }

    /// Returns the time for which a file is kept once it is deleted or replaced.
    pub fn keep_deleted(&self, file: &FileId, default: Millis) -> Millis {
        let own = self.of(file).find_map(|(_, row)| row.settings.keep_deleted);
        own.unwrap_or(default)
    }

    /// Returns what the policies mean for a file now.
    pub fn applied_to(&self, file: &FileId) -> AppliedPolicies {
        let counting = self.of(file).filter(|_| file.is_current());
        AppliedPolicies {
            copies: self.copies(file),
            counted_in: counting.map(|(_, row)| row.id).collect(),
        }
    }

    /// Returns the number and size of the files below a policy, without those that a longer prefix gives another quota.
    pub fn usage(&self, prefix: &str) -> (u64, ByteSize) {
        let mut below = self.0.iter().filter(|(other, _)| other.starts_with(prefix));
        let Some((_, own)) = below.next().filter(|(first, _)| *first == prefix) else {
            return (0, ByteSize::ZERO);
        };
        let (mut files, mut bytes, mut last) = (own.files, own.bytes, None);
        for (other, row) in below.filter(|(_, row)| row.settings.quota.is_some()) {
            if last.is_none_or(|last: &String| !other.starts_with(last)) {
                (files, bytes) = (files.saturating_sub(row.files), bytes.saturating_sub(row.bytes));
                last = Some(other);
            }
        }
        (files, ByteSize::new(bytes))
    }

    /// Checks that a current file may grow by this many bytes.
    ///
    /// # Errors
    /// [`Rejection::QuotaExceeded`] or [`Rejection::QuotaPending`].
    pub fn check_quota(&self, file: &FileId, growth: ByteSize) -> Result<(), Rejection> {
        let mut quotas = self.of(file).filter(|_| growth > ByteSize::ZERO);
        let found = quotas.find_map(|(prefix, row)| Some((prefix, row.is_counted, row.settings.quota?)));
        let Some((prefix, is_counted, quota)) = found else {
            return Ok(());
        };
        let (prefix, used) = (prefix.clone(), self.usage(prefix).1);
        if !is_counted {
            Err(Rejection::QuotaPending { prefix })
        } else if used.plus(growth) > quota {
            Err(Rejection::QuotaExceeded {
                prefix,
                quota,
                used,
                growth,
            })
        } else {
            Ok(())
        }
    }

    /// Adds a file to the usage of the policies that it names, or subtracts it.
    pub fn count(&mut self, applied: &AppliedPolicies, size: ByteSize, sign: i64) {
        let rows = self.0.values_mut();
        for row in rows.filter(|row| applied.counted_in.contains(&row.id)) {
            row.files = row.files.wrapping_add_signed(sign);
            row.bytes = row.bytes.wrapping_add_signed(size.to_wire() * sign);
        }
    }
}
