//! Handlers of all routes. Each converts the request, calls the service, and converts the result.
//!
//! The comments and attributes of a handler become its OpenAPI description. `openapi` adds the error responses that
//! routes share.

pub(super) mod admin;
pub(super) mod batches;
pub(super) mod checks;
pub(super) mod chunks;
pub(super) mod cluster;
pub(super) mod deletions;
pub(super) mod files;
pub(super) mod folders;
pub(super) mod in_place;
pub(super) mod keys;
pub(super) mod links;
mod lists;
pub(super) mod monitoring;
pub(super) mod network;
pub(super) mod node_states;
pub(super) mod nodes;
pub(super) mod policies;
pub(super) mod public;
pub(super) mod repair;
pub(super) mod tasks;
pub(super) mod tokens;
pub(super) mod transfers;
pub(super) mod uploads;
pub(super) mod users;
pub(super) mod versions;
pub(super) mod watch;
pub(super) mod welcome;
pub(super) mod why;
