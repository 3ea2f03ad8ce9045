//! Handlers of all routes. Each converts the request, calls the service, and converts the result.
//!
//! Each file has the handlers for the rows in the file of the same name in `src/operations/src/table/`.

mod admin;
mod batches;
mod checks;
mod chunks;
mod cluster;
mod deletions;
mod files;
mod folders;
mod in_place;
mod keys;
mod links;
mod lists;
mod monitoring;
mod network;
mod node_states;
mod nodes;
mod policies;
mod public;
mod repair;
mod tasks;
mod tokens;
mod transfers;
mod uploads;
mod users;
mod versions;
mod watch;
mod welcome;
mod why;
