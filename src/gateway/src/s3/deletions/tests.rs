use super::Deletions;

fn parse(content: &str) -> Option<Deletions> {
    quick_xml::de::from_str(&format!("<Delete>{content}</Delete>")).ok()
}

/// Any change would delete another object than the client has named.
#[test]
fn key_to_delete_is_taken_exactly() {
    for (markup, key) in [
        ("dir/é", "dir/é"),
        (" a ", " a "),
        (" ", " "),
        ("a &amp; &lt;b&gt;", "a & <b>"),
        ("a&#13;&#xA;", "a\r\n"),
        ("a%20b+c", "a%20b+c"),
        ("<![CDATA[<a>]]>", "<a>"),
    ] {
        let deletions = parse(&format!("<Object><Key>{markup}</Key></Object>")).unwrap();
        assert_eq!(deletions.object[0].key, key);
        assert!(!deletions.quiet);
    }
}

#[test]
fn deletion_may_name_a_version_and_an_etag() {
    let deletions = parse(
        "<Quiet>true</Quiet>
         <Object><Key>a</Key></Object>
         <Object><Key>b</Key><VersionId>null</VersionId><ETag>abc</ETag></Object>",
    )
    .unwrap();
    assert!(deletions.quiet);
    assert_eq!(deletions.object[0].e_tag, None);
    assert_eq!(deletions.object[1].version_id.as_deref(), Some("null"));
    assert_eq!(deletions.object[1].e_tag.as_deref(), Some("abc"));
}

#[test]
fn deletion_without_a_key_or_with_an_unknown_condition_is_refused() {
    for content in ["", "<Object/>", "<Object><Key>a</Key><Size>1</Size></Object>"] {
        assert!(parse(content).is_none(), "{content}");
    }
}
