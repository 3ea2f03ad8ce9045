use axum::body::Body;
use bytes::Bytes;
use data_encoding::BASE64;
use proptest::collection::vec;
use proptest::prelude::any;
use proptest::sample::Index;
use serde::Deserialize;

use super::client::{
    SIGNED_FRAMES, SIGNED_FRAMES_AND_TRAILER, Signer, TestRequest, UNSIGNED, UNSIGNED_FRAMES_AND_TRAILER,
    encode_frames, sha256_hex,
};
use crate::failure::{Code, Result};
use crate::files::{Algorithm, Checksum};
use crate::s3::address::split;
use crate::s3::call::{Call, id_of, key_of};
use crate::testing::{OfflineGateway, for_all, outcome};

/// A content, and headers with its checksums.
const CONTENT: &str = "123456789";
const CRC32: &str = "x-amz-checksum-crc32: y/Q5Jg==";
const CRC32C: &str = "x-amz-checksum-crc32c: 4waSgw==";
const MD5: &str = "content-md5: JfnnlDI7RTiF9RgfG2JNCw==";

const WRONG_CRC32: &str = "x-amz-checksum-crc32: AAAAAA==";
const CRC32_FOLLOWS: &str = "x-amz-trailer: x-amz-checksum-crc32";

/// Returns the call of an upload, and the signer for its frames.
async fn upload(offline: &OfflineGateway, payload: &str, headers: &[&str]) -> (Call, Signer) {
    let mut signer = Signer::for_gateway(&offline.gateway);
    let request = signer.sign_in_header(TestRequest::new("PUT /b/k", headers), Some(payload));
    (offline.receive(&request).await.unwrap(), signer)
}

/// Reads a body to its end, with all checks.
async fn read(call: &Call, body: impl Into<Body>) -> Result<String> {
    let content = call.content(body.into(), call.checksum()?, None)?;
    let budgets = &call.files.gateway.budgets;
    content.parse(1 << 20, budgets, |text| Ok(text.to_owned())).await
}

#[test]
fn path_is_decoded_once_and_divided_at_its_first_slash() {
    for (path, bucket, key) in [
        ("/", "", ""),
        ("/b", "b", ""),
        ("/b/", "b", ""),
        ("b/k", "b", "k"),
        ("/b/dir/k/", "b", "dir/k/"),
        ("/b//k", "b", "/k"),
        ("//k", "", "k"),
        ("/b/../k", "b", "../k"),
        ("/b%2Fk", "b", "k"),
        ("/b/a+b%20%C3%a9", "b", "a+b é"),
        ("/b/%2541", "b", "%41"),
        ("/b/100%", "b", "100%"),
    ] {
        assert_eq!(
            split(path).unwrap(),
            (bucket.to_owned(), key.to_owned()),
            "{path}"
        );
    }
    assert_eq!(outcome(split("/b/%FF")), Err(Code::InvalidArgument));
}

#[test]
fn keys_and_file_ids_map_to_each_other() {
    for (key, id) in [
        ("", "b/"),
        ("dir/é k", "b/dir/é k"),
        ("line\nbreak", "b/line‛0Abreak"),
        ("‛", "b/‛"),
        // A key that looks like an escape is escaped itself.
        ("‛0A", "b/‛E2‛80‛9B0A"),
        // A file name that is not UTF-8 cannot be a key, so its escaped form is.
        ("‛FF", "b/‛FF"),
    ] {
        assert_eq!(id_of("b", key), id);
        assert_eq!(key_of(id), key);
    }
    assert_eq!(key_of("bucket"), "");
}

#[tokio::test]
async fn call_has_the_decoded_names_and_parameters() {
    let offline = OfflineGateway::new();
    let call = offline
        .call("GET /b/dir/a b+é?prefix=a+b c&uploads", &[])
        .await
        .unwrap();
    assert_eq!(call.bucket, "b");
    assert_eq!(call.key, "dir/a b+é");
    assert_eq!(call.id(), "b/dir/a b+é");
    assert_eq!(call.parameter("prefix"), Some("a+b c"));
    assert_eq!(call.parameter("uploads"), Some(""));
    assert_eq!(call.parameter("marker"), None);
}

