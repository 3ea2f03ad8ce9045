//! Builds the configuration from its sources, in ascending priority: defaults, file, profile, environment, flags.
//!
//! `load` depends only on its arguments, so tests need neither files nor environment variables. Only a path with `~` makes it
//! look at the disk.

use std::collections::BTreeMap;
use std::io;
use std::path::{Path, PathBuf};
use std::time::Duration;

use serde_json::Value as Json;
use zephyrfs_runtime::home;
use zephyrfs_runtime::settings::Kind;

use super::args::ConfigArgs;
use super::checks;
use super::document::{self, Document, RawValues};
use super::effective::EffectiveSettings;
use super::error::ConfigError;
use super::excerpt::excerpt;
use super::expand::{ReferenceError, expand};
use super::nearest::nearest;
use super::origin::Origin;
use super::sections::Config;
use super::setting::Setting;
use super::table::{self, all_settings};
use super::value::Value;

/// Configuration file if none is given; it need not exist.
pub(crate) const DEFAULT_FILE: &str = "config.yaml";
/// Environment variable with the path of the configuration file.
pub(crate) const FILE_VARIABLE: &str = "CONFIG_PATH";

const DATABASE_TYPE: &str = "database.type";
const DATABASE_URL_VARIABLE: &str = "DATABASE_URL";
const CLUSTER_NAME: &str = "cluster.name";
const DATA_PATH: &str = "data_path";
/// The settings whose relative paths are below [`DATA_PATH`].
const BELOW_DATA_PATH: [&str; 2] = ["database.path", "backup.location"];

/// The image sets this variable to `true`. Loopback would be out of reach in a container, whose published ports decide instead.
const CONTAINER_VARIABLE: &str = "COORDINATOR_IN_CONTAINER";

/// The starts of the keys whose settings show that other machines are meant to connect.
const NETWORK_SETTINGS: [&str; 20] = [
    "auth.mode",
    "auth.trusted_networks",
    "cluster.advertise",
    "cluster.can_grow",
    "cluster.listen_address",
    "cluster.peer_port",
    "cluster.peers",
    "cluster.replicas",
    "database.url",
    "grpc.listen_address",
    "grpc.port",
    "grpc.public_addresses",
    "grpc.relays",
    "health.listen_address",
    "health.metrics_port",
    "http.allowed_hosts",
    "http.listen_address",
    "http.port",
    "http.trusted_proxies",
    "tls.",
];

/// The comments above `cors_origins: ["*"]` in earlier samples of the configuration file, when that was the default.
const OLD_ORIGIN_COMMENTS: [&str; 2] = [
    r#"# Origins of web pages that may call the REST API. "*" allows all, an empty list none."#,
    r#"# Origins whose web pages may call the REST API: "*" is any, an empty list is none."#,
];

/// Sources of the configuration besides the command line.
pub(crate) struct Sources<'s> {
    /// Environment variables. An empty one counts as unset, except in a `${NAME}` reference.
    pub(crate) environment: &'s BTreeMap<String, String>,
    /// Reads the text of a file.
    pub(crate) read_file: &'s dyn Fn(&Path) -> io::Result<String>,
    /// Host name, the default of `cluster.name`.
    pub(crate) host_name: &'s str,
}

/// Loaded configuration with the origins of its values.
#[derive(Debug)]
pub(crate) struct Loaded {
    pub(crate) config: Config,
    /// Values with their origins, for `coordinator config`.
    pub(crate) effective: EffectiveSettings,
    /// Configuration file, if one was read.
    pub(crate) file: Option<PathBuf>,
    /// The file has `cors_origins: ["*"]` from an earlier sample, which was ignored.
    pub(crate) has_sample_origins: bool,
    is_in_container: bool,
}

impl Loaded {
    /// Returns true if there is no file, and no setting about the network.
    pub(crate) fn is_for_this_machine(&self) -> bool {
        let is_set = |setting: &Setting| {
            let origin = self.effective.get(setting.key).map(|sourced| &sourced.origin);
            !matches!(origin, None | Some(Origin::Default | Origin::HostName))
        };
        let is_about_network = |setting: &Setting| {
            NETWORK_SETTINGS
                .iter()
                .any(|start| setting.key.starts_with(start))
        };
        self.file.is_none()
            && !self.is_in_container
            && !all_settings().any(|setting| is_set(setting) && is_about_network(setting))
    }
}

