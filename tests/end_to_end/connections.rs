//! Connection floods and unfinished requests.

use std::process::Stdio;
use std::time::Duration;

use serde_json::Value;
use tempfile::TempDir;
use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader};
use tokio::net::TcpStream;
use tokio::process::Command;
use tokio::time::timeout;
use zephyrfs_tests::{Rest, TestNode, binary};

/// File descriptor limit of the coordinator, lower than its configured number of connections.
const DESCRIPTORS: &str = "400";

/// Number of idle connections to each API: together more than the descriptor limit.
const IDLE: usize = 300;

/// Far longer than a probe takes, but shorter than the timeout of idle connections.
const PROBE_TIMEOUT: Duration = Duration::from_secs(5);

/// A container is killed this long after the request to stop.
const SHUTDOWN_TIMEOUT: Duration = Duration::from_secs(10);

#[tokio::test(flavor = "multi_thread")]
async fn probes_respond_while_apis_are_flooded() {
    let data = TempDir::new().unwrap();
    let mut coordinator = Command::new("sh")
        .args(["-c", r#"ulimit -n "$1"; exec "$0""#])
        .arg(binary("coordinator"))
        .arg(DESCRIPTORS)
        .env_clear()
        .env("DATA_PATH", data.path())
        .envs(["GRPC_PORT", "HTTP_PORT", "METRICS_PORT"].map(|port| (port, "0")))
        .current_dir(data.path())
        .stderr(Stdio::piped())
        .kill_on_drop(true)
        .spawn()
        .unwrap();
    let mut log = BufReader::new(coordinator.stderr.take().unwrap()).lines();
    let ready: Value = loop {
        let line = log
            .next_line()
            .await
            .unwrap()
            .expect("the coordinator exited before it was ready");
        let event: Value = serde_json::from_str(&line).unwrap();
        if event["msg"] == "Coordinator ready" {
            break event;
        }
    };
    let port = |name: &str| u16::try_from(ready[name].as_u64().unwrap()).unwrap();
    let mut idle = Vec::new();
    for api in ["grpcPort", "httpPort"] {
        for _ in 0..IDLE {
            idle.push(TcpStream::connect(("127.0.0.1", port(api))).await.unwrap());
        }
    }
    let health = Rest::without_timeout(format!("http://127.0.0.1:{}", port("metricsPort")));
    for probe in ["/live", "/ready"] {
        let response = timeout(PROBE_TIMEOUT, health.get(probe)).await;
        assert_eq!(response.expect("the probe timed out").status, 200, "{probe}");
    }
    drop(idle);
    let rest = Rest::without_timeout(format!("http://127.0.0.1:{}", port("httpPort")));
    assert_eq!(rest.get("/api/v1/nodes/active").await.status, 200);
    coordinator.kill().await.unwrap();
}

/// Returns the start of a gRPC request without its message: the HTTP/2 preface, settings and request headers.
fn half_a_grpc_request() -> Vec<u8> {
    let path = "/zephyrfs.coordinator.CoordinatorService/GetNetworkStatus";
    // `:method: POST`, `:scheme: http`, `:path`, `content-type: application/grpc`.
    let mut head = vec![0x83, 0x86, 0x04, u8::try_from(path.len()).unwrap()];
    head.extend_from_slice(path.as_bytes());
    head.extend_from_slice(b"\x0f\x10\x10application/grpc");
    let length = u8::try_from(head.len()).unwrap();
    let settings = [0, 0, 0, 4, 0, 0, 0, 0, 0];
    let headers = [0, 0, length, 1, 4, 0, 0, 0, 1];
    [
        b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n",
        &settings[..],
        &headers,
        &head,
    ]
    .concat()
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "scripts/test slow"]
async fn unfinished_requests_block_neither_shutdown_nor_restart() {
    let mut node = TestNode::start().await;
    let grpc = node.grpc_url();
    let mut half_grpc = TcpStream::connect(grpc.trim_start_matches("http://"))
        .await
        .unwrap();
    half_grpc.write_all(&half_a_grpc_request()).await.unwrap();
    let rest = node.rest().base().to_owned();
    let mut half_rest = TcpStream::connect(rest.trim_start_matches("http://"))
        .await
        .unwrap();
    let head = b"POST /api/v1/nodes/register HTTP/1.1\r\nhost: here\r\ncontent-length: 100\r\n\r\n{";
    half_rest.write_all(head).await.unwrap();
    assert_eq!(node.rest().get("/api/v1/nodes/active").await.status, 200);

    let stopped = timeout(SHUTDOWN_TIMEOUT, node.stop()).await;
    assert_eq!(
        stopped.expect("the shutdown took too long"),
        Some(0),
        "{:?}",
        node.log()
    );
    drop((half_grpc, half_rest));
    node.start_again().await;
    let checks = node.events("Checking the database after an unclean stop");
    assert_eq!(
        checks,
        [] as [Value; 0],
        "a clean shutdown did not close the databases"
    );
    assert_eq!(node.stop().await, Some(0));
}
