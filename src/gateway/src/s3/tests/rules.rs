use proptest::collection::{btree_map, vec};
use proptest::prelude::*;

use crate::s3::cors::matches;
use crate::s3::lifecycle::rules::{Configuration, Rule, expiry_by_prefix};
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
