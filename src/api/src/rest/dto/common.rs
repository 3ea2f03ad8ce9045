//! Converts bodies for lists, results and errors.

use std::time::{Duration, UNIX_EPOCH};

use zephyrfs_core::units::Timestamp;
use zephyrfs_proto::rest::{List, Success};
use zephyrfs_service::ListPage;

use crate::convert::Convert;
use crate::response_message::RejectionMessage;

/// List of the items with the id that the request names: one or none.
pub(in crate::rest) fn list_of<T>(item: Option<T>) -> List<T> {
    List {
        items: item.into_iter().collect(),
        next_page_token: None,
    }
}

/// Converts a page and its items.
pub(in crate::rest) fn list_page<S, T>(page: ListPage<S>) -> List<T>
where
    T: Convert<S>,
{
    let ListPage {
        items,
        next_page_token,
    } = page;
    List {
        items: items.into_iter().map(T::convert).collect(),
        next_page_token,
    }
}

impl RejectionMessage for Success {
    fn rejection(message: String) -> Self {
        let success = false;
        Self { success, message }
    }
}

/// Latest time that RFC 3339 can represent: the year has four digits.
const LAST_MILLIS: u64 = 253_402_300_799_999;

/// Formats a time as RFC 3339 in UTC, with milliseconds.
pub(super) fn rfc3339(time: Timestamp) -> String {
    let time = UNIX_EPOCH + Duration::from_millis(time.as_millis().min(LAST_MILLIS));
    humantime::format_rfc3339_millis(time).to_string()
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
