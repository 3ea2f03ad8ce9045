use proptest::prelude::*;
use serde::de::DeserializeOwned;
use zephyrfs_proto::coordinator::{NewVersion, RetentionLock};
use zephyrfs_runtime::UtcTime;

use super::bucket::{LockConfiguration, VersioningConfiguration, period_of};
use super::locks::{Retention, lock_of_headers};
use super::{MAX_ID_BYTES, Versioning, checked_id};
use crate::failure::Code;
use crate::testing::{for_all, headers, outcome};

/// 2030-01-01, in Unix milliseconds.
const NOW: i64 = 1_893_456_000_000;

fn parse<T: DeserializeOwned>(content: &str) -> Result<T, Code> {
    quick_xml::de::from_str(&format!("<Root xmlns=\"s3\">{content}</Root>")).map_err(|_| Code::MalformedXML)
}

#[test]
fn id_of_a_version_is_short_and_has_no_special_characters() {
    for_all("[a-z0-9]{1,64}", |id| {
        assert_eq!(outcome(checked_id(&id)), Ok(&*id))
    });
    for_all("[a-z]{0,3}[ /&%?\nü][a-z]{0,3}", |id| {
        assert!(checked_id(&id).is_err())
    });
    assert!(checked_id("").is_err());
    assert!(checked_id(&"a".repeat(MAX_ID_BYTES + 1)).is_err());
}

#[test]
fn date_of_a_lock_is_the_same_in_headers_and_documents_and_in_every_zone() {
    let ends = prop_oneof![NOW - 2..NOW + 3, 0..200_000_000_000_000_i64];
    for_all((ends, -720..720_i64), |(until_millis, minutes)| {
        let local = UtcTime::from_millis(until_millis + minutes * 60_000).format("%FT%T%.f");
        let sign = if minutes < 0 { '-' } else { '+' };
        let text = format!("{local}{sign}{:02}:{:02}", minutes.abs() / 60, minutes.abs() % 60);
        let mode = "compliance".to_owned();
        let expected = Some(RetentionLock { mode, until_millis }).filter(|_| until_millis > NOW);

        let header = format!("x-amz-object-lock-retain-until-date: {text}");
        let stated = headers(&["x-amz-object-lock-mode: COMPLIANCE", &header]);
        let lock = lock_of_headers(&stated, NOW).ok();
        assert_eq!(lock.and_then(|lock| lock.retention), expected);

        let content = format!("<Mode>COMPLIANCE</Mode><RetainUntilDate>{text}</RetainUntilDate>");
        assert_eq!(parse::<Retention>(&content).unwrap().validate(NOW).ok(), expected);
    });
}

#[test]
fn headers_never_give_less_of_a_lock_than_they_ask_for() {
    let line = prop::sample::select(vec![
        "x-amz-object-lock-mode: GOVERNANCE",
        "x-amz-object-lock-mode: governance",
        "x-amz-object-lock-mode: ",
        "x-amz-object-lock-retain-until-date: 2031-01-01T00:00:00Z",
        "x-amz-object-lock-retain-until-date: 2031-01-01",
        "x-amz-object-lock-legal-hold: ON",
        "x-amz-object-lock-legal-hold: OFF",
        "x-amz-object-lock-legal-hold: yes",
    ]);
    for_all(prop::collection::vec(line, 0..4), |lines| {
        let Ok(NewVersion { retention, is_held }) = lock_of_headers(&headers(&lines), NOW) else {
            return;
        };
        let asks_for_retention = lines.iter().any(|line| !line.contains("hold"));
        let asks_for_hold = lines
            .iter()
            .any(|line| line.contains("hold") && !line.ends_with("OFF"));
        assert_eq!(
            (retention.is_some(), is_held),
            (asks_for_retention, asks_for_hold)
        );
    });
}

#[test]
fn default_retention_reads_back_as_it_was_written() {
    let days = prop_oneof![-2..3_i64, 1..40_000_i64, any::<i64>()].prop_map(|count| ("Days", count, 36_500));
    let years = (-2..120_i64).prop_map(|count| ("Years", count, 99));
    for_all(prop_oneof![days, years], |(unit, count, most)| {
        let content = format!(
            "<ObjectLockEnabled>Enabled</ObjectLockEnabled>\
             <Rule><DefaultRetention><Mode>GOVERNANCE</Mode><{unit}>{count}</{unit}></DefaultRetention></Rule>"
        );
        let settings = outcome(parse::<LockConfiguration>(&content).unwrap().validate());
        let expected = match count {
            _ if count < 1 || count > most => Err(Code::InvalidRetentionPeriod),
            // Four years are a whole number of days.
            _ if unit == "Days" && count % 1_461 == 0 => {
                Ok(Some(("Years", count.unsigned_abs() / 1_461 * 4)))
            }
            _ => Ok(Some((unit, count.unsigned_abs()))),
        };
        assert_eq!(settings.map(|settings| period_of(&settings)), expected);
    });
}

#[test]
fn versioning_with_more_than_a_status_is_refused() {
    for (rest, expected) in [
        ("", Ok(Versioning::On)),
        ("<MfaDelete>Disabled</MfaDelete>", Ok(Versioning::On)),
        ("<MfaDelete>Enabled</MfaDelete>", Err(Code::NotImplemented)),
        ("<MFADelete>Enabled</MFADelete>", Err(Code::NotImplemented)),
        ("<ExcludeFolders>true</ExcludeFolders>", Err(Code::MalformedXML)),
        ("<Status>Suspended</Status>", Err(Code::MalformedXML)),
    ] {
        let parsed = parse::<VersioningConfiguration>(&format!("<Status>Enabled</Status>{rest}"));
        assert_eq!(
            parsed.and_then(|parsed| outcome(parsed.validate())),
            expected,
            "{rest}"
        );
    }
}
