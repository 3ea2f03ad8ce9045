//! A replica that is not ready closes its connections, so that a load balancer can move any client to another one.

use std::time::Duration;

use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;
use tokio::time::timeout;
use zephyrfs_tests::{ClusterOptions, Endpoints, TestCluster, until};

/// Far shorter than the idle timeouts and the maximum age of connections.
const CLOSED_WITHIN: Duration = Duration::from_secs(40);

/// The preface of HTTP/2, and empty settings.
const HTTP2_GREETING: &[u8] = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n\0\0\0\x04\0\0\0\0\0";
const GOAWAY: u8 = 7;

/// Sends a request that any replica answers. Returns the connection and the head of the response.
async fn rest_connection(replica: &Endpoints) -> (TcpStream, String) {
    let mut stream = TcpStream::connect((replica.host, replica.rest)).await.unwrap();
    let request = format!("GET /api/v1/cluster HTTP/1.1\r\nhost: {}\r\n\r\n", replica.host);
    stream.write_all(request.as_bytes()).await.unwrap();
    let mut head = String::new();
    while !head.ends_with("\r\n\r\n") {
        head.push(stream.read_u8().await.unwrap().into());
    }
    assert!(head.starts_with("HTTP/1.1 200"), "{head}");
    (stream, head)
}

async fn grpc_connection(replica: &Endpoints) -> TcpStream {
    let mut stream = TcpStream::connect((replica.host, replica.grpc)).await.unwrap();
    stream.write_all(HTTP2_GREETING).await.unwrap();
    stream
}

async fn until_goaway(mut stream: TcpStream) {
    loop {
        let mut header = [0; 9];
        stream.read_exact(&mut header).await.unwrap();
        if header[3] == GOAWAY {
            return;
        }
        let length = u32::from_be_bytes([0, header[0], header[1], header[2]]);
        stream.read_exact(&mut vec![0; length as usize]).await.unwrap();
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "scripts/test slow"]
async fn removed_replica_closes_old_and_new_connections_but_still_answers() {
    let mut cluster = TestCluster::start(ClusterOptions::new(3).with_long_election_timeout()).await;
    let leader = cluster.until_leader().await;
    let removed = cluster.others(&leader)[0].clone();
    let replica = *cluster.replica(&removed).endpoints();
    let mut rest = until("a ready replica keeps its connections", async || {
        let (stream, head) = rest_connection(&replica).await;
        (!head.contains("connection: close")).then_some(stream)
    })
    .await;
    let grpc = grpc_connection(&replica).await;

    let path = format!("/api/v1/cluster/members/{removed}");
    let removal = cluster
        .replica(&leader)
        .rest()
        .request("DELETE", &path, None)
        .await;
    assert_eq!(removal.status, 200, "{removal:?}");

    let closed = timeout(CLOSED_WITHIN, rest.read_to_end(&mut Vec::new())).await;
    closed.expect("the REST connection stays open").unwrap();
    let closed = timeout(CLOSED_WITHIN, until_goaway(grpc)).await;
    closed.expect("the gRPC connection stays open");

    // A balancer sends further connections until its next probes.
    let (_, head) = rest_connection(&replica).await;
    assert!(head.contains("connection: close"), "{head}");
    let closed = timeout(CLOSED_WITHIN, until_goaway(grpc_connection(&replica).await)).await;
    closed.expect("a new gRPC connection stays open");

    cluster.replica_mut(&removed).kill().await;
    cluster.end_allowing_errors(&["removed"]).await;
}
