//! Policies: settings for the files whose ids start with a prefix.

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::ops::Bound;

use serde::{Deserialize, Serialize};

use super::{FileKind, FileRow, VersionSettings, has_own_key};
use crate::id::form::{common_start, composed};
use crate::id::{FileId, RequestId};
use crate::rejection::Rejection;
use crate::units::{ByteSize, Millis, Timestamp};
use crate::view::ReadSet;

/// Settings of a policy. For each one that is `None`, a shorter prefix or the cluster decides.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct PolicySettings {
    /// Number of copies of each chunk.
    pub copies: Option<u32>,
    /// Time for which deleted and replaced files can be restored.
    pub keep_deleted: Option<Millis>,
    /// Maximum size of all current files together.
    pub quota: Option<ByteSize>,
    /// Time after its last write at which a file is deleted.
    #[serde(default, rename = "expire_after@15")]
    pub expire_after: Option<Millis>,
    /// New content must have an own key. `Some(false)` also permits plain content in a cluster that encrypts.
    #[serde(default, rename = "requires_encryption@15")]
    pub requires_encryption: Option<bool>,
    /// The current files that can be read without credentials.
    #[serde(default, rename = "public@16")]
    pub public: Option<Publicity>,
    /// [`Self::expire_after`] comes from a lifecycle rule of S3.
    #[serde(default, rename = "is_lifecycle_rule@16")]
    pub is_lifecycle_rule: bool,
    /// Number of shards that restore a large chunk; 1 for whole copies.
    #[serde(default, rename = "data_shards@16")]
    pub data_shards: Option<u8>,
    /// Room for versions, besides what the current files leave of the quota. By default it equals the quota.
    #[serde(default, rename = "history_budget@17")]
    pub history_budget: Option<ByteSize>,
    /// Versioning and locks.
    #[serde(default, rename = "versions@17")]
    pub versions: VersionSettings,
}

/// The files that everybody may read, from the fewest to the most.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename = "Publicity@16")]
pub enum Publicity {
    /// None.
    #[default]
    Off,
    /// Those that are plain, or have a key that the cluster keeps.
    On,
    /// Also those with an own key, which a gateway with the key decrypts for everybody.
    IncludingEncrypted,
}

impl Publicity {
    /// Returns the value with this name.
    pub fn named(name: &str) -> Option<Self> {
        [Self::Off, Self::On, Self::IncludingEncrypted]
            .into_iter()
            .find(|value| value.as_str() == name)
    }

    /// Returns its name in the API.
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Off => "off",
            Self::On => "on",
            Self::IncludingEncrypted => "including-encrypted",
        }
    }

    /// Returns true if everybody may read this file. An author who has only named its chunks could publish those of others.
    pub fn covers(self, row: &FileRow) -> bool {
        let is_permitted = match self {
            Self::Off => false,
            Self::On => !has_own_key(row.hash.as_str()),
            Self::IncludingEncrypted => true,
        };
        is_permitted && *row.kind() == FileKind::Regular && !row.provenance.is_unproven
    }
}

/// A policy. One without settings was removed, and stays until its files and their history follow the other policies.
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
    /// It covers ids with and without a leading slash. Older policies keep their files until an operator changes them.
    #[serde(default, rename = "ignores_slash@15")]
    pub ignores_slash: bool,
    /// Versions that ended up to this time may be gone.
    #[serde(default, rename = "forgotten_until@15")]
    pub forgotten_until: Timestamp,
    /// Protects deleted versions from a recent change.
    #[serde(default, rename = "version_reprieve@15")]
    pub version_reprieve: Option<Reprieve>,
    /// Protects current files from a recent change.
    #[serde(default, rename = "file_reprieve@15")]
    pub file_reprieve: Option<Reprieve>,
    /// It covers the ids that look like its prefix, whichever Unicode form their accents have.
    #[serde(default, rename = "ignores_form@17")]
    pub ignores_form: bool,
    /// The way in which its prefix was written.
    #[serde(default, rename = "coverage@17")]
    pub coverage: Coverage,
    /// Size of the versions that name this policy in [`AppliedPolicies::history_in`]. It wraps around like `bytes`.
    #[serde(default, rename = "history_bytes@17")]
    pub history_bytes: u64,
}

