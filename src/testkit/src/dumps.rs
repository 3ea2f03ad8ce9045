//! Reads all rows of an engine.

use std::collections::BTreeSet;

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
/// If a row is invalid or repeated.
pub async fn dumped_rows(engine: &dyn Engine) -> Result<(AppliedIndex, Vec<Row>), EngineError> {
    let (mut rows, mut seen) = (Vec::new(), BTreeSet::new());
    let index = engine
        .dump(&mut |batch| {
            assert!(
                batch.iter().all(|row| seen.insert(row.to_vec())),
                "a row is repeated"
            );
            rows.extend(batch.iter().map(|row| decode_row(row).unwrap()));
            true
        })
        .await?;
    Ok((index, rows))
}
