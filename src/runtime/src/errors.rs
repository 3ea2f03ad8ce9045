//! Descriptions of the errors of libraries.

use std::error::Error;

/// Returns the text of the innermost error, such as "Connection refused". The outer ones only say that a request has failed.
pub fn root_cause(mut error: &dyn Error) -> String {
    while let Some(source) = error.source() {
        error = source;
    }
    error.to_string()
}
