//! `file put` with a pipe or a command that is stopped or fails, and with patterns from a file.

use std::fs;
use std::os::unix::process::ExitStatusExt as _;
use std::process::Stdio;

use rustix::process::{Pid, Signal, kill_process};
use serde_json::json;
use tokio::io::AsyncWriteExt as _;
use tokio::process::Command;
use zephyrfs_tests::{ProcessOutput, binary, send_signal, until};

use super::{StorageNetwork, random};

const COMPLETE: &[u8] = b"complete\n";

impl StorageNetwork {
    /// Starts a network in which the file `db` is complete.
    async fn with_dump() -> Self {
        let network = Self::start(2).await;
        let stored = network.put_output("--id db", "echo complete").await;
        assert_eq!(stored.code, Some(0), "{stored:?}");
        network
    }

    /// Runs `file put` with options, and with a shell script as its command.
    async fn put_output(&self, options: &str, script: &str) -> ProcessOutput {
        let mut arguments = vec!["file", "put"];
        arguments.extend(options.split_whitespace());
        arguments.extend(["--run", "--", "sh", "-c", script]);
        self.run(&arguments).await
    }

    /// Prepares `file put` in its own process group. `signals` is an option of `env` that sets their initial handling.
    fn put_process(&self, signals: &str, arguments: &[&str]) -> Command {
        let mut command = Command::new("env");
        command
            .arg(signals)
            .arg(binary("coordinator"))
            .args(["file", "put"])
            .args(arguments)
            .env("COORDINATOR_ENDPOINT", self.rest().base())
            .current_dir(self.local.path())
            .stdin(Stdio::piped())
            .stdout(Stdio::null())
            .process_group(0)
            .kill_on_drop(true);
        command
    }

    async fn count_uploads(&self) -> usize {
        let uploads = self.ask("file list --uploads").await;
        uploads["items"].as_array().unwrap().len()
    }

    /// Waits until a script has written a process id to a local file.
    async fn written_process(&self, name: &str) -> u32 {
        until("the script has started", async || {
            fs::read_to_string(self.path(name)).ok()?.trim().parse().ok()
        })
        .await
    }
}

