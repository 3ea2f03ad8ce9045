//! Validated value of a setting.

use std::fmt;
use std::time::Duration;

use serde_json::{Value as Json, json};
use zephyrfs_runtime::duration;

use super::secret::Secret;

/// Validated value of a setting.
#[derive(Debug, Clone, PartialEq)]
pub(crate) enum Value {
    /// Optional setting without a value.
    Unset,
    Boolean(bool),
    /// Port, count or number of bytes.
    Integer(u64),
    /// Fraction.
    Ratio(f64),
    Duration(Duration),
    /// Path, name, address or choice.
    Text(String),
    /// List of addresses or CORS origins.
    List(Vec<String>),
    /// Value that is masked in all output.
    Secret(Secret),
}

impl Value {
    /// Converts the value to JSON for deserialization into the typed configuration.
    pub(crate) fn to_json(&self) -> Json {
        match self {
            Self::Unset => Json::Null,
            Self::Boolean(on) => json!(on),
            Self::Integer(number) => json!(number),
            Self::Ratio(ratio) => json!(ratio),
            Self::Duration(span) => json!({ "secs": span.as_secs(), "nanos": span.subsec_nanos() }),
            Self::Text(text) => json!(text),
            Self::List(items) => json!(items),
            Self::Secret(secret) => json!(secret.expose()),
        }
    }
}

impl fmt::Display for Value {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Unset => f.write_str("not set"),
            Self::Boolean(on) => write!(f, "{on}"),
            Self::Integer(number) => write!(f, "{number}"),
            Self::Ratio(ratio) => write!(f, "{ratio}"),
            Self::Duration(span) => f.write_str(&duration::to_text(*span)),
            Self::Text(text) => f.write_str(text),
            Self::List(items) if items.is_empty() => f.write_str("not set"),
            Self::List(items) => f.write_str(&items.join(",")),
            Self::Secret(secret) => write!(f, "{secret}"),
        }
    }
}
