//! SIGTERM and SIGINT, also as process 1 of a container.

use std::process::Stdio;
use std::time::{Duration, Instant};

use tokio::process::{Child, Command};
use zephyrfs_tests::{TestNode, binary, send_signal, until};

/// Starts a coordinator command as process 1 of its own process namespace. Returns the program that waits for it, and its
/// process id outside.
async fn start_first(arguments: &[&str], environment: &[(&str, &str)]) -> (Child, u32) {
    // The tests may run under `nohup`.
    let waiting = Command::new("env")
        .args([
            "--default-signal=HUP",
            "unshare",
            "--pid",
            "--fork",
            "--kill-child",
        ])
        .arg(binary("coordinator"))
        .args(arguments)
        .envs(environment.iter().copied())
        .stdin(Stdio::null())
        .stdout(Stdio::null())
        .stderr(Stdio::null())
        .kill_on_drop(true)
        .spawn()
        .unwrap();
    let outer = waiting.id().unwrap();
    let inner = until("the command runs", async || {
        let children = std::fs::read_to_string(format!("/proc/{outer}/task/{outer}/children")).ok()?;
        let inner: u32 = children.trim().parse().ok()?;
        let is_handled = std::fs::read_to_string(format!("/proc/{inner}/status")).ok()?;
        let caught = is_handled.lines().find_map(|line| line.strip_prefix("SigCgt:"))?;
        // Bit 14 is SIGTERM.
        let caught = u64::from_str_radix(caught.trim(), 16).ok()?;
        (caught & 1 << 14 != 0).then_some(inner)
    });
    (waiting, inner.await)
}

#[tokio::test(flavor = "multi_thread")]
async fn connections_are_accepted_during_the_delay_until_a_second_signal() {
    let mut node = TestNode::start_with(&[("SHUTDOWN_DELAY", "1h")], &[]).await;
    node.register_nodes(1).await;
    let process = node.pid().unwrap();
    assert!(send_signal("TERM", process));
    until("the coordinator stops", async || {
        node.events("Coordinator stopping").pop()
    })
    .await;
    until("the replica is not ready", async || {
        (node.health().get("/ready").await.status == 503).then_some(())
    })
    .await;
    for _ in 0..20 {
        // Each request opens a connection.
        let response = node.rest().send("GET", "/api/v1/nodes/n1", None).await;
        assert_eq!(response.unwrap().status, 200);
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
    assert!(send_signal("TERM", process));
    assert_eq!(node.wait_for_exit().await, Some(0));
}

#[tokio::test(flavor = "multi_thread")]
async fn coordinator_exits_after_the_delay() {
    let mut node = TestNode::start_with(&[("SHUTDOWN_DELAY", "1s")], &[]).await;
    let began = Instant::now();
    assert_eq!(node.stop().await, Some(0));
    assert!(began.elapsed() >= Duration::from_secs(1), "{:?}", began.elapsed());
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "scripts/test root"]
async fn commands_end_as_process_one() {
    let node = TestNode::start().await;
    let endpoint = node.rest().base().to_owned();
    let data = tempfile::TempDir::new().unwrap();
    let data = data.path().display().to_string();
    // No replica answers at this address, so the server waits for its peers.
    let alone = [
        ("DATA_PATH", data.as_str()),
        ("CLUSTER_REPLICAS", "3"),
        ("CLUSTER_PEERS", "127.0.0.1:9"),
        ("GRPC_PORT", "0"),
        ("HTTP_PORT", "0"),
        ("METRICS_PORT", "0"),
        ("PEER_PORT", "0"),
        ("SHUTDOWN_DELAY", "0s"),
    ];
    let watch = ["watch", "--endpoint", &endpoint];
    let status = ["cluster", "status", "--watch", "--endpoint", &endpoint];
    for (signal, code) in [("TERM", 143), ("INT", 130)] {
        for arguments in [&watch[..], &status] {
            let (mut waiting, first) = start_first(arguments, &[]).await;
            assert!(send_signal(signal, first));
            assert_eq!(waiting.wait().await.unwrap().code(), Some(code), "{arguments:?}");
        }
        let (mut waiting, first) = start_first(&[], &alone).await;
        assert!(send_signal(signal, first));
        let ended = waiting.wait().await.unwrap().code();
        assert!(ended == Some(0) || ended == Some(code), "{ended:?}");
    }
    let (mut waiting, first) = start_first(&watch, &[]).await;
    until("SIGHUP has ended the command", async || {
        // It is ignored until the command has installed its handler.
        send_signal("HUP", first);
        waiting.try_wait().unwrap()
    })
    .await;
    assert_eq!(waiting.wait().await.unwrap().code(), Some(129));
}
