//! A policy belongs to a prefix, so a file that is moved or copied follows the policies of its new id. This compares the two
//! sides, and plans the policies that make them equal.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::time::Duration;

use zephyrfs_api_client::{Api, ClientError};
use zephyrfs_cipher::own_key_id_of;
use zephyrfs_proto::coordinator::{FilePolicy, SetPolicyRequest, VersionSettings};
use zephyrfs_runtime::duration;
use zephyrfs_runtime::prefix::Prefix;

use crate::content::names::composed;

const DAY_MILLIS: u64 = 24 * 60 * 60 * 1_000;

/// The longest expiry that a policy can have. It stands for "never", because a policy cannot switch off an inherited expiry.
const NEVER: u64 = 36_500 * DAY_MILLIS;

/// The values of the setting `public`, from the weakest protection to the strongest.
const PUBLIC: [&str; 3] = ["including-encrypted", "on", "off"];
const INCLUDING_ENCRYPTED: u64 = 0;
const PRIVATE: u64 = 2;
const VERSIONING: [&str; 4] = ["off", "suspended", "on", "lockable"];
const LOCK_MODES: [&str; 2] = ["governance", "compliance"];

/// A setting of a policy. Its value is a number: milliseconds, copies, shards, bytes, 1 for required encryption, or a position in
/// a list of names, such as [`PUBLIC`].
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Setting {
    KeepDeleted,
    Encryption,
    Copies,
    ExpireAfter,
    Quota,
    Public,
    DataShards,
    HistoryBudget,
    Versioning,
    KeepVersions,
    LockFor,
    LockMode,
    MaxLock,
}

type Settings = BTreeMap<Setting, u64>;

impl Setting {
    const ALL: [Self; 13] = [
        Self::KeepDeleted,
        Self::Encryption,
        Self::Copies,
        Self::ExpireAfter,
        Self::Quota,
        Self::Public,
        Self::DataShards,
        Self::HistoryBudget,
        Self::Versioning,
        Self::KeepVersions,
        Self::LockFor,
        Self::LockMode,
        Self::MaxLock,
    ];

    /// Returns true if files may be less safe with the new value. `None` is a default of the cluster that is not known.
    fn weakens(self, old: Option<u64>, new: Option<u64>) -> bool {
        match (old, new) {
            _ if matches!(self, Self::Quota | Self::DataShards | Self::HistoryBudget) => false,
            // They matter only with versioning, and a source without it has the longest of the first.
            _ if matches!(self, Self::KeepVersions | Self::MaxLock) => false,
            (Some(old), Some(new)) => new < old,
            (old, new) => old != new,
        }
    }

    const fn name(self) -> &'static str {
        match self {
            Self::KeepDeleted => "the retention of deleted and replaced files",
            Self::Encryption => "encryption",
            Self::Copies => "the number of copies",
            Self::ExpireAfter => "the expiry of files",
            Self::Quota => "the quota",
            Self::Public => "public access",
            Self::DataShards => "the number of data shards",
            Self::HistoryBudget => "the history budget",
            Self::Versioning => "versioning",
            Self::KeepVersions => "the expiry of listed versions",
            Self::LockFor => "the lock of new versions",
            Self::LockMode => "the mode of locks",
            Self::MaxLock => "the longest lock",
        }
    }

    fn text(self, value: Option<u64>) -> String {
        match (self, value) {
            (Self::ExpireAfter | Self::KeepVersions, Some(NEVER..)) => "never".to_owned(),
            (
                Self::KeepDeleted | Self::ExpireAfter | Self::KeepVersions | Self::LockFor | Self::MaxLock,
                Some(millis),
            ) => span_text(millis),
            (Self::Versioning, Some(position)) => name_at(&VERSIONING, position),
            (Self::LockMode, Some(position)) => name_at(&LOCK_MODES, position),
            (Self::Encryption, Some(0)) => "optional".to_owned(),
            (Self::Encryption, Some(_)) => "required".to_owned(),
            (Self::DataShards, Some(1)) => "1 (whole copies)".to_owned(),
            (Self::Copies | Self::DataShards, Some(count)) => count.to_string(),
            (Self::Quota | Self::HistoryBudget, Some(bytes)) => format!("{bytes} bytes"),
            (Self::Public, Some(position)) => name_at(&PUBLIC, position),
            (Self::Quota, None) => "unlimited".to_owned(),
            (_, None) => "the cluster's default".to_owned(),
        }
    }
}

