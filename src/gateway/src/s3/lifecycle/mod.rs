//! Lifecycle rules. Their expiry becomes that of policies, which carry a mark, so that no rule changes what an operator has set.
//!
//! The text of the rules is a value in the metadata of the bucket's entry. It only serves to show them.

pub(super) mod expiration;
pub(super) mod rules;
pub(super) mod versions;

use std::collections::BTreeMap;

use axum::body::Body;
use axum::response::{IntoResponse as _, Response};
use zephyrfs_proto::coordinator::{FilePolicy, FileRecord, SetPolicyRequest};
use zephyrfs_runtime::duration;

use super::call::{Call, id_of, key_of};
use super::settings::{done, setting};
use super::xml::Xml;
use crate::failure::{Code, Failure, Result};
use rules::{Configuration, Rule, expiry_by_prefix};

const RULES: &str = "s3.lifecycle";

const DAY: u64 = 86_400;

/// The header with the minimum size of objects for transitions, and its two values.
const MINIMUM_SIZE: &str = "x-amz-transition-default-minimum-object-size";
const USUAL_MINIMUM: &str = "all_storage_classes_128K";
const NO_MINIMUM: &str = "varies_by_storage_class";

/// The expiry that a policy has.
struct Expiry {
    /// Without a leading slash.
    prefix: String,
    seconds: u64,
    is_from_rule: bool,
}

impl Expiry {
    fn of(policy: &FilePolicy) -> Option<Self> {
        Some(Self {
            prefix: policy
                .prefix
                .strip_prefix('/')
                .unwrap_or(&policy.prefix)
                .to_owned(),
            seconds: duration::parse(&policy.expire_after)?.as_secs(),
            is_from_rule: policy.is_lifecycle_rule,
        })
    }
}

/// Returns the rules in a bucket's entry. Other clients can store any text, which counts as none.
fn stored_rules(entry: &FileRecord) -> Vec<Rule> {
    let stored = setting(entry, RULES).and_then(|text| serde_json::from_str(text).ok());
    stored.unwrap_or_default()
}

/// Returns the id under which an expiry appears if no stored rule explains it.
fn id_of_policy(key_prefix: &str) -> String {
    format!("policy of {key_prefix:.200}")
}

fn minimum_size_header(rules: &[Rule]) -> [(&'static str, &'static str); 1] {
    let has_none = rules.iter().any(|rule| rule.has_no_minimum_size);
    [(MINIMUM_SIZE, if has_none { NO_MINIMUM } else { USUAL_MINIMUM })]
}

/// Refuses a rule for files whose expiry an operator has set.
fn check_against_operators(prefix: &str, known: &[Expiry]) -> Result<()> {
    match known.iter().find(|known| !known.is_from_rule && prefix.starts_with(&known.prefix)) {
        Some(own) => Code::OperationAborted.fail(format!(
            "a rule for {prefix:?} would override the expiry in the policy of {:?}; change that with `coordinator policy set`",
            own.prefix
        )),
        None => Ok(()),
    }
}

fn concurrent_change() -> Failure {
    Code::OperationAborted.with("another request has changed the rules at the same time; send them again")
}

impl Call {
    async fn expiries(&self) -> Result<Vec<Expiry>> {
        let policies = self.files.look_up(self.files.api().policies()).await?;
        Ok(policies.items.iter().filter_map(Expiry::of).collect())
    }

    fn is_own(&self, expiry: &Expiry) -> bool {
        expiry.is_from_rule && expiry.prefix.starts_with(&self.id())
    }

    /// Sets or clears the expiry of one policy.
    async fn set_expiry(&self, prefix: &str, days: Option<u32>, dry_run: bool) -> Result<()> {
        let change = SetPolicyRequest {
            prefix: prefix.to_owned(),
            expire_after: Some(days.map(|days| format!("{days}d")).unwrap_or_default()),
            dry_run,
            ..SetPolicyRequest::default()
        };
        self.set_policy_of_rule(change).await
    }

    async fn set_policy_of_rule(&self, mut change: SetPolicyRequest) -> Result<()> {
        change.is_lifecycle_rule = true;
        match self.files.api().set_policy(&change).await.map_err(Failure::from) {
            Err(failure) if failure.code == Code::AccessDenied => Code::AccessDenied
                .fail("only the key of an operator may set or remove the lifecycle rules of a bucket"),
            changed => changed.map(drop),
        }
    }

    /// Ends the expiry that the rules of this bucket have set.
    pub(super) async fn remove_expiry(&self) -> Result<()> {
        self.replace_version_expiry(&[]).await?;
        let known = self.expiries().await?;
        let removed = self.replace_expiry(&BTreeMap::new(), &known).await;
        self.files.gateway.expiries.forget(&self.bucket);
        removed
    }

    /// At each step, a file expires by an old rule or by a new one.
    async fn replace_expiry(&self, wanted: &BTreeMap<String, u32>, known: &[Expiry]) -> Result<()> {
        for old in known {
            if self.is_own(old) && !wanted.contains_key(&old.prefix) {
                self.set_expiry(&old.prefix, None, false).await?;
            }
        }
        for (prefix, days) in wanted {
            self.set_expiry(prefix, Some(*days), false).await?;
        }
        Ok(())
    }

