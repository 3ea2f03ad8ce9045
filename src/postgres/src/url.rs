//! The URL of the database.
//!
//! sqlx reads URLs with one server and few parameters. This reads what `psql` reads, as far as it makes sense here.

use std::net::IpAddr;
use std::path::Path;
use std::str::FromStr as _;
use std::time::Duration;

use sqlx::postgres::{PgConnectOptions, PgSslMode};

use crate::options::{Options, PasswordFile};

/// Invalid database URL. The message never contains the URL, because that holds a password.
#[derive(Debug, thiserror::Error)]
pub enum UrlError {
    /// An unescaped character ends the password too early, so no part of the URL may be shown.
    #[error(
        "cannot parse database.url: write %2F for /, %3F for ?, %23 for #, %40 for @, %26 for & and %25 for % in the \
         user name, the password and the parameters, or set DATABASE_PASSWORD instead"
    )]
    Ambiguous,
    /// Not a PostgreSQL URL.
    #[error("database.url is not a PostgreSQL URL such as postgres://user:password@host:5432/database: {0}")]
    Malformed(String),
    /// Unknown `sslmode` in the URL or in `PGSSLMODE`.
    #[error("invalid sslmode in {0}: use disable, allow, prefer, require, verify-ca or verify-full")]
    SslMode(&'static str),
    /// Unsupported value of a parameter. The value is not shown: it may be part of a password.
    #[error("unsupported value of {name} in database.url: {instead}")]
    Value {
        /// Name of the parameter.
        name: &'static str,
        /// Supported values.
        instead: &'static str,
    },
    /// Unsupported parameter.
    #[error(
        "unsupported parameter {0} in database.url; see docs/operations/postgresql.md for the supported ones"
    )]
    UnknownParameter(String),
}

/// Parameters that sqlx reads. It logs unknown ones with their values, which may be secrets.
const CONNECTION_PARAMETERS: [&str; 14] = [
    "sslmode",
    "ssl-mode",
    "sslrootcert",
    "ssl-root-cert",
    "ssl-ca",
    "sslcert",
    "ssl-cert",
    "sslkey",
    "ssl-key",
    "dbname",
    "user",
    "password",
    "application_name",
    "options",
];

/// Parameters that are read here.
const OWN_PARAMETERS: [&str; 7] = [
    "pgbouncer",
    "host",
    "hostaddr",
    "port",
    "connect_timeout",
    "target_session_attrs",
    "channel_binding",
];

/// Parameters of `psql` and others that change nothing about the data. Any value is accepted.
const IGNORED_PARAMETERS: [&str; 11] = [
    "client_encoding",
    "fallback_application_name",
    "gssencmode",
    "keepalives",
    "keepalives_count",
    "keepalives_idle",
    "keepalives_interval",
    "load_balance_hosts",
    "sslcompression",
    "sslsni",
    "tcp_user_timeout",
];

/// The database server, or several of which one accepts writes.
#[derive(Debug, Clone)]
pub(crate) struct Servers {
    /// At least one.
    pub(crate) servers: Vec<PgConnectOptions>,
    /// The `hostaddr` of each server, or nothing.
    pub(crate) addresses: Vec<Option<IpAddr>>,
    /// Maximum time to connect to one server; `None` for the default.
    pub(crate) connect_timeout: Option<Duration>,
    /// The URL says that there is a pooler.
    pub(crate) has_pooler: bool,
    /// File with the current password.
    pub(crate) password_file: Option<PasswordFile>,
}

/// Returns true if the URL has an `@` after the host name. No valid URL has one there, so an unescaped character in the
/// password ended the host name too early.
fn is_ambiguous(url: &str) -> bool {
    let rest = url.split_once("://").map_or(url, |(_, rest)| rest);
    let end = rest.find(['/', '?', '#']).unwrap_or(rest.len());
    rest[end..].contains('@')
}

const SSL_MODES: [&str; 6] = [
    "disable",
    "allow",
    "prefer",
    "require",
    "verify-ca",
    "verify-full",
];

