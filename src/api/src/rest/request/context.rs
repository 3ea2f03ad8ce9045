//! Options of requests: the freshness of reads, and the idempotency key of writes.

use axum::extract::FromRequestParts;
use axum::http::HeaderName;
use axum::http::request::Parts;
use serde::Deserialize;
use utoipa::{IntoParams, ToSchema};
use zephyrfs_service::{Freshness, RequestContext, Scope};

use super::deadline::Deadline;
use super::query::QueryPairs;
use crate::freshness::{Parameter, parse_freshness};
use crate::rest::api_error::ApiError;
use crate::rest::dto::{BatchIdempotencyKey, IdempotencyKey, Span};
use crate::rest::span::parse_span;
use crate::rest::state::RestState;

/// Header with the idempotency key.
const IDEMPOTENCY_KEY: HeaderName = HeaderName::from_static("idempotency-key");

/// Query parameters for the freshness of a read.
#[derive(IntoParams)]
#[into_params(parameter_in = Query)]
#[allow(dead_code, reason = "describes what `ReadContext` reads")]
pub(in crate::rest) struct FreshnessParams {
    /// Consistency of the read. `linearizable` (default) includes every write that was acknowledged before. `leader`
    /// gives the same guarantee, confirmed by the leader. `local` returns the state of this replica, which can be
    /// stale.
    #[param(inline)]
    consistency: Option<ConsistencyLevel>,
    /// `X-Applied-Index` of an earlier response of any replica. The read includes all changes up to this index. It
    /// waits for them until the deadline.
    #[param(minimum = 0, maximum = 18_446_744_073_709_551_615_u64)]
    at_least: Option<u64>,
    /// Maximum staleness with `consistency=local`, such as `2s`.
    #[param(value_type = Option<Span>)]
    max_staleness: Option<String>,
}

/// Consistency of a read.
#[derive(Deserialize, ToSchema)]
#[serde(rename_all = "lowercase")]
#[schema(as = Consistency)]
#[allow(dead_code, reason = "describes what `ReadContext` reads")]
pub(in crate::rest) enum ConsistencyLevel {
    /// Includes every write that was acknowledged before.
    Linearizable,
    /// The same guarantee, confirmed by the leader.
    Leader,
    /// State of this replica.
    Local,
}

/// Header parameter for the idempotency key of a write.
#[derive(IntoParams)]
#[into_params(parameter_in = Header)]
#[allow(dead_code, reason = "describes what `WriteContext` reads")]
pub(in crate::rest) struct IdempotencyParams {
    /// Any unique key. Repeating the request with the same key within `limits.idempotency_ttl` (default: 24 hours) has
    /// no further effect. A different request with the same key is rejected.
    #[param(rename = "Idempotency-Key", value_type = Option<IdempotencyKey>)]
    idempotency_key: Option<String>,
}

/// Header parameter for the idempotency key of a request with several files.
#[derive(IntoParams)]
#[into_params(parameter_in = Header)]
#[allow(dead_code, reason = "describes what `WriteContext` reads")]
pub(in crate::rest) struct BatchIdempotencyParams {
    /// Any unique key. It covers each file by its position in the request: repeat a request with the same files in the
    /// same order.
    #[param(rename = "Idempotency-Key", value_type = Option<BatchIdempotencyKey>)]
    idempotency_key: Option<String>,
}

/// Extracts the context of a read.
pub(in crate::rest) struct ReadContext(pub(in crate::rest) RequestContext);

/// Extracts the context of a write.
pub(in crate::rest) struct WriteContext(pub(in crate::rest) RequestContext);

impl FromRequestParts<RestState> for ReadContext {
    type Rejection = ApiError;

    async fn from_request_parts(parts: &mut Parts, state: &RestState) -> Result<Self, ApiError> {
        let Deadline(deadline) = Deadline::of(parts, state);
        Ok(Self(RequestContext {
            idempotency_key: None,
            freshness: freshness_in(parts.uri.query().unwrap_or_default())?,
            deadline: Some(deadline),
            scope: parts.extensions.get::<Scope>().cloned().unwrap_or_default(),
            process: None,
        }))
    }
}

impl FromRequestParts<RestState> for WriteContext {
    type Rejection = ApiError;

    async fn from_request_parts(parts: &mut Parts, state: &RestState) -> Result<Self, ApiError> {
        let Deadline(deadline) = Deadline::of(parts, state);
        let mut keys = parts.headers.get_all(IDEMPOTENCY_KEY).iter();
        let key = match (keys.next(), keys.next()) {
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
        let max_length = state.service.limits().max_id_length;
        if key.is_some_and(|key| key.len() > max_length || key.contains('\t')) {
            return Err(ApiError::invalid(format!(
                "Idempotency-Key: must be at most {max_length} printable ASCII characters"
            )));
        }
        Ok(Self(RequestContext {
            idempotency_key: key.map(str::to_owned),
            freshness: Freshness::default(),
            deadline: Some(deadline),
            scope: parts.extensions.get::<Scope>().cloned().unwrap_or_default(),
            process: None,
        }))
    }
}

fn freshness_in(query: &str) -> Result<Freshness, ApiError> {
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
