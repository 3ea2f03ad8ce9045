//! Small parts that the programs and libraries of ZephyrFS share. Nothing here knows a protocol or a row.
//!
//! Internal: any release may change this crate, except for what `zephyrfs-client` exposes.

pub mod clock;
pub mod direct;
pub mod duration;
pub mod errors;
pub mod files;
pub mod home;
pub mod interfaces;
pub mod json_field;
pub mod memory;
pub mod networks;
pub mod panics;
pub mod prefix;
mod random;
pub mod settings;
pub mod shared_syncs;
pub mod size;
#[cfg(target_os = "linux")]
mod syncfs;
pub mod text;
pub mod threads;
mod throttle;
mod utc;

pub use random::Random;
pub use throttle::Throttle;
pub use utc::UtcTime;
