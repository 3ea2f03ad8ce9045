//! Parses a configuration file into settings and profiles. Every key is checked, including those of profiles that are
//! not applied. Values are validated later, when they are applied.

use std::collections::BTreeMap;
use std::path::Path;

use serde_json::{Map, Value as Json};

use super::error::ConfigError;
use super::nearest::nearest;
use super::origin::Origin;
use super::setting::{Setting, describe_type};
use super::table::{self, all_settings};

/// Profiles at the top level of the file; others are below `profiles`.
const TOP_LEVEL_PROFILES: [&str; 2] = ["dev", "prod"];
const PROFILES: &str = "profiles";

/// Settings of one part of the file with their unvalidated values.
pub(crate) type RawValues = Vec<(&'static Setting, Json)>;

/// A parsed configuration file without unknown keys.
#[derive(Default)]
pub(crate) struct Document {
    /// Settings outside of any profile.
    pub(crate) base: RawValues,
    /// Profiles by name.
    pub(crate) profiles: BTreeMap<String, RawValues>,
}

/// Parses `text`, the content of the file at `path`. An empty file is valid.
///
/// # Errors
/// `ConfigError::Syntax`, `NotASection`, `UnknownKey`, `DottedKey` or `DuplicateProfile`.
pub(crate) fn parse(path: &Path, text: &str) -> Result<Document, ConfigError> {
    let root = parse_yaml(path, text)?;
    let origin = Origin::File(path.to_owned());
    let mut document = Document::default();
    let mut base = Map::new();
    for (name, value) in section(&origin, "", root)? {
        if TOP_LEVEL_PROFILES.contains(&name.as_str()) {
            document.add_profile(&origin, &name, &name, value)?;
        } else if name == PROFILES {
            for (name, value) in section(&origin, PROFILES, value)? {
                document.add_profile(&origin, &format!("{PROFILES}.{name}"), &name, value)?;
            }
        } else {
            base.insert(name, value);
        }
    }
    collect(&origin, "", "", base, &mut document.base)?;
    Ok(document)
}

impl Document {
    fn add_profile(
        &mut self,
        origin: &Origin,
        key: &str,
        name: &str,
        value: Json,
    ) -> Result<(), ConfigError> {
        if self.profiles.contains_key(name) {
            return Err(ConfigError::DuplicateProfile {
                origin: origin.clone(),
                name: name.to_owned(),
            });
        }
        let mut values = RawValues::new();
        collect(
            origin,
            &format!("{key}."),
            "",
            section(origin, key, value)?,
            &mut values,
        )?;
        self.profiles.insert(name.to_owned(), values);
        Ok(())
    }
}

fn parse_yaml(path: &Path, text: &str) -> Result<Json, ConfigError> {
    // A configuration is small, so limits far below the defaults of the parser stop files that expand aliases
    // endlessly. Errors contain no snippets, because a line of the file can contain a password.
    let options = serde_saphyr::options! {
        budget: serde_saphyr::budget! { max_nodes: 20_000, max_events: 50_000, max_depth: 16, },
        with_snippet: false,
        strict_booleans: true,
        leading_zero_numbers_as_strings: true,
        reject_unsupported_tags: true,
        non_finite_float_policy: serde_saphyr::options::NonFiniteFloatPolicy::AsString,
    };
    serde_saphyr::from_str_with_options(text, options).map_err(|error| ConfigError::Syntax {
        path: path.to_owned(),
        line: error.location().map(|location| location.line()),
        problem: problem(&error),
    })
}

fn problem(error: &serde_saphyr::Error) -> String {
    match error {
        serde_saphyr::Error::DuplicateMappingKey { key: Some(key), .. } => {
            format!("duplicate key `{key}`")
        }
        serde_saphyr::Error::MultipleDocuments { .. } => {
            "the file contains a second YAML document".to_owned()
        }
        other => other.to_string(),
    }
}

/// Returns the keys of a section, which may be empty.
fn section(origin: &Origin, key: &str, value: Json) -> Result<Map<String, Json>, ConfigError> {
    match value {
        Json::Object(keys) => Ok(keys),
        Json::Null => Ok(Map::new()),
        Json::Bool(_) | Json::Number(_) | Json::String(_) | Json::Array(_) => Err(ConfigError::NotASection {
            origin: origin.clone(),
            key: key.to_owned(),
            found: describe_type(&value).to_owned(),
        }),
    }
}

/// Adds the settings below `prefix` to `values`. Errors show `overlay` in front of each key.
fn collect(
    origin: &Origin,
    overlay: &str,
    prefix: &str,
    keys: Map<String, Json>,
    values: &mut RawValues,
) -> Result<(), ConfigError> {
    for (name, value) in keys {
        let key = format!("{prefix}{name}");
        if name.contains('.') {
            return Err(ConfigError::DottedKey {
                origin: origin.clone(),
                key: format!("{overlay}{key}"),
            });
        }
        if let Some(setting) = table::find(&key) {
            values.push((setting, value));
        } else if table::sections().contains(&key.as_str()) {
            let inner = section(origin, &format!("{overlay}{key}"), value)?;
            collect(origin, overlay, &format!("{key}."), inner, values)?;
        } else {
            return Err(ConfigError::UnknownKey {
                origin: origin.clone(),
                nearest: format!("{overlay}{}", nearest_known(&key, &value, overlay.is_empty())),
                key: format!("{overlay}{key}"),
            });
        }
    }
    Ok(())
}

/// Suggests a section for an unknown key that contains other keys, and a setting for one that has a value.
fn nearest_known(key: &str, value: &Json, at_top: bool) -> &'static str {
    let settings = all_settings().map(|setting| setting.key);
    let overlays = TOP_LEVEL_PROFILES
        .into_iter()
        .chain([PROFILES])
        .filter(|_| at_top);
    match value {
        Json::Object(_) => nearest(key, table::sections().into_iter().chain(overlays)),
        Json::Null => nearest(key, settings.chain(table::sections()).chain(overlays)),
        Json::Bool(_) | Json::Number(_) | Json::String(_) | Json::Array(_) => nearest(key, settings),
    }
}
