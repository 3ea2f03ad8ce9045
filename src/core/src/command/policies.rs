//! Changes policies, and applies them to existing files.

use serde::{Deserialize, Serialize};

use super::draft::Draft;
use crate::context::Context;
use crate::effects::Effects;
use crate::id::{FileId, RequestId, Stage};
use crate::rejection::Rejection;
use crate::response::Response;
use crate::retention::{Retention, forget};
use crate::row::{Coverage, Policies, PolicyRow, PolicySettings, Publicity, VersionChange};
use crate::units::{ByteSize, Millis};
use crate::view::{ReadSet, View};

/// Maximum number of policies. Listings and background jobs read all of them.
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
    /// See [`PolicySettings::expire_after`].
    #[serde(default, rename = "expire_after@15")]
    pub expire_after: Option<Option<Millis>>,
    /// See [`PolicySettings::requires_encryption`].
    #[serde(default, rename = "requires_encryption@15")]
    pub requires_encryption: Option<Option<bool>>,
    /// See [`PolicySettings::public`].
    #[serde(default, rename = "public@16")]
    pub public: Option<Option<Publicity>>,
    /// The new expiry comes from a lifecycle rule.
    #[serde(default, rename = "is_lifecycle_rule@16")]
    pub is_lifecycle_rule: bool,
    /// See [`PolicySettings::data_shards`].
    #[serde(default, rename = "data_shards@16")]
    pub data_shards: Option<Option<u8>>,
    /// The way in which the prefix was written. Only a new policy gains the file of its name.
    #[serde(default, rename = "coverage@17")]
    pub coverage: Coverage,
    /// See [`PolicySettings::history_budget`].
    #[serde(default, rename = "history_budget@17")]
    pub history_budget: Option<Option<ByteSize>>,
    /// See [`PolicySettings::versions`].
    #[serde(default, rename = "versions@17")]
    pub versions: VersionChange,
}

impl ChangePolicy {
    pub(super) fn reads() -> ReadSet {
        ReadSet {
            policies: true,
            cluster: true,
            ..ReadSet::default()
        }
    }

    /// Returns the view after the change. `id` is that of the proposal.
    ///
    /// # Errors
    /// [`Rejection::PolicyNotFound`] or [`Rejection::TooManyPolicies`].
    pub fn changed(&self, id: RequestId, view: &View, context: &Context) -> Result<View, Rejection> {
        let (policies, known) = (&view.policies, view.policies.0.get(&self.prefix));
        let mut row = known.cloned().unwrap_or_else(|| PolicyRow::new(id));
        let old = row.settings;
        row.settings = PolicySettings {
            copies: self.copies.unwrap_or(old.copies),
            keep_deleted: self.keep_deleted.unwrap_or(old.keep_deleted),
            quota: self.quota.unwrap_or(old.quota),
            expire_after: self.expire_after.unwrap_or(old.expire_after),
            requires_encryption: self.requires_encryption.unwrap_or(old.requires_encryption),
            public: self.public.unwrap_or(old.public),
            data_shards: self.data_shards.unwrap_or(old.data_shards),
            history_budget: self.history_budget.unwrap_or(old.history_budget),
            versions: old.versions.changed(self.versions),
            is_lifecycle_rule: self.expire_after.map_or(old.is_lifecycle_rule, |new| {
                new.is_some() && self.is_lifecycle_rule
            }),
        };
        if row.is_removed() && known.is_none_or(PolicyRow::is_removed) {
            let prefix = self.prefix.clone();
            return Err(Rejection::PolicyNotFound { prefix });
        }
        let of_operators = policies.0.len() - usize::from(policies.counts_history());
        if known.is_none() && of_operators >= MAX_POLICIES && self.prefix != Policies::SHARED_BUDGET {
            return Err(Rejection::TooManyPolicies);
        }
        let moves_history =
            policies.counts_history() && row.settings.own_budget().is_some() != old.own_budget().is_some();
        if row.settings.copies != old.copies
            || moves_history
            || row.settings.data_shards != old.data_shards
            || row.is_removed()
        {
            row.pending = Some(id);
        }
        if context.records_history() && !row.ignores_slash && Policies::spellings(&self.prefix).len() > 1 {
            (row.ignores_slash, row.pending) = (true, Some(id));
        }
        if context.ignores_unicode_forms() && !row.ignores_form && policies.may_ignore_form(&self.prefix) {
            (row.ignores_form, row.pending) = (true, Some(id));
        }
        match self.coverage {
            Coverage::Name if known.is_none_or(PolicyRow::is_removed) => {
                row.coverage = Coverage::Name;
                row.pending = Some(id);
            }
            Coverage::Raw => row.coverage = Coverage::Raw,
            Coverage::Name | Coverage::Start => {}
        }
        let mut after = view.clone();
        after.policies.0.insert(self.prefix.clone(), row);
        if context.records_history() {
            self.protect(old, Retention::stored(view), &mut after, context);
        }
        Ok(after)
    }

