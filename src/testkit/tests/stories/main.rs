//! Stories in the simulation, and random commands on the model.

#![cfg(test)]

mod conformance;
mod conversions;
mod dishonest;
mod files;
mod health;
mod history;
mod loss;
mod names;
mod paging;
mod random;
mod renames;
mod room;
mod scene;
mod scripted;
mod shard_outages;
mod shards;
mod traffic;
mod versions;
mod volunteers;
