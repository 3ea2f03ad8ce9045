//! Value types of settings: parsing, validation, and the description of valid values in errors.

use std::net::IpAddr;
use std::ops::RangeInclusive;
use std::time::Duration;

use axum::http::Uri;
use serde_json::Value as Json;
use zephyrfs_runtime::duration;
use zephyrfs_service::backups::Location;

use super::host_port::{HostPort, is_host_name};
use super::secret::Secret;
use super::value::Value;

/// Value type of a setting. Limits are inclusive.
#[derive(Debug, Clone, Copy)]
pub(crate) enum Kind {
    /// `true` or `false`; `yes`, `no`, `on` and `off` are accepted as text.
    Boolean,
    /// TCP port; 0 picks a free one.
    Port,
    /// Non-negative integer.
    Count { min: u64, max: u64 },
    /// Number of bytes.
    Bytes { min: u64, max: u64 },
    /// Fraction.
    Ratio { min: f64, max: f64 },
    /// Duration.
    Duration { min: Duration, max: Duration },
    /// File system path.
    Path,
    /// Name that is also valid as a host.
    Name,
    /// PostgreSQL URL; a secret.
    DatabaseUrl,
    /// Password; a secret.
    Password,
    /// One of several words. Each accepted word is paired with its canonical one.
    Choice(&'static [(&'static str, &'static str)]),
    /// IP address.
    IpAddress,
    /// One `host:port`.
    Address,
    /// List of `host:port`, in YAML or separated by commas.
    Addresses,
    /// CORS origins, as a YAML list or separated by commas: only `*`, or any number of `scheme://host[:port]`.
    CorsOrigins,
    /// List of IP addresses, in YAML or separated by commas.
    IpAddresses,
    /// URL of an OpenID Connect provider: `https://`, or `http://` on this host.
    Issuer,
    /// URL of a server, without credentials.
    ServerUrl,
    /// Directory, or URL of an S3 bucket.
    BackupLocation,
    /// Visible ASCII characters without spaces.
    Word,
}

impl Kind {
    /// Returns true if values must be masked.
    pub(crate) fn is_secret(&self) -> bool {
        matches!(self, Self::DatabaseUrl | Self::Password)
    }

    /// Returns true for lists, whose value can be empty.
    pub(crate) fn is_list(&self) -> bool {
        matches!(self, Self::Addresses | Self::CorsOrigins | Self::IpAddresses)
    }

    /// Parses a YAML value. Returns `None` if it is invalid.
    pub(crate) fn read(&self, raw: &Json) -> Option<Value> {
        match raw {
            Json::String(text) => self.parse(text),
            Json::Bool(on) => matches!(self, Self::Boolean).then_some(Value::Boolean(*on)),
            Json::Number(number) => match (self.integer_limits(), self.ratio_limits()) {
                (Some(limits), _) => integer(&limits, number.as_u64()?),
                (None, Some(limits)) => ratio(&limits, number.as_f64()?),
                (None, None) => None,
            },
            Json::Array(items) => {
                let texts: Option<Vec<&str>> = items.iter().map(Json::as_str).collect();
                self.list(texts?.into_iter().flat_map(|text| text.split(',')))
            }
            Json::Null | Json::Object(_) => None,
        }
    }

