use axum::http::request::Parts;
use proptest::collection::vec;
use proptest::prelude::{Strategy, any};
use proptest::sample::{Index, select};

use super::client::{
    EXAMPLE_ID, EXAMPLE_SECRET, EXAMPLE_TIME, Field, Signer, Spelling, TestRequest, UNSIGNED, sha256_hex,
};
use crate::failure::{Code, Result};
use crate::files::query_of;
use crate::s3::signature::{Claim, SignatureChain};
use crate::testing::{for_all, outcome};

const WEEK: i64 = 7 * 86_400;

/// Checks a request as a gateway that knows only the example key.
pub(super) fn verify(request: &Parts, now: i64) -> Result<SignatureChain> {
    let query = query_of(&request.uri);
    let claim = Claim::of(request, &query)?;
    if claim.key_id != EXAMPLE_ID {
        return Code::InvalidAccessKeyId.fail("unknown key");
    }
    claim.verify(request, EXAMPLE_SECRET, now)
}

fn refusal_at(request: &TestRequest, now: i64) -> Option<Code> {
    outcome(verify(&request.received(Spelling::default()), now)).err()
}

fn refusal(request: &TestRequest) -> Option<Code> {
    refusal_at(request, EXAMPLE_TIME)
}

fn signed_by(mut signer: Signer) -> TestRequest {
    signer.sign_in_header(TestRequest::new("GET /bucket/key", &[]), Some(UNSIGNED))
}

fn link(seconds: i64) -> TestRequest {
    Signer::example().sign_as_link(TestRequest::new("PUT /bucket/key", &[]), seconds)
}

/// The examples of "Signature Calculations for the Authorization Header" in the S3 API reference.
#[test]
fn published_examples_of_signed_headers_pass() {
    let host = "host: examplebucket.s3.amazonaws.com";
    let date = "date: Fri, 24 May 2013 00:00:00 GMT";
    let storage_class = "x-amz-storage-class: REDUCED_REDUNDANCY";
    for (request, body, published) in [
        (
            TestRequest::new("GET /test.txt", &[host, "range: bytes=0-9"]),
            "",
            "f0e8bdb87c964420e857bd35b5d6ed310bd44f0170aba48dd91039c6036bdb41",
        ),
        (
            TestRequest::new("PUT /test$file.text", &[host, date, storage_class]),
            "Welcome to Amazon S3.",
            "98ad721746da40c64f1a55b78f14c238d841ea1380cd77a1b5971af0ece108bd",
        ),
        (
            TestRequest::new("GET /?lifecycle", &[host]),
            "",
            "fea454ca298b7da1c68078a5d1bdbfbbe0d65c699e0f91ac7a200a0136783543",
        ),
        (
            TestRequest::new("GET /?max-keys=2&prefix=J", &[host]),
            "",
            "34b48302e7b5fa45bde8084f4b7868a86f0a534bc59db6670ed5711ef69dc6f7",
        ),
    ] {
        let mut signer = Signer::example();
        let request = signer.sign_in_header(request, Some(&sha256_hex(body.as_bytes())));
        assert_eq!(signer.last_signature, published);
        assert_eq!(refusal(&request), None, "{request:?}");
    }
}

/// The example of "Authenticating Requests: Using Query Parameters".
#[test]
fn published_example_of_a_link_passes() {
    let mut signer = Signer::example();
    let request = TestRequest::new("GET /test.txt", &["host: examplebucket.s3.amazonaws.com"]);
    let request = signer.sign_as_link(request, 86_400);
    let published = "aeeed9bbccd4d02ee5c0109b86d86835f995330da4c265957d157751f604d404";
    assert_eq!(signer.last_signature, published);
    assert_eq!(refusal(&request), None);
}

#[test]
fn other_kinds_of_authentication_are_refused() {
    let cases: &[(&str, &[&str], Code)] = &[
        ("GET /b", &[], Code::AccessDenied),
        ("GET /b?X-Amz-Signature=00", &[], Code::AccessDenied),
        (
            "GET /b",
            &["authorization: AWS4-HMAC-SHA256 "],
            Code::AccessDenied,
        ),
        (
            "GET /b",
            &["authorization: AWS4-HMAC-SHA256"],
            Code::NotImplemented,
        ),
        (
            "GET /b",
            &["authorization: AWS id:signature"],
            Code::NotImplemented,
        ),
        ("GET /b", &["authorization: Bearer token"], Code::NotImplemented),
        ("GET /b", &["authorization: "], Code::NotImplemented),
        ("GET /b?AWSAccessKeyId=id&Signature=00", &[], Code::AccessDenied),
        (
            "GET /b?X-Amz-Algorithm=AWS4-ECDSA-P256-SHA256",
            &[],
            Code::NotImplemented,
        ),
    ];
    for (line, headers, expected) in cases {
        let request = TestRequest::new(line, headers);
        assert_eq!(refusal(&request), Some(*expected), "{line} {headers:?}");
    }
}

