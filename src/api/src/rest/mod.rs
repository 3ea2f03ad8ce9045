//! The REST API: JSON over HTTP/1.1 under `/api/v1`, with an OpenAPI description and a page to browse it.
//!
//! - `routes` has the handlers. Each converts the request, calls the service, and converts the result.
//! - `handler` connects them with the table in [`zephyrfs_operations`].
//! - `dto` converts the JSON bodies of requests and responses.
//! - `request` parses requests; `response` and `api_error` build responses.
//! - `page` has the status page.
//! - `openapi` completes the description that is generated from that table.
//!
//! `app` serves it with [`zephyrfs_server::http`].

mod access;
mod api_error;
mod compression;
mod cors;
mod dto;
mod fallback;
mod foreign_pages;
mod handler;
mod memory;
mod openapi;
mod page;
mod request;
mod response;
mod router;
mod routes;
mod slow;
mod span;
mod state;

pub use router::{Rest, RestError, RestOptions};
