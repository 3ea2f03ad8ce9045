//! An HTTP/1.1 server that slow clients cannot exhaust: it limits connections, times out request heads and unread
//! responses, and shuts down gracefully.
//!
//! The programs provide the routers.

mod browsers;
mod client_stream;
mod connection;
mod header_timer;
mod hosts;
mod options;
mod serve;
mod slots;
mod unread_body;

pub use browsers::{is_from_other_origin, is_navigation};
pub use connection::Direct;
pub use hosts::{AllowedHosts, ForeignHost, is_this_machine, name_in};
pub use options::ServerOptions;
pub use serve::{serve, serve_with_relays};
