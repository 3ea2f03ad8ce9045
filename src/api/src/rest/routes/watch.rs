//! Route that sends changes as server-sent events.

use std::convert::Infallible;
use std::time::Duration;

use axum::extract::{FromRequestParts, State};
use axum::http::request::Parts;
use axum::http::{HeaderName, HeaderValue, StatusCode};
use axum::response::sse::{Event, Sse};
use axum::response::{IntoResponse, Response};
use futures::StreamExt as _;
use futures::stream::{self, unfold};
use utoipa::IntoParams;
use utoipa_axum::{router::OpenApiRouter, routes};
use zephyrfs_service::{Scope, ServiceError, Watch, WatchItem, WatchQuery};

use crate::convert::Convert;
use crate::error::error_status;
use crate::rest::api_error::ApiError;
use crate::rest::dto::{ChangeKindWord, ErrorBody, EventForm, Id, WatchData, WatchError, WatchEvent};
use crate::rest::request::{ClientDeadline, QueryPairs};
use crate::rest::response::index_header;
use crate::rest::state::RestState;

pub(in crate::rest) fn routes() -> OpenApiRouter<RestState> {
    OpenApiRouter::default().routes(routes!(watch))
}

/// Header from which browsers resume after a broken connection.
const LAST_EVENT_ID: HeaderName = HeaderName::from_static("last-event-id");

/// Header that disables response buffering in proxies such as nginx.
const NO_BUFFERING: (HeaderName, HeaderValue) = (
    HeaderName::from_static("x-accel-buffering"),
    HeaderValue::from_static("no"),
);

/// Query parameters of a watch.
#[derive(IntoParams)]
#[into_params(parameter_in = Query)]
#[allow(dead_code, reason = "describes what `WatchQuery` reads")]
pub(in crate::rest) struct WatchParams {
    /// Send changes after this index, usually the `X-Applied-Index` of an earlier response. It can be in the future.
    /// Default: changes from now on.
    #[param(value_type = u64, required = false, minimum = 0, maximum = 9_223_372_036_854_775_807_u64)]
    after: Option<u64>,
    /// Send only changes of these kinds. Default: all.
    #[param(explode = false, min_items = 1, value_type = Option<Vec<ChangeKindWord>>)]
    kinds: Option<Vec<String>>,
    /// Send only changes of the nodes, files, chunks and tasks with these ids, and of the tasks of these nodes and
    /// chunks. Can be repeated.
    #[param(explode = true, value_type = Option<Vec<Id>>)]
    id: Option<Vec<String>>,
}

/// Header parameter to resume a watch.
#[derive(IntoParams)]
#[into_params(parameter_in = Header)]
#[allow(dead_code, reason = "describes what `WatchQuery` reads")]
pub(in crate::rest) struct ResumeParams {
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

/// Time after which a browser connects again if the coordinator was not available.
const RETRY_AFTER: Duration = Duration::from_secs(3);

/// Extracts the parameters of a watch.
pub(in crate::rest) struct WatchRequest {
    query: WatchQuery,
    /// The client is a browser that resumes, or behaves like one.
    is_resumed: bool,
}

impl FromRequestParts<RestState> for WatchRequest {
    type Rejection = ApiError;

