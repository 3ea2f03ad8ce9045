//! Options of requests: the freshness of reads, and the idempotency key of writes.

use axum::http::{HeaderMap, HeaderName};
use zephyrfs_service::{Freshness, Limits};

use super::query::QueryPairs;
use crate::freshness::{Parameter, parse_freshness};
use crate::rest::api_error::ApiError;
use crate::rest::span::parse_span;

/// Header with the idempotency key.
const IDEMPOTENCY_KEY: HeaderName = HeaderName::from_static("idempotency-key");

pub(super) fn idempotency_key_in(headers: &HeaderMap, limits: &Limits) -> Result<Option<String>, ApiError> {
    let mut keys = headers.get_all(IDEMPOTENCY_KEY).iter();
    let key =
        match (keys.next(), keys.next()) {
            (None, _) => None,
            (Some(key), None) => Some(key.to_str().map_err(|_| {
                ApiError::invalid("Idempotency-Key: must consist of printable ASCII characters")
            })?),
            (Some(_), Some(_)) => return Err(ApiError::invalid("Idempotency-Key: must be given once")),
        };
    if key.is_some_and(str::is_empty) {
        return Err(ApiError::invalid(
            "Idempotency-Key: must not be empty; leave it out instead",
        ));
    }
    // A request that has nothing to change never gets as far as using its key.
    let max_length = limits.max_id_length;
    if key.is_some_and(|key| key.len() > max_length || key.contains('\t')) {
        return Err(ApiError::invalid(format!(
            "Idempotency-Key: must be at most {max_length} printable ASCII characters"
        )));
    }
    Ok(key.map(str::to_owned))
}

pub(super) fn freshness_in(query: &str) -> Result<Freshness, ApiError> {
    let pairs = QueryPairs::new(query);
    let consistency = pairs.one("consistency")?;
    let at_least = pairs.one("at_least")?;
    let max_staleness = pairs.one("max_staleness")?;
    if max_staleness
        .as_deref()
        .is_some_and(|span| parse_span(span).is_none())
    {
        return Err(ApiError::invalid(
            "max_staleness: must be a duration such as 500ms, 2s or 1m",
        ));
    }
    // Other reads are never stale, so the limit has no effect on them.
    let bound = max_staleness.filter(|_| consistency.as_deref() == Some("local"));
    let parameter = |name, value| Parameter { name, value };
    Ok(parse_freshness(
        parameter("consistency", consistency.as_deref()),
        parameter("at_least", at_least.as_deref()),
        parameter("max_staleness", bound.as_deref()),
    )?)
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use zephyrfs_core::units::AppliedIndex;

    use super::freshness_in;
    use zephyrfs_service::{Consistency, Freshness};

    #[test]
    fn freshness_is_parsed_from_the_query() {
        assert_eq!(freshness_in("").unwrap(), Freshness::default());
        assert_eq!(
            freshness_in("consistency=local&at_least=7&max_staleness=2s&other=1").unwrap(),
            Freshness {
                consistency: Consistency::Local,
                at_least: Some(AppliedIndex::new(7)),
                max_staleness: Some(Duration::from_secs(2)),
            }
        );
        assert_eq!(freshness_in("max_staleness=2s").unwrap(), Freshness::default());
    }

    #[test]
    fn invalid_freshness_is_rejected_with_the_parameter_name() {
        for (query, name) in [
            ("consistency=", "consistency"),
            ("consistency=eventual", "consistency"),
            ("consistency=local&consistency=local", "consistency"),
            ("at_least=-1", "at_least"),
            ("at_least=x", "at_least"),
            ("max_staleness=soon", "max_staleness"),
            ("consistency=local&max_staleness=2", "max_staleness"),
        ] {
            let error = freshness_in(query).expect_err(query);
            assert!(format!("{error:?}").contains(&format!("\"{name}: ")), "{error:?}");
        }
    }
}