    /// Parses a string, such as an environment variable or a flag. Returns `None` if it is invalid.
    pub(crate) fn parse(&self, text: &str) -> Option<Value> {
        let text = text.trim();
        let is_plain = !text.is_empty() && !text.chars().any(char::is_control);
        match self {
            Self::Boolean => parse_boolean(text).map(Value::Boolean),
            Self::Port | Self::Count { .. } | Self::Bytes { .. } => {
                integer(&self.integer_limits()?, text.parse().ok()?)
            }
            Self::Ratio { min, max } => ratio(&(*min..=*max), text.parse().ok()?),
            Self::Duration { min, max } => {
                let span = duration::parse(text)?;
                (*min..=*max).contains(&span).then_some(Value::Duration(span))
            }
            Self::Path => is_plain.then(|| Value::Text(text.to_owned())),
            Self::Name => is_host_name(text).then(|| Value::Text(text.to_owned())),
            Self::DatabaseUrl => is_database_url(text).then(|| Value::Secret(Secret::new(text.to_owned()))),
            Self::Password => is_plain.then(|| Value::Secret(Secret::new(text.to_owned()))),
            Self::Choice(words) => {
                let (_, meant) = words
                    .iter()
                    .find(|(accepted, _)| accepted.eq_ignore_ascii_case(text))?;
                Some(Value::Text((*meant).to_owned()))
            }
            Self::IpAddress => {
                let address: IpAddr = text.trim_matches(['[', ']']).parse().ok()?;
                Some(Value::Text(address.to_string()))
            }
            Self::Issuer => is_issuer(text).then(|| Value::Text(text.to_owned())),
            Self::ServerUrl => is_server_url(text).then(|| Value::Text(text.to_owned())),
            Self::BackupLocation => {
                let is_location = is_plain && Location::parse(text).is_some();
                is_location.then(|| Value::Text(text.to_owned()))
            }
            Self::Word => {
                let is_word = !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_graphic());
                is_word.then(|| Value::Text(text.to_owned()))
            }
            Self::Address => text
                .parse::<HostPort>()
                .ok()
                .map(|address| Value::Text(address.to_string())),
            Self::Addresses | Self::CorsOrigins | Self::IpAddresses => self.list(text.split(',')),
        }
    }

    /// Describes valid values, to be shown after "must be".
    pub(crate) fn expected(&self) -> String {
        match self {
            Self::Boolean => "true or false".to_owned(),
            Self::Port => "a port from 0 to 65535 (0 picks a free one)".to_owned(),
            Self::Count { min, max } => format!("a whole number from {min} to {max}"),
            Self::Bytes { min, max } => format!("a whole number of bytes from {min} to {max}"),
            Self::Ratio { min, max } => format!("a number from {min} to {max}"),
            Self::Duration { min, max } => format!(
                "a duration such as 250ms, 10s or 1h30m, from {} to {}",
                duration::to_text(*min),
                duration::to_text(*max)
            ),
            Self::IpAddress => "an IP address such as 127.0.0.1 or ::1".to_owned(),
            Self::Path => "a path".to_owned(),
            Self::Name => {
                "a name of up to 253 letters, digits, dots, dashes and underscores that starts with a letter or digit"
                    .to_owned()
            }
            Self::DatabaseUrl => "a URL such as postgres://user:password@host:5432/database".to_owned(),
            Self::Password => "a password without line breaks".to_owned(),
            Self::Choice(words) => one_of(words),
            Self::Address => "an address such as coordinator-0.peers:8092".to_owned(),
            Self::Addresses => {
                "addresses such as coordinator-0.peers:8092,coordinator-1.peers:8092".to_owned()
            }
            Self::Issuer => "a URL such as https://login.example.org".to_owned(),
            Self::ServerUrl => "a URL such as http://collector.example:4318".to_owned(),
            Self::BackupLocation => "a directory, or a bucket such as s3://bucket/folder".to_owned(),
            Self::Word => "a word without spaces".to_owned(),
            Self::IpAddresses => "IP addresses such as 10.0.0.1,10.0.0.2".to_owned(),
            Self::CorsOrigins => "only `*`, or origins such as https://console.example.org".to_owned(),
        }
    }

    fn integer_limits(&self) -> Option<RangeInclusive<u64>> {
        match self {
            Self::Port => Some(0..=u64::from(u16::MAX)),
            Self::Count { min, max } | Self::Bytes { min, max } => Some(*min..=*max),
            Self::Boolean | Self::Ratio { .. } | Self::Duration { .. } | Self::Path | Self::Name => None,
            Self::DatabaseUrl | Self::Password | Self::Choice(_) | Self::Address | Self::Addresses => None,
            Self::IpAddress | Self::IpAddresses | Self::CorsOrigins | Self::Issuer | Self::Word => None,
            Self::BackupLocation | Self::ServerUrl => None,
        }
    }

