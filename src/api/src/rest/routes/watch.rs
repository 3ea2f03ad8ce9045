//! Route that sends changes as server-sent events.

use std::convert::Infallible;
use std::time::Duration;

use axum::http::{HeaderName, HeaderValue, StatusCode};
use axum::response::sse::{Event, Sse};
use axum::response::{IntoResponse as _, Response};
use futures::StreamExt as _;
use futures::stream::{self, unfold};
use zephyrfs_operations as op;
use zephyrfs_service::{ServiceError, Watch, WatchItem, WatchQuery};

use crate::convert::Convert;
use crate::error::error_status;
use crate::rest::api_error::ApiError;
use crate::rest::dto::{WatchData, WatchError, WatchEvent};
use crate::rest::handler::RawHandler;
use crate::rest::request::Call;
use crate::rest::response::index_header;

/// Header from which browsers resume after a broken connection.
const LAST_EVENT_ID: HeaderName = HeaderName::from_static("last-event-id");

/// Header that disables response buffering in proxies such as nginx.
const NO_BUFFERING: (HeaderName, HeaderValue) = (
    HeaderName::from_static("x-accel-buffering"),
    HeaderValue::from_static("no"),
);

/// Time after which a browser connects again if the coordinator was not available.
const RETRY_AFTER: Duration = Duration::from_secs(3);

/// The parameters of a watch.
struct WatchRequest {
    query: WatchQuery,
    /// The client is a browser that resumes, or behaves like one.
    is_resumed: bool,
}

impl WatchRequest {
    fn of(call: &Call) -> Result<Self, ApiError> {
        let pairs = call.query();
        let after = pairs
            .number("after", 0..=i64::MAX)?
            .and_then(|after| u64::try_from(after).ok());
        let lists = pairs.all("kinds")?;
        let kinds = lists.iter().flat_map(|list| list.split(',')).map(str::to_owned);
        let last = call.headers().get(LAST_EVENT_ID).map(|last| {
            let number = last.to_str().ok().and_then(|last| last.parse().ok());
            number.ok_or_else(|| ApiError::invalid("Last-Event-ID: must be the id of an event"))
        });
        Ok(Self {
            is_resumed: last.is_some(),
            query: WatchQuery {
                scope: call.scope(),
                after: last.transpose()?.or(after),
                kinds: kinds.collect(),
                ids: pairs.all("id")?,
            },
        })
    }
}

impl RawHandler for op::Watch {
    async fn respond(call: Call) -> Result<Response, ApiError> {
        let WatchRequest { query, is_resumed } = WatchRequest::of(&call)?;
        let deadline = call.client_deadline();
        let error = match call.service().watch.watch(query.clone(), deadline).await {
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
        match call.service().watch.watch(from_now_on, deadline).await {
            Ok(watch) => Ok(respond(watch, reset)),
            Err(_) => {
                let events = stream::iter([Ok::<_, Infallible>(reset.retry(RETRY_AFTER))]);
                Ok(([NO_BUFFERING], Sse::new(events)).into_response())
            }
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
