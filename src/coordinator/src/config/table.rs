//! Table of all settings, from which variables, flags, the reference and the printed configuration are generated.

use zephyrfs_runtime::settings::{Kind, Setting, default};
use zephyrfs_service::{Limits, Settings};

use super::sections::{Auth, Backup, Cluster, Database, Grpc, Health, Http, Raft, Spans, Tls};

const SECTIONS: &[&[Setting]] = &[
    &[default("./data", Kind::Path)
        .env("DATA_PATH")
        .flag("data-path")
        .named("data_path", "directory for all data of this replica")],
    Database::SETTINGS,
    Grpc::SETTINGS,
    Http::SETTINGS,
    Settings::SETTINGS,
    Cluster::SETTINGS,
    Raft::SETTINGS,
    Health::SETTINGS,
    Backup::SETTINGS,
    Tls::SETTINGS,
    Auth::SETTINGS,
    LOG,
    Spans::SETTINGS,
    Limits::SETTINGS,
];

/// The storage node shares the type of this section.
const LOG: &[Setting] = &[
    default("info", LEVELS).env("LOG_LEVEL").flag("log-level").named(
        "log.level",
        "minimum level of log messages: `debug`, `info`, `warn` or `error`",
    ),
    default("auto", FORMATS)
        .env("LOG_FORMAT")
        .flag("log-format")
        .named(
            "log.format",
            "`json`, `text`, or `auto` (text on a terminal, otherwise JSON)",
        ),
];

const LEVELS: Kind = Kind::Choice(&[
    ("debug", "debug"),
    ("info", "info"),
    ("warn", "warn"),
    ("error", "error"),
]);
const FORMATS: Kind = Kind::Choice(&[("auto", "auto"), ("json", "json"), ("text", "text")]);

/// Returns all settings, grouped by section.
pub(crate) fn all_settings() -> impl Iterator<Item = &'static Setting> + Clone {
    SECTIONS.iter().copied().flatten()
}

/// Returns the setting with this dotted key.
pub(crate) fn find(key: &str) -> Option<&'static Setting> {
    all_settings().find(|setting| setting.key == key)
}

/// Returns the names of the sections in the order of the table.
pub(crate) fn sections() -> Vec<&'static str> {
    let mut names: Vec<&str> = all_settings()
        .filter_map(|setting| setting.key.split_once('.'))
        .map(|(section, _)| section)
        .collect();
    names.dedup();
    names
}