/// Loads the configuration.
///
/// # Errors
/// Returns the first error. An invalid configuration is never used partially.
pub(crate) fn load(args: &ConfigArgs, sources: &Sources<'_>) -> Result<Loaded, ConfigError> {
    let mut effective = EffectiveSettings::defaults()?;
    let mut file = None;
    let mut has_sample_origins = false;
    if let Some((path, text)) = read_text(args, sources)? {
        let corrected = without_sample_origins(&text);
        has_sample_origins = corrected.is_some();
        let document = document::parse(&path, &corrected.unwrap_or(text))?;
        file = Some((path, document));
    }
    if let Some((path, document)) = &file {
        apply(
            &mut effective,
            &document.base,
            &Origin::File(path.clone()),
            sources.environment,
        )?;
    }
    if let Some(name) = &args.profile {
        let (values, origin) = find_profile(name, file.as_ref())?;
        apply(&mut effective, values, &origin, sources.environment)?;
    }
    apply_environment(&mut effective, sources.environment)?;
    apply_flags(&mut effective, args)?;
    apply_derived_defaults(&mut effective, sources)?;
    apply_zero_backup_interval(&mut effective)?;
    expand_paths(&mut effective, sources)?;
    let config = effective.to_config()?;
    checks::check(&config, &effective)?;
    Ok(Loaded {
        config,
        effective,
        file: file.map(|(path, _)| path),
        has_sample_origins,
        is_in_container: variable(sources.environment, CONTAINER_VARIABLE) == Some("true"),
    })
}

/// Empties the list of origins that a file has kept from an earlier sample, because its operator has not chosen to admit all web pages.
/// Returns `None` if it has none.
fn without_sample_origins(text: &str) -> Option<String> {
    let mut lines: Vec<&str> = text.lines().collect();
    let is_sample = |pair: &[&str]| {
        OLD_ORIGIN_COMMENTS.contains(&pair[0].trim()) && pair[1].trim() == r#"cors_origins: ["*"]"#
    };
    let position = lines.windows(2).position(is_sample)? + 1;
    let emptied = lines[position].replace(r#""*""#, "");
    lines[position] = &emptied;
    Some(lines.join("\n"))
}

/// Reads the given configuration file, or the default one if it exists.
fn read_text(args: &ConfigArgs, sources: &Sources<'_>) -> Result<Option<(PathBuf, String)>, ConfigError> {
    let named = match (&args.file, variable(sources.environment, FILE_VARIABLE)) {
        (None, Some(path)) => {
            let origin = Origin::Environment(FILE_VARIABLE);
            Some(expand_home("--config", path, Path::new("."), origin, sources)?)
        }
        (file, _) => file.clone(),
    };
    let may_be_missing = named.is_none();
    let path = named.unwrap_or_else(|| PathBuf::from(DEFAULT_FILE));
    match (sources.read_file)(&path) {
        Ok(text) => Ok(Some((path, text))),
        Err(error) if may_be_missing && error.kind() == io::ErrorKind::NotFound => Ok(None),
        Err(source) => Err(ConfigError::Unreadable { path, source }),
    }
}

fn find_profile<'d>(
    name: &str,
    file: Option<&'d (PathBuf, Document)>,
) -> Result<(&'d RawValues, Origin), ConfigError> {
    let unknown = |known| ConfigError::UnknownProfile {
        name: name.to_owned(),
        known,
    };
    let Some((path, document)) = file else {
        return Err(unknown(format!(
            "there is no configuration file {DEFAULT_FILE} that defines profiles"
        )));
    };
    match document.profiles.get(name) {
        Some(values) => Ok((
            values,
            Origin::Profile {
                file: path.clone(),
                profile: name.to_owned(),
            },
        )),
        None if document.profiles.is_empty() => Err(unknown(format!(
            "{} defines no profiles",
            Origin::File(path.clone())
        ))),
        None => {
            let names: Vec<String> = document.profiles.keys().map(|name| excerpt(name)).collect();
            Err(unknown(format!(
                "{} defines: {}",
                Origin::File(path.clone()),
                names.join(", ")
            )))
        }
    }
}

fn apply(
    effective: &mut EffectiveSettings,
    values: &RawValues,
    origin: &Origin,
    environment: &BTreeMap<String, String>,
) -> Result<(), ConfigError> {
    for (setting, raw) in values {
        let raw = expand(raw, environment).map_err(|error| match error {
            ReferenceError::Unset(variable) => ConfigError::UnsetVariable {
                origin: origin.clone(),
                key: setting.key,
                variable,
            },
            ReferenceError::Malformed => ConfigError::BadReference {
                origin: origin.clone(),
                key: setting.key,
            },
        })?;
        effective.set(setting, &raw, origin.clone())?;
    }
    Ok(())
}

fn apply_environment(
    effective: &mut EffectiveSettings,
    environment: &BTreeMap<String, String>,
) -> Result<(), ConfigError> {
    for setting in all_settings() {
        let Some(name) = setting.env else { continue };
        if let Some(text) = variable(environment, name) {
            effective.set(setting, &Json::String(text.to_owned()), Origin::Environment(name))?;
        }
    }
    Ok(())
}