fn name_at(names: &[&str], position: u64) -> String {
    names[(position as usize).min(names.len() - 1)].to_owned()
}

fn position_of(names: &[&str], name: &str) -> Option<u64> {
    names.iter().position(|known| *known == name).map(|at| at as u64)
}

fn span_text(millis: u64) -> String {
    if millis > 0 && millis.is_multiple_of(DAY_MILLIS) {
        return format!("{}d", millis / DAY_MILLIS);
    }
    duration::display(Duration::from_millis(millis)).replace(' ', "")
}

fn parse_span(text: &str) -> Option<u64> {
    let span = duration::parse_formatted(text)?;
    span.as_millis().try_into().ok()
}

fn settings_of(policy: &FilePolicy) -> Settings {
    let encryption = match policy.encryption.as_str() {
        "" => None,
        rule => Some(u64::from(rule == "required")),
    };
    let versions = policy.versions.clone().unwrap_or_default();
    let unless_zero = |value: u64| (value > 0).then_some(value);
    let values = [
        (Setting::KeepDeleted, parse_span(&policy.keep_deleted)),
        (Setting::Encryption, encryption),
        (Setting::Copies, unless_zero(policy.copies.into())),
        (Setting::DataShards, unless_zero(policy.data_shards.into())),
        (Setting::ExpireAfter, parse_span(&policy.expire_after)),
        (Setting::Quota, unless_zero(policy.quota.unsigned_abs())),
        (
            Setting::HistoryBudget,
            unless_zero(policy.history_budget.unsigned_abs()),
        ),
        (Setting::Public, position_of(&PUBLIC, &policy.public)),
        (
            Setting::Versioning,
            position_of(&VERSIONING, &versions.versioning.unwrap_or_default()),
        ),
        (
            Setting::KeepVersions,
            versions.keep_versions.as_deref().and_then(parse_span),
        ),
        (
            Setting::LockFor,
            versions.lock_for.as_deref().and_then(parse_span),
        ),
        (
            Setting::LockMode,
            position_of(&LOCK_MODES, &versions.lock_mode.unwrap_or_default()),
        ),
        (
            Setting::MaxLock,
            versions.max_lock.as_deref().and_then(parse_span),
        ),
    ];
    values
        .into_iter()
        .filter_map(|(setting, value)| Some((setting, value?)))
        .collect()
}

/// Policies cover ids with and without a leading slash, and in any Unicode form.
fn compared(id: &str) -> String {
    composed(id.strip_prefix('/').unwrap_or(id))
}

/// The policies that a caller can see.
#[derive(Debug, Clone)]
struct Policies {
    by_prefix: BTreeMap<String, Settings>,
    /// Ids of the files that the policy of the folder with their name covers too.
    named_files: BTreeSet<String>,
    defaults: Settings,
}

impl Policies {
    fn new(listed: &[FilePolicy]) -> Self {
        let mut by_prefix = BTreeMap::<String, Settings>::new();
        let mut named_files = BTreeSet::new();
        for policy in listed {
            let prefix = compared(&policy.prefix);
            if let Prefix::Name(name) = Prefix::of_policy(&prefix, policy.includes_file) {
                named_files.insert(name.to_owned());
            }
            by_prefix.entry(prefix).or_default().extend(settings_of(policy));
        }
        let defaults = [
            (Setting::Encryption, 0),
            (Setting::ExpireAfter, NEVER),
            (Setting::Public, PRIVATE),
            (Setting::DataShards, 1),
            (Setting::Versioning, 0),
            (Setting::KeepVersions, NEVER),
            (Setting::LockFor, 0),
            (Setting::LockMode, 0),
        ]
        .into();
        Self {
            by_prefix,
            named_files,
            defaults,
        }
    }

