//! Converts messages of `coordinator.proto` to inputs of the service, and its results to messages.
//!
//! Incoming messages are destructured completely, so that a new field does not compile until it is handled.

/// Converts a message to a type of the service with the same fields.
macro_rules! copy_fields {
    ($message:ident => $request:ident { $($field:ident),* }) => {
        impl Convert<wire::$message> for $request {
            fn convert(message: wire::$message) -> Self {
                let wire::$message { $($field),* } = message;
                Self { $($field: $field.into()),* }
            }
        }
    };
}

mod chunks;
mod cluster;
mod drains;
mod files;
mod inventory;
mod network;
mod nodes;
mod repair;
mod tasks;
mod tickets;
mod watch;
mod why;
mod windows;

pub(super) use windows::acknowledgement;