#[test]
fn authorization_header_takes_precedence_over_a_link() {
    let mut request = link(60);
    request.headers.push(Field::new("authorization", "Bearer token"));
    assert_eq!(refusal(&request), Some(Code::NotImplemented));
}

#[test]
fn link_needs_all_its_parameters() {
    for index in 0..link(60).query.len() {
        let mut request = link(60);
        let removed = request.query.remove(index);
        assert_eq!(refusal(&request), Some(Code::AccessDenied), "{removed:?}");
    }
}

#[test]
fn scope_may_name_any_region_but_only_s3_and_the_day_of_the_request() {
    for (scope, expected) in [
        ("20130524/anywhere/s3/aws4_request", None),
        ("20130524//s3/aws4_request", None),
        ("20130523/us-east-1/s3/aws4_request", Some(Code::AccessDenied)),
        ("20130524/us-east-1/sts/aws4_request", Some(Code::AccessDenied)),
        ("20130524/us-east-1/s3/aws5_request", Some(Code::AccessDenied)),
        ("20130524/s3/aws4_request", Some(Code::AccessDenied)),
        ("20130524/a/b/s3/aws4_request", Some(Code::AccessDenied)),
    ] {
        let mut signer = Signer::example();
        signer.scope = scope.to_owned();
        assert_eq!(refusal(&signed_by(signer)), expected, "{scope}");
    }
}

#[test]
fn malformed_time_is_refused() {
    for time in [
        "",
        "2013052",
        "2013052é",
        "20130524",
        "20130524T000000",
        "20130524T250000Z",
    ] {
        let mut signer = Signer::example();
        signer.time = time.to_owned();
        assert_eq!(refusal(&signed_by(signer)), Some(Code::AccessDenied), "{time}");
    }
}

#[test]
fn wrong_secret_is_refused() {
    let signer = Signer::new(EXAMPLE_ID, "wrong", EXAMPLE_TIME);
    assert_eq!(refusal(&signed_by(signer)), Some(Code::SignatureDoesNotMatch));
}

#[test]
fn clocks_may_differ_by_fifteen_minutes() {
    let request = signed_by(Signer::example());
    for (age, expected) in [
        (-901, Some(Code::RequestTimeTooSkewed)),
        (-900, None),
        (900, None),
        (901, Some(Code::RequestTimeTooSkewed)),
    ] {
        assert_eq!(refusal_at(&request, EXAMPLE_TIME + age), expected, "{age}");
    }
}

#[test]
fn link_is_valid_for_its_lifetime_of_at_most_a_week() {
    for (lifetime, age, expected) in [
        (60, -901, Some(Code::RequestTimeTooSkewed)),
        (60, -900, None),
        (60, 60, None),
        (60, 61, Some(Code::AccessDenied)),
        (WEEK, WEEK, None),
        (WEEK, WEEK + 1, Some(Code::AccessDenied)),
        (WEEK + 1, 0, Some(Code::AccessDenied)),
        (i64::MAX, 0, Some(Code::AccessDenied)),
        (i64::MIN, 0, Some(Code::AccessDenied)),
    ] {
        let refusal = refusal_at(&link(lifetime), EXAMPLE_TIME + age);
        assert_eq!(refusal, expected, "lifetime {lifetime}, age {age}");
    }
}

#[test]
fn holder_of_a_link_cannot_add_headers_of_s3() {
    for (name, value, expected) in [
        ("user-agent", "curl", None),
        ("x-amz-content-sha256", UNSIGNED, None),
        ("x-amz-content-sha256", "00", Some(Code::SignatureDoesNotMatch)),
        ("x-amz-copy-source", "bucket/secret", Some(Code::AccessDenied)),
        ("x-amz-meta-a", "1", Some(Code::AccessDenied)),
    ] {
        let mut request = link(60);
        request.headers.push(Field::new(name, value));
        assert_eq!(refusal(&request), expected, "{name}: {value}");
    }
}

#[test]
fn list_of_signed_headers_must_be_canonical_and_name_the_host() {
    const UNSORTED: &str = "the signed headers must be sorted, and in lowercase";
    for (list, expected) in [
        ("", "the header host must be signed"),
        ("hostname", "the header host must be signed"),
        ("host;accept", UNSORTED),
        ("host;host", UNSORTED),
        ("Accept;host", UNSORTED),
    ] {
        let mut request = link(60);
        request.query.retain(|field| field.name != "X-Amz-SignedHeaders");
        request.query.push(Field::new("X-Amz-SignedHeaders", list));
        let failure = verify(&request.received(Spelling::default()), EXAMPLE_TIME)
            .err()
            .unwrap();
        assert_eq!(failure.code, Code::AccessDenied, "{list}");
        assert_eq!(failure.message, expected, "{list}");
    }
}

#[test]
fn without_a_hash_a_header_signs_an_empty_body_and_a_link_signs_none() {
    let payload = |request: &TestRequest| {
        let received = request.received(Spelling::default());
        verify(&received, EXAMPLE_TIME).unwrap().payload
    };
    let request = Signer::example().sign_in_header(TestRequest::new("PUT /b/k", &[]), None);
    assert_eq!(payload(&request), sha256_hex(b""));
    assert_eq!(payload(&link(60)), UNSIGNED);
}

