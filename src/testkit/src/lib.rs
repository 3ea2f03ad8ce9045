//! Tools for tests of the whole coordinator. No program that we ship depends on this crate.
//!
//! A [`story`] plays random events in a world, and compares the product with the true disks. The [`simulation`] is such a
//! world; the nemesis has another one with real processes.
//!
//! Internal: any release may change this crate.

#![allow(
    clippy::unwrap_used,
    clippy::expect_used,
    clippy::panic,
    reason = "a failure of the kit fails the test"
)]

pub mod conformance;
pub mod dishonest;
pub mod disks;
pub mod dumps;
pub mod simulation;
pub mod story;

// Applies to all tests that use the kit. Simulations allocate a lot, and the system's allocator is slower.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;
