//! Client of an S3 bucket, configured by the `AWS_*` environment variables.

use object_store::aws::{AmazonS3, AmazonS3Builder, AmazonS3ConfigKey as Key};

use super::connector::Connector;
use super::error::BackupError;

/// Without any of these, the client would ask the cloud's metadata service, which most machines do not have.
const CREDENTIALS: [Key; 5] = [
    Key::AccessKeyId,
    Key::WebIdentityTokenFile,
    Key::ContainerCredentialsRelativeUri,
    Key::ContainerCredentialsFullUri,
    Key::MetadataEndpoint,
];

/// An environment variable that the client knows.
struct Variable {
    name: String,
    key: Key,
    value: String,
}

/// Creates the client of a bucket. `location` describes it in errors.
pub(super) fn open(bucket: &str, location: String) -> Result<AmazonS3, BackupError> {
    let variables = variables()?;
    let has = |key: Key| variables.iter().any(|variable| variable.key == key);
    if !CREDENTIALS.into_iter().any(has) || has(Key::AccessKeyId) != has(Key::SecretAccessKey) {
        return Err(BackupError::NoCredentials { location });
    }
    let connector = Connector::new()?;
    let build_without = |omitted: Option<Key>| {
        // Backups are deleted one by one, and some servers lack the request for many.
        let mut builder = AmazonS3Builder::new().with_disable_bulk_delete(true);
        for variable in variables.iter().filter(|variable| Some(variable.key) != omitted) {
            builder = builder.with_config(variable.key, &variable.value);
        }
        let builder = builder.with_bucket_name(bucket);
        // Only a complete client tells which credentials the variables select.
        let credentials = builder
            .clone()
            .with_http_connector(connector.clone())
            .build()?
            .credentials()
            .clone();
        builder
            .with_http_connector(connector.clone().signing(credentials.clone()))
            .with_credentials(credentials)
            .build()
    };
    build_without(None).map_err(|source| {
        // The library's error does not name the setting.
        match variables
            .iter()
            .find(|variable| build_without(Some(variable.key)).is_ok())
        {
            Some(variable) => BackupError::Variable {
                name: variable.name.clone(),
                problem: "has an unsupported value",
            },
            None => BackupError::Access { location, source },
        }
    })
}

/// Reads and checks the variables. Empty ones count as not set.
fn variables() -> Result<Vec<Variable>, BackupError> {
    let mut variables = Vec::new();
    for (name, value) in std::env::vars_os() {
        let [name, value] = [name, value].map(|text| text.to_string_lossy().into_owned());
        if name.starts_with("AWS_")
            && !value.is_empty()
            && let Ok(key) = name.to_ascii_lowercase().parse()
        {
            if let Some(problem) = problem(key, &value) {
                return Err(BackupError::Variable { name, problem });
            }
            variables.push(Variable { name, key, value });
        }
    }
    Ok(variables)
}

/// Describes the mistake in a value. The library puts values into URLs and headers unchecked, and panics if they do not fit.
fn problem(key: Key, value: &str) -> Option<&'static str> {
    let is_region = |character: char| character.is_ascii_alphanumeric() || "-_.".contains(character);
    Some(match key {
        // The connector ignores these.
        Key::Client(_) => return None,
        _ if value.contains(char::is_control) => "contains a line break or another control character",
        _ if value.trim() != value => "begins or ends with a space",
        _ if ['"', '\'']
            .iter()
            .any(|quote| value.starts_with(*quote) && value.ends_with(*quote)) =>
        {
            "is enclosed in quotes"
        }
        Key::Endpoint
        | Key::S3Endpoint
        | Key::StsEndpoint
        | Key::MetadataEndpoint
        | Key::ContainerCredentialsFullUri
            if !is_url(value) =>
        {
            "must be a URL such as https://s3.example:9000"
        }
        Key::Region | Key::DefaultRegion if !value.chars().all(is_region) => {
            "must be a region such as us-east-1"
        }
        Key::AccessKeyId | Key::Token if !value.is_ascii() => "contains a character that is not ASCII",
        _ => return None,
    })
}

/// The library parses URLs with both of these parsers.
fn is_url(value: &str) -> bool {
    let uri = value.parse::<http::Uri>();
    uri.is_ok_and(|uri| matches!(uri.scheme_str(), Some("http" | "https")))
        && reqwest::Url::parse(value).is_ok()
}
