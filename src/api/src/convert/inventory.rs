//! Converts the result of an inventory.

use zephyrfs_proto::coordinator as wire;
use zephyrfs_service::InventoryResult;

use crate::convert::Convert;
use crate::saturate::to_i64;

impl Convert<InventoryResult> for wire::ReportInventoryResponse {
    fn convert(taken: InventoryResult) -> Self {
        let message = match taken.left_out {
            0 => "inventory recorded".to_owned(),
            left_out => format!(
                "inventory recorded; {left_out} more unknown chunks exceed the limit and remain for the next inventory"
            ),
        };
        Self {
            success: true,
            message,
            chunks: to_i64(taken.chunks),
            found: to_i64(taken.found),
            missing: to_i64(taken.missing),
            quarantined: to_i64(taken.quarantined),
            wrong_size: Vec::new(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::{Convert as _, InventoryResult, wire};

    #[test]
    fn message_has_the_number_of_omitted_chunks() {
        let message = |left_out| {
            let taken = InventoryResult {
                left_out,
                ..InventoryResult::default()
            };
            wire::ReportInventoryResponse::convert(taken).message
        };
        assert_eq!(message(0), "inventory recorded");
        assert_eq!(
            message(7),
            "inventory recorded; 7 more unknown chunks exceed the limit and remain for the next inventory"
        );
    }
}
