use super::Completion;
use crate::files::{Algorithm, Checksum, Digests};

fn parse(parts: &str) -> Completion {
    quick_xml::de::from_str(&format!("<Complete>{parts}</Complete>")).unwrap()
}

#[test]
fn etag_of_a_part_may_be_quoted_in_any_way() {
    let completion = parse(
        "<Part><PartNumber>1</PartNumber><ETag>abc</ETag></Part>
         <Part><ETag>\"abc\"</ETag><PartNumber>2</PartNumber></Part>
         <Part><PartNumber>7</PartNumber><ETag> &quot;abc&#34; </ETag></Part>",
    );
    let numbers: Vec<_> = completion.parts.iter().map(|part| part.number).collect();
    assert_eq!(numbers, [1, 2, 7]);
    for part in &completion.parts {
        assert_eq!(part.etag(), "abc");
    }
}

#[test]
fn named_part_must_have_the_stored_etag_and_no_other_checksum() {
    let with_checksum = Digests {
        size: 9,
        etag: "abc".to_owned(),
        checksum: Some(Checksum {
            algorithm: Algorithm::Crc32,
            value: "y/Q5Jg==".to_owned(),
        }),
        ..Digests::default()
    };
    let without_checksum = Digests {
        checksum: None,
        ..with_checksum.clone()
    };
    let right = "<ChecksumCRC32>y/Q5Jg==</ChecksumCRC32>";
    for (etag, checksum, stored, expected) in [
        ("abc", "", &with_checksum, true),
        ("abc", "", &without_checksum, true),
        ("abc", right, &with_checksum, true),
        ("abc", "<ChecksumSHA1/>", &without_checksum, true),
        ("old", right, &with_checksum, false),
        ("abc", right, &without_checksum, false),
        (
            "abc",
            "<ChecksumCRC32>AAAA</ChecksumCRC32>",
            &with_checksum,
            false,
        ),
        (
            "abc",
            "<ChecksumCRC32C>AAAA</ChecksumCRC32C>",
            &with_checksum,
            false,
        ),
        (
            "abc",
            "<ChecksumCRC64NVME>AAAA</ChecksumCRC64NVME>",
            &with_checksum,
            false,
        ),
        ("abc", "<ChecksumSHA1>AAAA</ChecksumSHA1>", &with_checksum, false),
        (
            "abc",
            "<ChecksumSHA256>AAAA</ChecksumSHA256>",
            &with_checksum,
            false,
        ),
    ] {
        let part = format!("<Part><PartNumber>1</PartNumber><ETag>{etag}</ETag>{checksum}</Part>");
        assert_eq!(
            parse(&part).parts[0].matches(stored),
            expected,
            "{part} {stored:?}"
        );
    }
}
