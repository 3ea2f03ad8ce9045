//! Exit codes and messages of failed commands.

use zephyrfs_client::{ClientError, RetrySafety};
use zephyrfs_fixtures::http::{FakeServer, Reaction};

use super::{run, run_against, session_with};
use crate::file::report::fail;

#[test]
fn failed_write_exits_with_the_code_of_its_error() {
    for (reaction, code, expected) in [
        (
            Reaction::reply(404, r#"{"success":false,"message":"no file f"}"#),
            3,
            "coordinator: no file f (HTTP 404 from ",
        ),
        (
            Reaction::reply(409, r#"{"error":"conflict","details":"in use"}"#),
            2,
            "coordinator: conflict: in use (HTTP 409 from ",
        ),
        (
            Reaction::reply(200, r#"{"success":false,"message":"no"}"#),
            2,
            "coordinator: no (HTTP 200 from ",
        ),
        (
            Reaction::reply(503, r#"{"error":"unavailable"}"#),
            4,
            "nothing was changed",
        ),
        (
            Reaction::reply(504, r#"{"error":"unknown outcome"}"#),
            5,
            "repeat the command with --idempotency-key k",
        ),
        (Reaction::Close, 5, "repeat the command with --idempotency-key k"),
    ] {
        let server = FakeServer::start([reaction]);
        let url = server.url();
        let output = run([
            "file",
            "delete",
            "f",
            "--idempotency-key",
            "k",
            "--endpoint",
            &url,
            "--timeout",
            "500ms",
        ]);
        assert_eq!(output.code, code, "{output:?}");
        assert_eq!(output.results, "");
        assert!(output.messages.contains(expected), "{output:?}");
        assert!(output.messages.starts_with("coordinator: "), "{output:?}");
    }
}

#[test]
fn membership_changes_exit_with_the_code_of_the_response() {
    for (status, body, code, expected) in [
        (200, r#"{"success":true,"message":"r2 leads"}"#, 0, ""),
        (
            404,
            r#"{"error":"member not found","details":"no member named \"r2\""}"#,
            3,
            "no member named",
        ),
        (
            409,
            r#"{"error":"refused","details":"r2 lags"}"#,
            2,
            "refused: r2 lags",
        ),
        (
            503,
            r#"{"error":"unavailable","details":"no leader"}"#,
            4,
            "nothing was changed",
        ),
        (
            504,
            r#"{"error":"unknown outcome","details":"begun"}"#,
            5,
            "check `coordinator cluster status`",
        ),
    ] {
        for line in ["transfer-leader r2", "remove r2", "resize 5"] {
            let server = FakeServer::start([Reaction::reply(status, body)]);
            let url = server.url();
            let options = ["--endpoint", &url, "--timeout", "500ms", "-o", "table"];
            let output = run(["cluster"].into_iter().chain(line.split(' ')).chain(options));
            assert_eq!(output.code, code, "{line}: {output:?}");
            assert!(output.messages.contains(expected), "{line}: {output:?}");
            let printed = if code == 0 { "r2 leads\n" } else { "" };
            assert_eq!(output.results, printed, "{line}");
            assert!(code == 4 || server.lines().len() == 1, "{line} was sent again");
        }
    }
}

#[test]
fn unconfirmed_release_of_repair_names_the_status_command() {
    let server = FakeServer::start([Reaction::Close]);
    let output = run([
        "repair",
        "release",
        "--endpoint",
        &server.url(),
        "--timeout",
        "500ms",
    ]);
    assert_eq!(output.code, 5);
    let advice = "check it with `coordinator repair status`; repeating the command is safe\n";
    assert!(output.messages.ends_with(advice), "{output:?}");
}

#[test]
fn control_characters_in_error_messages_are_escaped() {
    let server = FakeServer::start([Reaction::reply(404, r#"{"message":"\u001b[2J\nno"}"#)]);
    let output = run_against(&server, "table", "file show f");
    assert!(output.messages.contains("\\u{1b}[2J\\nno"), "{output:?}");
    // Long enough for a message during the retries.
    let server = FakeServer::start([Reaction::reply(503, "\u{1b}[2J")]);
    let options = ["--endpoint", &server.url(), "--timeout", "3s"];
    let output = run(["file", "show", "f"].into_iter().chain(options));
    assert_eq!(output.messages.matches("\\u{1b}[2J").count(), 2, "{output:?}");
    assert!(!output.messages.contains('\u{1b}'), "{output:?}");
}

#[test]
fn invalid_response_is_rejected() {
    for body in ["<html>", r#"{"file_info":3}"#, "[]"] {
        let server = FakeServer::start([Reaction::reply(200, body)]);
        let output = run_against(&server, "table", "file show f");
        assert_eq!(
            (output.code, output.results.as_str()),
            (2, ""),
            "{body}: {output:?}"
        );
        assert!(
            output.messages.contains("invalid response from http://"),
            "{output:?}"
        );
    }
}

#[test]
fn status_without_leader_shows_the_cluster_and_fails() {
    let cluster = r#"{"cluster_id":"c","engine":"raft","leader":null,"members":[]}"#;
    let server = FakeServer::start([
        Reaction::reply(200, cluster),
        Reaction::reply(503, r#"{"error":"no leader"}"#),
    ]);
    let url = server.url();
    let output = run(["status", "--endpoint", &url, "-o", "table", "--timeout", "500ms"]);
    assert_eq!(output.code, 4);
    assert!(
        output.results.contains("none: writes are unavailable"),
        "{output:?}"
    );
    assert!(output.messages.contains("no leader"), "{output:?}");
}

#[tokio::test]
async fn file_with_unknown_outcome_decides_the_exit_code_and_is_not_called_missing() {
    let server = FakeServer::start([]);
    let mut results = Vec::new();
    let mut messages = Vec::new();
    let mut session = session_with(&server, &mut results, &mut messages);
    let unknown = ClientError::UnknownOutcome {
        attempts: "no answer in time; no leader, nothing was changed".to_owned(),
        retry_safety: RetrySafety::Idempotent,
    };
    let failures = vec![
        ("one.txt".to_owned(), ClientError::Refused("too large".to_owned())),
        ("two.txt".to_owned(), unknown),
    ];
    let error = fail(&mut session, failures, 3, "stored").unwrap_err();
    drop(session);
    assert_eq!(error.code(), 5);
    let text = format!("{}{error}", String::from_utf8(messages).unwrap());
    assert!(text.contains("1 of 3 files were not stored"), "{text}");
    assert!(
        text.contains("1 of 3 files may or may not have changed"),
        "{text}"
    );
    assert!(!text.contains("nothing was changed"), "{text}");
}

#[test]
fn each_failure_is_printed_once_with_its_name() {
    let server = FakeServer::start([]);
    let mut results = Vec::new();
    let mut messages = Vec::new();
    let mut session = session_with(&server, &mut results, &mut messages);
    let failures = vec![
        ("a".to_owned(), ClientError::NotFound("not a version".to_owned())),
        ("b".to_owned(), ClientError::Exists("b".into())),
        ("c".to_owned(), ClientError::Refused("over quota".to_owned())),
    ];
    let error = fail(&mut session, failures, 4, "written").unwrap_err();
    drop(session);
    assert_eq!(
        (error.code(), error.to_string().as_str()),
        (3, "3 of 4 files were not written")
    );
    assert_eq!(
        String::from_utf8(messages).unwrap(),
        "coordinator: a: not a version\n\
         coordinator: cannot write b: it exists with different content; add --overwrite to replace it\n\
         coordinator: c: over quota\n"
    );
}
