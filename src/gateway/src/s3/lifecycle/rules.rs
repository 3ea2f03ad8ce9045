//! Lifecycle rules as clients send them and as they are stored, and the expiry that they stand for.

use std::collections::{BTreeMap, BTreeSet};

use serde::de::IgnoredAny;
use serde::{Deserialize, Serialize};
use zephyrfs_runtime::UtcTime;

use crate::failure::{Code, Result};
use crate::s3::xml::Xml;

const MAX_RULES: usize = 100;
const MAX_ID: usize = 255;

/// With the day that is added, this is the longest expiry of a policy.
const MAX_DAYS: u32 = 36_499;

#[derive(Deserialize)]
pub(in crate::s3) struct Configuration {
    #[serde(rename = "Rule")]
    rules: Vec<StatedRule>,
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase", deny_unknown_fields)]
struct StatedRule {
    #[serde(rename = "ID")]
    id: Option<String>,
    status: String,
    /// The older form of a filter.
    prefix: Option<String>,
    filter: Option<Filter<Filter<IgnoredAny>>>,
    expiration: Option<Expiration>,
    abort_incomplete_multipart_upload: Option<Abort>,
    noncurrent_version_expiration: Option<NoncurrentExpiration>,
    #[serde(default)]
    transition: Vec<Transition>,
    #[serde(default)]
    noncurrent_version_transition: Vec<IgnoredAny>,
}

/// The type is not recursive, so no document can exhaust the stack.
#[derive(Deserialize)]
#[serde(rename_all = "PascalCase", deny_unknown_fields)]
struct Filter<Inner> {
    prefix: Option<String>,
    and: Option<Inner>,
    #[serde(default)]
    tag: Vec<IgnoredAny>,
    object_size_greater_than: Option<IgnoredAny>,
    object_size_less_than: Option<IgnoredAny>,
}

#[derive(Default, PartialEq, Deserialize)]
#[serde(rename_all = "PascalCase", deny_unknown_fields)]
struct Expiration {
    days: Option<i64>,
    date: Option<String>,
    expired_object_delete_marker: Option<bool>,
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Transition {
    date: Option<String>,
}

/// The way in which a filter states its prefix.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(in crate::s3) enum FilterForm {
    #[default]
    Prefix,
    Empty,
    And,
}

impl FilterForm {
    fn is_default(&self) -> bool {
        *self == Self::default()
    }
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase", deny_unknown_fields)]
struct Abort {
    days_after_initiation: i64,
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase", deny_unknown_fields)]
struct NoncurrentExpiration {
    noncurrent_days: Option<i64>,
    newer_noncurrent_versions: Option<u32>,
}

/// A valid rule.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub(in crate::s3) struct Rule {
    pub(in crate::s3) id: String,
    pub(in crate::s3) prefix: String,
    /// The prefix is outside of a filter. Clients compare what they read with what they wrote.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub(in crate::s3) has_old_form: bool,
    #[serde(skip_serializing_if = "FilterForm::is_default")]
    pub(in crate::s3) filter_form: FilterForm,
    /// The request has lifted the minimum size for transitions. No rule has one, but Terraform waits until it reads the value back.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub(in crate::s3) has_no_minimum_size: bool,
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub(in crate::s3) is_disabled: bool,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(in crate::s3) days: Option<u32>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(in crate::s3) upload_days: Option<u32>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(in crate::s3) version_days: Option<u32>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(in crate::s3) removes_markers: Option<bool>,
}

fn days(stated: Option<i64>) -> Result<Option<u32>> {
    let valid = |days| match u32::try_from(days) {
        Ok(days @ 1..=MAX_DAYS) => Ok(days),
        _ => Code::InvalidArgument.fail(format!("a number of days must be 1 to {MAX_DAYS}")),
    };
    stated.map(valid).transpose()
}

impl<Inner> Filter<Inner> {
    /// A rule that ignored the rest of its filter would delete too much.
    fn into_parts(self) -> Result<(Option<String>, Option<Inner>)> {
        if !self.tag.is_empty()
            || self.object_size_greater_than.is_some()
            || self.object_size_less_than.is_some()
        {
            return Code::NotImplemented
                .fail("a lifecycle rule can filter only by prefix, not by tag or size");
        }
        Ok((self.prefix, self.and))
    }
}

fn check_date(text: &str) -> Result<()> {
    match UtcTime::parse_rfc3339(text) {
        Some(date) if date.is_midnight() => Ok(()),
        _ => Code::InvalidArgument.fail("a date must be midnight in UTC, such as 2030-01-31T00:00:00Z"),
    }
}

fn prefix_of(filter: Filter<Filter<IgnoredAny>>) -> Result<(String, FilterForm)> {
    let (outer, inner) = filter.into_parts()?;
    match (outer, inner.map(Filter::into_parts).transpose()?) {
        (Some(prefix), None) => Ok((prefix, FilterForm::Prefix)),
        (None, None | Some((None, None))) => Ok((String::new(), FilterForm::Empty)),
        (None, Some((Some(prefix), None))) => Ok((prefix, FilterForm::And)),
        _ => Code::MalformedXML.fail("a filter can have only one prefix"),
    }
}

impl StatedRule {
    fn validate(self, position: usize) -> Result<Rule> {
        if self.expiration == Some(Expiration::default()) {
            return Code::MalformedXML.fail("an Expiration needs Days or ExpiredObjectDeleteMarker");
        }
        let expiration = self.expiration.unwrap_or_default();
        let transition_dates = self.transition.iter().flat_map(|transition| &transition.date);
        for date in transition_dates.chain(&expiration.date) {
            check_date(date)?;
        }
        let has_transition = !self.transition.is_empty() || !self.noncurrent_version_transition.is_empty();
        if has_transition || expiration.date.is_some() {
            return Code::NotImplemented
                .fail("a lifecycle rule can have neither a transition nor a date; use Days");
        }
        let has_old_form = self.prefix.is_some();
        let (prefix, filter_form) = match (self.prefix, self.filter) {
            (Some(prefix), None) => (prefix, FilterForm::default()),
            (None, Some(filter)) => prefix_of(filter)?,
            // S3 does not take a forgotten filter for the whole bucket either.
            _ => {
                return Code::MalformedXML
                    .fail("a rule needs either a Filter, which may be empty, or a Prefix");
            }
        };
        let versions = self.noncurrent_version_expiration;
        if versions
            .as_ref()
            .is_some_and(|versions| versions.newer_noncurrent_versions.is_some())
        {
            return Code::NotImplemented
                .fail("a lifecycle rule cannot count versions; use only NoncurrentDays");
        }
        let rule = Rule {
            id: self
                .id
                .filter(|id| !id.is_empty())
                .unwrap_or_else(|| format!("rule-{}", position + 1)),
            prefix,
            has_old_form,
            filter_form,
            has_no_minimum_size: false,
            is_disabled: match self.status.as_str() {
                "Enabled" => false,
                "Disabled" => true,
                _ => return Code::MalformedXML.fail("the Status of a rule must be Enabled or Disabled"),
            },
            days: days(expiration.days)?,
            upload_days: days(
                self.abort_incomplete_multipart_upload
                    .map(|abort| abort.days_after_initiation),
            )?,
            version_days: days(versions.map(|versions| versions.noncurrent_days.unwrap_or_default()))?,
            removes_markers: expiration.expired_object_delete_marker,
        };
        if rule.id.len() > MAX_ID
            || rule.id.contains(char::is_control)
            || rule.prefix.contains(char::is_control)
        {
            return Code::InvalidArgument.fail(format!(
                "the ID of a rule can have {MAX_ID} bytes, and neither it nor the prefix a control character"
            ));
        }
        if !rule.has_action() {
            return Code::InvalidRequest.fail("a rule needs an action");
        }
        Ok(rule)
    }
}

impl Configuration {
    pub(in crate::s3) fn validate(self) -> Result<Vec<Rule>> {
        if self.rules.len() > MAX_RULES {
            return Code::InvalidRequest.fail(format!("a bucket can have {MAX_RULES} lifecycle rules"));
        }
        let numbered = self.rules.into_iter().enumerate();
        let rules = numbered.map(|(position, rule)| rule.validate(position));
        let rules: Vec<_> = rules.collect::<Result<_>>()?;
        let ids: BTreeSet<_> = rules.iter().map(|rule| &rule.id).collect();
        if ids.len() < rules.len() {
            return Code::InvalidArgument.fail("each rule needs its own ID");
        }
        Ok(rules)
    }
}

impl Rule {
    pub(super) fn has_action(&self) -> bool {
        self.days.or(self.upload_days).or(self.version_days).is_some() || self.removes_markers.is_some()
    }

