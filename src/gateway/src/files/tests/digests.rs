use data_encoding::{BASE64, HEXLOWER};
use proptest::collection::vec;
use proptest::sample::select;
use zephyrfs_proto::coordinator::FileSummary;

use crate::failure::Code;
use crate::files::{Algorithm, Checksum, Digests};
use crate::testing::{fixed_key, for_all, outcome, random_key};

/// The published checksums of the text `123456789`.
const CHECK_VALUES: [(Algorithm, &str); 5] = [
    (Algorithm::Crc32, "cbf43926"),
    (Algorithm::Crc32c, "e3069283"),
    (Algorithm::Crc64nvme, "ae8b14860a799888"),
    (Algorithm::Sha1, "f7c3bc1d808e04732adf679965ccc34ca7ae3441"),
    (
        Algorithm::Sha256,
        "15e2b0d3c33891ebb0f1ef609ec419420c20e320ce94c65fbc8c3312448eb225",
    ),
];

fn checksum_of(algorithm: Algorithm, text: &str) -> Vec<u8> {
    let mut hasher = algorithm.hasher();
    for piece in text.as_bytes().chunks(4) {
        hasher.update(piece);
    }
    hasher.finish()
}

fn joined(algorithm: Algorithm, texts: &[&str], of_content: bool) -> String {
    let part = |text: &&str| (checksum_of(algorithm, text), text.len() as u64);
    let parts: Vec<_> = texts.iter().map(part).collect();
    algorithm.join(&parts, of_content).value
}

/// Returns the digests that the gateway reports for a file of nine bytes.
fn reported(stored: &str, file_hash: &str) -> Digests {
    let file = FileSummary {
        digests: stored.to_owned(),
        file_hash: file_hash.to_owned(),
        file_size: 9,
        ..FileSummary::default()
    };
    let key = Some(fixed_key()).filter(|key| file_hash.contains(key.id()));
    Digests::of_summary(&file, key.as_ref())
}

fn example() -> Digests {
    Digests {
        size: 9,
        etag: "abc".to_owned(),
        checksum: Some(Checksum {
            algorithm: Algorithm::Crc32,
            value: "y/Q5Jg==".to_owned(),
        }),
        ..Digests::default()
    }
}

#[test]
fn algorithms_are_found_by_name_in_any_case() {
    for (name, algorithm, header) in [
        ("CRC32", Algorithm::Crc32, "x-amz-checksum-crc32"),
        ("crc32c", Algorithm::Crc32c, "x-amz-checksum-crc32c"),
        ("Crc64Nvme", Algorithm::Crc64nvme, "x-amz-checksum-crc64nvme"),
        ("SHA1", Algorithm::Sha1, "x-amz-checksum-sha1"),
        ("sha256", Algorithm::Sha256, "x-amz-checksum-sha256"),
    ] {
        assert_eq!(outcome(Algorithm::named(name)), Ok(algorithm));
        assert_eq!(algorithm.name(), name.to_uppercase());
        assert_eq!(algorithm.header(), header);
    }
    for name in ["", "MD5", "SHA-256", " CRC32"] {
        assert_eq!(
            outcome(Algorithm::named(name)),
            Err(Code::NotImplemented),
            "{name}"
        );
    }
}

#[test]
fn checksums_have_the_published_check_values() {
    for (algorithm, expected) in CHECK_VALUES {
        assert_eq!(HEXLOWER.encode(&checksum_of(algorithm, "123456789")), expected);
    }
}

#[test]
fn checksums_of_parts_join_to_the_published_check_values() {
    let divisions: [&[&str]; 3] = [
        &["123456789"],
        &["1234", "56789", ""],
        &["", "1", "", "2345678", "9"],
    ];
    for (algorithm, expected) in [
        (Algorithm::Crc32, "y/Q5Jg=="),
        (Algorithm::Crc32c, "4waSgw=="),
        (Algorithm::Crc64nvme, "rosUhgp5mIg="),
    ] {
        for parts in divisions {
            assert_eq!(joined(algorithm, parts, true), expected, "{parts:?}");
        }
    }
}