/// The ids that a policy covers. Each policy covers those that start with its prefix.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum Coverage {
    /// Only those. If the prefix does not end with a slash, its author may still have meant a folder.
    #[default]
    Start,
    /// Only those, and an operator has asked for a prefix that is no folder.
    Raw,
    /// The prefix is a folder, and the file with that folder's name is covered too.
    Name,
}

/// What existed before a lifetime was shortened keeps the old one for a while, so that the change can be taken back.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Reprieve {
    /// Time of the change.
    pub since: Timestamp,
    /// Its duration.
    pub lasts: Millis,
    /// The old lifetime.
    pub lifetime: Millis,
}

/// What the policies meant for a file when it was last written.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct AppliedPolicies {
    /// Number of copies that the rows of its chunks record for it; `None` for the replication factor.
    pub copies: Option<u32>,
    /// Policies whose usage includes the file.
    pub counted_in: Vec<RequestId>,
    /// Number of data shards that the rows of its chunks record for it; `None` for whole copies.
    #[serde(default, rename = "data_shards@16")]
    pub data_shards: Option<u8>,
    /// Of a version: the policies whose history includes it.
    #[serde(default, rename = "history_in@17")]
    pub history_in: Vec<RequestId>,
}

impl AppliedPolicies {
    /// Returns true if both ask for the same copies of a chunk.
    pub fn stores_like(&self, other: &Self) -> bool {
        (self.copies, self.data_shards) == (other.copies, other.data_shards)
    }
}

/// All policies, by prefix.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Policies(pub BTreeMap<String, PolicyRow>);

fn without_slash(id: &str) -> &str {
    id.strip_prefix('/').unwrap_or(id)
}

impl PolicyRow {
    /// Returns a policy without settings, whose files are yet to be counted.
    pub fn new(id: RequestId) -> Self {
        Self {
            settings: PolicySettings::default(),
            id,
            files: 0,
            bytes: 0,
            pending: Some(id),
            is_counted: false,
            ignores_slash: false,
            forgotten_until: Timestamp::EPOCH,
            version_reprieve: None,
            file_reprieve: None,
            history_bytes: 0,
            coverage: Coverage::Start,
            ignores_form: false,
        }
    }

    /// Returns a prefix or an id in the form in which this policy compares them.
    fn compared<'t>(&self, text: &'t str) -> Cow<'t, str> {
        if self.ignores_form {
            composed(text)
        } else {
            Cow::Borrowed(text)
        }
    }

    fn covers(&self, prefix: &str, id: &str) -> bool {
        self.covers_bytes(prefix, id)
            || self.ignores_form && !id.is_ascii() && self.covers_bytes(&composed(prefix), &composed(id))
    }

    fn covers_bytes(&self, prefix: &str, id: &str) -> bool {
        let matches = |prefix: &str, id: &str| id.starts_with(prefix) || self.file_name(prefix) == Some(id);
        matches(prefix, id) || self.ignores_slash && matches(without_slash(prefix), without_slash(id))
    }

    /// Returns the id of the file that the policy with this prefix covers besides its folder.
    fn file_name<'p>(&self, prefix: &'p str) -> Option<&'p str> {
        prefix
            .strip_suffix('/')
            .filter(|_| self.coverage == Coverage::Name)
    }

    /// Returns true if an operator has removed the policy.
    pub fn is_removed(&self) -> bool {
        self.settings == PolicySettings::default()
    }
}