/// Names and values of the URL parameters.
fn parameters(url: &str) -> impl Iterator<Item = (&str, &str)> {
    let (_, parameters) = url.split_once('?').unwrap_or_default();
    parameters
        .split('&')
        .filter(|parameter| !parameter.is_empty())
        .map(|parameter| parameter.split_once('=').unwrap_or((parameter, "")))
}

/// Last value of a parameter that has one of these names.
fn parameter<'u>(url: &'u str, names: &[&str]) -> Option<&'u str> {
    parameters(url)
        .filter(|(name, _)| names.contains(name))
        .last()
        .map(|(_, value)| value)
}

fn is_read_by_sqlx(name: &str) -> bool {
    CONNECTION_PARAMETERS.contains(&name) || name.starts_with("options[")
}

fn unknown_parameter(url: &str) -> Option<String> {
    let is_known =
        |name| is_read_by_sqlx(name) || OWN_PARAMETERS.contains(&name) || IGNORED_PARAMETERS.contains(&name);
    let mut unknown = parameters(url)
        .map(|(name, _)| name)
        .filter(|name| !is_known(name));
    Some(
        unknown
            .next()?
            .chars()
            .filter(char::is_ascii_graphic)
            .take(40)
            .collect(),
    )
}

/// Source of an invalid `sslmode`: the URL, or `PGSSLMODE`, which applies if the URL sets none. sqlx ignores an invalid
/// `PGSSLMODE`, and then encrypts only if the server offers it.
fn unknown_ssl_mode(url: &str, variable: Option<&str>) -> Option<&'static str> {
    let is_unknown = |mode: &str| !SSL_MODES.contains(&&*mode.to_ascii_lowercase());
    let of_mode = |name: &str| matches!(name, "sslmode" | "ssl-mode");
    let modes: Vec<&str> = parameters(url)
        .filter(|(name, _)| of_mode(name))
        .map(|(_, mode)| mode)
        .collect();
    if modes.is_empty() {
        return variable.filter(|mode| is_unknown(mode)).map(|_| "PGSSLMODE");
    }
    modes.into_iter().any(is_unknown).then_some("database.url")
}

/// Elements of a list, which are separated by commas.
fn list(value: &str) -> Vec<String> {
    let value = value.replace("%2C", ",").replace("%2c", ",");
    value.split(',').map(str::to_owned).collect()
}

/// The parts of a URL that differ between servers, and the others.
struct Parts {
    /// Up to the host name.
    begin: String,
    /// Host names with ports.
    hosts: Vec<String>,
    /// Path and parameters without those that are read here.
    end: String,
}

impl Parts {
    fn of(url: &str) -> Result<Self, UrlError> {
        let (scheme, rest) = url
            .split_once("://")
            .ok_or_else(|| UrlError::Malformed("it does not begin with postgres://".to_owned()))?;
        let authority_end = rest.find(['/', '?', '#']).unwrap_or(rest.len());
        let (authority, path) = rest.split_at(authority_end);
        let (user, hosts) = match authority.rsplit_once('@') {
            Some((user, hosts)) => (format!("{user}@"), hosts),
            None => (String::new(), authority),
        };
        let path = path.split_once('?').map_or(path, |(path, _)| path);
        let kept: Vec<String> = parameters(url)
            .filter(|(name, value)| is_read_by_sqlx(name) && !is_system_roots(name, value))
            .map(|(name, value)| format!("{name}={value}"))
            .collect();
        Ok(Self {
            begin: format!("{scheme}://{user}"),
            hosts: list(hosts),
            end: format!("{path}?{}", kept.join("&")),
        })
    }

