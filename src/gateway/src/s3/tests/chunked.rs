use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, OnceLock};

use bytes::Bytes;
use futures::executor::block_on;
use futures::stream::{self, BoxStream};
use futures::{StreamExt as _, TryStreamExt as _};
use proptest::collection::vec;
use proptest::prelude::{Strategy, any};
use proptest::prop_oneof;
use proptest::sample::{Index, select};

use super::client::{
    EXAMPLE_TIME, SIGNED_FRAMES, SIGNED_FRAMES_AND_TRAILER, Signer, Spelling, TestRequest, encode_frames,
};
use super::signature::verify;
use crate::failure::{Code, Result};
use crate::s3::chunked::{self, Trailer};
use crate::s3::signature::SignatureChain;
use crate::testing::{for_all, outcome};

const TRAILER_NAME: &str = "x-amz-checksum-crc32c";
const TRAILER_VALUE: &str = "sOO8/Q==";

type Wire = BoxStream<'static, Result<Bytes>>;

/// The result of a body that ended without an error.
#[derive(Debug, PartialEq)]
struct Decoded {
    content: Vec<u8>,
    trailer: Option<String>,
}

fn decode(wire: Wire, chain: Option<SignatureChain>, trailer_name: Option<&str>) -> Result<Decoded, Code> {
    let value = Arc::new(OnceLock::new());
    let trailer = trailer_name.map(|name| Trailer {
        name: name.to_owned(),
        value: Arc::clone(&value),
    });
    let pieces: Vec<Bytes> = outcome(block_on(chunked::decode(wire, chain, trailer).try_collect()))?;
    Ok(Decoded {
        content: pieces.concat(),
        trailer: value.get().cloned(),
    })
}

/// Delivers bytes in pieces of these sizes, which are repeated as often as needed.
fn in_pieces(bytes: &[u8], sizes: &[usize]) -> Wire {
    let mut rest = Bytes::copy_from_slice(bytes);
    let mut pieces = Vec::new();
    for size in sizes.iter().cycle() {
        pieces.push(Ok(rest.split_to(rest.len().min(*size))));
        if rest.is_empty() {
            break;
        }
    }
    stream::iter(pieces).boxed()
}

fn at_once(bytes: &[u8]) -> Wire {
    in_pieces(bytes, &[usize::MAX])
}

/// Signs a request, and returns both ends of its chain of signatures.
fn start_chain(request: TestRequest, payload: &str) -> (Signer, SignatureChain) {
    let mut signer = Signer::example();
    let request = signer.sign_in_header(request, Some(payload));
    let chain = verify(&request.received(Spelling::default()), EXAMPLE_TIME).unwrap();
    (signer, chain)
}

/// Returns the request of both examples in the S3 API reference. They differ in one header.
fn published_request(header: &str) -> TestRequest {
    let headers = [
        "host: s3.amazonaws.com",
        "content-encoding: aws-chunked",
        "x-amz-decoded-content-length: 66560",
        "x-amz-storage-class: REDUCED_REDUNDANCY",
        header,
    ];
    TestRequest::new("PUT /examplebucket/chunkObject.txt", &headers)
}

fn published_frames([first, second, last]: [&str; 3]) -> String {
    [
        format!("10000;chunk-signature={first}\r\n{}\r\n", "a".repeat(65_536)),
        format!("400;chunk-signature={second}\r\n{}\r\n", "a".repeat(1_024)),
        format!("0;chunk-signature={last}\r\n"),
    ]
    .concat()
}

#[test]
fn published_example_of_signed_frames_is_decoded() {
    let (signer, chain) = start_chain(published_request("content-length: 66824"), SIGNED_FRAMES);
    let seed = "4f232c4386841ef735655705268965c44a0e4690baa4adea153f7db9fa80a0a9";
    assert_eq!(signer.last_signature, seed);

    let mut body = published_frames([
        "ad80c730a21e5b8d04586a2213dd63b9a0e99e0e2307b0ade35a65485a288648",
        "0055627c9e194cb4542bae2aa5492e3c1575bbb81b612b7d234b86a503ef5497",
        "b6c6ea8a5354eaf15b3cb7646744f4275b71ea724fed81ceb9323e279d449df9",
    ]);
    body.push_str("\r\n");
    let decoded = decode(at_once(body.as_bytes()), Some(chain), None).unwrap();
    assert_eq!(decoded.content, [b'a'; 66_560]);
}

