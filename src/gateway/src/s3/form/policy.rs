//! The signed policy of a form: until when it is valid, and what its fields may be.

use std::collections::BTreeMap;
use std::ops::RangeInclusive;

use data_encoding::BASE64;
use serde::Deserialize;
use serde_json::Value;
use zephyrfs_runtime::UtcTime;

use crate::failure::{Code, Failure, Result};

/// Fields that need no condition: those of the signature, and those that can only make an upload fail.
const EXEMPT: [&str; 4] = ["awsaccesskeyid", "policy", "signature", "x-amz-signature"];
const EXEMPT_PREFIXES: [&str; 2] = ["x-ignore-", "x-amz-checksum-"];

#[derive(Deserialize)]
struct Document {
    expiration: String,
    conditions: Vec<Value>,
}

struct Condition {
    /// In lowercase.
    field: String,
    value: String,
    is_prefix: bool,
}

pub(in crate::s3) struct Policy {
    expires_at: i64,
    conditions: Vec<Condition>,
    /// The permitted sizes of the file.
    pub(in crate::s3) sizes: RangeInclusive<u64>,
}

fn invalid(reason: impl std::fmt::Display) -> Failure {
    Code::InvalidPolicyDocument.with(format!("the policy of the form is invalid: {reason}"))
}

fn size(value: &Value) -> Option<u64> {
    value.as_u64().or_else(|| value.as_str()?.parse().ok())
}

/// Rewrites what S3 permits in a policy beyond JSON: a comma after the last item, and the escapes `\$` and `\v`.
fn to_strict_json(policy: &[u8]) -> Vec<u8> {
    let mut json = Vec::with_capacity(policy.len());
    let mut is_in_string = false;
    let mut bytes = policy.iter().copied();
    while let Some(byte) = bytes.next() {
        match byte {
            b'\\' if is_in_string => match bytes.next() {
                Some(b'$') => json.push(b'$'),
                Some(b'v') => json.extend(br"\u000b"),
                escaped => json.extend([byte].into_iter().chain(escaped)),
            },
            b']' | b'}' if !is_in_string => {
                json.truncate(json.trim_ascii_end().len());
                json.pop_if(|last| *last == b',');
                json.push(byte);
            }
            _ => {
                is_in_string ^= byte == b'"';
                json.push(byte);
            }
        }
    }
    json
}

impl Condition {
    fn holds(&self, actual: &str) -> bool {
        if !self.is_prefix {
            return actual == self.value;
        }
        // A browser takes the last of several types, so `image/png, text/html` must not pass as an image.
        if self.field == "content-type" {
            return actual
                .split(',')
                .all(|kind| kind.trim_start().starts_with(&self.value));
        }
        actual.starts_with(&self.value)
    }
}

impl Policy {
    /// Parses the field `policy`, which is JSON in Base64.
    pub(in crate::s3) fn parse(encoded: &str) -> Result<Self> {
        // Some libraries break Base64 into lines.
        let encoded: String = encoded.split_ascii_whitespace().collect();
        let text = BASE64
            .decode(encoded.as_bytes())
            .map_err(|_| invalid("it must be in Base64"))?;
        let document: Document = serde_json::from_slice(&to_strict_json(&text)).map_err(invalid)?;
        let expiration = UtcTime::parse_rfc3339(&document.expiration);
        let Some(expiration) = expiration.filter(|_| document.expiration.contains('T')) else {
            return Err(invalid(
                "the expiration must be a time such as 2030-01-31T12:00:00Z",
            ));
        };
        let mut policy = Self {
            expires_at: expiration.as_seconds(),
            conditions: Vec::new(),
            sizes: 0..=u64::MAX,
        };
        for condition in &document.conditions {
            let added = policy.add(condition);
            added.ok_or_else(|| invalid(format_args!("{:.200} is no condition", condition.to_string())))?;
        }
        Ok(policy)
    }

    /// Returns `None` if the value is no condition.
    fn add(&mut self, condition: &Value) -> Option<()> {
        let mut require = |field: &str, value: &Value, is_prefix| {
            self.conditions.push(Condition {
                field: field.to_ascii_lowercase(),
                value: value.as_str()?.to_owned(),
                is_prefix,
            });
            Some(())
        };
        if let Some(fields) = condition.as_object().filter(|fields| !fields.is_empty()) {
            return fields
                .iter()
                .try_for_each(|(field, value)| require(field, value, false));
        }
        let [operator, first, second] = condition.as_array()?.as_slice() else {
            return None;
        };
        match operator.as_str()?.to_ascii_lowercase().as_str() {
            "eq" => require(first.as_str()?.strip_prefix('$')?, second, false),
            "starts-with" => require(first.as_str()?.strip_prefix('$')?, second, true),
            "content-length-range" => {
                self.sizes = size(first)?.max(*self.sizes.start())..=size(second)?.min(*self.sizes.end());
                Some(())
            }
            _ => None,
        }
    }

    /// Checks that each condition holds, and that each field has one. The holder of a form could otherwise add any field.
    pub(in crate::s3) fn check(&self, fields: &BTreeMap<String, String>, now: i64) -> Result<()> {
        if now > self.expires_at {
            return Code::AccessDenied.fail("the form has expired; ask for a new one");
        }
        for condition in &self.conditions {
            let Condition { field, value, .. } = condition;
            if !condition.holds(fields.get(field).map_or("", String::as_str)) {
                let relation = if condition.is_prefix { "start with" } else { "be" };
                return Code::AccessDenied.fail(format!(
                    "by the policy of the form, {field} must {relation} {value:?}"
                ));
            }
        }
        let is_covered = |name: &str| {
            EXEMPT.contains(&name)
                || EXEMPT_PREFIXES.iter().any(|prefix| name.starts_with(prefix))
                || self.conditions.iter().any(|condition| condition.field == name)
        };
        match fields.keys().find(|name| !is_covered(name)) {
            Some(name) => Code::AccessDenied.fail(format!(
                "the policy of the form has no condition for the field {name:.100}"
            )),
            None => Ok(()),
        }
    }
}
