//! Reasons why a request is not executed.

/// Reason why a request is not executed.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum Denied {
    /// The client did not say who it is.
    #[error(
        "this request needs credentials: a client certificate (`coordinator cert client`), or a token (`coordinator token \
         create`) in the header Authorization"
    )]
    Unknown,
    /// The token is unknown, revoked or expired.
    #[error("the token is invalid, expired or revoked")]
    InvalidToken,
    /// The address has sent many invalid tokens.
    #[error("too many invalid tokens came from this address; retry in a few seconds")]
    TooManyFailures,
    /// The replica cannot check tokens now.
    #[error("this replica cannot check the token now; retry, or use another replica")]
    Unavailable,
    /// The client lacks a permission.
    #[error("{caller} must not call {operation}: it needs the role {needed}")]
    Forbidden {
        /// Name of the client.
        caller: String,
        /// Name of the operation.
        operation: &'static str,
        /// Lowest role that may call it.
        needed: &'static str,
    },
}
