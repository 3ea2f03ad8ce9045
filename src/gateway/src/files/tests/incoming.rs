use bytes::Bytes;
use data_encoding::HEXLOWER;
use futures::{StreamExt as _, stream};

use crate::failure::{Code, Result};
use crate::files::{Algorithm, Budgets, Expected, Incoming};

/// Hashes of "abc", from RFC 1321 and FIPS 180.
const MD5: &str = "900150983cd24fb0d6963f7d28e17f72";
const SHA256: &str = "ba7816bf8f01cfea414140de5dae2223b00361a396177a9cb410ff61f20015ad";

fn body(frames: &[&'static str], expected: Expected) -> Incoming {
    let frames: Vec<_> = frames.iter().map(|frame| Ok(Bytes::from(*frame))).collect();
    Incoming::new(stream::iter(frames).boxed(), expected)
}

/// Takes all segments of a size. Returns those that were handed over, and the ETag or the failure.
async fn segments(mut incoming: Incoming, size: u64) -> (Vec<Bytes>, Result<String, Code>) {
    let budgets = Budgets::new(0);
    let mut taken = Vec::new();
    loop {
        let (spool, digests) = match incoming.take(size, &budgets.content).await {
            Ok(segment) => segment,
            Err(failure) => return (taken, Err(failure.code)),
        };
        taken.push(spool.into_bytes().await.unwrap());
        if let Some(digests) = digests {
            return (taken, Ok(digests.etag));
        }
    }
}

#[tokio::test]
async fn segments_do_not_depend_on_the_frames_of_the_body() {
    for frames in [&["abc"][..], &["a", "b", "c"], &["", "ab", "", "c", ""]] {
        for (size, expected) in [
            (1, &["a", "b", "c"][..]),
            (2, &["ab", "c"]),
            (3, &["abc"]),
            (4, &["abc"]),
        ] {
            let (taken, etag) = segments(body(frames, Expected::default()), size).await;
            assert_eq!(taken, expected, "{frames:?} by {size}");
            assert_eq!(etag.as_deref(), Ok(MD5));
        }
    }
}

#[tokio::test]
async fn last_segment_is_withheld_if_any_claim_is_wrong() {
    let hex = |text: &str| Some(HEXLOWER.decode(text.as_bytes()).unwrap());
    let true_claims = || {
        let claims = Expected {
            size: Some(3),
            md5: hex(MD5),
            sha256: hex(SHA256),
            algorithm: Some(Algorithm::Crc32),
            ..Expected::default()
        };
        claims.checksum.set("NSRBwg==".to_owned()).unwrap();
        claims
    };
    let mut wrong = [(); 4].map(|()| true_claims());
    wrong[0].size = Some(4);
    wrong[1].md5 = Some(vec![0; 16]);
    wrong[2].sha256 = Some(vec![0; 32]);
    wrong[3].algorithm = Some(Algorithm::Crc32c);
    let codes = [
        Code::IncompleteBody,
        Code::BadDigest,
        Code::XAmzContentSHA256Mismatch,
        Code::BadDigest,
    ];
    for (claims, code) in wrong.into_iter().zip(codes) {
        let (taken, result) = segments(body(&["abc"], claims), 1).await;
        assert_eq!(taken, ["a", "b"]);
        assert_eq!(result, Err(code));
    }
    let (_, result) = segments(body(&["abc"], true_claims()), 1).await;
    assert_eq!(result.as_deref(), Ok(MD5));
}

#[tokio::test]
async fn id_of_64_hex_digits_must_be_a_hash_of_the_body() {
    let blake3 = "6437b3ac38465133ffb63b75273a8db548c558465d79db03fd359c6cd5bd9d85";
    let other = "0".repeat(64);
    for (id, failure) in [
        (blake3, None),
        (SHA256, None),
        ("photos/abc", None),
        (&other, Some(Code::BadDigest)),
    ] {
        let incoming = body(&["a", "bc"], Expected::default()).matching_id(id);
        let (_, result) = segments(incoming, 2).await;
        assert_eq!(result.err(), failure, "{id}");
    }
}