    /// Takes the defaults from the cluster's status, such as `replication_factor 3, gc_grace 1h`. Others stay unknown.
    fn learn_defaults(&mut self, cluster_settings: &str) {
        for entry in cluster_settings.split(", ") {
            let (setting, value) = match entry.split_once(' ') {
                Some(("replication_factor", copies)) => (Setting::Copies, copies.parse().ok()),
                // The sample's value is no choice of a retention. A chosen one follows later in the list.
                Some(("gc_grace", "1h")) => (Setting::KeepDeleted, Some(30 * DAY_MILLIS)),
                Some(("gc_grace" | "keep_deleted", span)) => (Setting::KeepDeleted, parse_span(span)),
                _ => continue,
            };
            self.defaults.extend(value.map(|value| (setting, value)));
        }
    }

    /// Returns the text that the prefixes of an id's policies begin. For a file with a policy of its own, that is a folder.
    fn key_of(&self, id: &str) -> String {
        let slash = if self.named_files.contains(id) { "/" } else { "" };
        format!("{id}{slash}")
    }

    /// Returns the value in the policy with exactly this prefix or name.
    fn own(&self, prefix: &str, setting: Setting) -> Option<u64> {
        self.by_prefix.get(&self.key_of(prefix))?.get(&setting).copied()
    }

    /// Returns the value that applies to an id: that of the longest prefix which has it, or else the default.
    fn effective(&self, id: &str, setting: Setting) -> Option<u64> {
        let key = self.key_of(id);
        let longest_first = self.by_prefix.iter().rev();
        let covering = longest_first.filter(|(prefix, _)| key.starts_with(prefix.as_str()));
        let mut candidates = covering.map(|(_, settings)| settings).chain([&self.defaults]);
        candidates.find_map(|settings| settings.get(&setting).copied())
    }

    fn set(&mut self, prefix: &str, setting: Setting, value: u64) {
        let settings = self.by_prefix.entry(self.key_of(prefix)).or_default();
        settings.insert(setting, value);
    }
}

/// The policies of a cluster that has a public folder.
pub(crate) struct PublicFolders(Policies);

impl PublicFolders {
    /// Returns `None` if the caller sees no policy that publishes files.
    pub(crate) async fn read(api: &Api) -> Result<Option<Self>, ClientError> {
        let listed = unless_forbidden(api.policies().await)?;
        let policies = Policies::new(&listed.unwrap_or_default().items);
        let mut values = policies
            .by_prefix
            .values()
            .filter_map(|own| own.get(&Setting::Public));
        let has_public = values.any(|value| *value < PRIVATE);
        Ok(has_public.then_some(Self(policies)))
    }

    /// Returns true if everybody can read a file with this id and hash.
    pub(crate) fn publish(&self, id: &str, hash: &str) -> bool {
        match self.0.effective(&compared(id), Setting::Public) {
            None | Some(PRIVATE) => false,
            Some(INCLUDING_ENCRYPTED) => true,
            Some(_) => own_key_id_of(hash).is_none(),
        }
    }
}

/// Ids that follow the same policies, by their old and their new prefix.
#[derive(Debug)]
struct Region {
    source: String,
    target: String,
}

/// A setting with another value at the target.
#[derive(Debug)]
struct Difference {
    setting: Setting,
    old: Option<u64>,
    new: Option<u64>,
}

/// The settings that files lose when they get a new prefix. It is displayed as a sentence.
#[derive(Debug)]
pub struct PolicyChange {
    region: Region,
    differences: Vec<Difference>,
}

impl PolicyChange {
    /// Returns true if the files become public, or may be less safe.
    pub(crate) fn is_loss(&self) -> bool {
        let mut differences = self.differences.iter();
        differences.any(|difference| difference.setting.weakens(difference.old, difference.new))
    }
}

