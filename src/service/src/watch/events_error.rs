//! Conversion of errors that occur when changes are read for a watcher.

use zephyrfs_core::engine::EventsError;
use zephyrfs_core::units::AppliedIndex;

use crate::engine_error::translate;
use crate::error::ServiceError;

/// Converts an error that prevents a watch from starting or continuing after an index.
pub(super) fn refused(after: AppliedIndex, error: EventsError) -> ServiceError {
    match error {
        EventsError::TooOld { oldest } => ServiceError::TooOld { after, oldest },
        EventsError::Engine(error) => translate(error, false),
    }
}
