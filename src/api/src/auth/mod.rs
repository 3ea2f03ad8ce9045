//! Who may do what, and a record of it.
//!
//! `operations` names the permission that each operation of the gRPC and REST APIs needs, and `role` the permissions of
//! each role. [`Gate`] compares them with the credentials of a request.

mod audit;
mod credentials;
mod forwarded;
mod gate;
mod operations;
mod provider;
#[cfg(test)]
mod tests;
mod tokens;

pub use audit::AuditDetail;
pub use forwarded::TrustedProxies;
pub use gate::{Admitted, AuthMode, CheckedToken, Denied, Gate, RequestToken, UncheckedToken};
pub use operations::{Operation, RESOURCES, rpc_name};
pub use provider::{Provider, ProviderError, ProviderOptions};
pub use zephyrfs_tls::{Permission, Role};