impl fmt::Display for PolicyChange {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let target = shown(&self.region.target);
        write!(
            f,
            "{target} has another policy than {}",
            shown(&self.region.source)
        )?;
        let mut separator = ':';
        for Difference { setting, old, new } in &self.differences {
            let old = setting.text(*old);
            let new = setting.text(*new);
            write!(f, "{separator} {} is {new} instead of {old}", setting.name())?;
            separator = ';';
        }
        Ok(())
    }
}

fn shown(prefix: &str) -> &str {
    if prefix.is_empty() { "/" } else { prefix }
}

/// Settings to add to a prefix at the target.
#[derive(Debug)]
pub(crate) struct PlannedPolicy {
    /// Start of the ids that it covers.
    pub(crate) prefix: String,
    /// The prefix as a request writes it.
    pub(crate) written: String,
    /// It is meant for one name, but the coordinator would take that for a raw prefix.
    pub(crate) is_ambiguous: bool,
    settings: Settings,
    /// Files that are already below the prefix would be less safe.
    pub(crate) weakens_target: bool,
}

impl PlannedPolicy {
    pub(crate) fn request(&self, dry_run: bool) -> SetPolicyRequest {
        let value = |setting| self.settings.get(&setting).copied();
        let name = |setting: Setting| value(setting).map(|position| setting.text(Some(position)));
        let versions = VersionSettings {
            versioning: name(Setting::Versioning),
            keep_versions: value(Setting::KeepVersions).map(span_text),
            lock_for: value(Setting::LockFor).map(span_text),
            lock_mode: name(Setting::LockMode),
            max_lock: value(Setting::MaxLock).map(span_text),
        };
        SetPolicyRequest {
            versions: (versions != VersionSettings::default()).then_some(versions),
            prefix: self.written.clone(),
            keep_deleted: value(Setting::KeepDeleted).map(span_text),
            encryption: name(Setting::Encryption),
            copies: value(Setting::Copies).and_then(|copies| copies.try_into().ok()),
            expire_after: value(Setting::ExpireAfter).map(span_text),
            quota: value(Setting::Quota).map(u64::cast_signed),
            public: name(Setting::Public),
            is_lifecycle_rule: false,
            history_budget: value(Setting::HistoryBudget).map(u64::cast_signed),
            dry_run,
            data_shards: value(Setting::DataShards).and_then(|count| count.try_into().ok()),
        }
    }
}

impl fmt::Display for PlannedPolicy {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(shown(&self.written))?;
        let mut separator = ':';
        for (setting, value) in &self.settings {
            write!(
                f,
                "{separator} {} is {}",
                setting.name(),
                setting.text(Some(*value))
            )?;
            separator = ';';
        }
        Ok(())
    }
}

/// The policies on both sides of a move or a copy.
#[derive(Debug)]
pub struct PolicyComparison {
    /// The ids of a file, or the prefixes of a folder.
    source: String,
    target: String,
    at_source: Policies,
    /// The same policies, with those that are planned.
    at_target: Policies,
}

impl PolicyComparison {
    /// Reads the policies, as far as the caller may. The id of a folder ends with a slash, and the top folder is empty.
    pub async fn read(api: &Api, source: &str, target: &str) -> Result<Self, ClientError> {
        let listed = unless_forbidden(api.policies().await)?;
        let mut policies = Policies::new(&listed.unwrap_or_default().items);
        if !policies.by_prefix.is_empty()
            && let Some(cluster) = unless_forbidden(api.cluster_status().await)?
        {
            policies.learn_defaults(&cluster.settings);
        }
        Ok(Self::new(policies, source, target))
    }

    fn new(policies: Policies, source: &str, target: &str) -> Self {
        Self {
            source: compared(source),
            target: compared(target),
            at_source: policies.clone(),
            at_target: policies,
        }
    }

    /// Returns what the entries with these old ids lose: the settings of the source's own policies, and any inherited protection.
    pub fn changes(&self, ids: &[&str]) -> Vec<PolicyChange> {
        let mut changes = Vec::new();
        for region in self.regions(ids) {
            let mut differences = self.differences(&region);
            differences.retain(|difference| difference.old != difference.new);
            if !differences.is_empty() {
                changes.push(PolicyChange { region, differences });
            }
        }
        changes
    }

