//! Reads all rows of an engine.

use zephyrfs_core::decode_row;
use zephyrfs_core::engine::{Engine, EngineError};
use zephyrfs_core::row::Row;
use zephyrfs_core::units::AppliedIndex;

/// Returns the index and the decoded rows of a dump.
///
/// # Errors
/// As [`Engine::dump`].
///
/// # Panics
/// If a row is invalid.
pub async fn dumped_rows(engine: &dyn Engine) -> Result<(AppliedIndex, Vec<Row>), EngineError> {
    let mut rows = Vec::new();
    let index = engine
        .dump(&mut |batch| {
            rows.extend(batch.iter().map(|row| decode_row(row).unwrap()));
            true
        })
        .await?;
    Ok((index, rows))
}
