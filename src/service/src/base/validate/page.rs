//! Validation of page sizes.

use super::number::not_negative;
use crate::base::error::ServiceError;
use crate::base::limits::Limits;

/// Page size if the client sets none.
const DEFAULT_PAGE_SIZE: usize = 100;

/// Validates a page size. Values above the limit are reduced to it.
pub(crate) fn page_size(limits: &Limits, limit: i64) -> Result<usize, ServiceError> {
    let wanted = usize::try_from(not_negative("limit", limit)?).unwrap_or(usize::MAX);
    Ok(match wanted {
        0 => DEFAULT_PAGE_SIZE,
        wanted => wanted,
    }
    .min(limits.max_page_size))
}

#[cfg(test)]
mod tests {
    use super::page_size;
    use crate::base::limits::Limits;

    #[test]
    fn page_size_defaults_to_100_and_is_capped_at_1000() {
        let limits = Limits::default();
        for (limit, expected) in [
            (0, 100),
            (1, 1),
            (1_000, 1_000),
            (1_001, 1_000),
            (i64::MAX, 1_000),
        ] {
            assert_eq!(page_size(&limits, limit), Ok(expected));
        }
        let error = page_size(&limits, -1).expect_err("a negative limit");
        assert_eq!(error.to_string(), "limit: must not be negative, got -1");
    }
}
