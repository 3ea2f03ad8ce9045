//! Definition of a setting. `table` lists all settings.

use serde_json::Value as Json;

use super::error::ConfigError;
use super::excerpt::excerpt;
use super::kind::Kind;
use super::origin::Origin;
use super::value::Value;

/// Row of the table of settings.
#[derive(Debug)]
pub(crate) struct Setting {
    /// Dotted key, such as `grpc.port`.
    pub(crate) key: &'static str,
    /// Value if no source sets it.
    pub(crate) default: DefaultValue,
    /// Value type with its limits.
    pub(crate) kind: Kind,
    /// Environment variable that sets it.
    pub(crate) env: Option<&'static str>,
    /// Command line flag that sets it, without dashes.
    pub(crate) flag: Option<&'static str>,
    /// One-line description for the help and the reference.
    pub(crate) meaning: &'static str,
}

/// Default of a setting.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum DefaultValue {
    /// Fixed value as text.
    Text(&'static str),
    /// Determined when the configuration is loaded; contains a description for the reference.
    Derived(&'static str),
    /// Not set.
    Unset,
}

impl Setting {
    /// Creates a setting with a fixed default, without environment variable and flag.
    pub(crate) const fn new(key: &'static str, default: &'static str, kind: Kind) -> Self {
        let default = DefaultValue::Text(default);
        Self {
            key,
            default,
            kind,
            env: None,
            flag: None,
            meaning: "",
        }
    }

    /// Creates an optional setting without a default.
    pub(crate) const fn optional(key: &'static str, kind: Kind) -> Self {
        Self {
            key,
            default: DefaultValue::Unset,
            kind,
            env: None,
            flag: None,
            meaning: "",
        }
    }

    /// Marks the default as determined at load time, as described by `how`.
    pub(crate) const fn derived(mut self, how: &'static str) -> Self {
        self.default = DefaultValue::Derived(how);
        self
    }

    /// Adds an environment variable.
    pub(crate) const fn env(mut self, variable: &'static str) -> Self {
        self.env = Some(variable);
        self
    }

    /// Adds a command line flag.
    pub(crate) const fn flag(mut self, flag: &'static str) -> Self {
        self.flag = Some(flag);
        self
    }

    /// Adds the description.
    pub(crate) const fn meaning(mut self, meaning: &'static str) -> Self {
        self.meaning = meaning;
        self
    }

    /// Parses and validates `raw`. Null or an empty string unsets an optional setting.
    ///
    /// # Errors
    /// `ConfigError::Invalid` if the value is invalid, or empty although the setting is required.
    pub(crate) fn read(&self, raw: &Json, origin: &Origin) -> Result<Value, ConfigError> {
        let is_empty = match raw {
            Json::Null => true,
            Json::String(text) => text.trim().is_empty(),
            Json::Bool(_) | Json::Number(_) | Json::Array(_) | Json::Object(_) => false,
        };
        if is_empty && !matches!(self.default, DefaultValue::Text(_)) {
            return Ok(self.unset_value());
        }
        self.kind.read(raw).ok_or_else(|| ConfigError::Invalid {
            origin: origin.clone(),
            key: self.key,
            expected: self.kind.expected(),
            found: if is_empty {
                "empty".to_owned()
            } else {
                self.describe(raw)
            },
        })
    }

    /// Returns the default value.
    ///
    /// # Errors
    /// `ConfigError::Invalid` if the table contains an invalid default, which is a bug.
    pub(crate) fn default_value(&self) -> Result<Value, ConfigError> {
        match self.default {
            DefaultValue::Text(text) => self.read(&Json::String(text.to_owned()), &Origin::Default),
            DefaultValue::Derived(_) | DefaultValue::Unset => Ok(self.unset_value()),
        }
    }

    fn unset_value(&self) -> Value {
        if self.kind.is_list() {
            Value::List(Vec::new())
        } else {
            Value::Unset
        }
    }

    /// Returns true if no list can contain this item.
    fn is_invalid_item(&self, item: &Json) -> bool {
        self.kind.is_list() && self.kind.read(&Json::Array(vec![item.clone()])).is_none()
    }

    fn describe(&self, raw: &Json) -> String {
        match raw {
            Json::Array(items) => match items.iter().find(|item| self.is_invalid_item(item)) {
                Some(Json::Array(_)) | None => "an invalid list".to_owned(),
                Some(item) => format!("a list with {}", self.describe(item)),
            },
            Json::Object(_) | Json::Null => describe_type(raw).to_owned(),
            Json::Bool(_) | Json::Number(_) | Json::String(_) if self.kind.is_secret() => {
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
