//! Requests for tokens.

use std::time::Duration;

/// A token to create.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct NewToken {
    /// Name of the client.
    pub name: String,
    /// Role of the client.
    pub role: String,
    /// Storage node that the token belongs to.
    pub node_id: Option<String>,
    /// Time until it expires; `None` if it never does.
    pub valid_for: Option<Duration>,
}
