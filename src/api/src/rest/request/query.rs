//! Parses queries. `safeguards` decides about the parameters that no handler reads.

use std::ops::RangeInclusive;

use percent_encoding::percent_decode_str;
use zephyrfs_service::Limits;

use crate::rest::api_error::ApiError;

/// A type that can be parsed from a query.
pub(in crate::rest) trait FromQuery: Sized {
    /// Parses the parameters of this type.
    ///
    /// # Errors
    /// 400 with the name of the invalid parameter.
    fn from_query(pairs: &QueryPairs<'_>, limits: &Limits) -> Result<Self, ApiError>;
}

/// The encoded names and values of a query.
#[derive(Debug, Clone, Copy)]
pub(in crate::rest) struct QueryPairs<'a>(&'a str);

impl<'a> QueryPairs<'a> {
    /// `query` is the part of the URI after the question mark.
    pub(in crate::rest) const fn new(query: &'a str) -> Self {
        Self(query)
    }

    /// Returns the names and values as they were sent.
    fn encoded(self) -> impl Iterator<Item = (&'a str, &'a str)> {
        let pairs = self
            .0
            .split('&')
            .map(|pair| pair.split_once('=').unwrap_or((pair, "")));
        pairs.filter(|(key, _)| !key.is_empty())
    }

    /// Returns all decoded values of a parameter.
    pub(in crate::rest) fn all(&self, name: &str) -> Result<Vec<String>, ApiError> {
        self.encoded()
            .filter(|(key, _)| decode(key).is_some_and(|key| key == name))
            .map(|(_, value)| decode(value).ok_or_else(|| ApiError::invalid(format!("{name}: is not UTF-8"))))
            .collect()
    }

    /// Returns the value of a parameter that may be given once.
    pub(in crate::rest) fn one(&self, name: &str) -> Result<Option<String>, ApiError> {
        let mut values = self.all(name)?;
        match values.len() {
            0 | 1 => Ok(values.pop()),
            many => Err(ApiError::invalid(format!(
                "{name}: must be given once, got {many} values"
            ))),
        }
    }

    /// Returns the value of a parameter that may be omitted, but not empty.
    pub(in crate::rest) fn not_empty(&self, name: &str) -> Result<Option<String>, ApiError> {
        match self.one(name)? {
            Some(value) if value.is_empty() => Err(ApiError::invalid(format!(
                "{name}: must not be empty; leave it out instead"
            ))),
            value => Ok(value),
        }
    }

    /// Returns the value of a parameter that is `true` or `false`. The default is false.
    pub(in crate::rest) fn flag(&self, name: &str) -> Result<bool, ApiError> {
        let value = self.one(name)?.map_or(Ok(false), |value| value.parse());
        value.map_err(|_| ApiError::invalid(format!("{name}: must be true or false")))
    }

    /// Returns the integer value of a parameter.
    pub(in crate::rest) fn number(
        &self,
        name: &str,
        range: RangeInclusive<i64>,
    ) -> Result<Option<i64>, ApiError> {
        let Some(text) = self.one(name)? else {
            return Ok(None);
        };
        // `parse` alone would accept a plus sign, which is invalid in JSON and OpenAPI.
        let number = Some(text.as_str())
            .filter(|text| !text.starts_with('+'))
            .and_then(|text| text.parse().ok())
            .filter(|number| range.contains(number));
        match number {
            Some(number) => Ok(Some(number)),
            None => Err(ApiError::invalid(format!(
                "{name}: must be a whole number from {} to {}, got {text:?}",
                range.start(),
                range.end()
            ))),
        }
    }
}

/// Decodes a part of a query. `None` if it is not UTF-8.
fn decode(part: &str) -> Option<String> {
    let spaced = part.replace('+', " ");
    percent_decode_str(&spaced)
        .decode_utf8()
        .ok()
        .map(|text| text.into_owned())
}

#[cfg(test)]
mod tests {
    use axum::body::to_bytes;
    use axum::response::IntoResponse as _;
    use futures::executor::block_on;

    use super::QueryPairs;
    use crate::rest::api_error::ApiError;

    fn details<T>(result: Result<T, ApiError>) -> String {
        let response = result.err().expect("must be rejected").into_response();
        assert_eq!(response.status(), 400);
        let body = block_on(to_bytes(response.into_body(), 10_000)).unwrap();
        let body: serde_json::Value = serde_json::from_slice(&body).unwrap();
        body["details"].as_str().unwrap().to_owned()
    }

    #[test]
    fn values_are_found_by_name_and_decoded() {
        let pairs = QueryPairs::new("a=1&b=x%26y+z&a=%C3%BC&flag&=empty&c%2Fd=e");
        assert_eq!(pairs.all("a").unwrap(), ["1", "ü"]);
        assert_eq!(pairs.one("b").unwrap().as_deref(), Some("x&y z"));
        assert_eq!(pairs.one("flag").unwrap().as_deref(), Some(""));
        assert_eq!(pairs.one("c/d").unwrap().as_deref(), Some("e"));
        assert_eq!(pairs.one("missing").unwrap(), None);
    }

    #[test]
    fn invalid_values_are_rejected_with_the_parameter_name() {
        let pairs = QueryPairs::new("twice=1&twice=2&latin=%FC&empty=&n=1001&s=+5&f=1.0&%FF=1");
        assert_eq!(
            details(pairs.one("twice")),
            "twice: must be given once, got 2 values"
        );
        assert_eq!(details(pairs.one("latin")), "latin: is not UTF-8");
        assert_eq!(
            details(pairs.not_empty("empty")),
            "empty: must not be empty; leave it out instead"
        );
        assert_eq!(
            details(pairs.number("n", 1..=1_000)),
            "n: must be a whole number from 1 to 1000, got \"1001\""
        );
        for name in ["s", "f", "empty", "latin"] {
            assert!(pairs.number(name, 0..=10_000).is_err(), "{name}");
        }
        assert_eq!(QueryPairs::new("n=%2B5").number("n", 0..=9).ok(), None);
        assert_eq!(
            QueryPairs::new("n=1000").number("n", 1..=1_000).unwrap(),
            Some(1_000)
        );
    }
}