    /// Grants reprieves for shorter lifetimes. Longer ones bring no history back.
    fn protect(&self, old: PolicySettings, before: Retention<'_>, after: &mut View, context: &Context) {
        let [for_versions, for_files] = [Stage::Deleted, Stage::Current].map(|stage| {
            before.reprieve(
                stage,
                &self.prefix,
                Retention::stored(after).shortest_lifetime(stage, &self.prefix),
                context.now,
            )
        });
        let changes_retention = self.keep_deleted.is_some_and(|new| new != old.keep_deleted);
        let inherits = |prefix: &&String| {
            let mut inner = after
                .policies
                .above(prefix)
                .take_while(|(other, _)| **other != self.prefix);
            inner.all(|(_, row)| row.settings.keep_deleted.is_none())
        };
        let affected: Vec<String> = after
            .policies
            .below(&self.prefix)
            .map(|(prefix, _)| prefix)
            .filter(inherits)
            .cloned()
            .collect();
        for (prefix, row) in after
            .policies
            .0
            .iter_mut()
            .filter(|(prefix, _)| affected.contains(prefix))
        {
            if changes_retention {
                row.forgotten_until = before.forgotten_until(prefix, context.now);
            }
            if *prefix == self.prefix && self.expire_after.is_some_and(|new| new != old.expire_after) {
                row.file_reprieve = for_files;
            }
            if self.keep_deleted == Some(Some(Millis::new(0))) {
                row.version_reprieve = None;
            } else if *prefix == self.prefix && changes_retention {
                row.version_reprieve = for_versions;
            }
        }
    }

    pub(super) fn decide(&self, id: RequestId, view: &View, context: &Context) -> Result<Effects, Rejection> {
        let mut draft = Draft::new(view, context);
        draft.view = self.changed(id, view, context)?;
        draft.finish(Response::PoliciesChanged)
    }
}

/// Lets files in any stage follow the current policies, and drops what is left of earlier ones.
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
            cluster: true,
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
        }
        let retention = Retention::stored(view);
        for (prefix, row) in policies.clone() {
            if let Some(remainder) = retention.remainder(&prefix, &row, context.now) {
                draft.view.policies.0.insert(prefix, remainder);
            } else {
                draft.view.policies.0.remove(&prefix);
                forget(&mut draft.view, &prefix, row.forgotten_until);
            }
        }
        draft.finish(Response::PoliciesChanged)
    }
}

#[cfg(test)]
mod tests {
    use super::{ApplyPolicies, ChangePolicy};
    use crate::command::Command;
    use crate::encoding::Version;
    use crate::row::{Policies, Publicity};
    use crate::testing::{NewFile, World, delete};
    use crate::units::ByteSize;

    const TYPED: &str = "\u{e4}\u{e4}\u{e4}/";
    const FROM_MAC: &str = "a\u{308}a\u{308}a\u{308}/";

    fn set(world: &mut World, prefix: &str, public: Publicity) -> Policies {
        let change = ChangePolicy {
            prefix: prefix.to_owned(),
            public: Some(Some(public)),
            quota: Some(Some(ByteSize::new(1 << 30))),
            ..ChangePolicy::default()
        };
        world.apply(Command::ChangePolicy(change)).unwrap();
        let pass = ApplyPolicies {
            files: world.model().files().keys().cloned().collect(),
            finished: Some((prefix.to_owned(), world.last_id())),
        };
        world.apply(Command::ApplyPolicies(pass)).unwrap();
        world.model().view(&ChangePolicy::reads()).policies
    }

    #[test]
    fn policy_covers_and_counts_the_other_form_from_data_version_17_on() {
        for (version, files) in [(Version(16), 0), (Version::UNICODE_FORMS, 1)] {
            let mut world = World::with_nodes(["n1"]);
            world.set_version(version);
            let [early, late] = ["early", "late"].map(|name| format!("{FROM_MAC}{name}"));
            world.apply(NewFile::new(&early, ["a"]).on(["n1"])).unwrap();
            assert_eq!(set(&mut world, TYPED, Publicity::On).usage(TYPED).0, files);
            let counted = |world: &World| world.model().view(&ChangePolicy::reads()).policies.usage(TYPED).0;
            world.apply(NewFile::new(&late, ["b"]).on(["n1"])).unwrap();
            assert_eq!(counted(&world), 2 * files);
            world.apply(delete(&early)).unwrap();
            assert_eq!(counted(&world), files);
        }
    }

    #[test]
    fn older_policy_is_extended_once_unless_it_would_publish_files_or_has_a_twin() {
        let mut world = World::with_nodes(["n1"]);
        world.set_version(Version(16));
        let prefixes = ["private/\u{e4}/", "public/\u{e4}/", "plain/", TYPED, FROM_MAC];
        let mut policies = Policies::default();
        for prefix in prefixes {
            let public = if prefix.starts_with("public") {
                Publicity::On
            } else {
                Publicity::Off
            };
            policies = set(&mut world, prefix, public);
        }
        let are_due = prefixes.map(|prefix| policies.extends_by_itself(prefix));
        assert_eq!(are_due, [true, false, false, false, false]);
        world.set_version(Version::UNICODE_FORMS);
        assert!(!set(&mut world, prefixes[0], Publicity::Off).extends_by_itself(prefixes[0]));
    }

    #[test]
    fn inner_policy_wins_although_its_form_has_fewer_bytes() {
        let mut world = World::with_nodes(["n1"]);
        let file = format!("{FROM_MAC}x/plan");
        world.apply(NewFile::new(&file, ["a"]).on(["n1"])).unwrap();
        let inner = format!("{TYPED}x/");
        set(&mut world, FROM_MAC, Publicity::On);
        let policies = set(&mut world, &inner, Publicity::Off);
        assert_eq!(policies.publicity(&file.as_str().into()), Publicity::Off);
        assert_eq!([FROM_MAC, &inner].map(|prefix| policies.usage(prefix).0), [0, 1]);
        assert_eq!(policies.spelling_of(TYPED), FROM_MAC);
    }
}
