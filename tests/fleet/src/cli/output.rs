//! The output format option.

use clap::ValueEnum;

/// Output format of results.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, ValueEnum)]
pub enum Output {
    /// Text tables, for people.
    #[default]
    Table,
    /// JSON, for programs.
    Json,
}
