//! `coordinator export` and `coordinator import`: all rows as a dump (see `dump_file`), from and to the configured
//! engine.
//!
//! Both access the data directly, without a running coordinator.

mod bbolt;
mod current;
mod export;
mod import;
mod previous;

use std::path::Path;

use indicatif::{ProgressBar, ProgressStyle};
use zephyrfs_postgres::{Access, ExchangeError};

pub(crate) use bbolt::is_bbolt;
pub(super) use current::CurrentData;
pub(crate) use export::ExportCommand;
pub(crate) use import::ImportCommand;
pub(super) use import::{Source, import_rows};

use crate::config::Config;
use zephyrfs_cli::exit::CliError;

/// Argument that selects stdin or stdout instead of a file.
const PIPE: &str = "-";

fn is_pipe(path: &Path) -> bool {
    path.as_os_str() == PIPE
}

/// Returns the connection settings of the configured PostgreSQL database.
pub(super) fn database_access(config: &Config) -> Result<Access, CliError> {
    let database = &config.database;
    let password = database
        .read_password()
        .map_err(|error| CliError::Local(error.to_string()))?;
    Ok(Access {
        url: database.url.as_ref().map_or("", |url| url.expose()).to_owned(),
        password,
        name: config.cluster.name.clone(),
    })
}

/// Creates a progress bar. It is only visible if stderr is a terminal.
fn bar(length: u64, template: &str) -> ProgressBar {
    let bar = ProgressBar::new(length);
    if let Ok(style) = ProgressStyle::with_template(template) {
        bar.set_style(style);
    }
    bar
}

fn rejected(error: impl std::fmt::Display) -> CliError {
    CliError::Rejected(error.to_string())
}

/// Creates a function that adds the location to errors, which do not name the database themselves.
fn rejected_at(location: &str) -> impl Fn(ExchangeError) -> CliError {
    move |error| rejected(format_args!("{location}: {error}"))
}
