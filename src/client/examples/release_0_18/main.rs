//! Uses all of the SDK as a program written for release 0.18 may. It is only compiled, and must never need a change.
//!
//! Matches have no wildcard, and struct literals name every field, wherever that release allowed it. So a new variant or
//! field does not compile. Only messages may gain fields.

#![allow(dead_code, reason = "the functions are only compiled")]

mod agent;
mod calls;
mod credentials;
mod files;
mod messages;
mod nodes;
mod traits;

/// Checks the output type of a future, and that another thread can run it.
fn returns<T>(_: impl Future<Output = T> + Send) {}

/// Checks the type of a field. A coercion does not pass.
fn has_type<T>(_: &impl Same<T>) {}

trait Same<T> {}

impl<T> Same<T> for T {}

fn main() {}