    pub(in crate::s3) fn to_xml(&self) -> Xml {
        let mut xml = Xml::default().text("ID", &self.id);
        xml = if self.has_old_form {
            xml.text("Prefix", &self.prefix)
        } else {
            let prefix = Xml::default().text("Prefix", &self.prefix);
            let filter = match self.filter_form {
                FilterForm::Prefix => prefix,
                FilterForm::Empty => Xml::default(),
                FilterForm::And => Xml::default().group("And", prefix),
            };
            xml.group("Filter", filter)
        };
        let expiration = (self.days.is_some() || self.removes_markers.is_some()).then(|| {
            Xml::default()
                .optional("Days", self.days)
                .optional("ExpiredObjectDeleteMarker", self.removes_markers)
        });
        let versions = self
            .version_days
            .map(|days| Xml::default().text("NoncurrentDays", days));
        let uploads = self
            .upload_days
            .map(|days| Xml::default().text("DaysAfterInitiation", days));
        xml.text("Status", if self.is_disabled { "Disabled" } else { "Enabled" })
            .groups("Expiration", expiration)
            .groups("NoncurrentVersionExpiration", versions)
            .groups("AbortIncompleteMultipartUpload", uploads)
    }
}

/// Returns the days after which the policy of each prefix deletes a file.
///
/// In S3 the shortest of overlapping rules applies, but among policies the longest prefix. S3 also waits for the next midnight,
/// so each policy gets one more day.
pub(in crate::s3) fn expiry_by_prefix(rules: &[Rule]) -> BTreeMap<&str, u32> {
    days_by_prefix(rules, |rule| rule.days)
}

/// Like [`expiry_by_prefix`], for the days after which a noncurrent version leaves the list.
pub(super) fn version_expiry_by_prefix(rules: &[Rule]) -> BTreeMap<&str, u32> {
    days_by_prefix(rules, |rule| rule.version_days)
}

fn days_by_prefix(rules: &[Rule], days_of: fn(&Rule) -> Option<u32>) -> BTreeMap<&str, u32> {
    let expiring = rules
        .iter()
        .filter(|rule| !rule.is_disabled)
        .filter_map(|rule| Some((rule.prefix.as_str(), days_of(rule)?)));
    let with_shortest = |(prefix, own): (&'_ str, u32)| {
        let covering = expiring.clone().filter(|(other, _)| prefix.starts_with(other));
        covering
            .map(|(_, days)| days)
            .fold(own, u32::min)
            .saturating_add(1)
    };
    expiring
        .clone()
        .map(|rule| (rule.0, with_shortest(rule)))
        .collect()
}
