//! Follows requests through the program, and reports them.

use axum::extract::{MatchedPath, Request};
use axum::middleware::Next;
use axum::response::Response;
use tokio::time::Instant;

use crate::request_trace::{add_request_id, start_trace};
use crate::slow::Answered;
use crate::spans::Parent;

/// Middleware that follows a request and reports it.
pub(super) async fn follow_request(request: Request, next: Next) -> Response {
    let trace = start_trace(request.headers());
    let parent = Parent::of(request.headers());
    let (method, uri) = (request.method().clone(), request.uri().clone());
    let route = request.extensions().get::<MatchedPath>().cloned();
    let start = Instant::now();
    let mut response = trace.follow(next.run(request)).await;
    let answered = Answered {
        api: "rest",
        method: Some(&method),
        route: Some(route.as_ref().map_or("unmatched", MatchedPath::as_str)),
        path: None,
        target: Some(uri.path()),
        status: Some(response.status().as_u16()),
        duration: start.elapsed(),
    };
    answered.report(&parent, &trace);
    let status = response.status();
    let is_error = status.is_client_error() || status.is_server_error();
    add_request_id(response.headers_mut(), &trace, is_error);
    response
}

#[cfg(test)]
mod tests {
    use std::fmt::Write as _;
    use std::sync::{Arc, Mutex};
    use std::time::Duration;

    use axum::Router;
    use axum::body::Body;
    use axum::http::Request;
    use axum::middleware::from_fn;
    use axum::routing::get;
    use tower::ServiceExt as _;
    use tracing::field::{Field, Visit};
    use tracing_subscriber::Layer;
    use tracing_subscriber::layer::{Context, SubscriberExt as _};
    use zephyrfs_trace::{Stage, StageTimer};

    use super::follow_request;

    /// Collects log events, one per line.
    #[derive(Clone, Default)]
    struct Lines(Arc<Mutex<String>>);

    impl<S: tracing::Subscriber> Layer<S> for Lines {
        fn on_event(&self, event: &tracing::Event<'_>, _: Context<'_, S>) {
            let mut line = Line(event.metadata().level().to_string());
            event.record(&mut line);
            self.0.lock().unwrap().push_str(&(line.0 + "\n"));
        }
    }

    struct Line(String);

    impl Visit for Line {
        fn record_debug(&mut self, field: &Field, value: &dyn std::fmt::Debug) {
            write!(self.0, " {}={value:?}", field.name()).unwrap();
        }
    }

    #[tokio::test(start_paused = true)]
    async fn only_slow_responses_are_logged() {
        let lines = Lines::default();
        let _guard = tracing::subscriber::set_default(tracing_subscriber::registry().with(lines.clone()));
        let handler = async |axum::extract::Path(millis): axum::extract::Path<u64>| {
            let _reading = StageTimer::start(Stage::Reading);
            tokio::time::sleep(Duration::from_millis(millis)).await;
        };
        let router = Router::new()
            .route("/wait/{millis}", get(handler))
            .layer(from_fn(follow_request));
        for path in ["/wait/900", "/wait/1250", "/nowhere"] {
            let request = Request::get(path).header("X-Request-Id", "proxy-1");
            let request = request.body(Body::empty()).unwrap();
            let response = router.clone().oneshot(request).await.unwrap();
            assert_eq!(response.headers()["x-request-id"], "proxy-1");
        }
        let lines = lines.0.lock().unwrap();
        let warnings: Vec<&str> = lines.lines().filter(|line| line.starts_with("WARN")).collect();
        assert_eq!(warnings.len(), 1, "{lines}");
        assert!(!warnings[0].contains("database_ms"), "{}", warnings[0]);
        for part in [
            "message=Slow API response",
            "method=GET",
            "route=\"/wait/{millis}\"",
            "duration_ms=125",
            "slowest_stage=\"reading\"",
            " reading_ms=125",
        ] {
            assert!(warnings[0].contains(part), "{}", warnings[0]);
        }
    }

    #[tokio::test]
    async fn error_has_a_request_id_even_if_the_client_sent_none() {
        let router = Router::new()
            .route("/", get(async || ()))
            .layer(from_fn(follow_request));
        let request = |path| Request::get(path).body(Body::empty()).unwrap();
        let response = router.clone().oneshot(request("/")).await.unwrap();
        assert!(!response.headers().contains_key("x-request-id"));
        let response = router.oneshot(request("/nowhere")).await.unwrap();
        assert_eq!(response.headers()["x-request-id"].len(), 16);
    }
}