async fn until_ended(process: u32) {
    until("the process has ended", async || {
        let status = fs::read_to_string(format!("/proc/{process}/status"));
        let is_running = status.is_ok_and(|status| !status.contains("zombie"));
        (!is_running).then_some(())
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "scripts/test slow"]
async fn stopped_pipe_stores_nothing_even_if_its_input_ends_first() {
    let network = StorageNetwork::with_dump().await;
    for (signal, code, fatal_signal) in [
        (Signal::INT, Some(130), None),
        (Signal::TERM, Some(143), None),
        (Signal::HUP, None, Some(1)),
        (Signal::QUIT, None, Some(3)),
    ] {
        for arguments in [&["-", "--id", "db"][..], &["-"]] {
            let mut put = network
                .put_process("--default-signal", arguments)
                .spawn()
                .unwrap();
            let process = Pid::from_raw(put.id().unwrap().cast_signed()).unwrap();
            let mut input = put.stdin.take().unwrap();
            // A pipe holds less, so `put` is reading afterwards.
            input.write_all(&random(200_000)).await.unwrap();
            drop(input);
            kill_process(process, signal).unwrap();
            let status = put.wait().await.unwrap();
            assert_eq!(
                (status.code(), status.signal()),
                (code, fatal_signal),
                "{signal:?}"
            );
        }
    }
    assert_eq!(network.get("db").await, COMPLETE);
    assert_eq!(network.ids().await, ["db"]);
    network.end().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn hangup_does_not_stop_a_command_under_nohup() {
    let network = StorageNetwork::start(2).await;
    let arguments = [
        "--id",
        "db",
        "--run",
        "--",
        "sh",
        "-c",
        "kill -s HUP 0; echo complete",
    ];
    let status = network
        .put_process("--ignore-signal=HUP", &arguments)
        .status()
        .await;
    assert!(status.unwrap().success());
    assert_eq!(network.get("db").await, COMPLETE);
    network.end().await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "scripts/test slow"]
async fn output_of_a_failed_command_is_not_stored() {
    let network = StorageNetwork::with_dump().await;
    for (options, script, status) in [
        ("--id db", "head -c 20000000 /dev/zero; exit 3", "exit status: 3"),
        (
            "--id db",
            "echo half; exec >&-; sleep 0.5; exit 4",
            "exit status: 4",
        ),
        ("--id db --dry-run", "exit 5", "exit status: 5"),
        ("", "echo half; kill -s KILL $$", "SIGKILL"),
    ] {
        let failed = network
            .put_output(options, &format!("echo warning >&2; {script}"))
            .await;
        assert_eq!(failed.code, Some(1), "{failed:?}");
        assert!(failed.stderr.starts_with("warning\n"), "{failed:?}");
        assert_eq!(failed.stderr.matches(status).count(), 1, "{failed:?}");
    }
    assert_eq!(network.get("db").await, COMPLETE);
    assert_eq!(network.ids().await, ["db"]);
    assert_eq!(network.count_uploads().await, 0);
    network.end().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn output_of_a_command_is_stored_with_the_options_of_put() {
    let network = StorageNetwork::with_dump().await;
    let planned = network.put_output("--id db --dry-run", "echo other").await;
    assert!(planned.stdout.contains(r#""replaced": 1"#), "{planned:?}");
    assert_eq!(network.get("db").await, COMPLETE);

    let key = network.path("key").display().to_string();
    assert_eq!(network.run(&["key", "create", &key]).await.code, Some(0));
    let options = format!("--to sql/db --content-type text/plain --encryption-key {key}");
    let stored = network.put_output(&options, "echo secret").await;
    assert_eq!(stored.code, Some(0), "{stored:?}");
    let file = network.ask("file show sql/db").await;
    assert_eq!(file["file_info"]["content_type"], "text/plain");
    assert_eq!(network.try_command("file get sql/db --to -").await.code, Some(2));
    let read = network
        .try_command("file get sql/db --to - --encryption-key @key")
        .await;
    assert_eq!(read.stdout, "secret\n");
    network.end().await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "scripts/test slow"]
async fn command_ends_when_put_is_stopped_or_fails() {
    let network = StorageNetwork::with_dump().await;
    // The script ignores the first request to stop, and so does its child.
    let script = "trap '' TERM; head -c 20000000 /dev/zero; sleep 600 & echo $! >stopped; wait";
    let arguments = ["--id", "db", "--run", "--", "sh", "-c", script];
    let mut put = network
        .put_process("--default-signal", &arguments)
        .spawn()
        .unwrap();
    let grandchild = network.written_process("stopped").await;
    until("a part is stored", async || {
        (network.count_uploads().await > 0).then_some(())
    })
    .await;
    assert!(send_signal("TERM", put.id().unwrap()));
    assert_eq!(put.wait().await.unwrap().code(), Some(143));
    until_ended(grandchild).await;

    // A command that handles Ctrl-C may report success.
    let script = "trap 'exit 0' INT; echo half; kill -s INT 0";
    let arguments = ["--id", "db", "--run", "--", "sh", "-c", script];
    let status = network.put_process("--default-signal", &arguments).status().await;
    assert_eq!(status.unwrap().code(), Some(130));

    let script = "sleep 600 & echo $! >failed; head -c 40000000 /dev/zero; wait";
    let arguments = [
        "--id",
        "db",
        "--durability",
        "3",
        "--run",
        "--",
        "sh",
        "-c",
        script,
    ];
    let status = network.put_process("--default-signal", &arguments).status().await;
    assert_eq!(status.unwrap().code(), Some(2));
    until_ended(network.written_process("failed").await).await;
    assert_eq!(network.get("db").await, COMPLETE);
    network.end().await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "scripts/test slow"]
async fn explicit_id_cannot_be_the_name_of_a_folder() {
    let network = StorageNetwork::with_dump().await;
    network.create("file", 10);
    network.ask("file put @file --id docs/a").await;
    for command in ["- --id docs", "--id docs --run -- true", "@file --id docs"] {
        let refused = network.try_command(&format!("file put {command}")).await;
        assert_eq!(refused.code, Some(2), "{refused:?}");
        assert!(refused.stderr.contains("docs/ is a stored folder"), "{refused:?}");
    }
    // An id below a file is possible, and does not block that file.
    network.ask("file put --id db/old --run -- true").await;
    network.ask("file put --id db --allow-empty --run -- true").await;
    assert_eq!(network.ids().await, ["db", "db/old", "docs/a"]);
    network.end().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn mirror_obeys_patterns_from_windows_and_stops_at_an_unusable_file() {
    let network = StorageNetwork::start(2).await;
    fs::create_dir_all(network.path("d/build")).unwrap();
    network.create("d/build/old.o", 10);
    network.ask("file put @d").await;
    fs::remove_file(network.path("d/build/old.o")).unwrap();
    for name in ["d/build/new.o", "d/secret", "d/kept"] {
        network.create(name, 10);
    }
    let text = "\u{feff}build\\*.o\r\n\r\n# kept\r\n";
    let utf16: Vec<u8> = text.encode_utf16().flat_map(u16::to_le_bytes).collect();
    fs::write(network.path("windows"), utf16).unwrap();
    fs::write(network.path("unix"), "secret").unwrap();
    fs::write(network.path("git"), "!kept").unwrap();

    let before = network.ids().await;
    for file in ["@missing", "@git"] {
        let refused = network
            .try_command(&format!("file put @d --delete --exclude-from {file}"))
            .await;
        assert_eq!(refused.code, Some(1), "{refused:?}");
    }
    assert_eq!(network.ids().await, before);
    let report = network
        .ask("file put @d --delete --exclude-from @windows --exclude-from @unix")
        .await;
    assert_eq!(
        report["changes"],
        json!([{"id": "d/kept", "size": 10, "outcome": "new"}])
    );
    network.end().await;
}
