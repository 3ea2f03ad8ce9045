use proptest::collection::{btree_map, vec};
use proptest::prelude::*;

use crate::s3::cors::{self, matches};
use crate::s3::encryption;
use crate::s3::lifecycle::rules::{Configuration, Rule, expiry_by_prefix};
use crate::s3::lifecycle::versions::{VersionExpiry, reconcile};
use crate::s3::tags::Tags;
use crate::testing::for_all;

#[test]
fn policies_delete_a_day_after_the_shortest_rule_and_never_without_one() {
    let rule = ("[ab]{0,3}", proptest::option::of(1..9_u32), any::<bool>()).prop_map(
        |(prefix, days, is_disabled)| Rule {
            prefix,
            days,
            is_disabled,
            ..Rule::default()
        },
    );
    for_all((vec(rule, 0..6), "[ab]{0,4}"), |(rules, key)| {
        let applying = rules
            .iter()
            .filter(|rule| !rule.is_disabled && key.starts_with(&rule.prefix));
        let in_s3 = applying.filter_map(|rule| rule.days).min();
        let covering = expiry_by_prefix(&rules)
            .into_iter()
            .filter(|(prefix, _)| key.starts_with(prefix));
        let longest = covering.max_by_key(|(prefix, _)| prefix.len());
        assert_eq!(longest.map(|(_, days)| days), in_s3.map(|days| days + 1));
    });
}

#[test]
fn rules_for_versions_and_markers_show_what_takes_effect() {
    let rule = |prefix: &str, version_days, removes_markers| Rule {
        id: prefix.to_owned(),
        prefix: prefix.to_owned(),
        version_days,
        removes_markers,
        ..Rule::default()
    };
    let mut rules = vec![
        rule("a", Some(3), None),
        rule("ab", None, Some(true)),
        rule("lapsed", Some(3), None),
        rule("markers", None, Some(true)),
    ];
    let actual = VersionExpiry::from([("a".to_owned(), 4), ("other".to_owned(), 10)]);
    reconcile(&mut rules, &actual, true);
    let enabled = rules.iter().filter(|rule| !rule.is_disabled);
    let shown: Vec<_> = enabled
        .map(|rule| (rule.prefix.as_str(), rule.version_days))
        .collect();
    assert_eq!(shown, [("a", Some(3)), ("ab", None), ("other", Some(9))]);
}

fn parse(rule: &str) -> Option<Vec<Rule>> {
    let text =
        format!("<C><Rule><Status>Enabled</Status>{rule}<Expiration><Days>1</Days></Expiration></Rule></C>");
    quick_xml::de::from_str::<Configuration>(&text)
        .ok()?
        .validate()
        .ok()
}

#[test]
fn prefix_of_a_rule_is_kept_exactly() {
    // A prefix that lost its spaces would cover more objects.
    for_all("[ a/ü]{0,4}", |prefix| {
        let rules = parse(&format!("<Filter><Prefix>{prefix}</Prefix></Filter>")).unwrap();
        assert_eq!(rules[0].prefix, prefix);
    });
}

#[test]
fn rule_with_a_filter_that_is_not_understood_is_refused() {
    let part = prop::sample::select(vec![
        "<Tag><Key>a</Key><Value>b</Value></Tag>",
        "<ObjectSizeLessThan>1</ObjectSizeLessThan>",
        "<New>1</New>",
        "<Prefix>other</Prefix>",
    ]);
    for_all((part, 0..3_usize), |(part, depth)| {
        let open = "<And>".repeat(depth);
        let close = "</And>".repeat(depth);
        assert_eq!(
            parse(&format!("<Filter>{open}<Prefix>a</Prefix>{part}{close}</Filter>")),
            None
        );
    });
    assert_eq!(parse(""), None);
    let deep = format!(
        "<Filter>{}{}</Filter>",
        "<And>".repeat(100_000),
        "</And>".repeat(100_000)
    );
    assert_eq!(parse(&deep), None);
}

#[test]
fn tags_pass_through_a_header_unchanged() {
    for_all(btree_map("[a&=+% ü]{1,5}", "[a&=+% ü]{0,5}", 0..13), |pairs| {
        let header = form_urlencoded::Serializer::new(String::new())
            .extend_pairs(&pairs)
            .finish();
        let parsed = Tags::parse(&header).ok().map(|tags| tags.to_header());
        assert_eq!(parsed, (pairs.len() <= 10).then_some(header));
    });
}

#[test]
fn wildcard_of_an_origin_leaves_both_ends_fixed() {
    for_all(("[ab]{0,3}", "[ab]{0,3}", "[ab]{0,6}"), |(start, end, text)| {
        let fits = text.starts_with(&start) && text.ends_with(&end) && text.len() >= start.len() + end.len();
        assert_eq!(matches(&format!("{start}*{end}"), &text), fits);
    });
}

#[test]
fn filter_reads_back_as_it_was_written() {
    for_all(("[a/]{0,2}", 0..3_usize), |(prefix, form)| {
        let prefix = format!("<Prefix>{prefix}</Prefix>");
        let content = [String::new(), format!("<And>{prefix}</And>"), prefix];
        let filter = format!("<Filter>{}</Filter>", content[form]);
        let stored = serde_json::to_string(&parse(&filter).unwrap()).unwrap();
        let rules: Vec<Rule> = serde_json::from_str(&stored).unwrap();
        assert!(rules[0].to_xml().into_document("Rule").contains(&filter));
    });
}

#[test]
fn default_encryption_passes_only_if_it_asks_for_nothing_new() {
    let algorithms = prop::sample::select(vec!["AES256", "aes256", "aws:kms", "aws:kms:dsse", ""]);
    let blocked = prop::sample::select(vec!["SSE-C", "NONE"]);
    for_all(
        (algorithms, "k?", any::<bool>(), blocked),
        |(algorithm, key, has_bucket_key, blocked)| {
            let text = format!(
                "<C><Rule><ApplyServerSideEncryptionByDefault><SSEAlgorithm>{algorithm}</SSEAlgorithm>\
             <KMSMasterKeyID>{key}</KMSMasterKeyID></ApplyServerSideEncryptionByDefault>\
             <BucketKeyEnabled>{has_bucket_key}</BucketKeyEnabled>\
             <BlockedEncryptionTypes><EncryptionType>{blocked}</EncryptionType></BlockedEncryptionTypes></Rule></C>"
            );
            let configuration: encryption::Configuration = quick_xml::de::from_str(&text).unwrap();
            let is_default = algorithm == "AES256" && key.is_empty() && !has_bucket_key && blocked == "SSE-C";
            assert_eq!(configuration.check().is_ok(), is_default);
        },
    );
}

#[test]
fn elements_of_a_cors_rule_may_come_in_any_order() {
    let elements = vec![
        "<AllowedOrigin>a</AllowedOrigin>",
        "<AllowedOrigin>a</AllowedOrigin>",
        "<AllowedMethod>GET</AllowedMethod>",
        "<AllowedMethod>GET</AllowedMethod>",
        "<MaxAgeSeconds>5</MaxAgeSeconds>",
    ];
    for_all(
        (Just(elements).prop_shuffle(), "[ \r\n]{0,3}"),
        |(elements, space)| {
            let text = format!("<CORSRule>{space}{}{space}</CORSRule>", elements.join(&space));
            let stated: cors::StatedRule = quick_xml::de::from_str(&text).unwrap();
            assert_eq!(
                serde_json::to_string(&cors::Rule::from(stated)).unwrap(),
                r#"{"AllowedOrigin":["a","a"],"AllowedMethod":["GET","GET"],"MaxAgeSeconds":5}"#
            );
        },
    );
}
