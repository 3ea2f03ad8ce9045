//! Record of administrative changes and of denied requests: one log event each.

use std::fmt::{self, Write as _};
use std::net::IpAddr;
use std::sync::{Arc, OnceLock};

use super::operations::Operation;

/// Maximum length of the details of a request, in bytes.
const MAX_DETAIL: usize = 500;

/// What a request asks for, in addition to its operation. Handlers add it, because only they decode the request.
#[derive(Debug, Clone, Default)]
pub struct AuditDetail(Arc<OnceLock<String>>);

impl AuditDetail {
    /// Adds the request, unless it is already known.
    pub fn set(&self, request: &impl fmt::Debug) {
        self.0.get_or_init(|| {
            let mut text = Limited(String::new());
            // Fails when the text is complete.
            let _complete = write!(text, "{request:?}");
            text.0
        });
    }

    pub(super) fn as_str(&self) -> &str {
        self.0.get().map_or("", String::as_str)
    }
}

/// Text of limited length.
struct Limited(String);

impl fmt::Write for Limited {
    fn write_str(&mut self, text: &str) -> fmt::Result {
        let room = MAX_DETAIL.saturating_sub(self.0.len());
        self.0.push_str(&text[..text.floor_char_boundary(room)]);
        if text.len() > room {
            Err(fmt::Error)
        } else {
            Ok(())
        }
    }
}

/// One line of the audit log.
pub(super) struct AuditEvent<'a> {
    pub(super) operation: Operation,
    pub(super) caller: &'a str,
    pub(super) address: Option<IpAddr>,
    pub(super) detail: &'a str,
    pub(super) result: &'a str,
    pub(super) request_id: &'a str,
}

/// Writes a line. These events have their own target, so that they are written at every log level.
pub(super) fn write(event: &AuditEvent<'_>) {
    let AuditEvent {
        operation,
        caller,
        address,
        detail,
        result,
        request_id,
    } = event;
    let address = address.map(|address| address.to_string());
    tracing::info!(
        target: "audit",
        operation = operation.name,
        caller,
        address = address.as_deref().unwrap_or("unknown"),
        detail,
        result,
        request_id,
        "Audit"
    );
}

#[cfg(test)]
mod tests {
    use super::{AuditDetail, MAX_DETAIL};

    #[test]
    fn detail_is_the_first_request_and_not_too_long() {
        let detail = AuditDetail::default();
        assert_eq!(detail.as_str(), "");
        detail.set(&"ü".repeat(MAX_DETAIL));
        assert_eq!(
            detail.as_str().len(),
            MAX_DETAIL - 1,
            "a quote and whole characters"
        );
        detail.set(&"other");
        assert!(detail.as_str().starts_with("\"ü"));
    }
}
