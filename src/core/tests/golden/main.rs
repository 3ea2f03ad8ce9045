//! Pins the encodings of everything that is written to logs, rows or dumps. Released encodings never change, because later
//! versions must read existing data. New variants go last, here and in `golden/*.hex`.

#![expect(
    clippy::unwrap_used,
    reason = "test code; clippy allows unwrap only in test functions, not in their helpers"
)]

#[macro_use]
mod fixture;

mod changed_rows;
mod examples;
mod keys;
mod log;
mod rows;
mod users;
mod versions;