    /// A URL for each server.
    fn urls(&self, url: &str) -> Result<Vec<String>, UrlError> {
        // sqlx reads these variables too, but not with several values, and no URL with a user and without a host.
        let variable = |name| std::env::var(name).ok();
        let has_host = self.hosts.iter().any(|host| !host.is_empty());
        let default_host = || {
            let host = variable("PGHOST").filter(|_| !has_host);
            host.or_else(|| hostaddr(url).filter(|_| !has_host))
                .or_else(|| (!has_host && self.begin.ends_with('@')).then(|| "localhost".to_owned()))
        };
        let named = parameter(url, &["host"]).map(str::to_owned).or_else(default_host);
        let ports = parameter(url, &["port"]).map(str::to_owned);
        let ports = ports.or_else(|| variable("PGPORT").filter(|ports| ports.contains(',')));
        let ports = ports.as_deref().map(list).unwrap_or_default();
        let named = named.as_deref().map(list).unwrap_or_default();
        let count = if named.is_empty() {
            self.hosts.len()
        } else {
            named.len()
        };
        if ports.len() > 1 && ports.len() != count {
            return Err(UrlError::Malformed(
                "it needs one port, or one for each host".to_owned(),
            ));
        }
        let url_of = |number: usize| {
            // The parameter replaces only the name, not the port.
            let host = self
                .hosts
                .get(number)
                .or_else(|| self.hosts.first())
                .filter(|host| named.is_empty() || !host.is_empty() && !host.starts_with([':', '%']));
            let host = host.map_or("localhost", String::as_str);
            let mut url = format!("{}{host}{}", self.begin, self.end);
            if let Some(host) = named.get(number) {
                url += &format!("&host={host}");
            }
            if let Some(port) = ports.get(number).or_else(|| ports.first()) {
                url += &format!("&port={port}");
            }
            url
        };
        Ok((0..count).map(url_of).collect())
    }
}

fn hostaddr(url: &str) -> Option<String> {
    let given = parameter(url, &["hostaddr"]).map(|list| list.replace("%3A", ":").replace("%3a", ":"));
    given
        .or_else(|| std::env::var("PGHOSTADDR").ok())
        .filter(|list| !list.is_empty())
}

/// Returns the addresses that replace a lookup. The names of the hosts still count for their certificates.
fn addresses(url: &str, hosts: usize) -> Result<Vec<Option<IpAddr>>, UrlError> {
    let Some(given) = hostaddr(url) else {
        return Ok(Vec::new());
    };
    let parse = |text: &String| (!text.is_empty()).then(|| text.parse()).transpose().ok();
    let parsed: Option<Vec<_>> = list(&given).iter().map(parse).collect();
    parsed
        .filter(|parsed| parsed.len() == hosts)
        .ok_or(UrlError::Value {
            name: "hostaddr",
            instead: "give one IP address for each host",
        })
}

/// `sslrootcert=system` means the authorities of the system, which are always trusted.
fn is_system_roots(name: &str, value: &str) -> bool {
    matches!(name, "sslrootcert" | "ssl-root-cert" | "ssl-ca") && value == "system"
}

/// Checks the parameters that are read here, except the names of servers.
fn connect_timeout(url: &str) -> Result<Option<Duration>, UrlError> {
    if let Some(wanted) = parameter(url, &["target_session_attrs"])
        && !matches!(wanted, "any" | "read-write" | "primary")
    {
        return Err(UrlError::Value {
            name: "target_session_attrs",
            instead: "use read-write, because the coordinator needs a server that accepts writes",
        });
    }
    let binding = parameter(url, &["channel_binding"]);
    if binding.is_some_and(|binding| !matches!(binding, "disable" | "prefer" | "require")) {
        return Err(UrlError::Value {
            name: "channel_binding",
            instead: "use disable, prefer or require",
        });
    }
    let Some(seconds) = parameter(url, &["connect_timeout"]) else {
        return Ok(None);
    };
    match seconds.parse::<i64>() {
        // As in `psql`: zero and negative numbers mean no limit, and 1 means 2.
        Ok(seconds @ 1..=3_600) => Ok(Some(Duration::from_secs(seconds.max(2).unsigned_abs()))),
        Ok(..=0) => Ok(None),
        _ => Err(UrlError::Value {
            name: "connect_timeout",
            instead: "use a number of seconds up to 3600",
        }),
    }
}

