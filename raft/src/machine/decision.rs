//! Deciding a command on a state, and writing the result.

use zephyrfs_core::changed_rows::{ChangeMark, RowKey, keys_to_log};
use zephyrfs_core::event::Change;
use zephyrfs_core::units::AppliedIndex;
use zephyrfs_core::{Context, Effects, Envelope, Rejection, Response, decide};

use crate::error::StoreError;
use crate::state::{LoadedSegments, State};

/// Result of a command that is not written to the state yet.
pub(crate) struct PendingDecision {
    effects: Result<Effects, Rejection>,
    mark: ChangeMark,
    /// Keys for the log of changed rows.
    keys: Vec<RowKey>,
    segments: LoadedSegments,
}

/// Decides a command that is the log entry at `index`.
///
/// # Errors
/// The reason why the state cannot be read.
pub(crate) fn decide_command(
    state: &State,
    index: AppliedIndex,
    envelope: &Envelope,
) -> Result<PendingDecision, StoreError> {
    let (view, segments) = state.load_for_write(&envelope.proposal.reads())?;
    let header = state.header();
    let context = Context::following(header.last_time, index, envelope.proposed_at, header.version());
    let effects = decide(envelope, &view, &context);
    let keys = match &effects {
        Ok(effects) if state.may_log_keys(&effects.mutations) => keys_to_log(&effects.mutations, &view),
        Ok(_) | Err(_) => Vec::new(),
    };
    Ok(PendingDecision {
        effects,
        mark: ChangeMark {
            at: context.now,
            index,
        },
        keys,
        segments,
    })
}

/// Writes a decision to the state on which it was made. Returns the response, and the changes for watchers.
///
/// # Errors
/// The reason why the state cannot be written.
pub(crate) fn write_decision(
    state: &mut State,
    PendingDecision {
        effects,
        mark,
        keys,
        segments,
    }: PendingDecision,
) -> Result<(Result<Response, Rejection>, Vec<Change>), StoreError> {
    let written = match effects {
        Ok(effects) => {
            let changes = state.write_loaded(&effects.mutations, segments)?;
            (Ok(effects.response), changes)
        }
        Err(rejection) => (Err(rejection), Vec::new()),
    };
    state.log_keys(mark, &keys)?;
    state.header_mut().last_time = mark.at;
    Ok(written)
}
