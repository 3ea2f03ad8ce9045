//! Validation of numbers. The APIs use signed types, but no value may be negative.

use std::fmt;

use zephyrfs_core::units::ByteSize;

use super::invalid;
use crate::base::error::ServiceError;

/// Validates a number that must not be negative.
pub(crate) fn not_negative(field: impl fmt::Display, number: i64) -> Result<u64, ServiceError> {
    match u64::try_from(number) {
        Ok(number) => Ok(number),
        Err(_) => invalid(field, format!("must not be negative, got {number}")),
    }
}

/// Validates a number of bytes up to a limit.
pub(crate) fn byte_size(field: impl fmt::Display, number: i64, max: u64) -> Result<ByteSize, ServiceError> {
    let bytes = not_negative(&field, number)?;
    if bytes > max {
        return invalid(field, format!("must be at most {max} bytes, got {number}"));
    }
    Ok(ByteSize::new(bytes))
}

/// Validates a maximum count, where 0 means no limit.
pub(crate) fn count_or_all(field: impl fmt::Display, number: i64) -> Result<usize, ServiceError> {
    let count = not_negative(field, number)?;
    Ok(match usize::try_from(count) {
        Ok(0) | Err(_) => usize::MAX,
        Ok(count) => count,
    })
}

/// Validates a percentage. Values above 100 count as 100, since nodes with several processors report them.
pub(crate) fn percent(field: impl fmt::Display, number: f64) -> Result<f64, ServiceError> {
    if !number.is_finite() || number < 0.0 {
        return invalid(field, format!("must be a number from 0 to 100, got {number}"));
    }
    // Adding zero turns negative zero into positive zero.
    Ok(number.min(100.0) + 0.0)
}

#[cfg(test)]
mod tests {
    use super::{byte_size, count_or_all, percent};
    use crate::base::error::ServiceError;

    fn problem<T: std::fmt::Debug>(result: Result<T, ServiceError>) -> String {
        result.expect_err("must be rejected").to_string()
    }

    #[test]
    fn size_must_not_be_negative_or_above_the_limit() {
        assert_eq!(byte_size("size", 10, 10).map(|size| size.get()), Ok(10));
        assert_eq!(
            problem(byte_size("size", -1, 10)),
            "size: must not be negative, got -1"
        );
        assert_eq!(
            problem(byte_size("size", i64::MIN, 10)),
            "size: must not be negative, got -9223372036854775808"
        );
        assert_eq!(
            problem(byte_size("size", 11, 10)),
            "size: must be at most 10 bytes, got 11"
        );
    }

    #[test]
    fn count_of_zero_means_all() {
        assert_eq!(count_or_all("limit", 0), Ok(usize::MAX));
        assert_eq!(count_or_all("limit", 7), Ok(7));
        assert_eq!(
            problem(count_or_all("limit", -7)),
            "limit: must not be negative, got -7"
        );
    }

    #[test]
    fn percentage_is_finite_and_capped_at_100() {
        assert_eq!(percent("cpu_usage", 12.5), Ok(12.5));
        assert_eq!(percent("cpu_usage", 380.0), Ok(100.0));
        assert_eq!(
            percent("cpu_usage", -0.0).map(f64::to_bits),
            Ok(0.0_f64.to_bits())
        );
        for bad in [f64::NAN, f64::INFINITY, f64::NEG_INFINITY, -0.1] {
            let expected = format!("cpu_usage: must be a number from 0 to 100, got {bad}");
            assert_eq!(problem(percent("cpu_usage", bad)), expected);
        }
    }
}