    fn ratio_limits(&self) -> Option<RangeInclusive<f64>> {
        if let Self::Ratio { min, max } = self {
            Some(*min..=*max)
        } else {
            None
        }
    }

    fn list<'t>(&self, items: impl Iterator<Item = &'t str>) -> Option<Value> {
        let items: Vec<String> = items.map(|item| item.trim().to_owned()).collect();
        let valid = match self {
            Self::Addresses => items.iter().all(|item| item.parse::<HostPort>().is_ok()),
            Self::IpAddresses => items.iter().all(|item| item.parse::<IpAddr>().is_ok()),
            Self::CorsOrigins => items == ["*"] || items.iter().all(|item| is_cors_origin(item)),
            Self::Boolean | Self::Port | Self::Count { .. } | Self::Bytes { .. } | Self::Ratio { .. } => {
                false
            }
            Self::Duration { .. } | Self::Path | Self::Name | Self::Issuer | Self::Word => false,
            Self::BackupLocation | Self::ServerUrl => false,
            Self::DatabaseUrl | Self::Password | Self::Choice(_) | Self::Address | Self::IpAddress => false,
        };
        valid.then_some(Value::List(items))
    }
}

fn integer(limits: &RangeInclusive<u64>, number: u64) -> Option<Value> {
    limits.contains(&number).then_some(Value::Integer(number))
}

fn ratio(limits: &RangeInclusive<f64>, number: f64) -> Option<Value> {
    limits.contains(&number).then_some(Value::Ratio(number))
}

fn parse_boolean(text: &str) -> Option<bool> {
    let is = |word: &&str| text.eq_ignore_ascii_case(word);
    if ["true", "yes", "on"].iter().any(is) {
        Some(true)
    } else if ["false", "no", "off"].iter().any(is) {
        Some(false)
    } else {
        None
    }
}

fn is_issuer(text: &str) -> bool {
    let Ok(url) = text.parse::<Uri>() else {
        return false;
    };
    let is_local = matches!(url.host(), Some("localhost" | "127.0.0.1" | "[::1]"));
    let is_safe = url.scheme_str() == Some("https") || url.scheme_str() == Some("http") && is_local;
    is_safe && url.query().is_none()
}

fn is_server_url(text: &str) -> bool {
    text.parse::<Uri>().is_ok_and(|url| {
        let has_credentials = url
            .authority()
            .is_some_and(|authority| authority.as_str().contains('@'));
        matches!(url.scheme_str(), Some("http" | "https")) && !has_credentials && url.query().is_none()
    })
}

fn is_database_url(text: &str) -> bool {
    let rest = text
        .strip_prefix("postgres://")
        .or_else(|| text.strip_prefix("postgresql://"));
    rest.is_some_and(|rest| !rest.is_empty() && !rest.contains(|c: char| c.is_control() || c.is_whitespace()))
}

fn is_cors_origin(text: &str) -> bool {
    let host = text
        .strip_prefix("https://")
        .or_else(|| text.strip_prefix("http://"));
    host.is_some_and(|host| {
        !host.is_empty()
            && host
                .bytes()
                .all(|byte| byte.is_ascii_graphic() && !matches!(byte, b'/' | b'*'))
    })
}

fn one_of(words: &[(&str, &str)]) -> String {
    let accepted: Vec<&str> = words.iter().map(|(word, _)| *word).collect();
    match accepted.split_last() {
        Some((last, [])) => (*last).to_owned(),
        Some((last, others)) => format!("{} or {last}", others.join(", ")),
        None => String::new(),
    }
}
