//! Connection limits, timeouts and shutdown.

use std::time::{Duration, Instant};

use reqwest::Method;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;
use tokio::time::advance;

use crate::harness::clock::StoppedClock;
use crate::harness::requests::file;
use crate::harness::rest::{exchange, read_until_closed};
use crate::harness::{Replica, TIMEOUT};

const GET: &[u8] = b"GET / HTTP/1.1\r\nhost: a\r\n\r\n";

/// Reads one response with a JSON object and leaves the connection open.
async fn read_response(stream: &mut TcpStream) -> String {
    let mut seen = Vec::new();
    loop {
        let mut buffer = [0; 4_096];
        let length = tokio::time::timeout(TIMEOUT, stream.read(&mut buffer))
            .await
            .unwrap()
            .unwrap();
        assert!(length > 0, "closed after {:?}", String::from_utf8_lossy(&seen));
        seen.extend_from_slice(&buffer[..length]);
        if seen.ends_with(b"}") {
            return String::from_utf8(seen).unwrap();
        }
    }
}

#[tokio::test]
async fn incomplete_request_head_closes_the_connection() {
    let replica = Replica::scripted_with(|settings| {
        settings.rest.server.header_timeout = Duration::from_millis(200);
        settings.rest.server.idle_timeout = Duration::from_secs(3_600);
    })
    .await;
    // No bytes, half a request head, and half of a second head after a complete request.
    read_until_closed(&mut replica.connect().await).await;
    exchange(replica.connect().await, &GET[..20]).await;
    let clock = StoppedClock::new();
    let mut kept = replica.connect().await;
    kept.write_all(GET).await.unwrap();
    read_response(&mut kept).await;
    drop(clock);
    exchange(kept, &GET[..20]).await;
    replica.stop().await;
}

