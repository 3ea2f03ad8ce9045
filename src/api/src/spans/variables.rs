//! The standard variables of OpenTelemetry that its SDK does not read for us. A platform sets them for all its programs, so a
//! value that does not fit gets a warning, and does not prevent the start.

use std::path::PathBuf;
use std::time::Duration;

use axum::http::{HeaderName, HeaderValue, Uri};
use zephyrfs_tls::ClientFiles;

const DEFAULT_TIMEOUT: Duration = Duration::from_secs(10);

/// Returns a variable. An empty one counts as unset.
pub(super) fn variable(name: &str) -> Option<String> {
    let value = std::env::var(name).ok()?;
    Some(value.trim().to_owned()).filter(|value| !value.is_empty())
}

/// Returns an option of the exporter. The one for traces overrides the general one.
fn option(name: &str) -> Option<String> {
    variable(&format!("OTEL_EXPORTER_OTLP_TRACES_{name}"))
        .or_else(|| variable(&format!("OTEL_EXPORTER_OTLP_{name}")))
}

/// Returns the URL that receives spans; `None` if there is none, or if the export is turned off.
pub(super) fn traces_url(collector: Option<&str>) -> Option<String> {
    if variable("OTEL_SDK_DISABLED").is_some_and(|value| value.eq_ignore_ascii_case("true")) {
        return None;
    }
    let exporters =
        variable("OTEL_TRACES_EXPORTER").map_or_else(|| "otlp".to_owned(), |names| names.to_lowercase());
    if !exporters.split(',').any(|name| name.trim() == "otlp") {
        if exporters != "none" {
            tracing::warn!(
                exporters,
                "Spans are not exported: OTEL_TRACES_EXPORTER must contain otlp"
            );
        }
        return None;
    }
    let url = match variable("OTEL_EXPORTER_OTLP_TRACES_ENDPOINT") {
        Some(url) if is_http(&url) => url,
        Some(_) => {
            tracing::warn!(
                "Spans are not exported: OTEL_EXPORTER_OTLP_TRACES_ENDPOINT must be an http or https URL"
            );
            return None;
        }
        None => format!("{}/v1/traces", collector?.trim_end_matches('/')),
    };
    if let Some(protocol) = option("PROTOCOL").filter(|protocol| protocol != "http/protobuf") {
        tracing::warn!(
            protocol,
            "Spans are sent as http/protobuf; name the collector's HTTP port, usually 4318"
        );
    }
    if option("HEADERS").is_some_and(|headers| !headers.split_terminator(',').all(is_header)) {
        // The values are secrets.
        tracing::warn!(
            "Some headers for the collector are ignored: OTEL_EXPORTER_OTLP_HEADERS must be a list of name=value"
        );
    }
    Some(url)
}

fn is_header(entry: &str) -> bool {
    entry.split_once('=').is_some_and(|(name, value)| {
        let value = value.trim();
        name.trim().parse::<HeaderName>().is_ok() && !value.is_empty() && value.parse::<HeaderValue>().is_ok()
    })
}

fn is_http(url: &str) -> bool {
    url.parse::<Uri>()
        .is_ok_and(|url| matches!(url.scheme_str(), Some("http" | "https")))
}

/// Returns the maximum duration of an export.
pub(super) fn timeout() -> Duration {
    let millis = option("TIMEOUT").and_then(|millis| millis.parse::<u32>().ok());
    millis
        .filter(|millis| *millis > 0)
        .map_or(DEFAULT_TIMEOUT, |millis| Duration::from_millis(millis.into()))
}

/// Returns the CA certificate of the collector, and the certificate to show to it.
pub(super) fn certificates() -> ClientFiles {
    let path = |name| option(name).map(PathBuf::from);
    ClientFiles {
        ca: path("CERTIFICATE"),
        identity: path("CLIENT_CERTIFICATE").zip(path("CLIENT_KEY")),
    }
}
