//! Tests of logging to the stderr of a real process. The test program starts itself as a child process.

use std::collections::BTreeMap;
use std::io::{self, BufRead, Write};
use std::os::unix::process::ExitStatusExt as _;
use std::process::{Child, Command, ExitStatus, Stdio};

use serde_json::Value as Json;
use tracing::{debug, info};

use super::super::init;
use super::super::init::LoggingError;
use crate::logging::{Log, LogFormat, LogLevel};

/// Body of the child process of the tests below. It waits for a line on stdin first.
#[test]
#[ignore = "manual: other tests start it as a process"]
fn child() {
    let mut order = String::new();
    io::stdin().lock().read_line(&mut order).unwrap();
    let environment: BTreeMap<String, String> = std::env::vars().collect();
    let log = Log {
        level: LogLevel::Info,
        format: LogFormat::Auto,
    };
    init(&log, &environment).unwrap();
    assert!(matches!(
        init(&log, &environment),
        Err(LoggingError::AlreadyInitialized(_))
    ));
    debug!("quiet");
    info!(node_id = "n", "started");
    crate::panics::catch(|| panic!("on\npurpose")).unwrap_err();
    if order.trim() == "crash" {
        std::thread::spawn(|| panic!("not isolated")).join().unwrap_err();
    }
    info!("ended");
}

fn start(rust_log: &str) -> Child {
    Command::new(std::env::current_exe().unwrap())
        .args([
            "--ignored",
            "--exact",
            "logging::tests::process::child",
            "--nocapture",
            "--test-threads=1",
        ])
        .env("RUST_LOG", rust_log)
        .env("RUST_BACKTRACE", "0")
        .stdin(Stdio::piped())
        .stdout(Stdio::null())
        .stderr(Stdio::piped())
        .spawn()
        .unwrap()
}

fn go(child: &mut Child) {
    child.stdin.take().unwrap().write_all(b"go\n").unwrap();
}

fn logged(rust_log: &str) -> (ExitStatus, Vec<Json>) {
    let mut child = start(rust_log);
    go(&mut child);
    let output = child.wait_with_output().unwrap();
    let text = String::from_utf8(output.stderr).unwrap();
    (
        output.status,
        text.lines()
            .map(|line| serde_json::from_str(line).unwrap())
            .collect(),
    )
}

#[test]
fn panic_is_logged_as_json_line() {
    let (status, lines) = logged("");
    assert!(status.success());
    let messages: Vec<&str> = lines.iter().map(|line| line["msg"].as_str().unwrap()).collect();
    assert_eq!(messages, ["started", "panicked: on\npurpose", "ended"]);
    assert_eq!(lines[1]["level"], "error");
    assert!(
        lines[1]["location"].as_str().unwrap().contains("process.rs:"),
        "{}",
        lines[1]
    );
}

#[test]
fn rust_log_overrides_configured_level() {
    let (status, lines) = logged("zephyrfs_server=debug");
    assert!(status.success());
    assert_eq!(lines[0]["msg"], "quiet");
}

#[test]
fn invalid_rust_log_is_rejected_by_name() {
    let environment = BTreeMap::from([("RUST_LOG".to_owned(), "coordinator=loud".to_owned())]);
    let log = Log {
        level: LogLevel::Info,
        format: LogFormat::Auto,
    };
    let error = init(&log, &environment).unwrap_err().to_string();
    assert!(error.contains("RUST_LOG"), "{error}");
}

#[test]
fn process_survives_closed_stderr() {
    let mut child = start("");
    drop(child.stderr.take());
    go(&mut child);
    assert!(child.wait().unwrap().success());
}

#[test]
fn panic_without_isolation_aborts_the_process() {
    const SIGABRT: i32 = 6;
    let mut child = start("info");
    writeln!(child.stdin.take().unwrap(), "crash").unwrap();
    let ended = child.wait_with_output().unwrap();
    assert_eq!(ended.status.signal(), Some(SIGABRT));
    let log = String::from_utf8(ended.stderr).unwrap();
    assert!(
        log.lines().last().unwrap().contains("panicked: not isolated"),
        "{log}"
    );
}
