//! Counts the traffic of a node's calls to the coordinators.

use std::sync::Arc;

use http::{Request, Response};
use http_body_util::BodyExt as _;
use parking_lot::Mutex;
use tonic::body::Body;

/// Calls to coordinators, and the bytes of their messages.
#[doc(hidden)]
#[derive(Debug, Clone, Copy, Default)]
pub struct CallTraffic {
    pub calls: u64,
    pub sent: u64,
    pub received: u64,
}

#[derive(Debug, Clone, Default)]
pub(super) struct CallMeter(Arc<Mutex<CallTraffic>>);

impl CallMeter {
    pub(super) fn take(&self) -> CallTraffic {
        std::mem::take(&mut self.0.lock())
    }

    pub(super) fn request(&self, request: Request<Body>) -> Request<Body> {
        request.map(|body| self.count(body, |traffic| &mut traffic.sent))
    }

    /// A call without a response may never have reached the line, so it does not count.
    pub(super) fn response(&self, response: Response<Body>) -> Response<Body> {
        self.0.lock().calls += 1;
        response.map(|body| self.count(body, |traffic| &mut traffic.received))
    }

    fn count(&self, body: Body, counter: fn(&mut CallTraffic) -> &mut u64) -> Body {
        let traffic = Arc::clone(&self.0);
        Body::new(body.map_frame(move |frame| {
            *counter(&mut traffic.lock()) += frame.data_ref().map_or(0, |data| data.len() as u64);
            frame
        }))
    }
}