#[tokio::test]
async fn call_needs_an_access_key_of_this_gateway_and_its_secret() {
    let offline = OfflineGateway::new();
    let foreign_key = Signer::for_gateway(&OfflineGateway::new().gateway);
    let mut wrong_secret = Signer::for_gateway(&offline.gateway);
    wrong_secret.secret.push('0');
    for (mut signer, expected) in [
        (foreign_key, Code::InvalidAccessKeyId),
        (wrong_secret, Code::SignatureDoesNotMatch),
    ] {
        let request = signer.sign_in_header(TestRequest::new("GET /b/k", &[]), None);
        assert_eq!(outcome(offline.receive(&request).await).err(), Some(expected));
    }
}

#[tokio::test]
async fn long_key_can_be_read_and_deleted_but_not_written() {
    let offline = OfflineGateway::new();
    for (method, length, expected) in [
        ("PUT", 1_024, None),
        ("PUT", 1_025, Some(Code::KeyTooLongError)),
        ("POST", 1_025, Some(Code::KeyTooLongError)),
        ("GET", 1_025, None),
        ("DELETE", 1_025, None),
    ] {
        let call = offline
            .call(&format!("{method} /b/{}", "k".repeat(length)), &[])
            .await;
        assert_eq!(outcome(call).err(), expected, "{method} {length}");
    }
}

#[tokio::test]
async fn parameters_of_a_link_act_as_headers() {
    let offline = OfflineGateway::new();
    for (parameter, header, expected) in [
        ("X-Amz-Meta-Color=red", "x-amz-meta-color", Ok(Some("red"))),
        (
            "x-amz-checksum-crc32=y/Q5Jg==",
            "x-amz-checksum-crc32",
            Ok(Some("y/Q5Jg==")),
        ),
        ("x-amz-checksum-crc32=AAAAAA==", "x-amz-checksum-crc32", Ok(None)),
        ("range=bytes=0-1", "range", Ok(None)),
        ("x-amz-meta-a=1\n2", "x-amz-meta-a", Err(Code::InvalidArgument)),
    ] {
        let request = TestRequest::new(&format!("PUT /b/k?{parameter}"), &[]);
        let link = Signer::for_gateway(&offline.gateway).sign_as_link(request, 3_600);
        let call = outcome(offline.receive(&link).await);
        let value = call
            .as_ref()
            .map(|call| call.header(header))
            .map_err(|code| *code);
        assert_eq!(value, expected, "{parameter}");
    }
}

#[tokio::test]
async fn numeric_parameter_must_be_a_whole_number() {
    let offline = OfflineGateway::new();
    for (query, expected) in [
        ("", Ok(None)),
        ("max-keys=0", Ok(Some(0))),
        ("max-keys=0012", Ok(Some(12))),
        ("max-keys=", Err(Code::InvalidArgument)),
        ("max-keys=-1", Err(Code::InvalidArgument)),
        ("max-keys=1.5", Err(Code::InvalidArgument)),
        ("max-keys=18446744073709551616", Err(Code::InvalidArgument)),
    ] {
        let call = offline.call(&format!("GET /b?{query}"), &[]).await.unwrap();
        assert_eq!(outcome(call.number("max-keys")), expected, "{query}");
    }
}

#[tokio::test]
async fn call_has_at_most_one_checksum() {
    let offline = OfflineGateway::new();
    let crc32c = Checksum {
        algorithm: Algorithm::Crc32c,
        value: "4waSgw==".to_owned(),
    };
    for (headers, expected) in [
        (vec![MD5], Ok(None)),
        (vec![CRC32C], Ok(Some(crc32c))),
        (vec![CRC32, CRC32C], Err(Code::InvalidRequest)),
    ] {
        let call = offline.call("PUT /b/k", &headers).await.unwrap();
        assert_eq!(outcome(call.checksum()), expected, "{headers:?}");
    }
}

#[tokio::test]
async fn size_of_the_content_excludes_the_framing() {
    let offline = OfflineGateway::new();
    let cases: &[(&str, &[&str], _)] = &[
        (UNSIGNED, &[], Ok(Some(9))),
        (SIGNED_FRAMES, &[], Ok(None)),
        (UNSIGNED_FRAMES_AND_TRAILER, &[], Ok(None)),
        (SIGNED_FRAMES, &["x-amz-decoded-content-length: 3"], Ok(Some(3))),
        (
            SIGNED_FRAMES,
            &["x-amz-decoded-content-length: -3"],
            Err(Code::InvalidArgument),
        ),
    ];
    for (payload, headers, expected) in cases {
        let (call, _) = upload(&offline, payload, headers).await;
        assert_eq!(
            outcome(call.size(&Body::from(CONTENT))),
            *expected,
            "{payload} {headers:?}"
        );
    }

    let (call, _) = upload(&offline, UNSIGNED, &[]).await;
    let open_ended = Body::from_stream(futures::stream::empty::<Result<Bytes>>());
    assert_eq!(outcome(call.size(&open_ended)), Ok(None));
}

