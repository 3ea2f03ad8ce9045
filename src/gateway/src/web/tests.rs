use axum::http::Request;

use super::token_of;
use crate::failure::Code;
use crate::testing::{headers, outcome};

#[test]
fn token_comes_only_from_a_bearer_header() {
    for (line, expected) in [
        ("authorization: Bearer zfs_a_b", Ok(Some("zfs_a_b"))),
        ("authorization: bearer   zfs_a_b", Ok(Some("zfs_a_b"))),
        ("cookie: token=zfs_a_b", Ok(None)),
        // A malformed header must not make its sender an anonymous caller.
        ("authorization: ", Err(Code::Unauthenticated)),
        ("authorization: zfs_a_b", Err(Code::Unauthenticated)),
        ("authorization: Bearer ", Err(Code::Unauthenticated)),
        ("authorization: Bearer two words", Err(Code::Unauthenticated)),
        ("authorization: Bearer é", Err(Code::Unauthenticated)),
        ("authorization: Basic dXNlcjpwYXNz", Err(Code::Unauthenticated)),
    ] {
        let (mut request, ()) = Request::new(()).into_parts();
        request.headers = headers(&[line]);
        let expected = expected.map(|token| token.map(|token| token.parse().unwrap()));
        assert_eq!(outcome(token_of(&request)), expected, "{line}");
    }
}