    async fn from_request_parts(parts: &mut Parts, _: &RestState) -> Result<Self, ApiError> {
        let pairs = QueryPairs::new(parts.uri.query().unwrap_or_default());
        let after = pairs
            .number("after", 0..=i64::MAX)?
            .and_then(|after| u64::try_from(after).ok());
        let lists = pairs.all("kinds")?;
        let kinds = lists.iter().flat_map(|list| list.split(',')).map(str::to_owned);
        let last = parts.headers.get(LAST_EVENT_ID).map(|last| {
            let number = last.to_str().ok().and_then(|last| last.parse().ok());
            number.ok_or_else(|| ApiError::invalid("Last-Event-ID: must be the id of an event"))
        });
        Ok(Self {
            is_resumed: last.is_some(),
            query: WatchQuery {
                scope: parts.extensions.get::<Scope>().cloned().unwrap_or_default(),
                after: last.transpose()?.or(after),
                kinds: kinds.collect(),
                ids: pairs.all("id")?,
            },
        })
    }
}

/// Watch for changes, as server-sent events
///
/// The event name is the kind of the change, and the data is JSON. The `id` of an event is the position from which to
/// resume after it. It reaches an index only when all changes of that index have been sent. From time to time, the `id`
/// is also sent without an event. If the coordinator ends the stream, the last event is named `error` and contains the
/// reason and how to continue.
///
/// A request with `Last-Event-ID` gets 200 and an event named `reset` instead of 410 and 503, because browsers do not
/// connect again after an error. Read the current state again after this event.
#[utoipa::path(
    get, path = "/api/v1/watch", operation_id = "watch", tag = "changes", params(WatchParams, ResumeParams),
    responses(
        (status = 200, description = "Stream of events, until the client or the coordinator ends it", body = EventForm, content_type = "text/event-stream"),
        (status = 410, description = "The changes after this index are no longer available. The details contain the oldest index from which to watch.", body = ErrorBody),
    ),
)]
pub(in crate::rest) async fn watch(
    State(state): State<RestState>,
    WatchRequest { query, is_resumed }: WatchRequest,
    ClientDeadline(deadline): ClientDeadline,
) -> Result<Response, ApiError> {
    let error = match state.service.watch.watch(query.clone(), deadline).await {
        Ok(watch) => return Ok(respond(watch, Event::default().comment("from here"))),
        Err(error) => error,
    };
    let may_start_again = matches!(
        error_status(&error).http,
        StatusCode::GONE | StatusCode::SERVICE_UNAVAILABLE
    );
    if !is_resumed || !may_start_again {
        return Err(ApiError::with_renamed_field(error, "ids", "id"));
    }
    // Browsers give up after an error status, but connect again after the end of a stream.
    let reset = reset(&error);
    let from_now_on = WatchQuery { after: None, ..query };
    match state.service.watch.watch(from_now_on, deadline).await {
        Ok(watch) => Ok(respond(watch, reset)),
        Err(_) => {
            let events = stream::iter([Ok::<_, Infallible>(reset.retry(RETRY_AFTER))]);
            Ok(([NO_BUFFERING], Sse::new(events)).into_response())
        }
    }
}

/// Responds with an event at the position where the watch begins, and then with the changes.
fn respond(watch: Watch, first: Event) -> Response {
    let index = index_header(Some(watch.after));
    let first = first.id(watch.after.get().to_string());
    let changes = unfold(watch, |mut watch: Watch| async {
        Some((event(watch.next().await?), watch))
    });
    let events = stream::iter([first]).chain(changes).map(Ok::<_, Infallible>);
    ([NO_BUFFERING], index, Sse::new(events)).into_response()
}

/// Tells the client that it may have missed changes.
fn reset(error: &ServiceError) -> Event {
    with_data(
        Event::default().event("reset"),
        &WatchData::Error(WatchError::convert(error)),
    )
}

fn event(item: Result<WatchItem, ServiceError>) -> Event {
    let (event, data) = match item {
        Ok(WatchItem {
            resume_after,
            details,
        }) => {
            let event = Event::default().id(resume_after.to_string());
            let Some(details) = details else {
                return event.comment("so far");
            };
            let data = WatchEvent::convert(*details);
            (event.event(&data.kind), WatchData::Change(Box::new(data)))
        }
        Err(error) => {
            let data = WatchData::Error(WatchError::convert(&error));
            (Event::default().event("error"), data)
        }
    };
    with_data(event, &data)
}

fn with_data(event: Event, data: &WatchData) -> Event {
    match serde_json::to_string(data) {
        Ok(data) => event.data(data),
        // Cannot happen: the data consists of numbers and strings.
        Err(error) => event.comment(error.to_string()),
    }
}