#[test]
fn published_example_of_a_signed_trailer_is_decoded() {
    let request = published_request("x-amz-trailer: x-amz-checksum-crc32c");
    let (signer, chain) = start_chain(request, SIGNED_FRAMES_AND_TRAILER);
    let seed = "106e2a8a18243abcf37539882f36619c00e2dfc72633413f02d3b74544bfeb8e";
    assert_eq!(signer.last_signature, seed);

    let mut body = published_frames([
        "b474d8862b1487a5145d686f57f013e54db672cee1c953b3010fb58501ef5aa2",
        "1c1344b170168f8e65b41376b44b20fe354e373826ccbbe2c1d40a8cae51e5c7",
        "2ca2aba2005185cf7159c6277faf83795951dd77a3a99e6e65d5c9f85863f992",
    ]);
    body.push_str("x-amz-checksum-crc32c:sOO8/Q==\r\n");
    body.push_str(
        "x-amz-trailer-signature:d81f82fc3505edab99d459891051a732e8730629a2e4a59689829ca17fe2e435\r\n\r\n",
    );
    let decoded = decode(at_once(body.as_bytes()), Some(chain), Some(TRAILER_NAME)).unwrap();
    assert_eq!(decoded.content, [b'a'; 66_560]);
    assert_eq!(decoded.trailer.unwrap(), TRAILER_VALUE);
}

#[test]
fn variants_of_the_framing_are_accepted() {
    for body in [
        "a\r\n0123456789\r\n0\r\nsum:x\r\n\r\n",
        "A\r\n0123456789\r\n0\r\nSum: x \r\n\r\n",
        "004\r\n0123\r\n6\r\n456789\r\n00\r\nsum:x\r\n",
        "a\n0123456789\n0\nsum:x\n",
        "a\r\n0123456789\r\n0\r\n\r\nsum:x\n\r\n\r\n",
        "a;chunk-signature=unchecked\r\n0123456789\r\n0\r\nsum:x\r\nx-amz-trailer-signature:unchecked\r\n",
    ] {
        let decoded = decode(at_once(body.as_bytes()), None, Some("sum")).expect(body);
        assert_eq!(decoded.content, b"0123456789", "{body:?}");
        assert_eq!(decoded.trailer.unwrap(), "x", "{body:?}");
    }
}

#[test]
fn malformed_framing_is_refused() {
    for body in [
        "",
        "\r\n0\r\nsum:x\r\n",
        "g\r\nabc\r\n0\r\nsum:x\r\n",
        "-3\r\nabc\r\n0\r\nsum:x\r\n",
        "0x3\r\nabc\r\n0\r\nsum:x\r\n",
        "3;other=1\r\nabc\r\n0\r\nsum:x\r\n",
        "2\r\nabc\r\n0\r\nsum:x\r\n",
        "6\r\nabc\r\n0\r\nsum:x\r\n",
        "ffffffffffffffff\r\nabc\r\n0\r\nsum:x\r\n",
        "10000000000000000\r\nsum:x\r\n",
        "3\r\nabc\r\nsum:x\r\n",
        "0\r\n\r\n",
        "0\r\nsum\r\n",
        "0\r\nother:x\r\n",
        "0\r\nsum:x\r\nother:x\r\n",
        "0\r\nsum:x\r\n\r\nmore",
        "0\r\nsum:x\r\n\r\n3\r\nabc\r\n",
    ] {
        let decoded = decode(at_once(body.as_bytes()), None, Some("sum"));
        assert_eq!(decoded, Err(Code::IncompleteBody), "{body:?}");
    }
}

#[test]
fn trailer_that_was_not_announced_is_refused() {
    assert_eq!(
        decode(at_once(b"0\r\nsum:x\r\n"), None, None),
        Err(Code::IncompleteBody)
    );
}

#[test]
fn body_ends_well_only_with_its_last_frame_and_its_trailer() {
    let body = b"3\r\nabc\r\n2\r\n\r\n\r\n0\r\nSum:x\r\n";
    for piece_size in [1, 100] {
        for length in 0..body.len() {
            let decoded = decode(in_pieces(&body[..length], &[piece_size]), None, Some("sum"));
            assert_eq!(decoded, Err(Code::IncompleteBody), "{length}");
        }
        let decoded = decode(in_pieces(body, &[piece_size]), None, Some("sum")).unwrap();
        assert_eq!(decoded.content, b"abc\r\n");
        assert_eq!(decoded.trailer.unwrap(), "x");
    }
}

