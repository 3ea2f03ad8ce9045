//! The login that commands use if neither their options nor the environment name an endpoint or credentials.

mod saved;

pub(crate) use saved::SavedLogin;
pub use saved::{Credential, Login};
