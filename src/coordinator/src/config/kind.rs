//! Value types of settings: parsing, validation, and the description of valid values in errors.

use std::net::IpAddr;
use std::ops::RangeInclusive;

use axum::http::Uri;
use serde_json::Value as Json;
use zephyrfs_runtime::networks::Networks;
use zephyrfs_runtime::settings::Kind;
use zephyrfs_runtime::{duration, size};
use zephyrfs_service::backups::Location;

use super::host_port::{HostPort, is_host_name};
use super::secret::Secret;
use super::value::Value;

/// Returns true if values must be masked.
pub(crate) fn is_secret(kind: &Kind) -> bool {
    matches!(kind, Kind::DatabaseUrl | Kind::Password)
}

/// Returns true for lists, whose value can be empty.
pub(crate) fn is_list(kind: &Kind) -> bool {
    matches!(
        kind,
        Kind::Addresses | Kind::CorsOrigins | Kind::IpAddresses | Kind::Networks | Kind::HostNames
    )
}

/// Parses a YAML value. Returns `None` if it is invalid.
pub(crate) fn read(kind: &Kind, raw: &Json) -> Option<Value> {
    match raw {
        Json::String(text) => parse(kind, text),
        Json::Bool(on) => matches!(kind, Kind::Boolean).then_some(Value::Boolean(*on)),
        Json::Number(number) => match (integer_limits(kind), ratio_limits(kind)) {
            (Some(limits), _) => integer(&limits, number.as_u64()?),
            (None, Some(limits)) => ratio(&limits, number.as_f64()?),
            (None, None) => None,
        },
        Json::Array(items) => {
            let texts: Option<Vec<&str>> = items.iter().map(Json::as_str).collect();
            list(kind, texts?.into_iter().flat_map(|text| text.split(',')))
        }
        Json::Null | Json::Object(_) => None,
    }
}

/// Parses a string, such as an environment variable or a flag. Returns `None` if it is invalid.
pub(crate) fn parse(kind: &Kind, text: &str) -> Option<Value> {
    let text = text.trim();
    let is_plain = !text.is_empty() && !text.chars().any(char::is_control);
    match kind {
        Kind::Boolean => parse_boolean(text).map(Value::Boolean),
        Kind::Bytes { min, max } => integer(&(*min..=*max), size::parse(text)?),
        Kind::Port | Kind::Count { .. } => integer(&integer_limits(kind)?, text.parse().ok()?),
        Kind::Ratio { min, max } => ratio(&(*min..=*max), text.parse().ok()?),
        Kind::Duration { min, max } => {
            let span = duration::parse(text)?;
            (*min..=*max).contains(&span).then_some(Value::Duration(span))
        }
        Kind::Path => is_plain.then(|| Value::Text(text.to_owned())),
        Kind::Name => is_host_name(text).then(|| Value::Text(text.to_owned())),
        Kind::DatabaseUrl => is_database_url(text).then(|| Value::Secret(Secret::new(text.to_owned()))),
        Kind::Password => is_plain.then(|| Value::Secret(Secret::new(text.to_owned()))),
        Kind::Choice(words) => {
            let (_, meant) = words
                .iter()
                .find(|(accepted, _)| accepted.eq_ignore_ascii_case(text))?;
            Some(Value::Text((*meant).to_owned()))
        }
        Kind::IpAddress => {
            let address: IpAddr = text.trim_matches(['[', ']']).parse().ok()?;
            Some(Value::Text(address.to_string()))
        }
        Kind::Issuer => is_issuer(text).then(|| Value::Text(text.to_owned())),
        Kind::ServerUrl => is_server_url(text).then(|| Value::Text(text.to_owned())),
        Kind::BackupLocation => {
            let is_location = is_plain && Location::parse(text).is_some();
            is_location.then(|| Value::Text(text.to_owned()))
        }
        Kind::Word => {
            let is_word = !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_graphic());
            is_word.then(|| Value::Text(text.to_owned()))
        }
        Kind::Address => text
            .parse::<HostPort>()
            .ok()
            .map(|address| Value::Text(address.to_string())),
        Kind::Addresses | Kind::CorsOrigins | Kind::IpAddresses | Kind::Networks | Kind::HostNames => {
            list(kind, text.split(','))
        }
    }
}

