//! Converts watches to response streams.

use std::pin::Pin;

use futures::Stream;
use futures::stream::unfold;
use tokio::time::{Instant, sleep_until};
use tonic::Status;
use zephyrfs_proto::coordinator as wire;
use zephyrfs_service::Watch;

use super::status::status;
use super::stream_age::too_old;
use crate::convert::Convert;

/// Changes, until a status ends the stream.
pub(super) type WatchStream = Pin<Box<dyn Stream<Item = Result<wire::WatchEvent, Status>> + Send>>;

/// Converts the events of a watch to messages, until `end`. Each event is fetched when the connection is ready to send it.
pub(super) fn watch_events(watch: Watch, end: Instant) -> WatchStream {
    Box::pin(unfold(Some(watch), move |watch| async move {
        let mut watch = watch?;
        tokio::select! {
            event = watch.next() => {
                let event = event?.map(wire::WatchEvent::convert).map_err(status);
                Some((event, Some(watch)))
            }
            () = sleep_until(end) => Some((Err(too_old("watch again after the last index")), None)),
        }
    }))
}
