//! Failover, retries and errors of the client, tested with real HTTP servers.

use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use reqwest::header::HeaderMap;
use tokio::io::{AsyncBufReadExt as _, AsyncWriteExt as _, BufReader};
use tokio::net::TcpListener;
use tokio::task::JoinSet;
use zephyrfs_fixtures::http::{FakeServer, Reaction};
use zephyrfs_proto::coordinator::PurgeVersionsRequest;

use crate::{Api, ApiResponse, Client, ClientError, IdempotencyKey, Request, RetrySafety};

const DONE: &str = r#"{"success":true}"#;
const NO_LEADER: &str = r#"{"error":"unavailable","details":"no leader"}"#;

fn done() -> Reaction {
    Reaction::reply(200, DONE)
}

fn no_leader() -> Reaction {
    Reaction::reply(503, NO_LEADER)
}

fn keyed() -> Request<'static> {
    let key: IdempotencyKey = "key-1".parse().unwrap();
    Request::post(["files", "register"], &"body", RetrySafety::Keyed(key)).unwrap()
}

fn read() -> Request<'static> {
    Request::get(["cluster"])
}

fn client(urls: &[String]) -> Client {
    Client::new(urls.join(",").parse().unwrap(), "test/1.0")
}

async fn send(urls: &[String], timeout_ms: u64, request: &Request<'_>) -> Result<ApiResponse, ClientError> {
    client(urls)
        .send(request, Duration::from_millis(timeout_ms))
        .await
}

/// Makes tokio's clock advance in small steps, so that a stall of the process cannot use up a timeout. Needs the
/// current-thread runtime.
fn stop_clock_during_stalls() {
    const STEP: Duration = Duration::from_millis(10);
    tokio::time::pause();
    let (ticks, mut ticked) = tokio::sync::mpsc::channel(1);
    // A paused clock does not jump to the next timer while a blocking task runs. This one ends with the runtime.
    tokio::task::spawn_blocking(move || {
        while ticks.blocking_send(()).is_ok() {
            std::thread::sleep(STEP);
        }
    });
    tokio::spawn(async move {
        while ticked.recv().await.is_some() {
            tokio::time::advance(STEP).await;
        }
    });
}

fn is_unavailable(error: &ClientError) -> bool {
    matches!(error, ClientError::Unavailable { .. })
}

/// Returns true if the outcome of `request` is unknown and the error says how to retry it.
fn is_unknown(error: &ClientError, request: &Request<'_>) -> bool {
    matches!(error, ClientError::UnknownOutcome { retry_safety, .. } if *retry_safety == request.retry_safety)
}

