//! Converts gRPC messages and REST bodies to inputs of the service, and its results back. Each file serves both APIs.
//!
//! Incoming messages are destructured completely, so that a new field does not compile until it is handled.

use zephyrfs_core::units::Timestamp;
use zephyrfs_runtime::UtcTime;

/// Converts messages to a request with the same fields.
macro_rules! request {
    ($message:path, $other:path => $($rest:tt)+) => {
        request!($message => $($rest)+);
        request!($other => $($rest)+);
    };
    ($message:path => $request:ty { $($field:ident),* }) => {
        impl Convert<$message> for $request {
            fn convert($message { $($field),* }: $message) -> Self {
                Self { $($field: Convert::convert($field)),* }
            }
        }
    };
}

/// Converts a result to its messages: `value: Type => { shared fields } for Message { own fields }, ...`.
///
/// A field without an expression comes from the value's field of that name. Its type in the message selects its form; see `values`.
macro_rules! fields {
    ($value:ident: $source:ty => $shared:tt for $($target:ty $({ $($own:tt)* })?),+) => {
        $(fields!(@one $value, $source, $target, { $($($own)*)? } $shared);)+
    };
    (@one $value:ident, $source:ty, $target:ty, $({ $($field:ident $(: $from:expr)?),* $(,)? })+) => {
        impl Convert<$source> for $target {
            fn convert($value: $source) -> Self {
                Self { $($($field: Convert::convert(fields!(@from $value $field $($from)?)),)*)+ }
            }
        }
    };
    (@from $value:ident $field:ident) => { $value.$field };
    (@from $value:ident $field:ident $from:expr) => { $from };
}

mod chunks;
mod cluster;
mod drains;
mod files;
mod health;
mod inventory;
mod network;
mod nodes;
mod policies;
mod repair;
mod tasks;
mod tickets;
mod uploads;
mod values;
mod versions;
mod watch;
mod why;
mod windows;

pub(crate) use uploads::refusal;
pub(crate) use versions::effective_settings;

pub(crate) use cluster::cluster_status;
pub(crate) use policies::{check_policy_prefix, policy_removal};
pub(crate) use windows::acknowledgement;

/// Like `From`, which this crate cannot implement for two types of other crates.
pub(crate) trait Convert<T> {
    fn convert(value: T) -> Self;
}

/// Like `Into`.
pub(crate) trait Converted: Sized {
    fn converted<T: Convert<Self>>(self) -> T {
        T::convert(self)
    }
}

impl<T> Converted for T {}

/// Formats a time as RFC 3339 in UTC, with milliseconds.
fn rfc3339(time: Timestamp) -> String {
    UtcTime::from_millis(time.as_millis()).rfc3339_millis()
}

#[cfg(test)]
mod tests {
    use zephyrfs_core::units::Timestamp;

    use super::rfc3339;

    #[test]
    fn times_are_formatted_in_utc() {
        assert_eq!(
            rfc3339(Timestamp::from_millis(1_769_861_101_250)),
            "2026-01-31T12:05:01.250Z"
        );
        assert_eq!(rfc3339(Timestamp::EPOCH), "1970-01-01T00:00:00.000Z");
        assert_eq!(
            rfc3339(Timestamp::from_millis(u64::MAX)),
            "9999-12-31T23:59:59.999Z"
        );
    }
}
