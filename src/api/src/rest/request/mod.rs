//! Parses the path, query, headers and body of requests. Errors name the invalid part.

mod body;
mod condition;
mod context;
mod deadline;
mod json;
mod query;
mod rights;
mod safeguards;

pub(super) use body::{JsonBody, OptionalJsonBody, peek, receive};
pub(super) use condition::{Condition, ConditionParams};
pub(super) use context::{
    BatchIdempotencyParams, FreshnessParams, IdempotencyParams, ReadContext, WriteContext,
};
pub(super) use deadline::{ClientDeadline, Deadline, set_deadline};
pub(super) use query::{FromQuery, PathId, Query, QueryPairs};
pub(super) use rights::Rights;
pub(super) use safeguards::declared_routes;
