//! Adapts responses that a person opens directly in a browser.

use axum::body::Body;
use axum::extract::Request;
use axum::http::{HeaderMap, HeaderValue, StatusCode, header};
use axum::middleware::Next;
use axum::response::Response;
use futures::{StreamExt as _, TryStreamExt as _, stream};

use crate::failure::{Failure, Result};
use crate::files::{set, text};

/// Scripts and programs do not ask for HTML.
pub(super) fn is_navigation(headers: &HeaderMap) -> bool {
    text(headers, "accept").is_some_and(|accepted| accepted.starts_with("text/html"))
}

/// Middleware that shows a failure as a sentence instead of JSON.
pub(super) async fn explain_failures(request: Request, next: Next) -> Response {
    let is_shown = is_navigation(request.headers());
    let response = next.run(request).await;
    let failure = response.extensions().get::<Failure>().filter(|_| is_shown);
    let Some(sentences) = failure.map(Failure::for_people) else {
        return response;
    };
    let (mut head, _) = response.into_parts();
    head.headers.remove(header::CONTENT_LENGTH);
    for (name, value) in [
        (header::CONTENT_TYPE, "text/plain; charset=utf-8"),
        (header::X_CONTENT_TYPE_OPTIONS, "nosniff"),
    ] {
        head.headers.insert(name, HeaderValue::from_static(value));
    }
    Response::from_parts(head, sentences.into())
}

/// Returns the content security policy for a type that the usual sandbox would keep from being shown.
fn milder_policy(content_type: &str) -> Option<&'static str> {
    // Browsers take the last of several types, and may treat any type with a suffix as XML.
    if content_type.contains([',', '+']) {
        return None;
    }
    let essence = content_type
        .split(';')
        .next()
        .unwrap_or_default()
        .trim()
        .to_ascii_lowercase();
    if essence.starts_with("audio/") || essence.starts_with("video/") {
        // The player loads the file again, which it may only from the same origin. Scripts stay forbidden.
        Some("sandbox allow-same-origin")
    } else if essence == "application/pdf" {
        // Viewers of PDF do not start in a sandbox. They have an origin of their own.
        Some("script-src 'none'")
    } else {
        None
    }
}

/// Lets a browser show a file.
pub(super) async fn prepare(response: Response) -> Result<Response> {
    let (mut head, mut body) = response.into_parts();
    let content_type = text(&head.headers, "content-type").unwrap_or_default().to_owned();
    if let Some(policy) = milder_policy(&content_type) {
        set(&mut head.headers, "content-security-policy", policy)?;
    }
    let is_unlabelled_text =
        content_type.starts_with("text/") && !content_type.to_ascii_lowercase().contains("charset");
    if is_unlabelled_text && head.status == StatusCode::OK {
        let mut rest = body.into_data_stream();
        let first = rest
            .try_next()
            .await
            .map_err(Failure::internal)?
            .unwrap_or_default();
        // Browsers guess older character sets by themselves, but never this one. A block may end within a character.
        let is_utf8 = str::from_utf8(&first)
            .err()
            .is_none_or(|error| error.error_len().is_none());
        if is_utf8 {
            set(
                &mut head.headers,
                "content-type",
                &format!("{content_type}; charset=utf-8"),
            )?;
        }
        body = Body::from_stream(stream::iter([Ok(first)]).chain(rest));
    }
    head.headers
        .append(header::VARY, HeaderValue::from_static("accept"));
    Ok(Response::from_parts(head, body))
}

#[cfg(test)]
mod tests {
    use super::milder_policy;

    #[test]
    fn only_players_and_viewers_leave_the_sandbox() {
        for kind in ["Video/MP4", "audio/ogg; codecs=opus", "application/pdf"] {
            assert!(milder_policy(kind).is_some(), "{kind}");
        }
        for kind in [
            "text/html",
            "image/svg+xml",
            "video/a+xml",
            "application/pdf;a=b, text/html",
            "application/pdfx",
            "",
        ] {
            assert_eq!(milder_policy(kind), None, "{kind}");
        }
    }
}
