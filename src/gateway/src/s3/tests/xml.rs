use crate::files::{Algorithm, Checksum, Digests};
use crate::s3::xml::Xml;

const DECLARATION: &str = "<?xml version=\"1.0\" encoding=\"UTF-8\"?>\n";

/// Returns the elements without the document around them.
fn elements(xml: Xml) -> String {
    let document = xml.into_document("Error");
    let start = DECLARATION.len() + "<Error>".len();
    let end = document.len() - "</Error>".len();
    document[start..end].to_owned()
}

#[test]
fn only_errors_lack_the_namespace_of_s3() {
    let content = || Xml::default().text("A", 1);
    assert_eq!(
        content().into_document("Error"),
        format!("{DECLARATION}<Error><A>1</A></Error>")
    );
    assert_eq!(
        content().into_document("List"),
        format!("{DECLARATION}<List xmlns=\"http://s3.amazonaws.com/doc/2006-03-01/\"><A>1</A></List>")
    );
}

#[test]
fn text_is_escaped() {
    for (text, expected) in [
        ("", ""),
        (" é 日 ", " é 日 "),
        ("</Key>", "&lt;/Key&gt;"),
        ("\"a\" 'b'", "&quot;a&quot; &apos;b&apos;"),
        ("&amp;", "&amp;amp;"),
        ("a\r\n\t&", "a&#13;&#10;&#9;&amp;"),
        ("\u{1}\u{7f}\u{85}", "&#1;&#127;&#133;"),
    ] {
        assert_eq!(
            elements(Xml::default().text("Key", text)),
            format!("<Key>{expected}</Key>")
        );
    }
}

#[test]
fn elements_keep_their_order_and_nesting() {
    let item = |number| Xml::default().text("N", number);
    let xml = Xml::default()
        .optional("Absent", None::<&str>)
        .optional("Present", Some("<"))
        .groups("None", [])
        .groups("Item", [item(1), item(2)])
        .group("Empty", Xml::default());
    assert_eq!(
        elements(xml),
        "<Present>&lt;</Present><Item><N>1</N></Item><Item><N>2</N></Item><Empty></Empty>"
    );
}

#[test]
fn times_are_in_utc_with_milliseconds() {
    for (seconds, expected) in [
        (0, "1970-01-01T00:00:00.000Z"),
        (1_369_353_661, "2013-05-24T00:01:01.000Z"),
        (i64::MAX, "9999-12-31T23:59:59.999Z"),
    ] {
        assert_eq!(
            elements(Xml::default().time("T", seconds)),
            format!("<T>{expected}</T>")
        );
    }
}

#[test]
fn digests_are_a_quoted_etag_and_an_optional_checksum() {
    let mut digests = Digests {
        size: 1,
        etag: "abc".to_owned(),
        ..Digests::default()
    };
    assert_eq!(
        elements(Xml::default().digests(&digests)),
        "<ETag>&quot;abc&quot;</ETag>"
    );
    digests.checksum = Some(Checksum {
        algorithm: Algorithm::Crc32c,
        value: "4waSgw==".to_owned(),
    });
    assert_eq!(
        elements(Xml::default().digests(&digests)),
        "<ETag>&quot;abc&quot;</ETag><ChecksumCRC32C>4waSgw==</ChecksumCRC32C>"
    );
}

#[test]
fn owner_is_a_placeholder() {
    assert_eq!(
        elements(Xml::default().owner("Initiator")),
        "<Initiator><ID>zephyrfs</ID><DisplayName>zephyrfs</DisplayName></Initiator>"
    );
}
