//! Decides when a node may be switched off: for good after a drain ([`DrainCheck`]), or for a while ([`Outage`]).

mod obstacle;
mod outage;
mod progress;

pub use obstacle::{ChunkClaim, DrainCheck, Obstacle, repair_obstacle};
pub use outage::{Outage, UNLISTED_SINCE_RESTORE, blind_spot, explains_report};
pub use progress::{
    DrainProgress, HiddenCopies, Hold, Shortfall, check_room, hidden_copies, hold, is_missing_copy, progress,
};
