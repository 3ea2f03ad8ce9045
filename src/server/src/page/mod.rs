//! Serves the files of a web page, which are part of the program, and holds the files that the status page and the file manager
//! share.

use std::hash::{DefaultHasher, Hasher as _};

use axum::http::{HeaderMap, StatusCode, header};
use axum::response::{IntoResponse as _, Response};

/// The name and the content of a file.
pub type File = (&'static str, &'static str);

/// Includes files of a folder, whose path is relative to the calling source file.
#[macro_export]
macro_rules! page_files {
    ($folder:literal: $($name:literal),* $(,)?) => {
        &[$(($name, include_str!(concat!($folder, "/", $name)))),*]
    };
}

static SHARED_FILES: &[File] = page_files!(
    ".":
    "controls.js",
    "format.js",
    "html.js",
    "icon.svg",
    "lit-html-3.3.3/LICENSE",
    "lit-html-3.3.3/lit-html.js",
    "paging.js",
    "style.css",
);

/// The content security policy of all pages. They load nothing from other servers, no page may show them in a frame, and only
/// the templates in their own scripts become markup.
const POLICY: &str = "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; connect-src 'self'; \
    base-uri 'none'; frame-ancestors 'none'; require-trusted-types-for 'script'; trusted-types lit-html";

/// A web page. Its documents load its other files, and the shared ones, from `page/`.
pub struct Page {
    /// Its own files below `page/`.
    pub files: &'static [File],
    /// The directives that it adds to the content security policy. They must include `form-action`, which has no default.
    pub directives: &'static str,
}

impl Page {
    /// Answers a request for a file; `None` if there is no such file.
    pub fn respond(&self, name: &str, request: &HeaderMap) -> Option<Response> {
        let mut files = self.files.iter().chain(SHARED_FILES);
        let file = files.find(|(known, _)| *known == name)?;
        Some(self.send(*file, request))
    }

    /// Answers a request with a file, such as a document of the page.
    pub fn send(&self, (name, content): File, request: &HeaderMap) -> Response {
        let tag = tag_of(content);
        let is_known = has_tag(request, &tag);
        let policy = format!("{POLICY}; {}", self.directives);
        let headers = [
            (header::CONTENT_SECURITY_POLICY, policy.as_str()),
            (header::X_CONTENT_TYPE_OPTIONS, "nosniff"),
            (header::X_FRAME_OPTIONS, "DENY"),
            (header::REFERRER_POLICY, "no-referrer"),
            // A browser that has the file gets only a confirmation, which matters on a metered line.
            (header::CACHE_CONTROL, "no-cache"),
            (header::ETAG, tag.as_str()),
        ];
        if is_known {
            return (StatusCode::NOT_MODIFIED, headers).into_response();
        }
        (headers, [(header::CONTENT_TYPE, content_type(name))], content).into_response()
    }
}

fn tag_of(content: &str) -> String {
    let mut hasher = DefaultHasher::new();
    hasher.write(content.as_bytes());
    format!("\"{:016x}\"", hasher.finish())
}

fn has_tag(request: &HeaderMap, tag: &str) -> bool {
    let known = request.get(header::IF_NONE_MATCH);
    let known = known.and_then(|tags| tags.to_str().ok()).unwrap_or_default();
    // A proxy that compresses responses makes the tag weak.
    known
        .split(',')
        .any(|known| known.trim().trim_start_matches("W/") == tag)
}

fn content_type(name: &str) -> &'static str {
    match name.rsplit_once('.') {
        Some((_, "html")) => "text/html; charset=utf-8",
        Some((_, "js")) => "text/javascript; charset=utf-8",
        Some((_, "css")) => "text/css; charset=utf-8",
        Some((_, "svg")) => "image/svg+xml",
        _ => "text/plain; charset=utf-8",
    }
}

#[cfg(test)]
mod tests {
    use axum::http::{HeaderMap, StatusCode, header};

    use super::Page;

    #[test]
    fn unchanged_file_is_not_sent_again() {
        let page = Page {
            files: &[("main.js", "start();")],
            directives: "form-action 'none'",
        };
        let mut headers = HeaderMap::new();
        let first = page.respond("main.js", &headers).unwrap();
        assert_eq!(first.status(), StatusCode::OK);
        let tag = first.headers()[header::ETAG].to_str().unwrap().to_owned();
        for (name, known, expected) in [
            ("main.js", tag.clone(), StatusCode::NOT_MODIFIED),
            ("main.js", format!("\"other\", W/{tag}"), StatusCode::NOT_MODIFIED),
            ("main.js", "\"other\"".to_owned(), StatusCode::OK),
            ("format.js", tag, StatusCode::OK),
        ] {
            headers.insert(header::IF_NONE_MATCH, known.parse().unwrap());
            let response = page.respond(name, &headers).unwrap();
            assert_eq!(response.status(), expected, "{name} {known}");
        }
    }
}
