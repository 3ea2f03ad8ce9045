//! Initializes logging for the process.

use std::backtrace::{Backtrace, BacktraceStatus};
use std::collections::BTreeMap;
use std::io::IsTerminal;
use std::panic::PanicHookInfo;
use std::time::SystemTime;
use std::{io, panic};

use tracing::error;
use tracing_subscriber::filter::ParseError;
use tracing_subscriber::layer::SubscriberExt;

use super::filter::filter;
use super::layer::{Format, LineLayer};
use super::settings::{Log, LogFormat};

const FILTER_VARIABLE: &str = "RUST_LOG";
/// Disables colours if it is set to any value (no-color.org).
const NO_COLOUR_VARIABLE: &str = "NO_COLOR";

/// Logging cannot be initialized.
#[derive(Debug, thiserror::Error)]
pub enum LoggingError {
    /// RUST_LOG is invalid.
    #[error("environment variable RUST_LOG: {0}; unset it, or use a filter such as warn,coordinator=debug")]
    Filter(#[from] ParseError),
    /// Logging is already initialized.
    #[error("logging is already initialized: {0}")]
    AlreadyInitialized(#[from] tracing::subscriber::SetGlobalDefaultError),
}

/// Starts logging to stderr as configured by `log`. `RUST_LOG` in `environment` overrides the level. Panics are logged
/// too, so that every line has the same format.
///
/// # Errors
/// `LoggingError` if `RUST_LOG` is invalid, or if logging is already initialized.
pub fn init(log: &Log, environment: &BTreeMap<String, String>) -> Result<(), LoggingError> {
    let set = |name: &str| {
        environment
            .get(name)
            .map(String::as_str)
            .filter(|text| !text.trim().is_empty())
    };
    let format = choose_format(
        log.format,
        io::stderr().is_terminal(),
        set(NO_COLOUR_VARIABLE).is_some(),
    );
    let layer = LineLayer::new(format, io::stderr, SystemTime::now);
    let subscriber = tracing_subscriber::registry()
        .with(filter(log.level, set(FILTER_VARIABLE))?)
        .with(layer);
    tracing::subscriber::set_global_default(subscriber)?;
    install_panic_hook();
    Ok(())
}

fn choose_format(format: LogFormat, on_terminal: bool, no_colour: bool) -> Format {
    let text = Format::Text {
        coloured: on_terminal && !no_colour,
    };
    match format {
        LogFormat::Json => Format::Json,
        LogFormat::Text => text,
        LogFormat::Auto if on_terminal => text,
        LogFormat::Auto => Format::Json,
    }
}

/// Installs a panic hook that logs each panic as one event, and aborts the process unless the panic is [isolated](crate::panics).
fn install_panic_hook() {
    panic::set_hook(Box::new(log_panic));
}

fn log_panic(info: &PanicHookInfo<'_>) {
    let message = info.payload_as_str().unwrap_or("no message");
    let location = info.location().map(ToString::to_string);
    // Captured only if RUST_BACKTRACE enables it.
    let backtrace = Backtrace::capture();
    let backtrace = (backtrace.status() == BacktraceStatus::Captured).then(|| backtrace.to_string());
    error!(location, backtrace, "panicked: {message}");
    if !crate::panics::is_isolated() {
        std::process::abort();
    }
}

#[cfg(test)]
mod tests {
    use super::{Format, LogFormat, choose_format};

    #[test]
    fn text_and_colours_are_automatic_on_terminals_only() {
        let plain = Format::Text { coloured: false };
        let coloured = Format::Text { coloured: true };
        assert_eq!(choose_format(LogFormat::Auto, true, false), coloured);
        assert_eq!(choose_format(LogFormat::Auto, true, true), plain);
        assert_eq!(choose_format(LogFormat::Auto, false, false), Format::Json);
        assert_eq!(choose_format(LogFormat::Text, false, false), plain);
        assert_eq!(choose_format(LogFormat::Text, true, false), coloured);
        assert_eq!(choose_format(LogFormat::Json, true, false), Format::Json);
    }
}
