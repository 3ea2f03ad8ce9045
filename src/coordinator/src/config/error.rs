//! Configuration errors. Every message is one line with the location, the problem and the remedy. Messages never
//! contain secrets.

use std::fmt;
use std::io;
use std::path::PathBuf;

use super::excerpt::excerpt;
use super::origin::Origin;

/// The configuration is invalid or cannot be read.
#[derive(Debug, thiserror::Error)]
pub(crate) enum ConfigError {
    /// The file cannot be read, or was given explicitly and does not exist.
    #[error(
        "cannot read the configuration file {}: {source}; check the path given by --config or CONFIG_PATH",
        excerpt(&path.to_string_lossy())
    )]
    Unreadable { path: PathBuf, source: io::Error },
    /// The file is not valid YAML.
    #[error(
        "{}{}: {}; correct the YAML there",
        excerpt(&path.to_string_lossy()),
        line.map(|line| format!(", line {line}")).unwrap_or_default(),
        excerpt(problem)
    )]
    Syntax {
        path: PathBuf,
        /// Line number, starting at 1, if known.
        line: Option<u64>,
        /// Message of the parser.
        problem: String,
    },
    /// A value where a section is expected.
    #[error(
        "{origin}: {} must be a section that contains keys, but is {found}",
        if key.is_empty() { "the file".to_owned() } else { format!("`{}`", excerpt(key)) }
    )]
    NotASection {
        origin: Origin,
        /// Dotted key; empty for the file itself.
        key: String,
        /// Description of the value.
        found: String,
    },
    /// Unknown key.
    #[error("{origin}: unknown key `{}`; did you mean `{nearest}`?", excerpt(key))]
    UnknownKey {
        origin: Origin,
        key: String,
        /// Most similar known key.
        nearest: String,
    },
    /// A key with dots in a file, where keys are nested.
    #[error(
        "{origin}: unknown key `{}`; keys in a file must not contain dots: nest the key in its section",
        excerpt(key)
    )]
    DottedKey { origin: Origin, key: String },
    /// The file has no profile with the name given by `--profile`.
    #[error("unknown profile `{}`; {known}", excerpt(name))]
    UnknownProfile {
        name: String,
        /// Description of the known profiles.
        known: String,
    },
    /// A profile is defined both at the top level and below `profiles`.
    #[error(
        "{origin}: profile `{name}` is defined twice, at the top level and in `profiles`; remove one of them"
    )]
    DuplicateProfile { origin: Origin, name: String },
    /// `${NAME}` refers to an environment variable that is not set.
    #[error(
        "{origin}: `{key}` uses ${{{variable}}}, but the environment variable {variable} is not set; set it or remove the reference"
    )]
    UnsetVariable {
        origin: Origin,
        key: &'static str,
        variable: String,
    },
    /// `${` is not followed by `NAME}`.
    #[error("{origin}: `{key}` contains an incomplete reference; write ${{NAME}}, or $${{ for a literal ${{")]
    BadReference { origin: Origin, key: &'static str },
    /// A path begins with `~`, and cannot be expanded.
    #[error("{origin}: `{key}`: {source}")]
    Home {
        origin: Origin,
        key: &'static str,
        source: zephyrfs_runtime::home::HomeError,
    },
    /// A value has the wrong type or format, or is out of range.
    #[error("{origin}: `{key}` must be {expected}, but is {found}")]
    Invalid {
        origin: Origin,
        key: &'static str,
        /// Description of valid values.
        expected: String,
        /// Description of the value, masked if it is a secret.
        found: String,
    },
    /// `--set` without a valid `KEY=VALUE`.
    #[error("--set needs KEY=VALUE, with a dotted key such as grpc.port before the first `=`")]
    BadAssignment,
    /// The replica has no configured name, and the host has none to use instead.
    #[error("`cluster.name` is not set and the host has no name; set REPLICA_NAME")]
    NoHostName,
    /// Conflicting values of two settings.
    #[error(transparent)]
    Conflict(Box<Conflict>),
    /// The table of settings does not match the typed configuration, which is a bug.
    #[error("the table of settings does not match the configuration type: {0}; please report this bug")]
    InconsistentTable(String),
}

/// Conflicting values of two settings.
#[derive(Debug, thiserror::Error)]
#[error("{first} {rule} {second}; change one of them")]
pub(crate) struct Conflict {
    pub(crate) first: ConflictingSetting,
    /// Relation that is required between them, such as "must be below".
    pub(crate) rule: &'static str,
    pub(crate) second: ConflictingSetting,
}

/// A setting in an error message, shown as `key` (value, origin).
#[derive(Debug)]
pub(crate) struct ConflictingSetting {
    pub(crate) key: &'static str,
    /// Value as text, masked if it is a secret.
    pub(crate) value: String,
    pub(crate) origin: Origin,
}

impl fmt::Display for ConflictingSetting {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "`{}` ({}, {})", self.key, excerpt(&self.value), self.origin)
    }
}
