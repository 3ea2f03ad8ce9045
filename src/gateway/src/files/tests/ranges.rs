use std::ops::Range;

use proptest::prelude::{Strategy, any};
use proptest::sample::select;
use proptest::{collection, option, prop_oneof};

use crate::failure::Code;
use crate::files::ranges::{skips_first_chunk, to_copy, to_read};
use crate::testing::{for_all, headers, outcome};

const ETAG: &str = "abc";

fn read(range: &str, size: u64) -> Result<Option<Range<u64>>, Code> {
    let headers = headers(&[&format!("range: {range}")]);
    outcome(to_read(&headers, size, ETAG))
}

fn copy(range: &str, size: u64) -> Result<Range<u64>, Code> {
    let headers = headers(&[&format!("x-amz-copy-source-range: {range}")]);
    outcome(to_copy(&headers, size))
}

#[test]
fn range_selects_the_bytes_that_the_file_has() {
    for (range, expected) in [
        ("bytes=0-0", 0..1),
        ("bytes=2-4", 2..5),
        ("bytes=0-9", 0..10),
        ("bytes=9-10", 9..10),
        ("bytes=2-18446744073709551615", 2..10),
        ("bytes=0-", 0..10),
        ("bytes=9-", 9..10),
        ("bytes=-1", 9..10),
        ("bytes=-10", 0..10),
        ("bytes=-11", 0..10),
        ("bytes=007-008", 7..9),
        ("bytes= 2-4 ", 2..5),
        ("bytes=+2-+4", 2..5),
    ] {
        assert_eq!(read(range, 10), Ok(Some(expected)), "{range}");
    }
}

#[test]
fn malformed_and_multiple_ranges_select_the_whole_file() {
    for range in [
        "",
        "2-4",
        "bytes=",
        "bytes=-",
        "bytes=2",
        "bytes=4-2",
        "bytes=20-12",
        "bytes=a-b",
        "bytes=--2",
        "bytes=2-4-6",
        "bytes=2 - 4",
        "bytes=0-1,4-5",
        "bytes=0-,4-",
        "bytes=0-18446744073709551616",
        "Bytes=2-4",
        "lines=2-4",
    ] {
        assert_eq!(read(range, 10), Ok(None), "{range}");
    }
    assert_eq!(outcome(to_read(&headers(&[]), 10, ETAG)), Ok(None));
}

#[test]
fn range_without_any_byte_is_refused_with_the_size_of_the_file() {
    for (range, size) in [
        ("range: bytes=10-", 10),
        ("range: bytes=10-20", 10),
        ("range: bytes=11-", 10),
        ("range: bytes=-0", 10),
        ("range: bytes=0-", 0),
        ("range: bytes=0-0", 0),
        ("range: bytes=-1", 0),
    ] {
        let failure = to_read(&headers(&[range]), size, ETAG).unwrap_err();
        assert_eq!(failure.code, Code::InvalidRange, "{range}");
        assert_eq!(failure.headers, [("content-range", format!("bytes */{size}"))]);
    }
}

#[test]
fn range_applies_only_if_the_client_names_this_version() {
    for (range, condition, expected) in [
        ("range: bytes=2-4", "if-range: \"abc\"", Some(2..5)),
        ("range: bytes=2-4", "if-range: abc", Some(2..5)),
        ("range: bytes=2-4", "if-range: \"old\"", None),
        ("range: bytes=2-4", "if-range: W/\"abc\"", None),
        ("range: bytes=2-4", "if-range: *", None),
        (
            "range: bytes=2-4",
            "if-range: Thu, 01 Jan 2099 00:00:00 GMT",
            None,
        ),
        ("range: bytes=20-", "if-range: \"old\"", None),
    ] {
        let selected = to_read(&headers(&[range, condition]), 10, ETAG);
        assert_eq!(outcome(selected), Ok(expected), "{range}, {condition}");
    }
}

