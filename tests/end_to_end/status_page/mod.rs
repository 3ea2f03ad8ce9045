//! The status page in Chromium: what it shows, and what an operator does with it.

mod browser;
mod cluster;
mod health;
mod layout;
mod serving;
mod sign_in;
mod speed;