/// Texts that are rich in the characters which encodings treat specially.
fn texts() -> impl Strategy<Value = String> {
    let pieces = [
        "a", "Z", "7", "-", ".", "..", "_", "~", " ", "+", "%", "%2F", "/", "?", "&", "=", "#", ";", ",",
        "*", "$", "'", "é", "日",
    ];
    vec(select(pieces.to_vec()), 0..5).prop_map(|pieces| pieces.concat())
}

fn spellings() -> impl Strategy<Value = Spelling> {
    any::<[bool; 7]>().prop_map(|choices| Spelling {
        lowercase_escapes: choices[0],
        escaped_letters: choices[1],
        plain_punctuation: choices[2],
        plus_for_space_in_query: choices[3],
        bare_empty_parameters: choices[4],
        reversed_query: choices[5],
        padded_headers: choices[6],
    })
}

/// Names may be repeated, and one may be the start of another.
fn requests() -> impl Strategy<Value = TestRequest> {
    let methods = select(vec!["GET", "HEAD", "PUT", "POST", "DELETE"]);
    let parameter_names = select(vec!["a", "a-b", "a b", "B", "é", "prefix"]);
    let parameter = (parameter_names, texts()).prop_map(|(name, value)| Field::new(name, &value));
    let header_names = select(vec!["content-type", "range", "x-amz-meta-a", "X-Amz-Meta-A-B"]);
    let header = (header_names, texts()).prop_map(|(name, value)| Field::new(name, &format!("v{value}")));

    (methods, texts(), vec(parameter, 0..4), vec(header, 0..4)).prop_map(|(method, key, query, headers)| {
        let mut request = TestRequest::new(&format!("{method} /bucket/"), &[]);
        request.path.push_str(&key);
        request.query = query;
        request.headers.extend(headers);
        request
    })
}

fn sign(mut signer: Signer, request: TestRequest, as_link: bool) -> TestRequest {
    if as_link {
        signer.sign_as_link(request, 600)
    } else {
        signer.sign_in_header(request, Some(&sha256_hex(b"body")))
    }
}

#[test]
fn signed_request_passes_however_it_is_spelled() {
    let cases = (requests(), spellings(), any::<bool>(), any::<bool>());
    for_all(cases, |(request, spelling, as_link, signs_path_as_sent)| {
        let mut signer = Signer::example();
        if signs_path_as_sent {
            signer.path_spelling = spelling;
        }
        let received = sign(signer, request, as_link).received(spelling);
        assert_eq!(
            outcome(verify(&received, EXAMPLE_TIME)).err(),
            None,
            "{received:?}"
        );
    });
}

/// Replaces one character with a digit, which is valid in names, times and signatures.
fn change_character(text: &mut String, index: Index) {
    let mut characters: Vec<char> = text.chars().collect();
    if characters.is_empty() {
        characters.push('0');
    } else {
        let character = index.get_mut(&mut characters);
        *character = if *character == '0' { '1' } else { '0' };
    }
    *text = String::from_iter(characters);
}

/// Returns copies of a request that each differ from it in one place. All its parts are changed in turn.
fn forgeries_of(request: &TestRequest, at: Index) -> Vec<TestRequest> {
    let mut forgeries = Vec::new();
    let mut forge = |change: &dyn Fn(&mut TestRequest)| {
        let mut forgery = request.clone();
        change(&mut forgery);
        forgeries.push(forgery);
    };
    forge(&|request| change_character(&mut request.method, at));
    forge(&|request| request.path.push('/'));
    forge(&|request| request.path.insert_str(0, "/."));
    forge(&|request| {
        let mut after_slash = request.path.split_off(1);
        change_character(&mut after_slash, at);
        request.path.push_str(&after_slash);
    });
    forge(&|request| request.query.push(Field::new("uploads", "")));
    forge(&|request| request.headers.push(Field::new("x-amz-copy-source", "b/k")));
    forge(&|request| request.headers.push(Field::new("host", "other")));
    for index in 0..request.query.len() {
        forge(&|request| change_character(&mut request.query[index].name, at));
        forge(&|request| change_character(&mut request.query[index].value, at));
        forge(&|request| drop(request.query.remove(index)));
    }
    for index in 0..request.headers.len() {
        forge(&|request| change_character(&mut request.headers[index].value, at));
        forge(&|request| drop(request.headers.remove(index)));
    }
    forgeries
}

#[test]
fn any_change_to_a_signed_request_is_refused() {
    let cases = (requests(), spellings(), any::<bool>(), any::<Index>());
    for_all(cases, |(request, spelling, as_link, at)| {
        let request = sign(Signer::example(), request, as_link);
        for forgery in forgeries_of(&request, at) {
            let received = forgery.received(spelling);
            assert!(verify(&received, EXAMPLE_TIME).is_err(), "{forgery:?}");
        }
    });
}