#[tokio::test]
async fn plain_body_must_match_all_that_the_headers_say() {
    let offline = OfflineGateway::new();
    let hash = sha256_hex(CONTENT.as_bytes());
    let cases: &[(&str, &[&str], Option<Code>)] = &[
        (UNSIGNED, &[], None),
        (&hash, &[CRC32, MD5], None),
        (&hash.to_uppercase(), &[CRC32C], None),
        (&sha256_hex(b"other"), &[], Some(Code::XAmzContentSHA256Mismatch)),
        (&hash[..62], &[], Some(Code::XAmzContentSHA256Mismatch)),
        ("", &[], Some(Code::XAmzContentSHA256Mismatch)),
        ("no hash", &[], Some(Code::InvalidArgument)),
        (
            "STREAMING-AWS4-ECDSA-P256-SHA256-PAYLOAD",
            &[],
            Some(Code::InvalidArgument),
        ),
        (UNSIGNED, &[WRONG_CRC32], Some(Code::BadDigest)),
        (UNSIGNED, &["x-amz-checksum-sha1: "], Some(Code::BadDigest)),
        (
            UNSIGNED,
            &["content-md5: AAAAAAAAAAAAAAAAAAAAAA=="],
            Some(Code::BadDigest),
        ),
        (UNSIGNED, &["content-md5: AAAA"], Some(Code::InvalidDigest)),
        (
            UNSIGNED,
            &["x-amz-decoded-content-length: 8"],
            Some(Code::IncompleteBody),
        ),
        (
            UNSIGNED,
            &["content-range: bytes 0-8/20"],
            Some(Code::InvalidArgument),
        ),
        (UNSIGNED, &[CRC32_FOLLOWS], Some(Code::InvalidRequest)),
        (&hash, &[CRC32_FOLLOWS], Some(Code::InvalidRequest)),
    ];
    for (payload, headers, refusal) in cases {
        let (call, _) = upload(&offline, payload, headers).await;
        let expected = refusal.map_or(Ok(CONTENT.to_owned()), Err);
        assert_eq!(
            outcome(read(&call, CONTENT).await),
            expected,
            "{payload} {headers:?}"
        );
    }
}

#[tokio::test]
async fn chunked_body_must_match_all_that_the_headers_and_the_trailer_say() {
    const RIGHT: Option<&str> = Some("x-amz-checksum-crc32:y/Q5Jg==");
    const WRONG: Option<&str> = Some("x-amz-checksum-crc32:AAAAAA==");
    let offline = OfflineGateway::new();
    let cases: &[(&[&str], Option<&str>, Option<Code>)] = &[
        (&[], None, None),
        (&[CRC32, MD5, "x-amz-decoded-content-length: 9"], None, None),
        (&[CRC32_FOLLOWS], RIGHT, None),
        (&["x-amz-trailer: X-Amz-Checksum-CRC32"], RIGHT, None),
        (&[CRC32_FOLLOWS, CRC32], RIGHT, None),
        (&[WRONG_CRC32], None, Some(Code::BadDigest)),
        (&[CRC32_FOLLOWS], WRONG, Some(Code::BadDigest)),
        (&[CRC32_FOLLOWS], None, Some(Code::IncompleteBody)),
        (&[CRC32_FOLLOWS, CRC32], WRONG, Some(Code::IncompleteBody)),
        (&[CRC32_FOLLOWS, WRONG_CRC32], RIGHT, Some(Code::IncompleteBody)),
        (
            &["x-amz-decoded-content-length: 10"],
            None,
            Some(Code::IncompleteBody),
        ),
        (&[CRC32_FOLLOWS, CRC32C], RIGHT, Some(Code::InvalidRequest)),
        (
            &["x-amz-trailer: x-amz-checksum-md5"],
            None,
            Some(Code::NotImplemented),
        ),
    ];
    let contents = [b"1234".to_vec(), b"56789".to_vec()];
    for payload in [
        SIGNED_FRAMES,
        SIGNED_FRAMES_AND_TRAILER,
        UNSIGNED_FRAMES_AND_TRAILER,
    ] {
        for (headers, trailer, refusal) in cases {
            let (call, signer) = upload(&offline, payload, headers).await;
            let signer = if payload == UNSIGNED_FRAMES_AND_TRAILER {
                None
            } else {
                Some(signer)
            };
            let body = encode_frames(&contents, signer, *trailer).concat();
            let expected = refusal.map_or(Ok(CONTENT.to_owned()), Err);
            assert_eq!(
                outcome(read(&call, body).await),
                expected,
                "{payload} {headers:?} {trailer:?}"
            );
        }
    }
}

