use axum::http::Method;

use super::{ParameterError, Place, Route, Routes, outline};

fn list() -> Route {
    Route::new(Method::GET, "/list").with(Place::Query, &["prefix", "page_token"])
}

fn write() -> Route {
    Route::new(Method::POST, "/write")
        .with(Place::Header, &["If-Match"])
        .with(Place::Query, &["as_of"])
        .with(Place::Body(""), &["file_id", "force", "chunks", "metadata"])
        .with(Place::Body("chunks"), &["hash", "chunk_id"])
        .with_map("metadata")
}

fn is_refused(route: &Route, place: Place<'_>, pair: &str) -> bool {
    let (name, value) = pair.split_once('=').unwrap_or((pair, ""));
    Routes::default().check(route, place, name, value).is_err()
}

fn check_body(route: &Route, body: &str) -> Result<(), ParameterError> {
    outline::walk(body, 100, |field| {
        Routes::default().check(route, Place::Body(field.list), field.name, field.value)
    })
}

#[test]
fn read_refuses_other_selections_and_ignores_cache_busters() {
    for pair in [
        "at=1h",
        "At=1h",
        "versionId=3",
        "verison=3",
        "recursive=false",
        "pageToken=a",
        "id=a",
    ] {
        assert!(is_refused(&list(), Place::Query, pair), "{pair}");
    }
    for pair in [
        "prefix=a",
        "_=17",
        "t=17",
        "v=2",
        "timestamp=17",
        "hash=ab",
        "dry_run=true",
        "limit=3",
    ] {
        assert!(!is_refused(&list(), Place::Query, pair), "{pair}");
    }
}

#[test]
fn write_refuses_safeguards_in_any_spelling() {
    for name in [
        "dry_run",
        "dryRun",
        "--dry-run",
        "dry run",
        "dry_rn",
        "dyr_run",
        "dry_runn",
        "dry_ran",
    ] {
        assert!(is_refused(&write(), Place::Query, name), "{name}");
        assert!(is_refused(&write(), Place::Body("options"), name), "{name}");
    }
    for pair in [
        "if_match=a",
        "overwrite=false",
        "dry_run=0.5",
        "append=true",
        "force=true",
        "hash=a",
    ] {
        assert!(is_refused(&write(), Place::Query, pair), "{pair}");
    }
    for pair in [
        "as_of=3",
        "dry_run=false",
        "dry_run=0",
        "overwrite=true",
        "force=false",
        "trace=1",
    ] {
        assert!(!is_refused(&write(), Place::Query, pair), "{pair}");
    }
}

#[test]
fn only_safeguards_count_among_headers() {
    for pair in ["x-dry-run=true", "if-none-match=*", "if-unmodified-since=today"] {
        assert!(is_refused(&write(), Place::Header, pair), "{pair}");
    }
    for pair in [
        "if-match=a",
        "x-version=3",
        "x-prefix=/a",
        "x-review=1",
        "x-file-id=a",
    ] {
        assert!(!is_refused(&write(), Place::Header, pair), "{pair}");
    }
}

#[test]
fn body_may_have_unknown_data_but_no_unknown_options() {
    for body in [
        r#"{"as_of": 3}"#,
        r#"{"Force": true}"#,
        r#"{"version": "3"}"#,
        r#"{"chunks": [{"chunkId": "a"}]}"#,
        r#"{"chunks": [{"replaces": ""}]}"#,
    ] {
        assert!(check_body(&write(), body).is_err(), "{body}");
    }
    for body in [
        r#"{"comment": "dry_run", "status": "new", "node_id": "n", "at": null}"#,
        r#"{"metadata": {"version": "3", "preview": "a.jpg"}}"#,
        r#"{"client": {"version": "3"}}"#,
        r#"{"chunks": [{"file_id": "a", "offset": 7}]}"#,
    ] {
        assert_eq!(check_body(&write(), body), Ok(()), "{body}");
    }
}

#[test]
fn report_may_describe_its_sender() {
    let report = write().into_report();
    assert_eq!(
        check_body(&report, r#"{"version": "1.2", "fileId": "a"}"#),
        Ok(())
    );
    assert!(check_body(&report, r#"{"dry_run": true}"#).is_err());
}

#[test]
fn refusal_says_what_to_send_instead() {
    let routes = Routes::from_iter([list(), write()]);
    let other_read = Route::new(Method::GET, "/one");
    for (route, name, advice) in [
        (write(), "force", "send it as `force` in the body"),
        (write(), "if_match", "send it as the header `If-Match`"),
        (other_read, "prefix", "routes that support it include GET /list"),
        (
            list().with_strict_query(),
            "_",
            "the parameters are prefix, page_token",
        ),
    ] {
        let refusal = routes
            .check(&route, Place::Query, name, "1")
            .unwrap_err()
            .to_string();
        assert!(
            refusal.starts_with(name) && refusal.ends_with(advice),
            "{refusal}"
        );
    }
}
