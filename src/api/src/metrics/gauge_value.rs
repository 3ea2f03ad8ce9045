//! Conversion of numbers to values of gauges.

/// Converts a number to the value of a gauge. Numbers above `i64::MAX` are clamped.
pub(super) fn gauge_value(number: u64) -> i64 {
    i64::try_from(number).unwrap_or(i64::MAX)
}