#[test]
fn failure_of_the_connection_is_passed_on() {
    let body = b"3\r\nabc\r\n0\r\n\r\n";
    for length in 0..=body.len() {
        let failure = stream::iter([Code::RequestTimeout.fail("stalled")]);
        let wire = at_once(&body[..length]).chain(failure).boxed();
        assert_eq!(decode(wire, None, None), Err(Code::RequestTimeout), "{length}");
    }
}

/// Returns a body that repeats a text for a megabyte, and the number of bytes that were taken from that repetition.
fn flood(start: &'static str, repeated: &'static str) -> (Wire, Arc<AtomicUsize>) {
    let taken = Arc::new(AtomicUsize::new(0));
    let counter = Arc::clone(&taken);
    let repetition = stream::repeat_with(move || {
        counter.fetch_add(repeated.len(), Ordering::Relaxed);
        Ok(Bytes::from(repeated))
    });
    let wire = at_once(start.as_bytes()).chain(repetition.take((1 << 20) / repeated.len()));
    (wire.boxed(), taken)
}

#[test]
fn endless_lines_and_trailers_are_refused_early() {
    for (start, repeated) in [
        ("", "0"),
        ("1;chunk-signature=", "a"),
        ("1\r\na", "\r"),
        ("0\r\nsum:", "x"),
        ("0\r\n", "sum:x\r\n"),
        ("0\r\nsum:x\r\n", "\r\n"),
    ] {
        let (wire, taken) = flood(start, repeated);
        assert_eq!(
            decode(wire, None, Some("sum")),
            Err(Code::IncompleteBody),
            "{start:?}"
        );
        assert!(taken.load(Ordering::Relaxed) < 1_000, "{start:?}");
    }
}

#[test]
fn huge_frame_is_passed_on_without_being_buffered() {
    let (_, chain) = start_chain(TestRequest::new("PUT /b/k", &[]), SIGNED_FRAMES);
    let (wire, taken) = flood("ffffffff;chunk-signature=00\r\n", "content");
    let mut content = chunked::decode(wire, Some(chain), None);
    let mut passed_on = 0;
    for _ in 0..100 {
        passed_on += block_on(content.try_next()).unwrap().unwrap().len();
        assert_eq!(taken.load(Ordering::Relaxed), passed_on);
    }
}

/// A well-formed body, and the way in which the network divides it.
#[derive(Debug, Clone)]
struct Upload {
    contents: Vec<Vec<u8>>,
    is_signed: bool,
    has_trailer: bool,
    piece_sizes: Vec<usize>,
}

impl Upload {
    fn start_chain(&self) -> Option<(Signer, SignatureChain)> {
        if !self.is_signed {
            return None;
        }
        let payload = if self.has_trailer {
            SIGNED_FRAMES_AND_TRAILER
        } else {
            SIGNED_FRAMES
        };
        Some(start_chain(TestRequest::new("PUT /b/k", &[]), payload))
    }

    fn frames(&self) -> Vec<Vec<u8>> {
        let signer = self.start_chain().map(|(signer, _)| signer);
        let trailer = format!("{TRAILER_NAME}:{TRAILER_VALUE}");
        encode_frames(&self.contents, signer, self.if_it_has_a_trailer(&trailer))
    }

    fn if_it_has_a_trailer<'t>(&self, text: &'t str) -> Option<&'t str> {
        if self.has_trailer { Some(text) } else { None }
    }

    /// Decodes these bytes as the body of this upload.
    fn decode(&self, body: &[u8]) -> Result<Decoded, Code> {
        let chain = self.start_chain().map(|(_, chain)| chain);
        decode(
            in_pieces(body, &self.piece_sizes),
            chain,
            self.if_it_has_a_trailer(TRAILER_NAME),
        )
    }

    fn sent(&self) -> Decoded {
        Decoded {
            content: self.contents.concat(),
            trailer: self.if_it_has_a_trailer(TRAILER_VALUE).map(str::to_owned),
        }
    }
}