    async fn set_rules(&self, rules: &[Rule]) -> Result<()> {
        let written = self.write_rules(rules).await;
        // Some policies may have changed even after a failure.
        self.files.gateway.expiries.forget(&self.bucket);
        written
    }

    async fn write_rules(&self, rules: &[Rule]) -> Result<()> {
        // The coordinator says whether the caller is an operator, even if no policy has to change. Hardly any file has this prefix.
        self.set_expiry(&id_of(&self.bucket, "/lifecycle/"), Some(1), true)
            .await?;
        let timeout = self
            .files
            .look_up(self.files.api().upload_limits(None))
            .await?
            .timeout_seconds;
        let mut upload_days = rules
            .iter()
            .filter(|rule| !rule.is_disabled)
            .filter_map(|rule| rule.upload_days);
        if upload_days.any(|days| u64::from(days) * DAY < timeout.unsigned_abs()) {
            return Code::NotImplemented.fail(format!(
                "abandoned uploads expire after coordinator.upload_timeout, which is {timeout} s; a rule cannot shorten that"
            ));
        }
        let wanted: BTreeMap<_, _> = expiry_by_prefix(rules)
            .into_iter()
            .map(|(prefix, days)| (id_of(&self.bucket, prefix), days))
            .collect();
        let known = self.expiries().await?;
        for prefix in wanted.keys() {
            check_against_operators(prefix, &known)?;
        }
        self.check_marker_rules(rules).await?;
        let text = match rules {
            [] => String::new(),
            _ => serde_json::to_string(rules).map_err(Failure::internal)?,
        };
        let change = self.change_of_bucket(RULES, text).await?;
        self.replace_expiry(&wanted, &known).await?;
        // Each policy changes by itself, so the rules of two concurrent requests could both stay.
        let actual = self.expiries().await?;
        let own = actual.iter().filter(|expiry| self.is_own(expiry));
        let own = own.map(|expiry| (&expiry.prefix, expiry.seconds));
        let expected = wanted
            .iter()
            .map(|(prefix, days)| (prefix, u64::from(*days) * DAY));
        if BTreeMap::from_iter(own) != BTreeMap::from_iter(expected) {
            return Err(concurrent_change());
        }
        self.replace_version_expiry(rules).await?;
        self.apply(change).await
    }

    pub(super) async fn put_lifecycle(&self, body: Body) -> Result<Response> {
        let configuration: Configuration = self.required_document(body).await?;
        let has_no_minimum_size = match self.header(MINIMUM_SIZE) {
            None | Some(USUAL_MINIMUM) => false,
            Some(NO_MINIMUM) => true,
            Some(_) => {
                return Code::InvalidArgument
                    .fail(format!("{MINIMUM_SIZE} must be {USUAL_MINIMUM} or {NO_MINIMUM}"));
            }
        };
        let mut rules = configuration.validate()?;
        for rule in &mut rules {
            rule.has_no_minimum_size = has_no_minimum_size;
        }
        self.set_rules(&rules).await?;
        Ok(minimum_size_header(&rules).into_response())
    }

    pub(super) async fn delete_lifecycle(&self) -> Result<Response> {
        self.set_rules(&[]).await?;
        Ok(done())
    }

    /// Shows what takes effect. The policies may differ from the stored rules, after a failure or an operator's change.
    pub(super) async fn get_lifecycle(&self) -> Result<Response> {
        let entry = self.bucket_entry().await?.unwrap_or_default();
        let mut rules = stored_rules(&entry);
        let known = self.expiries().await?;
        let own = known.iter().filter(|expiry| self.is_own(expiry));
        let mut actual: BTreeMap<_, _> = own
            .map(|expiry| (key_of(&expiry.prefix), expiry.seconds / DAY))
            .collect();

        let mut lapsed = Vec::new();
        for (prefix, days) in expiry_by_prefix(&rules) {
            if actual.get(prefix) == Some(&days.into()) {
                actual.remove(prefix);
            } else {
                lapsed.push(prefix.to_owned());
            }
        }
        for rule in &mut rules {
            rule.is_disabled |= rule.days.is_some() && lapsed.contains(&rule.prefix);
        }
        rules.extend(actual.into_iter().map(|(prefix, days)| Rule {
            id: id_of_policy(&prefix),
            prefix,
            days: u32::try_from(days.saturating_sub(1)).ok(),
            ..Rule::default()
        }));
        self.show_version_expiry(&mut rules).await?;
        if rules.is_empty() {
            return Code::NoSuchLifecycleConfiguration.fail("the bucket has no lifecycle rules");
        }
        let xml = Xml::default().groups("Rule", rules.iter().map(Rule::to_xml));
        let response = self.answer("LifecycleConfiguration", xml).await?;
        Ok((minimum_size_header(&rules), response).into_response())
    }
}
