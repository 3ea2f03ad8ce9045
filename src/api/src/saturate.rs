//! Converts unsigned numbers of the rules to the smaller or signed ones of the APIs. Numbers that do not fit
//! saturate; they never wrap.

use std::time::Duration;

/// Converts to a signed 64-bit number.
pub fn to_i64(number: impl TryInto<i64>) -> i64 {
    number.try_into().unwrap_or(i64::MAX)
}

/// Converts to a signed 32-bit number.
pub fn to_i32(number: impl TryInto<i32>) -> i32 {
    number.try_into().unwrap_or(i32::MAX)
}

/// Converts to an unsigned 32-bit number.
pub fn to_u32(number: impl TryInto<u32>) -> u32 {
    number.try_into().unwrap_or(u32::MAX)
}

/// Converts a duration to milliseconds.
pub fn to_millis(duration: Duration) -> u64 {
    u64::try_from(duration.as_millis()).unwrap_or(u64::MAX)
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::{to_i32, to_i64, to_millis, to_u32};

    #[test]
    fn numbers_out_of_range_saturate() {
        assert_eq!((to_i64(7_u64), to_i64(u64::MAX)), (7, i64::MAX));
        assert_eq!((to_i32(7_u32), to_i32(1_u32 << 31)), (7, i32::MAX));
        assert_eq!((to_u32(7_usize), to_u32(usize::MAX)), (7, u32::MAX));
        assert_eq!(to_millis(Duration::from_secs(2)), 2_000);
        assert_eq!(to_millis(Duration::MAX), u64::MAX);
    }
}