#[tokio::test]
async fn fails_over_from_unreachable_endpoint() {
    stop_clock_during_stalls();
    let server = FakeServer::start([done()]);
    for request in [read(), keyed()] {
        send(&[FakeServer::unreachable_url(), server.url()], 5000, &request)
            .await
            .unwrap();
    }
    let received = server.received();
    assert_eq!(
        server.lines(),
        ["GET /api/v1/cluster", "POST /api/v1/files/register"]
    );
    assert_eq!(
        (received[0].key.as_deref(), received[0].body.as_str()),
        (None, "")
    );
    assert_eq!(
        (received[1].key.as_deref(), received[1].body.as_str()),
        (Some("key-1"), r#""body""#)
    );
}

#[tokio::test]
async fn limit_for_retries_applies_to_failures_but_not_to_a_busy_server() {
    let busy = Reaction::reply(503, r#"{"error":"overloaded","details":"another backup"}"#);
    let request = read().retry_for(Duration::from_secs(2));
    // The pauses between these responses add up to more than the limit.
    for (reaction, is_served) in [(no_leader(), false), (busy, true)] {
        let server = FakeServer::start(std::iter::repeat_n(reaction, 9).chain([done()]));
        let result = send(&[server.url()], 600_000, &request).await;
        assert_eq!(result.is_ok(), is_served, "{result:?}");
    }
}

#[tokio::test]
async fn fails_over_from_replica_without_leader() {
    stop_clock_during_stalls();
    let first = FakeServer::start([no_leader()]);
    let second = FakeServer::start([done()]);
    for request in [read(), keyed()] {
        send(&[first.url(), second.url()], 5000, &request).await.unwrap();
    }
    assert_eq!((first.lines().len(), second.lines().len()), (2, 2));
}

#[tokio::test]
async fn retries_all_endpoints_until_the_timeout() {
    stop_clock_during_stalls();
    let server = FakeServer::start([no_leader(), no_leader(), done()]);
    send(&[server.url(), FakeServer::unreachable_url()], 10_000, &keyed())
        .await
        .unwrap();
    assert_eq!(server.lines().len(), 3);
}

#[tokio::test]
async fn fails_over_from_hanging_replica_within_the_timeout() {
    stop_clock_during_stalls();
    let first = FakeServer::start([Reaction::Hang]);
    let second = FakeServer::start([done()]);
    for request in [read(), keyed()] {
        send(&[first.url(), second.url()], 1000, &request).await.unwrap();
    }
    let hanging = &first.received()[1];
    let answered = &second.received()[1];
    assert_eq!(
        (&hanging.line, &hanging.key, &hanging.body),
        (&answered.line, &answered.key, &answered.body)
    );
}

#[tokio::test]
async fn hanging_replica_does_not_get_its_share_of_a_long_timeout() {
    stop_clock_during_stalls();
    let first = FakeServer::start([Reaction::Hang]);
    let second = FakeServer::start([done()]);
    let urls = [first.url(), second.url()];
    let request = keyed();
    let response = tokio::time::timeout(Duration::from_secs(60), send(&urls, 3_600_000, &request)).await;
    assert!(response.unwrap().unwrap().follows_unknown_outcome);
    assert_eq!(second.lines(), ["GET /live", "POST /api/v1/files/register"]);
}

#[tokio::test]
async fn request_overtakes_a_replica_that_hangs_behind_a_balancer() {
    // The first probe reaches the hanging replica too, and the second one a replica that is not ready.
    let balancer = FakeServer::start([Reaction::Hang, Reaction::Hang, no_leader(), done()]);
    let urls = [balancer.url()];
    let request = keyed();
    let response = tokio::time::timeout(Duration::from_secs(60), send(&urls, 3_600_000, &request)).await;
    assert!(response.unwrap().unwrap().follows_unknown_outcome);
    let writes = balancer
        .received()
        .into_iter()
        .filter(|sent| sent.line.starts_with("POST"));
    let keys: Vec<_> = writes.map(|sent| sent.key.unwrap()).collect();
    assert_eq!(keys, ["key-1", "key-1"]);
}

#[tokio::test]
async fn unsafe_and_long_requests_are_not_overtaken() {
    stop_clock_during_stalls();
    let post = |safety| Request::post(["cluster", "resize"], &"body", safety).unwrap();
    let long = post(RetrySafety::Idempotent).retry_for(Duration::from_secs(30));
    let check = async |request: Request<'static>| {
        let balancer = FakeServer::start([Reaction::Hang, done()]);
        send(&[balancer.url()], 4_000, &request).await.unwrap_err();
        assert_eq!(balancer.lines(), ["POST /api/v1/cluster/resize"]);
    };
    tokio::join!(check(post(RetrySafety::Unsafe)), check(long));
}

#[tokio::test]
async fn purge_is_not_overtaken() {
    stop_clock_during_stalls();
    let balancer = FakeServer::start([Reaction::Hang, done()]);
    let api = Api::new(client(&[balancer.url()]).into(), Duration::from_secs(4));
    let request = PurgeVersionsRequest::default();
    api.purge_versions(&request).await.unwrap_err();
    assert_eq!(balancer.lines(), ["POST /api/v1/deleted-files/purge"]);
}

#[tokio::test]
async fn probe_passes_a_replica_that_hangs_behind_a_balancer() {
    stop_clock_during_stalls();
    let balancer = FakeServer::start([Reaction::Hang, done()]);
    client(&[balancer.url()])
        .probe(Duration::from_secs(8))
        .await
        .unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn slow_request_stays_with_a_replica_that_answers_probes() {
    let first = FakeServer::start([Reaction::Hang, done()]);
    let second = FakeServer::start([done()]);
    let urls = [first.url(), second.url()];
    let request = keyed();
    let sending = tokio::spawn(async move { send(&urls, 240_000, &request).await });
    while first.lines().len() < 4 {
        assert!(!sending.is_finished(), "{:?}", sending.await);
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
    sending.abort();
    assert!(!second.lines().iter().any(|line| line.starts_with("POST")));
}

#[tokio::test]
async fn next_request_starts_at_the_endpoint_that_responded() {
    stop_clock_during_stalls();
    let first = FakeServer::start([Reaction::Close]);
    let second = FakeServer::start([done(), done(), Reaction::Close]);
    let client = client(&[first.url(), second.url()]);
    let timeout = Duration::from_millis(1000);
    for _ in 0..2 {
        client.send(&read(), timeout).await.unwrap();
    }
    assert_eq!((first.lines().len(), second.lines().len()), (1, 2));
    client.send(&read(), timeout).await.unwrap_err();
    assert!(
        first.lines().len() > 1,
        "the other endpoint was not retried after a failure"
    );
}

#[tokio::test]
async fn request_timeout_header_contains_the_remaining_time() {
    stop_clock_during_stalls();
    let first = FakeServer::start([no_leader()]);
    let second = FakeServer::start([done()]);
    send(&[first.url(), second.url()], 1000, &keyed()).await.unwrap();
    for (server, max) in [(first, 500), (second, 1000)] {
        let timeout = server.received()[0].timeout.clone().unwrap();
        let millis: u64 = timeout.strip_suffix("ms").unwrap().parse().unwrap();
        assert!((250..=max).contains(&millis), "{timeout}");
    }
}

#[tokio::test]
async fn unreachable_endpoint_is_reported_as_unavailable() {
    stop_clock_during_stalls();
    let unreachable = FakeServer::unreachable_url();
    for request in [read(), keyed()] {
        let error = send(std::slice::from_ref(&unreachable), 500, &request)
            .await
            .unwrap_err();
        assert!(is_unavailable(&error), "{error:?}");
        assert!(
            error
                .to_string()
                .contains(&format!("{unreachable} (Connection refused")),
            "{error}"
        );
    }
}

#[tokio::test]
async fn missing_leader_is_reported_as_unavailable() {
    stop_clock_during_stalls();
    let server = FakeServer::start([no_leader()]);
    let error = send(&[server.url()], 500, &keyed()).await.unwrap_err();
    assert!(is_unavailable(&error), "{error:?}");
    assert!(error.to_string().contains("unavailable: no leader"), "{error}");
    assert!(server.lines().len() > 1);
}

#[tokio::test]
async fn write_without_response_has_unknown_outcome() {
    stop_clock_during_stalls();
    for reaction in [
        Reaction::Hang,
        Reaction::Close,
        Reaction::reply(504, "{}"),
        Reaction::reply(502, ""),
    ] {
        let server = FakeServer::start([reaction.clone()]);
        let error = send(&[server.url()], 500, &keyed()).await.unwrap_err();
        assert!(is_unknown(&error, &keyed()), "{reaction:?}: {error:?}");
        let error = send(&[server.url()], 500, &read()).await.unwrap_err();
        assert!(is_unavailable(&error), "{reaction:?}: {error:?}");
    }
}

#[tokio::test]
async fn retry_with_the_same_key_recovers_lost_response() {
    let server = FakeServer::start([Reaction::Close, Reaction::reply(504, "{}"), done()]);
    send(&[server.url()], 10_000, &keyed()).await.unwrap();
    let keys: Vec<_> = server.received().into_iter().map(|request| request.key).collect();
    assert_eq!(keys, vec![Some("key-1".to_owned()); 3]);
}

#[tokio::test]
async fn outcome_stays_unknown_if_a_later_attempt_finds_no_leader() {
    stop_clock_during_stalls();
    let server = FakeServer::start([Reaction::Close, no_leader()]);
    let error = send(&[server.url()], 500, &keyed()).await.unwrap_err();
    assert!(is_unknown(&error, &keyed()), "{error:?}");
}

#[tokio::test]
async fn unsafe_write_is_not_retried_after_a_lost_response() {
    stop_clock_during_stalls();
    let request = || Request::post(["cluster", "resize"], &"body", RetrySafety::Unsafe).unwrap();
    let server = FakeServer::start([Reaction::Close, done()]);
    let error = send(&[server.url(), server.url()], 5000, &request())
        .await
        .unwrap_err();
    assert!(is_unknown(&error, &request()), "{error:?}");
    assert_eq!(server.lines().len(), 1);
    // It is retried after attempts that certainly had no effect.
    let server = FakeServer::start([no_leader(), done()]);
    send(&[FakeServer::unreachable_url(), server.url()], 5000, &request())
        .await
        .unwrap();
    assert_eq!(server.received()[1].key, None);
}

#[tokio::test]
async fn idempotent_write_is_retried_without_a_key() {
    stop_clock_during_stalls();
    let request = || Request::post(["repair", "release"], &"body", RetrySafety::Idempotent).unwrap();
    let server = FakeServer::start([Reaction::Close, Reaction::reply(504, "{}"), done()]);
    send(&[server.url()], 10_000, &request()).await.unwrap();
    let keys: Vec<_> = server.received().into_iter().map(|request| request.key).collect();
    assert_eq!(keys, [None, None, None]);

    let server = FakeServer::start([Reaction::Close]);
    let error = send(&[server.url()], 500, &request()).await.unwrap_err();
    assert!(is_unknown(&error, &request()), "{error:?}");
    let server = FakeServer::start([no_leader()]);
    let error = send(&[server.url()], 500, &request()).await.unwrap_err();
    assert!(is_unavailable(&error), "{error:?}");
}

#[tokio::test]
async fn rejected_request_is_not_retried() {
    stop_clock_during_stalls();
    for status in [400, 404, 409, 500, 307] {
        let server = FakeServer::start([Reaction::reply(status, r#"{"error":"e","details":"d"}"#)]);
        let error = send(&[server.url(), server.url()], 5000, &keyed())
            .await
            .unwrap_err();
        assert!(matches!(error, ClientError::Rejected { .. }), "{error:?}");
        assert_eq!(
            error.to_string(),
            format!("e: d (HTTP {status} from {})", server.url())
        );
        assert_eq!(server.lines().len(), 1, "{status}");
    }
}

#[tokio::test]
async fn slow_request_notifies_once_with_the_reason() {
    stop_clock_during_stalls();
    let server = FakeServer::start([no_leader()]);
    let mut notices = Vec::new();
    let error = client(&[server.url()])
        .send_with_notice(&read(), Duration::from_secs(3), |notice| {
            notices.push(notice.to_owned())
        })
        .await
        .unwrap_err();
    assert!(is_unavailable(&error), "{error:?}");
    assert_eq!(notices.len(), 1);
    assert!(notices[0].contains("no leader"), "{notices:?}");
}

#[tokio::test]
async fn reads_share_connections_and_writes_do_not() {
    const REQUESTS: usize = 20;
    for (request, is_shared) in [
        (read(), true),
        (Request::delete(["files", "f"], RetrySafety::Unsafe), false),
    ] {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let client = client(&[format!("http://{}", listener.local_addr().unwrap())]);
        let mut connections = 0;
        let serve = async {
            loop {
                let mut stream = BufReader::new(listener.accept().await.unwrap().0);
                connections += 1;
                let mut line = String::new();
                while stream.read_line(&mut line).await.unwrap() > 0 {
                    if std::mem::take(&mut line) == "\r\n" {
                        let response =
                            format!("HTTP/1.1 200 OK\r\ncontent-length: {}\r\n\r\n{DONE}", DONE.len());
                        stream.write_all(response.as_bytes()).await.unwrap();
                    }
                }
            }
        };
        let send = async {
            for _ in 0..REQUESTS {
                client.send(&request, Duration::from_secs(60)).await.unwrap();
            }
        };
        tokio::select! {
            () = serve => {}
            () = send => {}
        }
        assert_eq!(connections < REQUESTS, is_shared, "{connections}");
    }
}

/// Stands for a load balancer: its first connection leads to a replica that always answers `first`, and later ones to a healthy one.
async fn balancer(listener: TcpListener, first: &'static str, connections: &AtomicUsize) {
    let mut replicas = JoinSet::new();
    loop {
        let mut stream = BufReader::new(listener.accept().await.unwrap().0);
        let (status, body) = match connections.fetch_add(1, Ordering::Relaxed) {
            0 => ("503 Service Unavailable", first),
            _ => ("200 OK", DONE),
        };
        replicas.spawn(async move {
            let response = format!(
                "HTTP/1.1 {status}\r\ncontent-length: {}\r\n\r\n{body}",
                body.len()
            );
            let mut line = String::new();
            while stream.read_line(&mut line).await.is_ok_and(|length| length > 0) {
                if std::mem::take(&mut line) == "\r\n" {
                    stream.write_all(response.as_bytes()).await.unwrap();
                }
            }
        });
    }
}

#[tokio::test]
async fn connection_to_a_replica_without_leader_is_dropped_and_that_to_a_busy_one_is_kept() {
    for (first, is_dropped) in [(NO_LEADER, true), (r#"{"error":"overloaded"}"#, false)] {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let client = client(&[format!("http://{}", listener.local_addr().unwrap())]);
        // A gateway keeps its connections longest.
        let client = client.for_caller(HeaderMap::new());
        let connections = AtomicUsize::new(0);
        let timeout = Duration::from_secs(if is_dropped { 20 } else { 2 });
        let send = async {
            let result = client.send(&read(), timeout).await;
            assert_eq!(result.is_ok(), is_dropped, "{result:?}");
            if is_dropped {
                // The next request must not find the old connection either, so it needs no retry.
                client
                    .send(&read().retry_for(Duration::ZERO), timeout)
                    .await
                    .unwrap();
            }
        };
        tokio::select! {
            () = balancer(listener, first, &connections) => {}
            () = send => {}
        }
        assert_eq!(connections.into_inner() > 1, is_dropped);
    }
}
