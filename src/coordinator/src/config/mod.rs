//! Configuration of a replica. Sources in ascending priority: defaults, YAML file, profile, environment, flags.
//!
//! `table` lists all settings. `load` merges the sources into a validated `sections::Config`. `document`, `expand` and
//! `args` read the sources, `kind` and `checks` validate values, and `print` and `error` format the output. Loading
//! reads only the configuration file; other files, such as `database.password_file`, are read later.

mod args;
mod checks;
mod document;
mod effective;
mod error;
mod excerpt;
mod expand;
mod host_port;
mod kind;
mod load;
mod nearest;
mod origin;
mod print;
pub(crate) mod process;
mod secret;
mod sections;
mod setting;
mod single_dash;
mod table;
mod value;

#[cfg(test)]
mod tests;

pub(crate) use args::ConfigArgs;
pub(crate) use error::ConfigError;
pub(crate) use load::{Loaded, Sources, load};
pub(crate) use print::{effective_yaml, markdown_table};
pub(crate) use secret::PasswordFileError;
pub(crate) use sections::{AuthMode, Config, Database, DatabaseEngine, IGNORED_URL, TlsMode};
pub(crate) use single_dash::add_missing_dashes;