#[test]
fn range_of_a_copy_needs_both_ends_within_the_source() {
    for (range, expected) in [
        ("bytes=0-9", Ok(0..10)),
        ("bytes=4-4", Ok(4..5)),
        ("bytes=02-04", Ok(2..5)),
        ("bytes=0-10", Err(Code::InvalidRange)),
        ("bytes=10-10", Err(Code::InvalidRange)),
        ("bytes=0-18446744073709551615", Err(Code::InvalidArgument)),
        ("bytes=5-4", Err(Code::InvalidArgument)),
        ("bytes=2-", Err(Code::InvalidArgument)),
        ("bytes=-2", Err(Code::InvalidArgument)),
        ("bytes= 2-4", Err(Code::InvalidArgument)),
        ("bytes=0-1,4-5", Err(Code::InvalidArgument)),
        ("2-4", Err(Code::InvalidArgument)),
        ("", Err(Code::InvalidArgument)),
    ] {
        assert_eq!(copy(range, 10), expected, "{range}");
    }
}

#[test]
fn copy_without_a_range_takes_the_whole_source() {
    assert_eq!(outcome(to_copy(&headers(&[]), 10)), Ok(0..10));
    assert_eq!(outcome(to_copy(&headers(&[]), 0)), Ok(0..0));
}

/// Numbers near the ends of a small file, and near an overflow.
fn numbers() -> impl Strategy<Value = u64> {
    prop_oneof![6 => 0..24_u64, 1 => u64::MAX - 2..=u64::MAX, 1 => any::<u64>()]
}

/// Compares with RFC 9110, section 14.1.2, byte by byte.
#[test]
fn any_range_selects_the_bytes_that_the_rfc_describes() {
    let cases = (
        option::of(numbers()),
        option::of(numbers()),
        0..20_u64,
        0..4_usize,
    );
    for_all(cases, |(before_dash, after_dash, size, width)| {
        let spell = |number: Option<u64>| number.map_or(String::new(), |number| format!("{number:0width$}"));
        let range = format!("bytes={}-{}", spell(before_dash), spell(after_dash));

        let positions = 0..size;
        let expected: Vec<u64> = match (before_dash, after_dash) {
            (Some(first), Some(last)) if first <= last => {
                positions.filter(|at| (first..=last).contains(at)).collect()
            }
            (Some(first), None) => positions.filter(|at| *at >= first).collect(),
            (None, Some(length)) => positions.filter(|at| size - at <= length).collect(),
            _ => {
                assert_eq!(read(&range, size), Ok(None), "{range} is invalid");
                return;
            }
        };
        if expected.is_empty() {
            assert_eq!(read(&range, size), Err(Code::InvalidRange), "{range}");
        } else {
            let selected = read(&range, size).unwrap().unwrap();
            assert_eq!(Vec::from_iter(selected), expected, "{range}");
        }
    });
}

#[test]
fn range_of_a_copy_is_taken_exactly_or_refused() {
    for_all((numbers(), numbers(), numbers()), |(first, last, size)| {
        let selected = copy(&format!("bytes={first}-{last}"), size);
        if first <= last && last < size {
            assert_eq!(selected, Ok(first..last + 1));
        } else {
            assert!(selected.is_err(), "{selected:?}");
        }
    });
}

#[test]
fn no_text_selects_bytes_outside_the_file() {
    let word = || {
        let symbol = select(&["", "", "-", ",", " ", "+", "é", "bytes="][..]).prop_map(str::to_owned);
        prop_oneof![numbers().prop_map(|number| number.to_string()), symbol]
    };
    let side = || collection::vec(word(), 0..3).prop_map(|words| words.concat());
    for_all((side(), side(), numbers()), |(before_dash, after_dash, size)| {
        let text = format!("bytes={before_dash}-{after_dash}");
        let accepted = [read(&text, size).ok().flatten(), copy(&text, size).ok()];
        for range in accepted.into_iter().flatten() {
            assert!(range.start < range.end && range.end <= size, "{text}: {range:?}");
        }
    });
}

#[test]
fn only_a_range_far_from_the_start_skips_the_first_chunk() {
    for (range, expected) in [
        ("bytes=4194303-", false),
        ("bytes=4194304-", true),
        ("bytes=5000000-5000001", true),
        ("bytes=-5000000", false),
        ("nonsense", false),
    ] {
        let headers = headers(&[&format!("range: {range}")]);
        assert_eq!(skips_first_chunk(&headers), expected, "{range}");
    }
}
