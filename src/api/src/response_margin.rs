//! Time reserved to send a response before the client's deadline. If the response arrives later, the client does not
//! learn whether a write took effect.

use std::time::Duration;

/// Minimum time to write, send and read a response. Timeouts below twice this value reserve half of their time.
const MIN_MARGIN: Duration = Duration::from_millis(20);

/// Maximum time reserved. Deadlines are not useful in networks that need more.
const MAX_MARGIN: Duration = Duration::from_millis(100);

/// Returns how long before the client's deadline the service gives up: a tenth of the timeout, within the bounds.
pub fn margin(timeout: Duration) -> Duration {
    (timeout / 10).clamp(MIN_MARGIN, MAX_MARGIN).min(timeout / 2)
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::margin;

    #[test]
    fn margin_is_a_tenth_within_bounds() {
        for (timeout, expected) in [
            (0, 0),
            (10, 5),
            (50, 20),
            (300, 30),
            (1_000, 100),
            (3_600_000, 100),
        ] {
            let timeout = Duration::from_millis(timeout);
            assert_eq!(margin(timeout), Duration::from_millis(expected), "{timeout:?}");
        }
    }
}