/// The mode that `psql` would use: a root certificate turns `require` into `verify-ca`. Channel binding is not
/// supported. It protects against a server in between, and so does verifying the name of the server.
fn effective_ssl_mode(url: &str, mode: PgSslMode) -> PgSslMode {
    let root = parameter(url, &["sslrootcert", "ssl-root-cert", "ssl-ca"]).map(str::to_owned);
    let root = root.or_else(|| std::env::var("PGSSLROOTCERT").ok());
    let verifies_name =
        root.as_deref() == Some("system") || parameter(url, &["channel_binding"]) == Some("require");
    match mode {
        _ if verifies_name => PgSslMode::VerifyFull,
        PgSslMode::Require if root.is_some() => PgSslMode::VerifyCa,
        mode => mode,
    }
}

/// Reads the URL of `options`.
pub(crate) fn servers(options: &Options) -> Result<Servers, UrlError> {
    let servers = from_url(&options.url, options.password.as_deref(), &options.name)?;
    Ok(Servers {
        password_file: options.password_file.clone(),
        ..servers
    })
}

/// Reads the URL. `name` becomes part of the application name that the server shows, unless the URL contains one.
pub(crate) fn from_url(url: &str, password: Option<&str>, name: &str) -> Result<Servers, UrlError> {
    if is_ambiguous(url) {
        return Err(UrlError::Ambiguous);
    }
    if let Some(name) = unknown_parameter(url) {
        // An unescaped `&` in a password starts a new parameter.
        return Err(match url.contains("password=") {
            true => UrlError::Ambiguous,
            false => UrlError::UnknownParameter(name),
        });
    }
    let variable = std::env::var("PGSSLMODE").ok();
    if let Some(source) = unknown_ssl_mode(url, variable.as_deref()) {
        return Err(UrlError::SslMode(source));
    }
    let connect_timeout = connect_timeout(url)?;
    let name: String = name.chars().filter(char::is_ascii_graphic).take(40).collect();
    let options_of = |one: String| {
        let mut connect =
            PgConnectOptions::from_str(&one).map_err(|error| UrlError::Malformed(without_url(&error)))?;
        if let Some(password) = password {
            connect = connect.password(password);
        }
        if connect.get_application_name().is_none() {
            connect = connect.application_name(&format!("zephyrfs-coordinator {name}"));
        }
        let mode = effective_ssl_mode(url, connect.get_ssl_mode());
        // PgBouncer refuses this setting, and numbers are transferred in binary form anyway.
        Ok(connect.ssl_mode(mode).extra_float_digits(None))
    };
    let urls = Parts::of(url)?.urls(url)?;
    Ok(Servers {
        addresses: addresses(url, urls.len())?,
        servers: urls.into_iter().map(options_of).collect::<Result<_, _>>()?,
        connect_timeout,
        has_pooler: parameter(url, &["pgbouncer"]) == Some("true"),
        password_file: None,
    })
}

/// Address of a server.
pub(crate) fn address(server: &PgConnectOptions) -> String {
    let socket = server.get_socket().map(|socket| socket.display().to_string());
    socket.unwrap_or_else(|| match Path::new(server.get_host()).is_absolute() {
        true => server.get_host().to_owned(),
        false => format!("{}:{}", server.get_host(), server.get_port()),
    })
}

/// Servers and database of a URL, without secrets: "PostgreSQL at db:5432/zephyrfs".
pub fn place(url: &str) -> Result<String, UrlError> {
    let servers = from_url(url, None, "")?.servers;
    let addresses: Vec<String> = servers.iter().map(address).collect();
    let database = servers.first().map_or("", |options| {
        options.get_database().unwrap_or_else(|| options.get_username())
    });
    let separator = if servers.iter().any(|server| server.get_socket().is_some()) {
        ", database "
    } else {
        "/"
    };
    Ok(format!(
        "PostgreSQL at {}{separator}{database}",
        addresses.join(",")
    ))
}

/// Returns the parse error without any part of the URL.
fn without_url(error: &sqlx::Error) -> String {
    let sqlx::Error::Configuration(cause) = error else {
        return "invalid syntax".to_owned();
    };
    // The message describes only the syntax. Drop it if it might quote the URL.
    let words = cause.to_string();
    if words.contains(['@', '/', '"', '\'', '`']) {
        "invalid syntax".to_owned()
    } else {
        words
    }
}

#[cfg(test)]
mod tests;