/// Describes valid values, to be shown after "must be".
pub(crate) fn expected(kind: &Kind) -> String {
    match kind {
            Kind::Boolean => "true or false".to_owned(),
            Kind::Port => "a port from 0 to 65535 (0 picks a free one)".to_owned(),
            Kind::Count { min, max } => format!("a whole number from {min} to {max}"),
            Kind::Bytes { min, max } => format!("a size such as 512MiB, or a whole number of bytes from {min} to {max}"),
            Kind::Ratio { min, max } => format!("a number from {min} to {max}"),
            Kind::Duration { min, max } => format!(
                "a duration such as 250ms, 10s or 1h30m, from {} to {}",
                duration::to_text(*min),
                duration::to_text(*max)
            ),
            Kind::IpAddress => "an IP address such as 127.0.0.1 or ::1".to_owned(),
            Kind::Path => "a path".to_owned(),
            Kind::Name => {
                "a name of up to 253 letters, digits, dots, dashes and underscores that starts with a letter or digit"
                    .to_owned()
            }
            Kind::DatabaseUrl => "a URL such as postgres://user:password@host:5432/database".to_owned(),
            Kind::Password => "a password without line breaks".to_owned(),
            Kind::Choice(words) => one_of(words),
            Kind::Address => "an address such as coordinator-0.peers:8092".to_owned(),
            Kind::Addresses => {
                "addresses such as coordinator-0.peers:8092,coordinator-1.peers:8092".to_owned()
            }
            Kind::Issuer => "a URL such as https://login.example.org".to_owned(),
            Kind::ServerUrl => "a URL such as http://collector.example:4318".to_owned(),
            Kind::BackupLocation => "a directory, or a bucket such as s3://bucket/folder".to_owned(),
            Kind::Word => "a word without spaces".to_owned(),
            Kind::IpAddresses => "IP addresses such as 10.0.0.1,10.0.0.2".to_owned(),
            Kind::Networks => "`*`, or IP addresses and networks such as 192.0.2.7,203.0.113.0/24".to_owned(),
            Kind::HostNames => "`*`, or host names without a port, such as localhost,files.example.org".to_owned(),
            Kind::CorsOrigins => "only `*`, or origins such as https://console.example.org".to_owned(),
        }
}

fn integer_limits(kind: &Kind) -> Option<RangeInclusive<u64>> {
    match kind {
        Kind::Port => Some(0..=u64::from(u16::MAX)),
        Kind::Count { min, max } | Kind::Bytes { min, max } => Some(*min..=*max),
        Kind::Boolean | Kind::Ratio { .. } | Kind::Duration { .. } | Kind::Path | Kind::Name => None,
        Kind::DatabaseUrl | Kind::Password | Kind::Choice(_) | Kind::Address | Kind::Addresses => None,
        Kind::IpAddress | Kind::IpAddresses | Kind::CorsOrigins | Kind::Issuer | Kind::Word => None,
        Kind::BackupLocation | Kind::ServerUrl | Kind::Networks | Kind::HostNames => None,
    }
}

fn ratio_limits(kind: &Kind) -> Option<RangeInclusive<f64>> {
    if let Kind::Ratio { min, max } = kind {
        Some(*min..=*max)
    } else {
        None
    }
}

fn list<'t>(kind: &Kind, items: impl Iterator<Item = &'t str>) -> Option<Value> {
    let items: Vec<String> = items.map(|item| item.trim().to_owned()).collect();
    let valid = match kind {
        Kind::Addresses => items.iter().all(|item| item.parse::<HostPort>().is_ok()),
        Kind::IpAddresses => items.iter().all(|item| item.parse::<IpAddr>().is_ok()),
        Kind::Networks => Networks::parse(&items).is_some(),
        Kind::HostNames => items.iter().all(|item| item == "*" || is_host_name(item)),
        Kind::CorsOrigins => items == ["*"] || items.iter().all(|item| is_cors_origin(item)),
        Kind::Boolean | Kind::Port | Kind::Count { .. } | Kind::Bytes { .. } | Kind::Ratio { .. } => false,
        Kind::Duration { .. } | Kind::Path | Kind::Name | Kind::Issuer | Kind::Word => false,
        Kind::BackupLocation | Kind::ServerUrl => false,
        Kind::DatabaseUrl | Kind::Password | Kind::Choice(_) | Kind::Address | Kind::IpAddress => false,
    };
    valid.then_some(Value::List(items))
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