fn apply_flags(effective: &mut EffectiveSettings, args: &ConfigArgs) -> Result<(), ConfigError> {
    for (setting, flag, text) in &args.flags {
        effective.set(setting, &Json::String(text.clone()), Origin::Flag(flag))?;
    }
    for assignment in &args.assignments {
        let (setting, text) = parse_assignment(assignment)?;
        effective.set(setting, &Json::String(text.to_owned()), Origin::Assignment)?;
    }
    Ok(())
}

fn parse_assignment(assignment: &str) -> Result<(&'static Setting, &str), ConfigError> {
    let (key, text) = assignment.split_once('=').ok_or(ConfigError::BadAssignment)?;
    let key = key.trim();
    // Other text may be a value, such as a URL with a password, and must not appear in the error.
    let looks_like_a_key = key
        .bytes()
        .all(|b| b.is_ascii_alphanumeric() || matches!(b, b'.' | b'_' | b'-'));
    if key.is_empty() || !looks_like_a_key {
        return Err(ConfigError::BadAssignment);
    }
    let setting = table::find(key).ok_or_else(|| ConfigError::UnknownKey {
        origin: Origin::Assignment,
        key: key.to_owned(),
        nearest: nearest(key, all_settings().map(|setting| setting.key)).to_owned(),
    })?;
    Ok((setting, text))
}

/// Sets defaults that depend on the sources. The environment variable DATABASE_URL selects PostgreSQL if
/// `database.type` is not set, because older deployments set only the URL. The name of the replica defaults to the host
/// name.
fn apply_derived_defaults(
    effective: &mut EffectiveSettings,
    sources: &Sources<'_>,
) -> Result<(), ConfigError> {
    let is_default = |key| {
        effective
            .get(key)
            .is_some_and(|sourced| sourced.origin == Origin::Default)
    };
    let selects_postgres =
        is_default(DATABASE_TYPE) && variable(sources.environment, DATABASE_URL_VARIABLE).is_some();
    if let (true, Some(setting)) = (selects_postgres, table::find(DATABASE_TYPE)) {
        let origin = Origin::Environment(DATABASE_URL_VARIABLE);
        effective.set(setting, &Json::String("postgres".to_owned()), origin)?;
    }
    let unnamed = effective
        .get(CLUSTER_NAME)
        .is_some_and(|sourced| sourced.value == Value::Unset);
    if let (true, Some(setting)) = (unnamed, table::find(CLUSTER_NAME)) {
        if sources.host_name.trim().is_empty() {
            return Err(ConfigError::NoHostName);
        }
        effective.set(
            setting,
            &Json::String(sources.host_name.to_owned()),
            Origin::HostName,
        )?;
    }
    Ok(())
}

/// Turns scheduled backups off for an interval of zero, except in the file: copies of the sample have it there.
fn apply_zero_backup_interval(effective: &mut EffectiveSettings) -> Result<(), ConfigError> {
    let chosen = effective.get("backup.interval").filter(|interval| {
        interval.value == Value::Duration(Duration::ZERO)
            && !matches!(interval.origin, Origin::Default | Origin::File(_))
    });
    match (chosen.cloned(), table::find("backup.scheduled")) {
        (Some(interval), Some(setting)) => effective.set(setting, &Json::Bool(false), interval.origin),
        _ => Ok(()),
    }
}

/// Replaces `~` in all paths. [`DATA_PATH`] is the first of them.
fn expand_paths(effective: &mut EffectiveSettings, sources: &Sources<'_>) -> Result<(), ConfigError> {
    let paths = all_settings().filter(|setting| matches!(setting.kind, Kind::Path | Kind::BackupLocation));
    for setting in paths {
        let Some(sourced) = effective.get(setting.key).cloned() else {
            continue;
        };
        let path = match &sourced.value {
            Value::Text(path) if path.starts_with(['~', '$']) => path,
            _ => continue,
        };
        let base = match effective.get(DATA_PATH).map(|data| &data.value) {
            Some(Value::Text(data)) if BELOW_DATA_PATH.contains(&setting.key) => data.as_str(),
            _ => ".",
        };
        let expanded = expand_home(
            setting.key,
            path,
            Path::new(base),
            sourced.origin.clone(),
            sources,
        )?;
        effective.set(
            setting,
            &Json::String(expanded.display().to_string()),
            sourced.origin,
        )?;
    }
    Ok(())
}

fn expand_home(
    key: &'static str,
    path: &str,
    base: &Path,
    origin: Origin,
    sources: &Sources<'_>,
) -> Result<PathBuf, ConfigError> {
    let directory = variable(sources.environment, home::VARIABLE).map(Path::new);
    home::expand(Path::new(path), base, directory).map_err(|source| ConfigError::Home { origin, key, source })
}

fn variable<'e>(environment: &'e BTreeMap<String, String>, name: &str) -> Option<&'e str> {
    environment
        .get(name)
        .map(String::as_str)
        .filter(|text| !text.trim().is_empty())
}
