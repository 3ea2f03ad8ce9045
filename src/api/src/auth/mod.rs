//! Who may do what, and a record of it.
//!
//! [`zephyrfs_operations`] names the permission that each operation of the gRPC and REST APIs needs, and [`Role`] the permissions
//! of each role. [`Gate`] compares them with the credentials of a request. The service checks its targets.

mod audit;
mod doubt;
mod forwarded;
mod gate;
mod lapse;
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
pub use peers::PeerAdmission;
pub use provider::{Provider, ProviderError, ProviderOptions};
pub use zephyrfs_tls::{Permission, Role};
