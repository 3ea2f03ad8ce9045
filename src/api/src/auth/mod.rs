//! Who may do what, and a record of it.
//!
//! `operations` names the permission that each operation of the gRPC and REST APIs needs, and `role` the permissions of
//! each role. [`Gate`] compares them with the credentials of a request. The service checks its targets.

mod audit;
mod doubt;
mod forwarded;
mod gate;
mod lapse;
mod operations;
mod outsiders;
mod peers;
mod provider;
mod signatures;
#[cfg(test)]
mod tests;
mod tokens;

pub(crate) use doubt::Doubt;
pub use forwarded::TrustedProxies;
pub use gate::{Admitted, AuthMode, CheckedToken, Denied, Gate, RequestToken, UncheckedToken};
pub(crate) use lapse::{Lapse, UntilLapse};
pub use operations::{Operation, RESOURCES, rpc_name};
pub use peers::PeerAdmission;
pub use provider::{Provider, ProviderError, ProviderOptions};
pub use zephyrfs_tls::{Permission, Role};
