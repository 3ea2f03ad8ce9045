//! Middleware that every request passes before its handler, and every response after it.

mod deadline;
mod field_counter;
mod fields;
mod inflate;
mod malformed;
mod memory;
mod resets;
mod slots;
mod slow;
mod whole_messages;

pub(super) use deadline::{ClientDeadline, Deadline, RequestDeadlines, wait_until};
pub(super) use fields::{CheckedBody, RpcSchemas};
pub(super) use inflate::inflate;
pub(super) use malformed::{correct_decoding_errors, decoding_error};
pub(super) use memory::{MessageMemory, RequestMemory, StreamMemory};
pub(super) use resets::fail_on_reset;
pub(super) use slots::{RequestSlot, RequestSlots};
pub(super) use slow::{Stopwatch, log_unmeasured};
pub(super) use whole_messages::WholeMessages;