/// Bytes that often look like framing.
fn confusing_bytes() -> impl Strategy<Value = Vec<u8>> {
    let framing = select(vec![
        "\r\n",
        "\n",
        "\r",
        "0",
        "1",
        "2",
        "0\r\n",
        "1\r\nx\r\n",
        "ffffffffffffffff",
        ";chunk-signature=",
        ":",
        TRAILER_NAME,
    ]);
    let word =
        prop_oneof![3 => framing.prop_map(|text| text.as_bytes().to_vec()), 1 => vec(any::<u8>(), 1..20)];
    vec(word, 1..8).prop_map(|words| words.concat())
}

fn uploads() -> impl Strategy<Value = Upload> {
    // Pieces may be empty, but not all of them.
    let piece_sizes = (vec(prop_oneof![0..4_usize, 0..400_usize], 0..6), 1..100_usize);
    let parts = (
        vec(confusing_bytes(), 0..4),
        any::<bool>(),
        any::<bool>(),
        piece_sizes,
    );
    parts.prop_map(
        |(contents, is_signed, has_trailer, (mut piece_sizes, last_size))| {
            piece_sizes.push(last_size);
            Upload {
                contents,
                is_signed,
                has_trailer,
                piece_sizes,
            }
        },
    )
}

fn signed_uploads() -> impl Strategy<Value = Upload> {
    uploads().prop_map(|upload| Upload {
        is_signed: true,
        ..upload
    })
}

#[test]
fn any_division_of_a_body_yields_the_same_content() {
    for_all(uploads(), |upload| {
        assert_eq!(upload.decode(&upload.frames().concat()), Ok(upload.sent()));
    });
}

#[test]
fn body_that_lacks_more_than_its_final_empty_line_is_refused() {
    for_all((uploads(), any::<Index>()), |(upload, at)| {
        let body = upload.frames().concat();
        let needed = body.len() - "\r\n".len();
        assert_eq!(upload.decode(&body[..needed]), Ok(upload.sent()));

        // A body that ends just before the trailer's signature counts as wrongly signed.
        let refusal = upload.decode(&body[..at.index(needed)]).unwrap_err();
        assert!(
            matches!(refusal, Code::IncompleteBody | Code::SignatureDoesNotMatch),
            "{refusal:?}"
        );
    });
}

#[test]
fn damage_to_a_signed_body_never_yields_other_content() {
    let cases = (signed_uploads(), any::<Index>(), 1..=u8::MAX, confusing_bytes());
    for_all(cases, |(upload, at, flipped_bits, garbage)| {
        let body = upload.frames().concat();
        let at = at.index(body.len());
        let (before, after) = body.split_at(at);
        let changed = [before, &[after[0] ^ flipped_bits], &after[1..]].concat();
        let shortened = [before, &after[1..]].concat();
        let lengthened = [before, &garbage, after].concat();
        for damaged in [changed, shortened, lengthened] {
            // Some changes are harmless, such as the case of a hexadecimal size.
            if let Ok(decoded) = upload.decode(&damaged) {
                assert_eq!(decoded, upload.sent());
            }
        }
    });
}

#[test]
fn signed_frames_cannot_be_dropped_repeated_or_reordered() {
    for_all(signed_uploads(), |upload| {
        let frames = upload.frames();
        for index in 0..upload.contents.len() {
            let mut dropped = frames.clone();
            dropped.remove(index);
            let mut repeated = frames.clone();
            repeated.insert(index, frames[index].clone());
            let mut reordered = frames.clone();
            reordered.swap(index, index + 1);
            for forgery in [dropped, repeated, reordered] {
                assert_eq!(upload.decode(&forgery.concat()), Err(Code::SignatureDoesNotMatch));
            }
        }
    });
}

#[test]
fn signed_request_refuses_frames_without_its_signatures() {
    for_all(signed_uploads(), |upload| {
        let (other_signer, _) = start_chain(TestRequest::new("PUT /b/other", &[]), SIGNED_FRAMES);
        for signer in [None, Some(other_signer)] {
            let body = encode_frames(&upload.contents, signer, None).concat();
            assert_eq!(upload.decode(&body), Err(Code::SignatureDoesNotMatch));
        }
    });
}

#[test]
fn garbage_is_refused_unless_it_is_an_unsigned_body() {
    for_all((uploads(), confusing_bytes()), |(upload, garbage)| {
        let decoded = upload.decode(&garbage);
        if upload.is_signed {
            assert!(decoded.is_err(), "{decoded:?}");
        } else {
            assert_eq!(
                decoded,
                decode(at_once(&garbage), None, upload.if_it_has_a_trailer(TRAILER_NAME))
            );
        }
    });
}