    /// Returns the policies that prevent those changes, outer ones first. From now on, the comparison assumes that they exist.
    ///
    /// # Errors
    /// `Rejected` if a policy at the target has another value for one of the settings.
    pub(crate) fn plan(&mut self, ids: &[&str]) -> Result<Vec<PlannedPolicy>, ClientError> {
        let mut planned = Vec::new();
        for region in self.regions(ids) {
            let name = self.name_of(&region);
            let is_raw = |name: &str| name.ends_with('*') || self.at_source.by_prefix.contains_key(name);
            let mut policy = PlannedPolicy {
                prefix: name.unwrap_or(&region.target).to_owned(),
                written: name
                    .map_or(Prefix::of_start(&region.target), Prefix::Name)
                    .to_string(),
                is_ambiguous: name.is_some_and(is_raw),
                settings: Settings::new(),
                weakens_target: false,
            };
            for Difference { setting, old, .. } in self.differences(&region) {
                let Some(value) = old else { continue };
                match self.at_target.own(&region.target, setting) {
                    None => {}
                    Some(existing) if existing == value => continue,
                    Some(existing) => {
                        return Err(ClientError::Refused(format!(
                            "{} already has a policy, in which {} is {} instead of {}; nothing was changed. \
                             Change it with `coordinator policy set`, or omit --with-policies to accept it",
                            shown(&region.target),
                            setting.name(),
                            setting.text(Some(existing)),
                            setting.text(old),
                        )));
                    }
                }
                let until_now = self.at_source.effective(&region.target, setting);
                policy.weakens_target |= setting.weakens(until_now, old);
                policy.settings.insert(setting, value);
                self.at_target.set(&region.target, setting, value);
            }
            if !policy.settings.is_empty() {
                self.at_target
                    .named_files
                    .extend(name.filter(|_| region.target.ends_with('/')).map(str::to_owned));
                planned.push(policy);
            }
        }
        Ok(planned)
    }

    /// Returns the new name of a region that is a file, or that has a policy for a name inside the source.
    fn name_of<'r>(&self, region: &'r Region) -> Option<&'r str> {
        if region.source == self.source {
            return (!self.source.ends_with('/')).then_some(&region.target);
        }
        let old_name = region.source.strip_suffix('/')?;
        let new_name = region.target.strip_suffix('/')?;
        self.at_source.named_files.contains(old_name).then_some(new_name)
    }

    /// Returns true if the target refuses plain content under this new id.
    pub(crate) fn requires_encryption(&self, new_id: &str) -> bool {
        self.at_target.effective(&compared(new_id), Setting::Encryption) == Some(1)
    }

    /// Returns true if the source, or something in it, has a policy of its own.
    pub(crate) fn source_has_policy(&self) -> bool {
        let regions = self.regions(&[]);
        let mut prefixes = regions.iter().map(|region| &region.source);
        prefixes.any(|prefix| {
            self.at_source
                .by_prefix
                .contains_key(&self.at_source.key_of(prefix))
        })
    }

    /// Returns the whole source, each policy inside it, and each policy inside the target that gets one of the entries.
    fn regions(&self, ids: &[&str]) -> Vec<Region> {
        let mut suffixes = BTreeSet::from([""]);
        if self.source.ends_with('/') {
            for prefix in self.at_source.by_prefix.keys() {
                suffixes.extend(prefix.strip_prefix(&self.source));
                if let Some(suffix) = prefix.strip_prefix(&self.target) {
                    let old_prefix = format!("{}{suffix}", self.source);
                    let named = old_prefix
                        .strip_suffix('/')
                        .filter(|_| self.at_source.named_files.contains(prefix.trim_end_matches('/')));
                    let arrives = |id: &str| id.starts_with(&old_prefix) || named == Some(id);
                    if ids.iter().any(|id| arrives(&compared(id))) {
                        suffixes.insert(suffix);
                    }
                }
            }
        }
        let region = |suffix| Region {
            source: format!("{}{suffix}", self.source),
            target: format!("{}{suffix}", self.target),
        };
        suffixes.into_iter().map(region).collect()
    }

    /// Returns the settings of a region's own policy, even if the target has the same value, and the inherited ones that are weaker
    /// at the target. An inner region leaves out what it shares with the one around it.
    fn differences(&self, region: &Region) -> Vec<Difference> {
        let mut differences = Vec::new();
        for setting in Setting::ALL {
            let old = self.at_source.effective(&region.source, setting);
            let new = self.at_target.effective(&region.target, setting);
            let is_own = self.at_source.own(&region.source, setting).is_some();
            let begins_here =
                region.source == self.source || self.at_target.own(&region.target, setting).is_some();
            // Whole copies are as safe as shards, but take more space.
            let ends_coding = setting == Setting::DataShards && new == Some(1) && old != new;
            if is_own || begins_here && (setting.weakens(old, new) || ends_coding) {
                differences.push(Difference { setting, old, new });
            }
        }
        differences
    }
}

