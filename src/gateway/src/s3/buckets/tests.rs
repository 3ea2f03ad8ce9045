use super::{Configuration, is_valid_name};

#[test]
fn bucket_needs_a_lowercase_host_name_that_is_no_address() {
    for name in [
        "abc",
        "123",
        "my-bucket.v2",
        "a--b",
        "1.2.3",
        "1.2.3.256",
        &"a".repeat(63),
    ] {
        assert!(is_valid_name(name), "{name}");
    }
    let too_long = "a".repeat(64);
    for name in [
        "", "ab", &too_long, "Abc", "a_b", "a b", "a/b", "äbc", "-abc", "abc-", ".abc", "abc.", "a..b",
        "a-.b", "...", "1.2.3.4",
    ] {
        assert!(!is_valid_name(name), "{name}");
    }
}

#[test]
fn configuration_may_name_only_a_region() {
    for (document, is_accepted) in [
        ("<C/>", true),
        (
            "<C xmlns=\"urn:s3\"><LocationConstraint>anywhere</LocationConstraint></C>",
            true,
        ),
        ("<C><Bucket><Type>Directory</Type></Bucket></C>", false),
        ("<C><Tags/></C>", false),
    ] {
        let parsed = quick_xml::de::from_str::<Configuration>(document);
        assert_eq!(parsed.is_ok(), is_accepted, "{document}");
    }
}
