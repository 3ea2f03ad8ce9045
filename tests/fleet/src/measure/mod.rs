//! Measurements of a run: latencies and errors of all calls, and counters.
//!
//! The client records each call in a `Recorder`; `runner` and `bench` count results in `Counters`; reports read both.

pub mod counters;
pub mod errors;
pub mod latency;
pub mod recorder;
