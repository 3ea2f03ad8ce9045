//! Parameters that several routes share. A row names them in its line `shared`.

#![allow(dead_code, reason = "these types only describe what the server reads")]

use utoipa::{IntoParams, ToSchema};
use zephyrfs_proto::rest::bounded::{
    AnyVersion, BatchIdempotencyKey, FilePageToken, FileTag, IdempotencyKey, PageLimit, PageToken, Span,
    StagedPageToken, TaskPageToken,
};

/// Query parameters for the freshness of a read.
#[derive(IntoParams)]
#[into_params(parameter_in = Query)]
pub(crate) struct FreshnessParams {
    /// Consistency of the read. `linearizable` (default) includes every write that was acknowledged before. `leader`
    /// gives the same guarantee, confirmed by the leader. `local` returns the state of this replica, which can be
    /// stale.
    #[param(inline)]
    consistency: Option<ConsistencyLevel>,
    /// `X-Applied-Index` of an earlier response of any replica. The read includes all changes up to this index. It
    /// waits for them until the deadline.
    #[param(minimum = 0, maximum = 18_446_744_073_709_551_615_u64)]
    at_least: Option<u64>,
    /// Maximum staleness with `consistency=local`, such as `2s`.
    #[param(value_type = Option<Span>)]
    max_staleness: Option<String>,
}

/// Consistency of a read.
#[derive(ToSchema)]
#[schema(as = Consistency, rename_all = "lowercase")]
pub(crate) enum ConsistencyLevel {
    /// Includes every write that was acknowledged before.
    Linearizable,
    /// The same guarantee, confirmed by the leader.
    Leader,
    /// State of this replica.
    Local,
}

/// Header parameter for the idempotency key of a write.
#[derive(IntoParams)]
#[into_params(parameter_in = Header)]
pub(crate) struct IdempotencyParams {
    /// Any unique key. Repeating the request with the same key within `limits.idempotency_ttl` (default: 24 hours) has
    /// no further effect. A different request with the same key is rejected.
    #[param(rename = "Idempotency-Key", value_type = Option<IdempotencyKey>)]
    idempotency_key: Option<String>,
}

/// Header parameter for the idempotency key of a request with several files.
#[derive(IntoParams)]
#[into_params(parameter_in = Header)]
pub(crate) struct BatchIdempotencyParams {
    /// Any unique key. It covers each file by its position in the request: repeat a request with the same files in the
    /// same order.
    #[param(rename = "Idempotency-Key", value_type = Option<BatchIdempotencyKey>)]
    idempotency_key: Option<String>,
}

/// Header parameters for conditional writes of files.
#[derive(IntoParams)]
#[into_params(parameter_in = Header)]
pub(crate) struct ConditionParams {
    /// Hash that the existing file must have, in quotes.
    #[param(rename = "If-Match", value_type = FileTag, required = false)]
    if_match: Option<String>,
    /// `*`: the file must not exist.
    #[param(rename = "If-None-Match", value_type = AnyVersion, required = false)]
    if_none_match: Option<String>,
}

/// Header parameter to resume a watch.
#[derive(IntoParams)]
#[into_params(parameter_in = Header)]
pub(crate) struct ResumeParams {
    /// `id` of the last received event, to resume from there. Browsers send it automatically. Takes precedence over
    /// `after`.
    #[param(
        rename = "Last-Event-ID",
        value_type = u64,
        required = false,
        minimum = 0,
        maximum = 18_446_744_073_709_551_615_u64
    )]
    last_event_id: Option<u64>,
}

/// Declares the query parameters of paged lists. They differ only in the form of their tokens.
macro_rules! page_params {
    ($($name:ident: $token:ident,)*) => {$(
        /// Query parameters of a paged list.
        #[derive(IntoParams)]
        #[into_params(parameter_in = Query)]
        pub(crate) struct $name {
            /// Maximum number of items on the page. Default: 100.
            #[param(value_type = Option<PageLimit>)]
            limit: Option<u32>,
            /// `next_page_token` of the previous page. Omitted or empty for the first page.
            #[param(value_type = Option<$token>)]
            page_token: Option<String>,
        }
    )*};
}

page_params! {
    PageParams: PageToken,
    TaskPageParams: TaskPageToken,
    FilePageParams: FilePageToken,
    StagedPageParams: StagedPageToken,
}
