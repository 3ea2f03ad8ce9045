use crate::failure::Code;
use crate::files::Conditions;
use crate::testing::{headers, outcome};

/// The file that all conditions are compared with.
const ETAG: &str = "abc";
const WRITTEN_AT: i64 = 60;

const MODIFIED_SINCE_EARLIER: &str = "if-modified-since: Thu, 01 Jan 1970 00:00:59 GMT";
const MODIFIED_SINCE_WRITE: &str = "if-modified-since: Thu, 01 Jan 1970 00:01:00 GMT";
const UNMODIFIED_SINCE_EARLIER: &str = "if-unmodified-since: Thu, 01 Jan 1970 00:00:59 GMT";
const UNMODIFIED_SINCE_WRITE: &str = "if-unmodified-since: Thu, 01 Jan 1970 00:01:00 GMT";

const SEND: Result<bool, Code> = Ok(true);
const NOT_MODIFIED: Result<bool, Code> = Ok(false);
const FAILED: Result<bool, Code> = Err(Code::PreconditionFailed);

const READS: &[(&[&str], Result<bool, Code>)] = &[
    (&[], SEND),
    (&["if-match: \"abc\""], SEND),
    (&["if-match: abc"], SEND),
    (&["if-match: *"], SEND),
    (&["if-match: \"old\" , \"abc\""], SEND),
    (&["if-match: \"old\"", "if-match: \"abc\""], SEND),
    (&["if-match: \"old\""], FAILED),
    (&["if-match: \"ab\""], FAILED),
    (&["if-match: \"ABC\""], FAILED),
    (&["if-match: \"*\""], FAILED),
    (&["if-match: W/\"abc\""], FAILED),
    (&["if-match: "], FAILED),
    (&["if-match: \"é\""], FAILED),
    (&["if-none-match: \"old\""], SEND),
    (&["if-none-match: \"abc\""], NOT_MODIFIED),
    (&["if-none-match: abc"], NOT_MODIFIED),
    (&["if-none-match: *"], NOT_MODIFIED),
    (&["if-none-match: W/\"old\", W/\"abc\""], NOT_MODIFIED),
    (&[MODIFIED_SINCE_EARLIER], SEND),
    (&[MODIFIED_SINCE_WRITE], NOT_MODIFIED),
    (&[UNMODIFIED_SINCE_EARLIER], FAILED),
    (&[UNMODIFIED_SINCE_WRITE], SEND),
    // The two obsolete formats of a date count. Anything else is ignored, including a list of dates.
    (
        &["if-modified-since: Thursday, 01-Jan-70 00:01:00 GMT"],
        NOT_MODIFIED,
    ),
    (&["if-modified-since: Thu Jan  1 00:01:00 1970"], NOT_MODIFIED),
    (&["if-modified-since: tomorrow"], SEND),
    (&["if-unmodified-since: yesterday"], SEND),
    (&[MODIFIED_SINCE_WRITE, MODIFIED_SINCE_WRITE], SEND),
    // An ETag takes precedence over a date, and a failure over "not modified".
    (&["if-match: abc", UNMODIFIED_SINCE_EARLIER], SEND),
    (&["if-match: old", UNMODIFIED_SINCE_WRITE], FAILED),
    (&["if-none-match: old", MODIFIED_SINCE_WRITE], SEND),
    (&["if-none-match: abc", MODIFIED_SINCE_EARLIER], NOT_MODIFIED),
    (&["if-match: old", "if-none-match: abc"], FAILED),
    (&["if-match: abc", "if-none-match: abc"], NOT_MODIFIED),
];

fn conditions(lines: &[&str]) -> Conditions {
    Conditions::of(&headers(lines), "")
}

#[test]
fn read_is_answered_as_its_conditions_demand() {
    for (lines, expected) in READS {
        let answer = conditions(lines).check_read(ETAG, WRITTEN_AT);
        assert_eq!(outcome(answer), *expected, "{lines:?}");
    }
}

#[test]
fn source_of_a_copy_has_the_same_conditions_under_other_names() {
    const PREFIX: &str = "x-amz-copy-source-";
    let check = |lines: &[&str], prefix| {
        let conditions = Conditions::of(&headers(lines), prefix);
        outcome(conditions.check_read(ETAG, WRITTEN_AT))
    };
    for (lines, expected) in READS {
        let prefixed: Vec<_> = lines.iter().map(|line| format!("{PREFIX}{line}")).collect();
        let prefixed: Vec<_> = prefixed.iter().map(String::as_str).collect();
        assert_eq!(check(&prefixed, PREFIX), *expected, "{lines:?}");

        // The conditions of the source and of the destination do not affect each other.
        assert_eq!(check(&prefixed, ""), SEND, "{lines:?}");
        assert_eq!(check(lines, PREFIX), SEND, "{lines:?}");
    }
}

#[test]
fn write_replaces_a_file_only_if_its_conditions_hold() {
    const CHANGED: Option<&str> = Some("the file has changed");
    const EXISTS: Option<&str> = Some("the file exists");
    let cases: &[(&[&str], Option<&str>)] = &[
        (&[], None),
        (&["if-match: \"abc\""], None),
        (&["if-match: *"], None),
        (&["if-match: \"old\""], CHANGED),
        (&["if-match: W/\"abc\""], CHANGED),
        (&["if-none-match: \"old\""], None),
        (&["if-none-match: \"abc\""], EXISTS),
        (&["if-none-match: *"], EXISTS),
        (&["if-match: abc", "if-none-match: *"], EXISTS),
        (&["if-match: old", "if-none-match: *"], CHANGED),
        (&[UNMODIFIED_SINCE_WRITE], None),
        (&[UNMODIFIED_SINCE_EARLIER], CHANGED),
        (&["if-match: abc", UNMODIFIED_SINCE_EARLIER], None),
        // This condition concerns only reads.
        (&[MODIFIED_SINCE_WRITE], None),
    ];
    for (lines, expected) in cases {
        let failure = conditions(lines).check_write(ETAG, WRITTEN_AT).err();
        let message = failure.as_ref().map(|failure| failure.message.as_str());
        assert_eq!(message, *expected, "{lines:?}");
        assert!(failure.is_none_or(|failure| failure.code == Code::PreconditionFailed));
    }
}

#[test]
fn only_some_conditions_limit_a_write_or_need_a_file() {
    for (line, limits_writes, needs_file) in [
        ("accept: */*", false, false),
        ("if-match: *", true, true),
        ("if-match: é", true, true),
        ("if-none-match: *", true, false),
        (UNMODIFIED_SINCE_WRITE, true, false),
        ("if-unmodified-since: yesterday", false, false),
        (MODIFIED_SINCE_WRITE, false, false),
    ] {
        let conditions = conditions(&[line]);
        assert_eq!(conditions.limits_writes(), limits_writes, "{line}");
        assert_eq!(conditions.needs_file(), needs_file, "{line}");
    }
}

#[test]
fn etag_from_a_document_acts_like_if_match() {
    for (etag, expected) in [
        (None, Ok(())),
        (Some("\"abc\""), Ok(())),
        (Some("old"), Err(Code::PreconditionFailed)),
    ] {
        let conditions = Conditions::matching(etag.map(str::to_owned));
        assert_eq!(outcome(conditions.check_write(ETAG, WRITTEN_AT)), expected);
        assert_eq!(conditions.needs_file(), etag.is_some());
    }
}
