//! Stories in the simulation.

#![cfg(test)]

mod dishonest;
mod random;
mod scene;
mod scripted;