#[tokio::test]
async fn body_that_should_have_signed_frames_is_refused_without_them() {
    let offline = OfflineGateway::new();
    for payload in [SIGNED_FRAMES, SIGNED_FRAMES_AND_TRAILER] {
        let (call, _) = upload(&offline, payload, &[]).await;
        let body = encode_frames(&[CONTENT.into()], None, None).concat();
        assert_eq!(outcome(read(&call, body).await), Err(Code::SignatureDoesNotMatch));
    }
}

#[tokio::test]
async fn checksum_of_a_part_must_have_the_algorithm_of_its_upload() {
    let offline = OfflineGateway::new();
    for (header, expected) in [(MD5, None), (CRC32C, None), (CRC32, Some(Code::InvalidRequest))] {
        let (call, _) = upload(&offline, UNSIGNED, &[header]).await;
        let content = call.content(
            Body::from(CONTENT),
            call.checksum().unwrap(),
            Some(Algorithm::Crc32c),
        );
        assert_eq!(outcome(content).err(), expected, "{header}");
    }
}

#[tokio::test]
async fn document_is_absent_parsed_or_refused() {
    #[derive(Deserialize)]
    #[serde(rename_all = "PascalCase")]
    struct Document {
        key: String,
    }
    let offline = OfflineGateway::new();
    let call = offline.call("POST /b?delete", &[]).await.unwrap();
    let too_large = " ".repeat((3 << 20) + 1);
    let with_entity = "<!DOCTYPE A [<!ENTITY e \"text\">]><A><Key>&e;</Key></A>";
    for (body, expected) in [
        ("", Ok(None)),
        (
            "<?xml version=\"1.0\"?><A><Key>a&amp;b</Key></A>",
            Ok(Some("a&b")),
        ),
        ("<A></A>", Err(Code::MalformedXML)),
        ("<A><Key>a</A>", Err(Code::MalformedXML)),
        ("{}", Err(Code::MalformedXML)),
        (with_entity, Err(Code::MalformedXML)),
        (&too_large, Err(Code::EntityTooLarge)),
    ] {
        let document = call.document::<Document>(Body::from(body.to_owned()), None).await;
        let key = outcome(document).map(|document| document.map(|document| document.key));
        assert_eq!(key, expected.map(|key| key.map(str::to_owned)), "{body:.80}");
    }
}

/// CRC-32 as zlib defines it, bit by bit.
fn crc32(bytes: &[u8]) -> u32 {
    let mut crc = u32::MAX;
    for byte in bytes {
        crc ^= u32::from(*byte);
        for _ in 0..8 {
            crc = if crc & 1 == 1 {
                (crc >> 1) ^ 0xedb8_8320
            } else {
                crc >> 1
            };
        }
    }
    !crc
}

#[test]
fn damage_to_an_unsigned_body_with_a_checksum_never_yields_other_content() {
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()
        .unwrap();
    let offline = OfflineGateway::new();
    let (call, _) = runtime.block_on(upload(&offline, UNSIGNED_FRAMES_AND_TRAILER, &[CRC32_FOLLOWS]));

    // All bytes stay ASCII, because `read` would refuse others even without a checksum.
    let contents = vec(vec(0..128_u8, 1..60), 0..4);
    for_all(
        (contents, any::<Index>(), 1..128_u8),
        |(contents, at, flipped_bits)| {
            let sent = String::from_utf8(contents.concat()).unwrap();
            let checksum = BASE64.encode(&crc32(sent.as_bytes()).to_be_bytes());
            let trailer = format!("x-amz-checksum-crc32:{checksum}");
            let mut body = encode_frames(&contents, None, Some(&trailer)).concat();
            assert_eq!(runtime.block_on(read(&call, body.clone())).unwrap(), sent);

            *at.get_mut(&mut body) ^= flipped_bits;
            if let Ok(content) = runtime.block_on(read(&call, body)) {
                assert_eq!(content, sent);
            }
        },
    );
}
