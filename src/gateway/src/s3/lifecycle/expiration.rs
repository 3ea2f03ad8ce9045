//! The header `x-amz-expiration`, which says when an object expires.
//!
//! Asking for the policies would add a call to every read and write, so the gateway keeps them for a few seconds.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use axum::response::Response;
use parking_lot::Mutex;
use percent_encoding::utf8_percent_encode;
use tokio::sync::OnceCell;

use super::rules::Rule;
use super::{DAY, Expiry, id_of_policy, stored_rules};
use crate::failure::{Code, Result};
use crate::files::{PATH, set, text};
use crate::s3::call::{Call, id_of, key_of};

/// Changes through other gateways, and those of operators, show after this time.
const MAX_AGE: Duration = Duration::from_secs(10);

/// Pairs of an access key and a bucket in the cache.
const MAX_ENTRIES: usize = 4_096;

/// An HTTP date cannot state a time after the year 9999.
const LAST_DATE: u64 = 253_402_300_799;

/// The id of an expiry that an operator has set.
const OPERATOR_ID: &str = "policy";

struct NamedExpiry {
    expiry: Expiry,
    rule_id: String,
}

/// The expiries that apply in a bucket. Concurrent requests share one lookup.
struct Lookup {
    began_at: Instant,
    expiries: OnceCell<Vec<NamedExpiry>>,
}

/// Lookups by bucket and access key. A caller may see only some policies, so callers share none.
#[derive(Default)]
pub(crate) struct ExpiryCache(Mutex<HashMap<(String, String), Arc<Lookup>>>);

impl ExpiryCache {
    fn lookup(&self, bucket: &str, key_id: &str) -> Arc<Lookup> {
        let name = (bucket.to_owned(), key_id.to_owned());
        let mut lookups = self.0.lock();
        if let Some(known) = lookups.get(&name)
            && known.began_at.elapsed() < MAX_AGE
        {
            return Arc::clone(known);
        }
        if lookups.len() >= MAX_ENTRIES {
            lookups.clear();
        }
        let lookup = Arc::new(Lookup {
            began_at: Instant::now(),
            expiries: OnceCell::new(),
        });
        lookups.insert(name, Arc::clone(&lookup));
        lookup
    }

    pub(super) fn forget(&self, bucket: &str) {
        self.0.lock().retain(|(known, _), _| known != bucket);
    }
}

/// Returns the id of the rule that an expiry comes from.
fn rule_id(expiry: &Expiry, rules: &[Rule]) -> String {
    if !expiry.is_from_rule {
        return OPERATOR_ID.to_owned();
    }
    let prefix = key_of(&expiry.prefix);
    let is_origin = |rule: &&Rule| {
        let seconds = rule.days.map(|days| (u64::from(days) + 1) * DAY);
        !rule.is_disabled && prefix.starts_with(&rule.prefix) && seconds == Some(expiry.seconds)
    };
    match rules.iter().find(is_origin) {
        Some(rule) => rule.id.clone(),
        None => id_of_policy(&prefix),
    }
}

impl NamedExpiry {
    fn header(&self, written_at: SystemTime) -> String {
        let written_at = written_at.duration_since(UNIX_EPOCH).unwrap_or_default();
        let mut end = written_at.as_secs().saturating_add(self.expiry.seconds);
        // S3 names the midnight after the last day of a rule. The policy deletes the object within the following day.
        if self.expiry.is_from_rule {
            end -= end % DAY;
        }
        let date = httpdate::fmt_http_date(UNIX_EPOCH + Duration::from_secs(end.min(LAST_DATE)));
        let rule_id = utf8_percent_encode(&self.rule_id, PATH);
        format!("expiry-date=\"{date}\", rule-id=\"{rule_id}\"")
    }
}

impl Call {
    async fn expiries_in_bucket(&self) -> Result<Vec<NamedExpiry>> {
        let folder = id_of(&self.bucket, "");
        let mut expiries = self.expiries().await?;
        expiries.retain(|expiry| expiry.prefix.starts_with(&folder) || folder.starts_with(&expiry.prefix));
        let mut rules = Vec::new();
        if expiries.iter().any(|expiry| expiry.is_from_rule) {
            match self.files.look_up(self.files.api().file_info(&folder)).await {
                Ok(entry) => rules = stored_rules(&entry.file_info.unwrap_or_default()),
                // A caller whose prefix is inside the bucket cannot see its entry.
                Err(failure) if matches!(failure.code, Code::NoSuchKey | Code::AccessDenied) => {}
                Err(failure) => return Err(failure),
            }
        }
        let named = |expiry| NamedExpiry {
            rule_id: rule_id(&expiry, &rules),
            expiry,
        };
        Ok(expiries.into_iter().map(named).collect())
    }

    /// Returns true if the request reads or writes the current version of an object.
    pub(in crate::s3) fn reports_expiration(&self, resource: &str) -> bool {
        let operation = (self.request.method.as_str(), resource);
        let is_transfer = matches!(operation, ("GET" | "HEAD" | "PUT", "") | ("POST", "uploadId"));
        // Folders never expire.
        let is_folder = self.key.is_empty() || self.key.ends_with('/');
        is_transfer && !is_folder && self.parameter("versionId").is_none()
    }

    /// Runs such an operation, and adds the header to its response.
    pub(in crate::s3) async fn with_expiration(
        &self,
        operation: impl Future<Output = Result<Response>>,
    ) -> Result<Response> {
        let lookup = self.files.gateway.expiries.lookup(&self.bucket, &self.key_id);
        let load = || async {
            // The operation may have taken effect, so it must not fail because of this header.
            Box::pin(self.expiries_in_bucket()).await.unwrap_or_else(|error| {
                tracing::debug!(%error, "Cannot read the expiry of a bucket");
                Vec::new()
            })
        };
        let (response, expiries) = tokio::join!(operation, lookup.expiries.get_or_init(load));
        let mut response = response?;

        let id = self.id();
        let covering = expiries
            .iter()
            .filter(|named| id.starts_with(&named.expiry.prefix));
        if let Some(named) = covering.max_by_key(|named| named.expiry.prefix.len()) {
            // Only the response to a write lacks this header.
            let modified = text(response.headers(), "last-modified");
            let written_at = modified.and_then(|date| httpdate::parse_http_date(date).ok());
            let header = named.header(written_at.unwrap_or_else(SystemTime::now));
            set(response.headers_mut(), "x-amz-expiration", &header)?;
        }
        Ok(response)
    }
}
