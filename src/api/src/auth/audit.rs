//! Record of administrative changes, of deleted and replaced files, and of denied requests: one log event each.

use std::fmt::{self, Write as _};
use std::net::IpAddr;
use std::sync::Arc;

use parking_lot::Mutex;
use zephyrfs_operations::Operation;
use zephyrfs_service::{Caller, Credential, Identity, Reach};
use zephyrfs_tls::TOKEN_PREFIX;
use zephyrfs_trace::Trace;

use super::gate::Gate;

/// Name of clients without credentials.
const ANONYMOUS: &str = "anonymous";

/// Maximum length of each part of the details of a request, in bytes.
const MAX_DETAIL: usize = 500;

/// A request, and where it comes from.
pub(super) struct Origin {
    pub(super) gate: Gate,
    pub(super) operation: Operation,
    pub(super) identity: Option<Arc<Identity>>,
    pub(super) reach: Reach,
    pub(super) address: Option<IpAddr>,
    /// A public address that is admitted only if the request comes from a registered node.
    pub(super) outsider: Option<IpAddr>,
    pub(super) trace: Trace,
    /// What an administrative change asks for. Handlers add it, because only they decode the request.
    pub(super) detail: Mutex<String>,
}

impl Origin {
    /// Writes a line. These events have their own target, so that they are written at every log level.
    pub(super) fn write(&self, detail: &str, result: &str) {
        let identity = self.identity.as_deref();
        let credential = identity.map(|identity| match &identity.credential {
            Credential::Token(id) => format!("token {id}"),
            Credential::Certificate(serial) => format!("certificate {serial}"),
            Credential::Provider(subject) => format!("subject {subject}"),
        });
        let address = self.address.map(|address| address.to_string());
        tracing::info!(
            target: "audit",
            operation = self.operation.name,
            caller = identity.map_or(ANONYMOUS, |identity| &identity.name),
            credential = credential.as_deref().unwrap_or("none"),
            address = address.as_deref().unwrap_or("unknown"),
            detail = without_secrets(detail),
            result,
            request_id = self.trace.id().as_str(),
            "Audit"
        );
    }
}

impl Caller for Origin {
    fn address(&self) -> Option<IpAddr> {
        self.address
    }

    fn identity(&self) -> Option<&Identity> {
        self.identity.as_deref()
    }

    fn reach(&self) -> &Reach {
        &self.reach
    }

    fn is_enforced(&self) -> bool {
        self.gate.is_enforced()
    }

    fn check_outsider(&self, node: &str) -> Result<(), String> {
        let (Some(address), Some(outsiders)) = (self.outsider, self.gate.outsiders()) else {
            return Ok(());
        };
        outsiders
            .recognize(address, node)
            .map_err(|denied| denied.to_string())
    }

    fn report_refusal(&self, reason: &dyn fmt::Display) {
        if let Some(result) = self.gate.count_refusal() {
            self.write(&limited(format_args!("{reason}")), result);
        }
    }

    fn report_change(&self, file: &str, result: &str) {
        self.write(file, result);
    }

    fn describe(&self, detail: fmt::Arguments<'_>) {
        if self.operation.is_administrative() {
            let mut known = self.detail.lock();
            let separator = if known.is_empty() { "" } else { " " };
            known.extend([separator, &limited(detail)]);
        }
    }
}

impl fmt::Debug for Origin {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Origin").field(&self.identity).finish()
    }
}

fn limited(detail: fmt::Arguments<'_>) -> String {
    let mut text = Limited(String::new());
    // Fails when the text is complete.
    let _complete = text.write_fmt(detail);
    text.0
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

/// Hides the secret part of tokens, which people paste where an id or a name belongs.
fn without_secrets(detail: &str) -> String {
    let is_digit = |character: char| character.is_ascii_hexdigit();
    let hide = |part: &str| match part.split_once('_') {
        Some((id, rest)) if id.len() == 16 && id.chars().all(is_digit) => {
            format!("{id}_***{}", rest.trim_start_matches(is_digit))
        }
        _ => part.to_owned(),
    };
    detail
        .split(TOKEN_PREFIX)
        .map(hide)
        .collect::<Vec<_>>()
        .join(TOKEN_PREFIX)
}

#[cfg(test)]
mod tests {
    use super::{MAX_DETAIL, limited, without_secrets};

    #[test]
    fn detail_is_short_and_has_no_secret() {
        let long = limited(format_args!("{:?}", "ü".repeat(MAX_DETAIL)));
        assert_eq!(long.len(), MAX_DETAIL - 1, "a quote and whole characters");
        assert_eq!(
            without_secrets("/zfs_0123456789abcdef_00ff?x zfs_a_b"),
            "/zfs_0123456789abcdef_***?x zfs_a_b"
        );
    }
}
