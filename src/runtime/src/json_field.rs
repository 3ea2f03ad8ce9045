//! Log fields with lists or objects. A `tracing` field can only be a number, a string or an error. Errors are the only
//! type that a visitor can downcast, so the JSON value is wrapped in one. Strings that look like JSON stay strings.

use std::error::Error;
use std::fmt;

use serde::Serialize;
use serde_json::Value as Json;

/// JSON value of a `tracing` field. Implements `Error` only for transport; see the module.
#[derive(Debug)]
pub struct JsonField(Json);

impl JsonField {
    /// Returns the JSON value.
    pub fn value(&self) -> &Json {
        &self.0
    }
}

impl fmt::Display for JsonField {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}", self.0)
    }
}

impl Error for JsonField {}

/// Converts `value` to a field that is logged as JSON: `info!(addresses = json(&addresses), "Node registered")`. It is
/// not truncated, so its size must be limited.
pub fn json<T: Serialize + ?Sized>(value: &T) -> Box<dyn Error + Send + Sync> {
    let json = serde_json::to_value(value)
        .unwrap_or_else(|error| Json::String(format!("(cannot be converted to JSON: {error})")));
    Box::new(JsonField(json))
}
