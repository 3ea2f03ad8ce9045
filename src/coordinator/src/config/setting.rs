//! Reads the value of a setting.

use serde_json::Value as Json;
pub(crate) use zephyrfs_runtime::settings::{DefaultValue, Setting};

use super::error::ConfigError;
use super::excerpt::excerpt;
use super::kind;
use super::origin::Origin;
use super::value::Value;

/// Parses and validates `raw`. Null or an empty string unsets an optional setting.
///
/// # Errors
/// `ConfigError::Invalid` if the value is invalid, or empty although the setting is required.
pub(crate) fn read(setting: &Setting, raw: &Json, origin: &Origin) -> Result<Value, ConfigError> {
    let is_empty = match raw {
        Json::Null => true,
        Json::String(text) => text.trim().is_empty(),
        Json::Bool(_) | Json::Number(_) | Json::Array(_) | Json::Object(_) => false,
    };
    if is_empty && !matches!(setting.default, DefaultValue::Text(_)) {
        return Ok(unset_value(setting));
    }
    kind::read(&setting.kind, raw).ok_or_else(|| ConfigError::Invalid {
        origin: origin.clone(),
        key: setting.key,
        expected: kind::expected(&setting.kind),
        found: if is_empty {
            "empty".to_owned()
        } else {
            describe(setting, raw)
        },
    })
}

/// Returns the default value.
///
/// # Errors
/// `ConfigError::Invalid` if the table contains an invalid default, which is a bug.
pub(crate) fn default_value(setting: &Setting) -> Result<Value, ConfigError> {
    match setting.default {
        DefaultValue::Text(text) => read(setting, &Json::String(text.to_owned()), &Origin::Default),
        DefaultValue::Derived(_) | DefaultValue::Unset => Ok(unset_value(setting)),
    }
}

fn unset_value(setting: &Setting) -> Value {
    if kind::is_list(&setting.kind) {
        Value::List(Vec::new())
    } else {
        Value::Unset
    }
}

/// Returns true if no list can contain this item.
fn is_invalid_item(setting: &Setting, item: &Json) -> bool {
    kind::is_list(&setting.kind) && kind::read(&setting.kind, &Json::Array(vec![item.clone()])).is_none()
}

fn describe(setting: &Setting, raw: &Json) -> String {
    match raw {
        Json::Array(items) => match items.iter().find(|item| is_invalid_item(setting, item)) {
            Some(Json::Array(_)) | None => "an invalid list".to_owned(),
            Some(item) => format!("a list with {}", describe(setting, item)),
        },
        Json::Object(_) | Json::Null => describe_type(raw).to_owned(),
        Json::Bool(_) | Json::Number(_) | Json::String(_) if kind::is_secret(&setting.kind) => {
            "something else (not shown because it may contain a password)".to_owned()
        }
        Json::String(text) if text.contains('@') || text.contains("://") && text.contains('?') => {
            "a value with credentials or a query (not shown because it may contain a password)".to_owned()
        }
        Json::Bool(on) => format!("`{on}`"),
        Json::Number(number) => format!("the number `{number}`"),
        Json::String(text) => format!("`{}`", excerpt(text)),
    }
}

/// Describes the type of `raw` for an error message.
pub(crate) fn describe_type(raw: &Json) -> &'static str {
    match raw {
        Json::Null => "empty",
        Json::Bool(_) => "true or false",
        Json::Number(_) => "a number",
        Json::String(_) => "a string",
        Json::Array(_) => "a list",
        Json::Object(_) => "a section",
    }
}
