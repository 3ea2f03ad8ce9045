//! Follows a request through the program: its id, and the time that it spent in each stage.
//!
//! The task that handles a request has its [`Trace`]. So the engines can report stages, and the log can show the id, without a
//! parameter in every function. Without a trace, nothing is measured.
//!
//! Internal: any release may change this crate.

mod request_id;
mod stage;
mod timer;
mod trace;

pub use request_id::RequestId;
pub use stage::{Stage, StageTimes};
pub use timer::StageTimer;
pub use trace::{Trace, record};