fn unless_forbidden<T>(result: Result<T, ClientError>) -> Result<Option<T>, ClientError> {
    match result {
        Err(error) if error.is_forbidden() => Ok(None),
        result => result.map(Some),
    }
}

#[cfg(test)]
mod tests {
    use zephyrfs_proto::coordinator::FilePolicy;

    use super::{Policies, PolicyComparison};

    /// Parses policies such as `a/ keep=1d copies=2`.
    fn policies(lines: &[&str]) -> Policies {
        let parse = |line: &&str| {
            let mut words = line.split(' ');
            let mut policy = FilePolicy {
                prefix: words.next().unwrap().to_owned(),
                ..FilePolicy::default()
            };
            for word in words {
                match word.split_once('=').unwrap() {
                    ("file", _) => policy.includes_file = true,
                    ("keep", span) => policy.keep_deleted = span.to_owned(),
                    ("expire", span) => policy.expire_after = span.to_owned(),
                    ("encryption", rule) => policy.encryption = rule.to_owned(),
                    ("copies", copies) => policy.copies = copies.parse().unwrap(),
                    ("shards", shards) => policy.data_shards = shards.parse().unwrap(),
                    ("budget", bytes) => policy.history_budget = bytes.parse().unwrap(),
                    (_, bytes) => policy.quota = bytes.parse().unwrap(),
                }
            }
            policy
        };
        Policies::new(&Vec::from_iter(lines.iter().map(parse)))
    }

    fn compare(lines: &[&str], source: &str, target: &str) -> PolicyComparison {
        let mut policies = policies(lines);
        policies.learn_defaults("replication_factor 3, gc_grace 1h, quarantine 1day, keep_deleted 1h");
        PolicyComparison::new(policies, source, target)
    }

    #[test]
    fn default_retention_is_a_month_unless_gc_grace_was_changed() {
        for (settings, expected) in [
            ("gc_grace 1h", 30 * super::DAY_MILLIS),
            ("gc_grace 1day", super::DAY_MILLIS),
        ] {
            let mut policies = policies(&[]);
            policies.learn_defaults(settings);
            assert_eq!(
                policies.effective("f", super::Setting::KeepDeleted),
                Some(expected)
            );
        }
    }

    fn texts(items: &[impl ToString]) -> Vec<String> {
        items.iter().map(ToString::to_string).collect()
    }

    #[test]
    fn equal_or_better_protection_is_no_change() {
        for lines in [
            &["/ keep=9d copies=5"][..],
            &["a keep=9d"],
            &["ab/ keep=2h copies=4 encryption=required quota=7"],
            &["a/ keep=9d", "/ab/ keep=9days"],
            &["ab/unused/ expire=1d"],
        ] {
            let changes = compare(lines, "a/", "ab/").changes(&["a/f"]);
            assert!(changes.is_empty(), "{lines:?}: {changes:?}");
        }
    }

