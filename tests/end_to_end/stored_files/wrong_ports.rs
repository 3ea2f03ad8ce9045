//! Storage nodes that are given another port than that of gRPC.

use std::process::Stdio;
use std::time::Duration;

use tokio::io::{AsyncBufReadExt as _, BufReader};
use tokio::process::Command;
use tokio::time::timeout;
use zephyrfs_tests::{TestAuthority, TestGateway, TestNode, binary};

/// Runs a node until it logs that it has an HTTP port.
async fn assert_wrong_port_is_named(url: &str, authority: &TestAuthority) {
    let data = tempfile::tempdir().unwrap();
    let mut store = Command::new(binary("store"))
        .args(["--listen", "127.0.0.1:0", "--coordinator", url, "--data"])
        .arg(data.path())
        .arg("--ca-file")
        .arg(authority.path("ca.crt"))
        .env_clear()
        .stderr(Stdio::piped())
        .kill_on_drop(true)
        .spawn()
        .unwrap();
    let mut lines = BufReader::new(store.stderr.take().unwrap()).lines();
    let mut log = String::new();
    let reading = async {
        while !log.contains("is an HTTP port")
            && let Some(line) = lines.next_line().await.unwrap()
        {
            log += &line;
        }
    };
    let has_ended = timeout(Duration::from_secs(60), reading).await.is_ok();
    assert!(
        has_ended && log.contains(&format!("{url}/ is an HTTP port")),
        "{url}: {log}"
    );
    assert!(log.contains("gRPC port, which is 8080"), "{log}");
    store.kill().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn store_says_that_it_was_given_an_http_port() {
    let authority = TestAuthority::new();
    authority.issue("replica", "replica");
    let settings = authority.settings("replica");
    let with_tls: Vec<_> = settings.iter().flat_map(|setting| ["--set", setting]).collect();
    for arguments in [&[][..], &with_tls] {
        let mut coordinator = TestNode::start_with(&[], arguments).await;
        let ports = coordinator.endpoints();
        for port in [ports.rest, ports.health] {
            for scheme in ["http", "https"] {
                assert_wrong_port_is_named(&format!("{scheme}://{}:{port}", ports.host), &authority).await;
            }
        }
        if arguments.is_empty() {
            let mut gateway = TestGateway::start(&binary("gateway"), coordinator.rest().base(), &[]).await;
            assert_wrong_port_is_named(gateway.http(), &authority).await;
            assert_wrong_port_is_named(gateway.s3(), &authority).await;
            assert_eq!(gateway.stop().await, Some(0));
        }
        coordinator.kill().await;
    }
}
