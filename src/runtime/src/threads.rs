//! The number of worker threads that the user has chosen.

use std::io;

const VARIABLE: &str = "TOKIO_WORKER_THREADS";
const MAX_WORKERS: usize = 1_024;

/// Returns the number of worker threads from the environment. Call it before building a runtime, because tokio panics if the
/// variable is invalid.
///
/// # Errors
/// The variable is not a number of threads.
pub fn chosen_workers() -> io::Result<Option<usize>> {
    let Some(value) = std::env::var_os(VARIABLE) else {
        return Ok(None);
    };
    match value.to_str().and_then(|text| text.parse().ok()) {
        Some(workers @ 1..=MAX_WORKERS) => Ok(Some(workers)),
        _ => Err(io::Error::new(
            io::ErrorKind::InvalidInput,
            format!("{VARIABLE} is {value:?}; set it to a number from 1 to {MAX_WORKERS}, or unset it"),
        )),
    }
}
