//! An in-memory coordinator that implements the API contract, for the tests of this crate only.
//!
//! `state` has its rules and the faults and tasks that tests can inject; `fake_coordinator` serves it over gRPC.

pub(crate) mod fake_coordinator;
pub(crate) mod state;
