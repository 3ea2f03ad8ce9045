use super::headers_of;
use crate::files::{Algorithm, Checksum, Digests};
use crate::testing::headers;

#[test]
fn response_names_the_kind_of_its_checksum() {
    let mut digests = Digests {
        size: 9,
        etag: "abc".to_owned(),
        ..Digests::default()
    };
    assert_eq!(headers_of(&digests).unwrap(), headers(&["etag: \"abc\""]));
    for (value, kind) in [("y/Q5Jg==", "FULL_OBJECT"), ("y/Q5Jg==-2", "COMPOSITE")] {
        digests.checksum = Some(Checksum {
            algorithm: Algorithm::Crc32,
            value: value.to_owned(),
        });
        let expected = headers(&[
            "etag: \"abc\"",
            &format!("x-amz-checksum-crc32: {value}"),
            &format!("x-amz-checksum-type: {kind}"),
        ]);
        assert_eq!(headers_of(&digests).unwrap(), expected);
    }
}
