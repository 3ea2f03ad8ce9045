//! Stories in the simulation.

#![cfg(test)]

mod random;
mod scene;
mod scripted;
