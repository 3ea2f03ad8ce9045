//! Prints the effective configuration as YAML, and the reference of all settings as a Markdown table.

use serde_json::Value as Json;

use super::effective::{EffectiveSettings, SourcedValue};
use super::origin::Origin;
use super::setting::{DefaultValue, Setting};
use super::table::all_settings;
use super::value::Value;

/// Formats the values as a YAML file that results in the same configuration, except for secrets, which are masked. A
/// comment shows the origin of each value that is not the default.
pub(crate) fn effective_yaml(effective: &EffectiveSettings) -> String {
    let mut yaml = String::new();
    let mut open_section = "";
    for setting in all_settings() {
        let Some(sourced) = effective.get(setting.key) else {
            continue;
        };
        let (section, name) = setting.key.split_once('.').unwrap_or(("", setting.key));
        if section != open_section {
            open_section = section;
            yaml.push_str(&format!("{section}:\n"));
        }
        let indent = if section.is_empty() { "" } else { "  " };
        yaml.push_str(&format!("{indent}{}\n", line(name, setting, sourced)));
    }
    yaml
}

/// Formats all settings as a Markdown table: key, default, environment variable, flag, meaning.
pub(crate) fn markdown_table() -> String {
    let mut table =
        String::from("| key | default | environment | flag | meaning |\n| --- | --- | --- | --- | --- |\n");
    for setting in all_settings() {
        table.push_str(&row(setting));
    }
    table
}

fn line(name: &str, setting: &Setting, sourced: &SourcedValue) -> String {
    let comment = match &sourced.origin {
        Origin::Default => String::new(),
        origin => format!("  # {origin}"),
    };
    match (scalar(&sourced.value), setting.default) {
        (Some(scalar), _) => format!("{name}: {scalar}{comment}"),
        (None, DefaultValue::Derived(how)) => format!("# {name} is not set (default: {how}){comment}"),
        (None, _) => format!("# {name} is not set{comment}"),
    }
}

fn scalar(value: &Value) -> Option<String> {
    match value {
        Value::Unset => None,
        Value::Boolean(_) | Value::Integer(_) | Value::Ratio(_) | Value::Duration(_) => {
            Some(value.to_string())
        }
        // JSON strings are valid YAML.
        Value::Text(_) | Value::Secret(_) => Some(Json::String(value.to_string()).to_string()),
        Value::List(_) => Some(value.to_json().to_string()),
    }
}

fn row(setting: &Setting) -> String {
    let default = match setting.default {
        DefaultValue::Text(text) => format!("`{text}`"),
        DefaultValue::Derived(how) => how.to_owned(),
        DefaultValue::Unset => String::new(),
    };
    let flag = setting.flag.map(|flag| format!("`--{flag}`")).unwrap_or_default();
    format!(
        "| `{}` | {default} | {} | {flag} | {} |\n",
        setting.key,
        setting.env.unwrap_or_default(),
        setting.meaning
    )
}
