//! A real verifier and real holders, some of which cheat.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use axum::Router;
use axum::http::{HeaderValue, Request, Response, Uri};
use futures::future::BoxFuture;
use tokio::time::Instant;
use tonic::body::Body;
use tonic::codegen::Service as _;
use zephyrfs_agent::{Links, SharedLinks};
use zephyrfs_api_client::proofs::{CHALLENGE, Challenge, PROVEN_RANGE};
use zephyrfs_api_client::{Transport, TransportError};
use zephyrfs_proto::task::{Source, Task, VERIFY};
use zephyrfs_testkit::disks::Machine;

use crate::metrics::Metrics;
use crate::node::Node;
use crate::node::verification::Verifier;
use crate::tests::uploads::api_of;
use crate::tests::{check, id_of, large_content, open, store};

const SIZE: u64 = 50_000;

/// The host names say how each node behaves. All of them use the one real holder, whose id is `honest`.
#[derive(Debug)]
struct Holders {
    honest: Router,
    sent: Arc<AtomicU64>,
}

impl Transport for Holders {
    fn send(&self, mut request: Request<Body>) -> BoxFuture<'static, Result<Response<Body>, TransportError>> {
        let host = request.uri().host().unwrap().to_owned();
        *request.uri_mut() = request.uri().path().parse().unwrap();
        if host == "old" {
            request.headers_mut().remove(PROVEN_RANGE);
        }
        let challenge = request.headers().get(CHALLENGE);
        let challenge = challenge.and_then(|text| Challenge::parse(text.to_str().unwrap()));
        let mut honest = self.honest.clone();
        let sent = Arc::clone(&self.sent);
        Box::pin(async move {
            let mut response = honest.call(request).await.unwrap();
            if let Some(challenge) = challenge.filter(|_| host == "changed") {
                let mut content = large_content();
                content[25_000] ^= 1;
                let answer = challenge
                    .hasher_for(&host)
                    .update(&content)
                    .finalize()
                    .to_string();
                response
                    .headers_mut()
                    .insert(CHALLENGE, HeaderValue::try_from(answer).unwrap());
            }
            if host == "mute" {
                response.headers_mut().remove(CHALLENGE);
            }
            let length = response.headers()["content-length"].to_str().unwrap();
            sent.fetch_add(length.parse().unwrap(), Ordering::Relaxed);
            Ok(response.map(Body::new))
        })
    }
}

fn machine_with(id: &str, copy: Option<Vec<u8>>) -> Machine {
    let machine = Machine::new(1);
    let disks = open(&machine, Some(id), None);
    disks.recall(&crate::disk::Mounts::default()).unwrap();
    check(&disks);
    let chunk = store(&disks, &large_content());
    machine.disk(0).set_chunk(&chunk.to_string(), copy);
    machine
}

/// Returns true if the verifier finds the holder's copy good, and the bytes that the holder has sent.
async fn verify(own_copy: Option<Vec<u8>>, holder: &str, is_audit: bool, size: u64) -> (bool, u64) {
    let sent = Arc::new(AtomicU64::new(0));
    let holders = Holders {
        honest: api_of(machine_with("honest", Some(large_content()))),
        sent: Arc::clone(&sent),
    };
    let links = Links::over(&[Uri::from_static("http://coordinator")], Arc::new(holders)).unwrap();
    let disks = open(&machine_with("verifier", own_copy), None, None);
    let (node, _confirming) = Node::new(
        disks,
        SharedLinks::new(links),
        Metrics::new().unwrap(),
        crate::Limits::default(),
    );
    let id = id_of(&large_content());
    let task = Task {
        id: "task".to_owned(),
        kind: VERIFY.to_owned(),
        chunk_id: id.to_string(),
        hash: id.to_string(),
        size,
        sources: vec![Source {
            node_id: holder.to_owned(),
            address: format!("http://{holder}"),
            shard: String::new(),
        }],
        deadline: 0,
        is_audit,
        spares_rest: false,
        shard: String::new(),
    };
    let begin_by = Instant::now() + Duration::from_secs(600);
    let result = Verifier::new().verify(&node, id, &task, begin_by).await.unwrap();
    assert_eq!(result.good.len() + result.bad.len(), 1, "{result:?}");
    (result.bad.is_empty(), sent.load(Ordering::Relaxed))
}

#[tokio::test]
async fn holder_with_a_changed_byte_or_a_forwarded_answer_fails() {
    for (holder, is_expected) in [
        ("honest", true),
        ("changed", false),
        ("forwarding", false),
        ("mute", false),
    ] {
        let (is_good, sent) = verify(Some(large_content()), holder, false, SIZE).await;
        assert_eq!(is_good, is_expected, "{holder}");
        assert!(sent < 17_000, "{holder} sent {sent}");
    }
}

#[tokio::test]
async fn deletion_needs_a_download_unless_the_verifier_has_a_good_copy() {
    let mut damaged = large_content();
    damaged[0] ^= 1;
    for own_copy in [None, Some(damaged)] {
        assert_eq!(
            verify(own_copy.clone(), "honest", false, SIZE).await,
            (true, SIZE)
        );
        let (is_good, sent) = verify(own_copy, "honest", true, SIZE).await;
        assert!(is_good && sent < 17_000, "an audit took {sent}");
    }
}

#[tokio::test]
async fn older_node_and_a_wrong_size_in_the_task_lead_to_a_download() {
    assert_eq!(
        verify(Some(large_content()), "old", false, SIZE).await,
        (true, SIZE)
    );
    assert_eq!(
        verify(Some(large_content()), "honest", false, SIZE + 1).await,
        (true, SIZE)
    );
}
