//! Logs panics as events. The standard library would print them as several lines in a different format.

use std::backtrace::{Backtrace, BacktraceStatus};
use std::panic::{self, PanicHookInfo};

use tracing::error;

/// Installs a panic hook that logs each panic, and aborts the process unless the panic is [isolated](crate::panics).
pub(crate) fn install() {
    panic::set_hook(Box::new(report));
}

fn report(info: &PanicHookInfo<'_>) {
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