impl Policies {
    /// Returns the policies that a read set asks for. A file needs those that cover it, and for each of their quotas the inner ones,
    /// which its [usage](Self::usage) leaves out. Below a budget, it also has the policies that set a retention.
    #[must_use]
    pub fn selected_by(&self, reads: &ReadSet) -> Self {
        if reads.policies || self.0.is_empty() {
            return self.clone();
        }
        let mut covering = BTreeMap::new();
        for file in &reads.file_policies {
            let (id, bare) = (file.parts().0, without_slash(file.parts().0));
            // The slash at the end finds the policy that has the file's name.
            for spelling in [format!("{bare}/"), format!("/{bare}/")] {
                covering.extend(
                    self.prefixes_of(&spelling)
                        .filter(|(prefix, row)| row.covers(prefix, id)),
                );
            }
            // The order of bytes does not lead to another form of a prefix.
            if !id.is_ascii() {
                let all = self.0.iter();
                covering.extend(all.filter(|(prefix, row)| row.ignores_form && row.covers(prefix, id)));
            }
        }
        let has_budget = |(_, row): &(&String, &PolicyRow)| row.settings.own_budget().is_some();
        let affects_budget =
            |inner: &(&String, &PolicyRow)| has_budget(inner) || inner.1.settings.keep_deleted.is_some();
        let mut selected = covering.clone();
        if !reads.file_policies.is_empty() {
            selected.extend(self.0.get_key_value(Self::SHARED_BUDGET));
        }
        for (outer, row) in covering.into_iter().filter(has_budget) {
            if row.ignores_form {
                let relevant = self.0.iter().filter(affects_budget);
                selected.extend(relevant.filter(|(inner, _)| row.covers(outer, inner)));
            }
            for start in [without_slash(outer), &format!("/{}", without_slash(outer))] {
                let following = self.0.range::<str, _>((Bound::Included(start), Bound::Unbounded));
                selected.extend(
                    following
                        .take_while(|(prefix, _)| prefix.starts_with(start))
                        .filter(affects_budget),
                );
            }
        }
        Self(
            selected
                .into_iter()
                .map(|(prefix, row)| (prefix.clone(), row.clone()))
                .collect(),
        )
    }