#[test]
fn composite_checksum_covers_the_checksums_and_counts_the_parts() {
    // Computed with Python's zlib and hashlib.
    let parts = ["1234", "56789"];
    let sha256 = "bnRBBTileCDVQlLT/6fZJGrqcf3O3X6G8kD8V7zZqxQ=-2";
    assert_eq!(joined(Algorithm::Crc32, &parts, false), "rBMwBw==-2");
    assert_eq!(joined(Algorithm::Sha256, &parts, false), sha256);
    // Hashes of parts cannot be combined into the hash of the content.
    assert_eq!(joined(Algorithm::Sha256, &parts, true), sha256);
}

#[test]
fn digests_are_stored_as_words() {
    let mut digests = example();
    assert_eq!(digests.quoted(), "\"abc\"");
    assert_eq!(digests.encode(None).unwrap(), "9 abc CRC32 y/Q5Jg==");
    digests.checksum = None;
    assert_eq!(digests.encode(None).unwrap(), "9 abc");
}

#[test]
fn stored_digests_are_read_without_the_words_that_are_unknown() {
    for (stored, checksum) in [
        ("9 abc", None),
        ("9 abc CRC32 y/Q5Jg==", example().checksum),
        ("9 abc CRC32 y/Q5Jg== more", example().checksum),
        ("9 abc CRC32", None),
        ("9 abc XXHASH y/Q5Jg==", None),
    ] {
        let digests = reported(stored, "hash");
        assert_eq!(digests.size, 9, "{stored}");
        assert_eq!(digests.etag, "abc", "{stored}");
        assert_eq!(digests.checksum, checksum, "{stored}");
    }
}

#[test]
fn file_without_valid_digests_gets_an_etag_from_its_hash() {
    for stored in ["", "9", "nine abc", "-9 abc", "8 abc CRC32 y/Q5Jg=="] {
        let digests = reported(stored, "abc");
        assert_eq!(digests.size, 9, "{stored}");
        // The start of the BLAKE3 hash of `abc`.
        assert_eq!(digests.etag, "6437b3ac38465133ffb63b75273a8db5-1", "{stored}");
        assert_eq!(digests.checksum, None, "{stored}");
    }
}

#[test]
fn digests_of_an_encrypted_file_are_readable_only_with_its_key() {
    let key = fixed_key();
    let stored = example().encode(Some(&key)).unwrap();
    let mut frame = BASE64.decode(stored.as_bytes()).unwrap();
    key.decrypt(&mut frame).unwrap();
    assert_eq!(frame, b"9 abc CRC32 y/Q5Jg==");

    let digests = reported(&stored, &key.seal([]));
    assert_eq!(digests.etag, "abc");
    assert_eq!(digests.checksum, example().checksum);

    let unknown_key = random_key();
    let foreign = example().encode(Some(&unknown_key)).unwrap();
    for (stored, file_hash) in [
        (foreign.as_str(), unknown_key.seal([])),
        (foreign.as_str(), key.seal([])),
        ("9 abc", key.seal([])),
    ] {
        let etag = reported(stored, &file_hash).etag;
        assert!(etag.ends_with("-1"), "{stored}: {etag}");
    }
}

#[test]
fn each_part_gets_its_own_checksum_back() {
    for_all(
        (select(Algorithm::ALL.to_vec()), vec("[a-z]{0,3}", 1..6)),
        |(algorithm, texts)| {
            let checksums: Vec<_> = texts.iter().map(|text| checksum_of(algorithm, text)).collect();
            let digests = Digests {
                checksum: Some(Checksum {
                    algorithm,
                    value: "AAAA-2".to_owned(),
                }),
                part_checksums: checksums.concat(),
                ..example()
            };
            // Encryption in place appends the earlier hash.
            let read = reported(&format!("{} was abc", digests.to_text()), "abc");
            let value_of = |number| read.checksum_of_part(number).map(|checksum| checksum.value);
            for (at, checksum) in checksums.iter().enumerate() {
                assert_eq!(value_of(at + 1), Some(BASE64.encode(checksum)));
            }
            assert_eq!([0, texts.len() + 1, usize::MAX].map(value_of), [None, None, None]);
        },
    );
}
