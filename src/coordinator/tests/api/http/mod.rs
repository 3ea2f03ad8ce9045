//! The HTTP server of the REST API.

mod connections;
mod cors;
mod description;
mod malformed;