    #[test]
    fn each_loss_is_named_once_for_its_prefix() {
        let lines = [
            "home/ keep=365d quota=9",
            "home/a/raw/ copies=5",
            "home/a/key encryption=required",
            "b/tmp/ expire=30d",
        ];
        assert_eq!(
            texts(&compare(&lines, "home/a/", "b/").changes(&["home/a/tmp/f"])),
            [
                "b/ has another policy than home/a/: the retention of deleted and replaced files is 1h instead of 365d",
                "b/key has another policy than home/a/key: encryption is optional instead of required",
                "b/raw/ has another policy than home/a/raw/: the number of copies is 3 instead of 5",
                "b/tmp/ has another policy than home/a/tmp/: the expiry of files is 30d instead of never",
            ]
        );
    }

    #[test]
    fn file_that_leaves_a_coded_folder_is_told_so() {
        assert_eq!(
            texts(&compare(&["a/ shards=4"], "a/f", "b/f").changes(&["a/f"])),
            ["b/f has another policy than a/f: the number of data shards is 1 (whole copies) instead of 4"]
        );
        assert!(
            compare(&["b/ shards=4"], "a/f", "b/f")
                .changes(&["a/f"])
                .is_empty()
        );
    }

    #[test]
    fn file_ignores_the_policies_of_longer_names() {
        assert!(compare(&["f2 copies=5"], "f", "g").changes(&["f"]).is_empty());
    }

    #[test]
    fn plan_keeps_the_way_in_which_each_prefix_was_written() {
        let lines = ["a/f/ file=yes keep=9d", "a/log copies=5", "a/sub/ copies=4"];
        let written = |source, target| {
            let planned = compare(&lines, source, target).plan(&[]).unwrap();
            Vec::from_iter(planned.iter().map(|policy| policy.request(false).prefix))
        };
        assert_eq!(written("a/", "b/"), ["b/f", "b/log*", "b/sub/"]);
        assert_eq!(written("a/f", "g"), ["g"]);
        assert!(compare(&lines, "a/f", "g").changes(&["a/f"])[0].is_loss());
        assert!(compare(&lines, "a/f2", "g").changes(&["a/f2"]).is_empty());
    }

    #[test]
    fn unknown_default_counts_as_a_possible_loss() {
        let comparison = PolicyComparison::new(policies(&["b/ copies=2"]), "a/", "b/");
        assert_eq!(
            texts(&comparison.changes(&[])),
            ["b/ has another policy than a/: the number of copies is 2 instead of the cluster's default"]
        );
    }

    #[test]
    fn plan_has_own_settings_and_inherited_protection_but_no_inherited_quota() {
        let lines = [
            "home/ copies=5 quota=9",
            "home/a/ quota=7",
            "home/a/tmp/ copies=1",
            "old/ expire=30d",
        ];
        let mut comparison = compare(&lines, "home/a/", "old/a/");
        let planned = comparison.plan(&[]).unwrap();
        assert_eq!(
            texts(&planned),
            [
                "old/a/: the number of copies is 5; the expiry of files is never; the quota is 7 bytes",
                "old/a/tmp/: the number of copies is 1",
            ]
        );
        assert_eq!(planned[0].request(false).expire_after.unwrap(), "36500d");
        assert!(!planned[0].weakens_target && planned[1].weakens_target);
        assert!(comparison.changes(&[]).is_empty());
    }

    #[test]
    fn plan_carries_a_history_budget_along() {
        let planned = compare(&["a/ budget=9"], "a/", "b/").plan(&[]).unwrap();
        assert_eq!(planned[0].request(false).history_budget, Some(9));
    }

    #[test]
    fn plan_accepts_an_equal_policy_at_the_target_and_refuses_another() {
        let equal = compare(&["a/ keep=9d", "b/ keep=9d"], "a/", "b/").plan(&[]);
        assert!(equal.unwrap().is_empty());
        let other = compare(&["a/ keep=9d", "b/ keep=10d"], "a/", "b/").plan(&[]);
        let refusal = other.unwrap_err().to_string();
        assert!(refusal.contains("is 10d instead of 9d"), "{refusal}");
    }
}
