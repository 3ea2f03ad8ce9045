use std::collections::HashMap;

use axum::http::{HeaderMap, HeaderValue};
use zephyrfs_proto::coordinator::FileRecord;

use crate::failure::Code;
use crate::files::description::{describe, headers_of, set};
use crate::testing::{headers, outcome};

/// Parses entries of the form `name=value`.
fn metadata(entries: &[&str]) -> HashMap<String, String> {
    let pairs = entries.iter().map(|entry| entry.split_once('=').unwrap());
    pairs
        .map(|(name, value)| (name.to_owned(), value.to_owned()))
        .collect()
}

fn refusal(headers: &HeaderMap) -> Option<Code> {
    outcome(describe(headers)).err()
}

#[test]
fn user_and_content_headers_become_metadata() {
    let cases: &[(&[&str], &[&str])] = &[
        (&["host: a", "content-length: 1", "x-amz-acl: private"], &[]),
        (&["X-Amz-Meta-Color: Red"], &["color=Red"]),
        (&["x-amz-meta-a.b_c-1: é"], &["a.b_c-1=é"]),
        (&["x-amz-meta-a: "], &["a="]),
        (&["x-amz-meta-a: 1\t2"], &["a=1 2"]),
        (&["x-amz-meta-a: 1", "x-amz-meta-a: 2"], &["a=1,2"]),
        (&["cache-control: no-store"], &["http.cache-control=no-store"]),
        (
            &["content-disposition: inline"],
            &["http.content-disposition=inline"],
        ),
        (&["content-language: de"], &["http.content-language=de"]),
        (
            &["expires: 0", "x-amz-meta-expires: 1"],
            &["http.expires=0", "expires=1"],
        ),
        (
            &["content-encoding: gzip,br"],
            &["http.content-encoding=gzip, br"],
        ),
        (
            &["content-encoding: aws-chunked, gzip"],
            &["http.content-encoding=gzip"],
        ),
        (&["content-encoding: aws-chunked"], &[]),
        (&["content-encoding: "], &[]),
        (&["x-amz-meta-a: aws-chunked"], &["a=aws-chunked"]),
    ];
    for (lines, expected) in cases {
        let described = describe(&headers(lines)).unwrap();
        assert_eq!(described.metadata, metadata(expected), "{lines:?}");
        assert_eq!(described.content_type, "");
    }
}

#[test]
fn content_type_is_kept_apart_from_the_metadata() {
    let described = describe(&headers(&["content-type: text/html; charset=utf-8"])).unwrap();
    assert_eq!(described.content_type, "text/html; charset=utf-8");
    assert_eq!(described.metadata, metadata(&[]));
}

#[test]
fn reserved_and_unusual_names_are_refused() {
    for name in ["", "digests", "http.expires", "s3.parts", "a+b", "a!"] {
        let headers = headers(&[&format!("x-amz-meta-{name}: 1")]);
        assert_eq!(refusal(&headers), Some(Code::InvalidArgument), "{name}");
    }
}

#[test]
fn value_that_is_not_utf8_is_refused() {
    for name in ["x-amz-meta-a", "content-disposition"] {
        let mut headers = HeaderMap::new();
        headers.insert(name, HeaderValue::from_bytes(b"\xff").unwrap());
        assert_eq!(refusal(&headers), Some(Code::InvalidArgument), "{name}");
    }
}

#[test]
fn description_may_reach_each_limit_but_not_exceed_it() {
    let with_bytes = |count: usize| vec![format!("x-amz-meta-a: {}", "v".repeat(count - 1))];
    let with_values = |count| Vec::from_iter((0..count).map(|index| format!("x-amz-meta-{index}: v")));
    let with_type = |length| vec![format!("content-type: {}", "t".repeat(length))];
    for (lines, expected) in [
        (with_bytes(3_000), None),
        (with_bytes(3_001), Some(Code::MetadataTooLarge)),
        (with_values(56), None),
        (with_values(57), Some(Code::MetadataTooLarge)),
        (with_type(256), None),
        (with_type(257), Some(Code::MetadataTooLarge)),
    ] {
        let lines: Vec<_> = lines.iter().map(String::as_str).collect();
        assert_eq!(refusal(&headers(&lines)), expected, "{lines:?}");
    }
}

#[test]
fn stored_headers_come_back_without_the_gateways_own_values() {
    let sent = headers(&[
        "content-type: a/b",
        "cache-control: no-store",
        "x-amz-meta-color: é",
    ]);
    let described = describe(&sent).unwrap();
    let mut file = FileRecord {
        file_id: "page.html".to_owned(),
        content_type: described.content_type,
        metadata: described.metadata,
        ..FileRecord::default()
    };
    // Other clients can store any name, but must not choose the headers of a response.
    let hidden = [
        "digests=1 abc",
        "s3.parts=1x1",
        "http.set-cookie=a",
        "http.content-type=c/d",
    ];
    file.metadata.extend(metadata(&hidden));
    assert_eq!(headers_of(&file).unwrap(), sent);
}

#[test]
fn missing_content_type_is_guessed_from_the_name() {
    for (file_id, expected) in [
        ("docs/page.html", "text/html"),
        ("PHOTO.JPG", "image/jpeg"),
        ("data.unheard-of", "application/octet-stream"),
        ("a.html/readme", "application/octet-stream"),
    ] {
        let file = FileRecord {
            file_id: file_id.to_owned(),
            ..FileRecord::default()
        };
        assert_eq!(headers_of(&file).unwrap()["content-type"], expected, "{file_id}");
    }
}

#[test]
fn header_is_replaced_only_by_a_valid_one() {
    let mut response = headers(&["a: old"]);
    set(&mut response, "A", "new").unwrap();
    for (name, value) in [("a", "1\r\nb: 2"), ("a", "\0"), ("a b", "1"), ("", "1")] {
        assert_eq!(
            outcome(set(&mut response, name, value)),
            Err(Code::InvalidArgument)
        );
    }
    assert_eq!(response, headers(&["a: new"]));
}
