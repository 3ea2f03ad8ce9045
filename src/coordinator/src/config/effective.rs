//! Effective values of all settings with their origins. Sources are applied in ascending priority; each `set` replaces
//! the value of an earlier source.

use std::collections::BTreeMap;

use serde_json::{Map, Value as Json};

use super::error::{ConfigError, ConflictingSetting};
use super::origin::Origin;
use super::sections::Config;
use super::setting::{self, Setting};
use super::table::all_settings;
use super::value::Value;

/// Value of a setting and its origin.
#[derive(Debug, Clone, PartialEq)]
pub(crate) struct SourcedValue {
    pub(crate) value: Value,
    pub(crate) origin: Origin,
}

/// Values of all settings by key.
#[derive(Debug, Clone, PartialEq)]
pub(crate) struct EffectiveSettings(BTreeMap<&'static str, SourcedValue>);

impl EffectiveSettings {
    /// Returns the built-in defaults.
    ///
    /// # Errors
    /// `ConfigError::Invalid` if the table contains an invalid default, which is a bug.
    pub(crate) fn defaults() -> Result<Self, ConfigError> {
        let mut values = BTreeMap::new();
        for setting in all_settings() {
            values.insert(
                setting.key,
                SourcedValue {
                    value: setting::default_value(setting)?,
                    origin: Origin::Default,
                },
            );
        }
        Ok(Self(values))
    }

    /// Parses `raw` and assigns it to `setting`.
    ///
    /// # Errors
    /// `ConfigError::Invalid` if `raw` is not valid for the setting.
    pub(crate) fn set(&mut self, setting: &Setting, raw: &Json, origin: Origin) -> Result<(), ConfigError> {
        let value = setting::read(setting, raw, &origin)?;
        self.0.insert(setting.key, SourcedValue { value, origin });
        Ok(())
    }

    /// Returns value and origin of the setting with this dotted key, or `None` for an unknown key.
    pub(crate) fn get(&self, key: &str) -> Option<&SourcedValue> {
        self.0.get(key)
    }

    /// Describes the setting with this dotted key for an error message.
    pub(crate) fn conflicting_setting(&self, key: &'static str) -> ConflictingSetting {
        match self.get(key) {
            Some(sourced) => ConflictingSetting {
                key,
                value: sourced.value.to_string(),
                origin: sourced.origin.clone(),
            },
            None => ConflictingSetting {
                key,
                value: Value::Unset.to_string(),
                origin: Origin::Default,
            },
        }
    }

    /// Converts the values to the typed configuration.
    ///
    /// # Errors
    /// `ConfigError::InconsistentTable` if the table of settings does not match the type, which is a bug.
    pub(crate) fn to_config(&self) -> Result<Config, ConfigError> {
        let mut root = Map::new();
        for (key, sourced) in &self.0 {
            let value = sourced.value.to_json();
            match key.split_once('.') {
                None => {
                    root.insert((*key).to_owned(), value);
                }
                Some((section, name)) => {
                    let section = root.entry(section).or_insert_with(|| Json::Object(Map::new()));
                    if let Json::Object(keys) = section {
                        keys.insert(name.to_owned(), value);
                    }
                }
            }
        }
        serde_json::from_value(Json::Object(root))
            .map_err(|error| ConfigError::InconsistentTable(error.to_string()))
    }
}
