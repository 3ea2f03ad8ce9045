//! Parses the path, query, headers and body of requests. Errors name the invalid part.

mod body;
mod call;
mod condition;
mod context;
mod deadline;
mod json;
mod query;
mod rights;
mod safeguards;

pub(super) use body::{peek, receive};
pub(super) use call::Call;
pub(super) use condition::Condition;
pub(super) use deadline::{Deadline, set_deadline};
pub(super) use query::{FromQuery, QueryPairs};
pub(super) use rights::Rights;
pub(super) use safeguards::declared_routes;