    /// Returns the policies whose prefixes begin a text, without a look at each policy.
    fn prefixes_of<'p>(&'p self, text: &str) -> impl Iterator<Item = (&'p String, &'p PolicyRow)> {
        let mut end = Bound::Included(text);
        std::iter::from_fn(move || {
            loop {
                let (prefix, row) = self.0.range::<str, _>((Bound::Unbounded, end)).next_back()?;
                let common = prefix
                    .bytes()
                    .zip(text.bytes())
                    .take_while(|(one, other)| one == other)
                    .count();
                let start = &text[..text.floor_char_boundary(common)];
                if common == prefix.len() {
                    end = Bound::Excluded(start);
                    return Some((prefix, row));
                }
                end = Bound::Included(start);
            }
        })
    }

    /// Returns the policies of a file in any stage, the longest prefix first.
    fn of<'p>(&'p self, file: &'p FileId) -> impl Iterator<Item = (&'p String, &'p PolicyRow)> {
        self.above(file.parts().0)
    }

    /// Returns the policies that cover all ids with this start, the longest prefix first.
    pub(crate) fn above<'p>(
        &'p self,
        start: &str,
    ) -> impl Iterator<Item = (&'p String, &'p PolicyRow)> + use<'p> {
        let mut found: Vec<_> = self
            .0
            .iter()
            .filter(|(prefix, row)| row.covers(prefix, start))
            .collect();
        if found.iter().any(|(_, row)| row.ignores_form) {
            // An outer prefix with decomposed accents can have more bytes than an inner one.
            found.sort_by_key(|(prefix, _)| composed(without_slash(prefix)).len());
        } else {
            found.sort_by_key(|(prefix, _)| without_slash(prefix).len());
        }
        found.into_iter().rev()
    }

    /// Returns the policies whose prefixes have this start, in either spelling.
    pub(crate) fn below<'p>(&'p self, start: &'p str) -> impl Iterator<Item = (&'p String, &'p PolicyRow)> {
        let start = without_slash(start);
        let of_files = self.0.iter().filter(|(prefix, _)| *prefix != Self::SHARED_BUDGET);
        of_files.filter(move |(prefix, row)| {
            let prefix = without_slash(prefix);
            prefix.starts_with(start) || row.compared(prefix).starts_with(&*row.compared(start))
        })
    }

    /// Returns the starts of all ids that the policy with this prefix can cover. Other ids may have them too.
    pub fn searched_starts(&self, prefix: &str) -> Vec<String> {
        let name = self.0.get(prefix).and_then(|row| row.file_name(prefix));
        let prefix = name.unwrap_or(prefix);
        let bare = without_slash(prefix);
        match common_start(bare) {
            start if start == bare => Self::spellings(prefix),
            start if start.starts_with('/') => vec!["/".to_owned()],
            start => Self::spellings(start),
        }
    }

    /// Returns the other policy whose prefix looks like this one.
    fn look_alike(&self, prefix: &str) -> Option<&String> {
        let bare = without_slash(prefix);
        let form = composed(bare);
        self.0.keys().find(|other| {
            let other = without_slash(other);
            other != bare && composed(other) == form
        })
    }

    /// Returns true if the policy with this prefix may cover other forms of it. Two that look equal keep their own files.
    pub fn may_ignore_form(&self, prefix: &str) -> bool {
        !prefix.is_ascii() && self.look_alike(prefix).is_none()
    }

    /// Returns true if the leader should extend an older policy to the other forms of its prefix. One that would publish or delete
    /// those files waits until an operator changes it.
    pub fn extends_by_itself(&self, prefix: &str) -> bool {
        let Some(row) = self.0.get(prefix) else {
            return false;
        };
        let settings = row.settings;
        let is_harmless = settings.public.unwrap_or_default() == Publicity::Off
            && settings.expire_after.is_none()
            && settings.keep_deleted.is_none_or(|span| span.get() > 0);
        is_harmless && !row.ignores_form && !row.is_removed() && self.may_ignore_form(prefix)
    }

    /// Returns a prefix with and without a leading slash.
    pub fn spellings(prefix: &str) -> Vec<String> {
        match without_slash(prefix) {
            bare if bare.is_empty() || bare.starts_with('/') => vec![prefix.to_owned()],
            bare => vec![bare.to_owned(), format!("/{bare}")],
        }
    }

    /// Returns a prefix as its policy spells it, if it has one.
    pub fn spelling_of(&self, prefix: &str) -> String {
        let spellings = match prefix {
            // Both stand for all files.
            "" | "/" => vec![String::new(), "/".to_owned()],
            _ => Self::spellings(prefix),
        };
        let mut all = [prefix.to_owned()].into_iter().chain(spellings);
        all.find(|spelling| self.0.contains_key(spelling))
            .or_else(|| self.look_alike(prefix).cloned())
            .unwrap_or_else(|| prefix.to_owned())
    }

    /// Returns the time after its last write at which a file is deleted.
    pub fn expire_after(&self, file: &FileId) -> Option<Millis> {
        self.of(file).find_map(|(_, row)| row.settings.expire_after)
    }

    /// Returns the prefix of the policy that forbids plain content in a file.
    pub fn encryption_of<'p>(&'p self, file: &'p FileId) -> Option<&'p String> {
        let (prefix, is_required) = self
            .of(file)
            .find_map(|(prefix, row)| Some((prefix, row.settings.requires_encryption?)))?;
        is_required.then_some(prefix)
    }

    /// Returns true if an operator has decided whether a file must be encrypted, either way.
    pub fn decide_encryption(&self, file: &FileId) -> bool {
        self.of(file)
            .any(|(_, row)| row.settings.requires_encryption.is_some())
    }

    /// Returns true if an operator has permitted plain content in a file, with `--encryption optional`.
    pub fn permit_plain(&self, file: &FileId) -> bool {
        self.decide_encryption(file) && self.encryption_of(file).is_none()
    }

    /// Returns what the policies make public under an id. Uploads and earlier versions never are.
    pub fn publicity(&self, file: &FileId) -> Publicity {
        let mut policies = self.of(file).filter(|_| file.is_current());
        policies
            .find_map(|(_, row)| row.settings.public)
            .unwrap_or_default()
    }

    /// Like [`Self::publicity`], as if the leader had already [extended](Self::extends_by_itself) the older policies.
    pub fn publicity_once_extended(&self, file: &FileId) -> Publicity {
        let mut extended = Self::default();
        for (prefix, row) in self.0.iter().filter(|(_, row)| row.settings.public.is_some()) {
            let mut row = row.clone();
            row.ignores_form |= self.extends_by_itself(prefix);
            extended.0.insert(prefix.clone(), row);
        }
        extended.publicity(file)
    }

    /// Checks that a file may get this content.
    pub(crate) fn check_encryption(&self, file: &FileId, row: &FileRow) -> Result<(), Rejection> {
        match self.encryption_of(file) {
            Some(prefix) if *row.kind() == FileKind::Regular && !has_own_key(row.hash.as_str()) => {
                Err(Rejection::NotEncrypted {
                    prefix: prefix.clone(),
                })
            }
            _ => Ok(()),
        }
    }

    /// Returns the prefix of the quota that limits a file.
    pub fn quota_of<'p>(&'p self, file: &'p FileId) -> Option<&'p String> {
        self.of(file)
            .find_map(|(prefix, row)| row.settings.quota.map(|_| prefix))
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
            data_shards: self
                .of(file)
                .find_map(|(_, row)| row.settings.data_shards)
                .filter(|data| *data > 1),
            history_in: self.history_counters(file),
        }
    }

    /// Returns the number and size of the files below a policy, without those that a longer prefix gives another quota.
    pub fn usage(&self, prefix: &str) -> (u64, ByteSize) {
        let Some(own) = self.0.get(prefix) else {
            return (0, ByteSize::ZERO);
        };
        let is_inner = |(other, row): &(&String, &PolicyRow)| {
            row.settings.quota.is_some()
                && own.covers(prefix, other)
                && (own.compared(without_slash(other)), other.as_str())
                    > (own.compared(without_slash(prefix)), prefix)
        };
        let mut inner: Vec<_> = self.0.iter().filter(is_inner).collect();
        inner.sort_by_key(|(other, row)| {
            row.compared(if row.ignores_slash {
                without_slash(other)
            } else {
                other.as_str()
            })
        });
        let (mut files, mut bytes, mut last) = (own.files, own.bytes, None::<(&String, &PolicyRow)>);
        for (other, row) in inner {
            if last.is_none_or(|(last, outer)| !outer.covers(last, other)) {
                (files, bytes) = (files.saturating_sub(row.files), bytes.saturating_sub(row.bytes));
                last = Some((other, row));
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn selected_policies_give_the_same_answers_as_all() {
        let texts = [
            "",
            "/",
            "//",
            "a",
            "/a",
            "//a",
            "a/",
            "/a/",
            "a/b",
            "/a/b/",
            "ab",
            "b",
            "é",
            "è",
            "/éa",
            "e\u{301}",
            "e\u{301}a/",
            "/e\u{300}b",
        ];
        for seed in 0..500_u32 {
            let mut all = Policies::default();
            for ((prefix, bits), number) in texts
                .into_iter()
                .zip(*blake3::hash(&seed.to_le_bytes()).as_bytes())
                .zip(0..)
            {
                let mut row = PolicyRow::new(RequestId::from_bytes([number; 16]));
                row.settings.quota = (bits & 1 == 0).then_some(ByteSize::ZERO);
                (row.ignores_slash, row.is_counted, row.bytes) = (bits & 2 == 0, true, 1 << (20 - number));
                row.ignores_form = bits & 8 == 0 && !prefix.is_ascii();
                if bits & 16 == 0 && prefix.len() > 2 {
                    row.coverage = Coverage::Name;
                }
                all.0.extend((bits & 4 == 0).then(|| (prefix.to_owned(), row)));
            }
            for file in texts
                .iter()
                .flat_map(|start| [format!("{start}x"), (*start).to_owned()])
                .map(FileId::from)
            {
                let selected = all.selected_by(&ReadSet {
                    file_policies: vec![file.clone()],
                    ..ReadSet::default()
                });
                assert!(selected.of(&file).eq(all.of(&file)), "{file} in {all:?}");
                assert_eq!(
                    selected.check_quota(&file, ByteSize::new(1)),
                    all.check_quota(&file, ByteSize::new(1))
                );
                if all.quota_of(&file).is_none() {
                    assert_eq!(selected.0.len(), all.of(&file).count());
                }
            }
        }
    }

    #[test]
    fn older_policy_hides_the_other_form_of_its_folder_but_does_not_publish_it() {
        let mut all = Policies::default();
        for (prefix, public) in [
            ("site/", Publicity::On),
            ("site/\u{fc}/", Publicity::Off),
            ("\u{fc}/", Publicity::On),
        ] {
            let mut row = PolicyRow::new(RequestId::from_bytes([0; 16]));
            row.settings.public = Some(public);
            all.0.insert(prefix.to_owned(), row);
        }
        for (id, expected) in [
            ("site/u\u{308}/a", Publicity::Off),
            ("site/o\u{308}/a", Publicity::On),
            ("u\u{308}/a", Publicity::Off),
        ] {
            assert_eq!(all.publicity_once_extended(&id.into()), expected, "{id}");
        }
    }
}