#[tokio::test]
async fn idle_connection_outlives_the_header_timeout() {
    let replica = Replica::scripted_with(|settings| {
        settings.rest.server.header_timeout = Duration::from_millis(100);
        settings.rest.server.idle_timeout = Duration::from_millis(600);
    })
    .await;
    let clock = StoppedClock::new();
    let mut stream = replica.connect().await;
    stream.write_all(GET).await.unwrap();
    read_response(&mut stream).await;
    let idle_since = tokio::time::Instant::now();
    drop(clock);
    read_until_closed(&mut stream).await;
    let idle = idle_since.elapsed();
    assert!(idle > Duration::from_millis(500), "closed after {idle:?}");
    replica.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn incomplete_body_times_out_with_the_request() {
    let replica =
        Replica::start_with(|settings| settings.rest.request_timeout = Duration::from_millis(300)).await;
    let head = b"POST /api/v1/nodes/register HTTP/1.1\r\nhost: a\r\ncontent-type: application/json\r\n\
                 content-length: 100\r\n\r\n{";
    let response = exchange(replica.connect().await, head).await;
    assert!(response.starts_with("HTTP/1.1 408 "), "{response}");
    assert!(response.contains("connection: close"), "{response}");
    replica.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn connections_over_the_limit_wait_for_a_free_slot() {
    let replica = Replica::start_with(|settings| settings.rest.server.max_connections = 2).await;
    let mut first = replica.connect().await;
    let mut second = replica.connect().await;
    for stream in [&mut first, &mut second] {
        stream.write_all(GET).await.unwrap();
        read_response(stream).await;
    }
    let mut third = replica.connect().await;
    third.write_all(GET).await.unwrap();
    let mut buffer = [0; 1];
    let early = tokio::time::timeout(Duration::from_millis(300), third.read(&mut buffer)).await;
    assert!(
        early.is_err(),
        "the third connection was served although two are open"
    );
    drop(first);
    read_response(&mut third).await;
    replica.stop().await;
}

#[tokio::test]
async fn longest_idle_connection_makes_room_for_a_new_client() {
    let replica = Replica::scripted_with(|settings| {
        settings.rest.server.max_connections = 2;
        settings.rest.server.header_timeout = Duration::from_secs(1);
    })
    .await;
    let _clock = StoppedClock::new();
    let mut oldest = replica.connect().await;
    let mut newer = replica.connect().await;
    for stream in [&mut oldest, &mut newer] {
        stream.write_all(GET).await.unwrap();
        read_response(stream).await;
        // Idle times must differ by more than the resolution of timers.
        advance(Duration::from_millis(200)).await;
    }
    let mut third = replica.connect().await;
    third.write_all(GET).await.unwrap();
    // Only the oldest connection has then been idle for the header timeout.
    advance(Duration::from_millis(700)).await;
    read_response(&mut third).await;
    assert_eq!(read_until_closed(&mut oldest).await, "");
    // The other one is still open.
    newer.write_all(GET).await.unwrap();
    read_response(&mut newer).await;
    replica.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn client_that_reads_no_response_is_disconnected() {
    let replica = Replica::start_with(|settings| {
        settings.rest.server.max_connections = 1;
        settings.rest.server.write_timeout = Duration::from_millis(300);
    })
    .await;
    let mut stalled = replica.connect().await;
    // Far more than the kernel buffers for a client that does not read.
    let many = b"GET /docs/swagger-ui-bundle.js HTTP/1.1\r\nhost: a\r\n\r\n".repeat(60);
    stalled.write_all(&many).await.unwrap();
    let mut other = replica.connect().await;
    other.write_all(GET).await.unwrap();
    read_response(&mut other).await;
    drop((stalled, other));
    replica.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn stalled_large_bodies_do_not_block_small_requests() {
    let replica =
        Replica::start_with(|settings| settings.rest.body_memory = zephyrfs_api::BodyMemory::new(1 << 20))
            .await;
    let mut hanging = Vec::new();
    let body = vec![b' '; (64 << 10) - 1];
    for _ in 0..40 {
        let mut stream = replica.connect().await;
        let head = "POST /api/v1/nodes/register HTTP/1.1\r\nhost: a\r\ncontent-type: application/json\r\n\
                    content-length: 65536\r\n\r\n";
        stream.write_all(head.as_bytes()).await.unwrap();
        stream.write_all(&body).await.unwrap();
        hanging.push(stream);
    }
    // Bodies over the memory budget are rejected.
    let statuses = hanging.iter_mut().map(|stream| {
        Box::pin(async move {
            let mut status = [0; 12];
            stream.read_exact(&mut status).await.unwrap();
            status
        })
    });
    let first = tokio::time::timeout(TIMEOUT, futures::future::select_all(statuses));
    assert_eq!(&first.await.unwrap().0, b"HTTP/1.1 503");
    let registered = replica.register_node("small").await;
    assert_eq!(registered.status, 200);
    drop(hanging);
    replica.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "scripts/test slow"]
async fn slow_reader_of_a_large_response_delays_only_other_large_reads() {
    let replica = Replica::start_with(|settings| {
        settings.rest.body_memory = zephyrfs_api::BodyMemory::new(4 << 20);
        settings.rest.server.write_timeout = Duration::from_secs(3_600);
    })
    .await;
    // With these ids, the response is larger than the buffers of the kernel.
    for number in 0..3 {
        replica.register_node(&format!("{number:0>250}")).await;
    }
    let chunks: Vec<String> = (0..12_000).map(|number| number.to_string()).collect();
    let chunks: Vec<&str> = chunks.iter().map(String::as_str).collect();
    replica.add_file(file("large", &chunks)).await;
    let mut slow = replica.connect().await;
    slow.write_all(b"GET /api/v1/files/large HTTP/1.1\r\nhost: a\r\n\r\n")
        .await
        .unwrap();
    let mut status = [0; 12];
    slow.read_exact(&mut status).await.unwrap();
    assert_eq!(&status, b"HTTP/1.1 200");

    let response = replica.get("/api/v1/files/large").await;
    response.assert_error(503, "too many large");
    assert_eq!(replica.get("/api/v1/chunks/1/locations").await.status, 200);
    assert_eq!(replica.register_file("small", &["c"]).await.body["success"], true);
    drop(slow);
    let read = || replica.request(Method::GET, "/api/v1/files/large").send();
    let retry = async { while read().await.unwrap().status() != 200 {} };
    tokio::time::timeout(TIMEOUT, retry).await.unwrap();
    replica.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn oversized_body_is_refused_before_it_is_sent() {
    let replica = Replica::start().await;
    let mut stream = replica.connect().await;
    let head = b"POST /api/v1/files/register HTTP/1.1\r\nhost: a\r\ncontent-length: 1000000000\r\n\r\n";
    stream.write_all(head).await.unwrap();
    let response = read_response(&mut stream).await;
    assert!(response.starts_with("HTTP/1.1 413"), "{response}");
    drop(stream);
    replica.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn oversized_request_head_is_rejected() {
    let replica = Replica::start().await;
    let mut head = b"GET / HTTP/1.1\r\nhost: a\r\n".to_vec();
    head.extend(format!("x-filler: {}\r\n", "x".repeat(100_000)).bytes());
    let mut stream = replica.connect().await;
    // The server may close the connection before it has read everything.
    let _ = stream.write_all(&head).await;
    let response = read_until_closed(&mut stream).await;
    assert!(
        response.is_empty() || response.starts_with("HTTP/1.1 431 "),
        "{response}"
    );
    replica.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn shutdown_finishes_requests_and_closes_idle_connections() {
    let replica = Replica::start().await;
    let mut idle = replica.connect().await;
    idle.write_all(GET).await.unwrap();
    read_response(&mut idle).await;
    let mut busy = replica.connect().await;
    let body = br#"{"node_id": "n1", "addresses": ["a:1"], "storage_capacity": 5}"#;
    let head = format!(
        "POST /api/v1/nodes/register HTTP/1.1\r\nhost: a\r\ncontent-type: application/json\r\n\
         expect: 100-continue\r\ncontent-length: {}\r\n\r\n",
        body.len()
    );
    busy.write_all(head.as_bytes()).await.unwrap();
    // The server has asked for the body, so it is handling the request.
    let mut interim = [0; 25];
    tokio::time::timeout(TIMEOUT, busy.read_exact(&mut interim))
        .await
        .unwrap()
        .unwrap();
    assert_eq!(&interim, b"HTTP/1.1 100 Continue\r\n\r\n");
    replica.shutdown.cancel();
    assert_eq!(
        read_until_closed(&mut idle).await,
        "",
        "an idle connection is closed at once"
    );
    let finished = exchange(busy, body).await;
    assert!(finished.starts_with("HTTP/1.1 200 "), "{finished}");
    replica.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn shutdown_closes_stalled_connections_after_drain_timeout() {
    let replica =
        Replica::start_with(|settings| settings.rest.server.drain_timeout = Duration::from_millis(200)).await;
    let mut hanging = replica.connect().await;
    let head = b"POST /api/v1/nodes/register HTTP/1.1\r\nhost: a\r\nexpect: 100-continue\r\n\
                 content-length: 9\r\n\r\n";
    hanging.write_all(head).await.unwrap();
    let mut interim = [0; 25];
    tokio::time::timeout(TIMEOUT, hanging.read_exact(&mut interim))
        .await
        .unwrap()
        .unwrap();
    replica.stop().await;
    read_until_closed(&mut hanging).await;
}

#[tokio::test]
async fn response_reaches_a_client_that_is_still_sending() {
    let replica = Replica::scripted().await;
    let _clock = StoppedClock::new();
    let length = 64 << 20;
    for path in [
        "/api/v1/nodes/x/unknown",
        "/api/v1/nodes/active",
        "/api/v1/files/register",
    ] {
        let mut stream = replica.connect().await;
        let head = format!("POST {path} HTTP/1.1\r\nhost: a\r\ncontent-length: {length}\r\n\r\n");
        stream.write_all(head.as_bytes()).await.unwrap();
        for _ in 0..length / 65_536 {
            stream.write_all(&[b' '; 65_536]).await.unwrap();
        }
        let response = read_response(&mut stream).await;
        assert!(response.starts_with("HTTP/1.1 4"), "{response}");
    }
    replica.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn busy_connection_makes_room_for_a_new_client() {
    let replica = Replica::start_with(|settings| settings.rest.server.max_connections = 1).await;
    let (mut busy, mut other) = (replica.connect().await, replica.connect().await);
    let began = Instant::now();
    loop {
        busy.write_all(GET).await.unwrap();
        if read_response(&mut busy).await.contains("connection: close") {
            break;
        }
        assert!(began.elapsed() < TIMEOUT, "the other client gets no turn");
    }
    drop(busy);
    other.write_all(GET).await.unwrap();
    read_response(&mut other).await;
    replica.stop().await;
}
