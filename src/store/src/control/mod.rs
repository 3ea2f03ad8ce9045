//! The owner's view of a running node: a page on loopback, and the commands that call it.
//!
//! The commands need no credentials of their own. They find the node through a file in its data or state directory, and the node calls the coordinator.

mod address_file;
mod commands;
mod orders;
mod page;
mod report;
mod server;

pub(crate) use commands::{OwnerCommand, RunningNode, print_status};
pub(crate) use report::Standing;
pub(crate) use server::serve;
