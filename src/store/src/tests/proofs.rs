//! Ranges with proofs, and challenges, at the HTTP API.

use axum::Router;
use axum::body::{Body, to_bytes};
use axum::http::{Request, Response, StatusCode};
use tonic::codegen::Service as _;
use zephyrfs_api_client::READER_VERIFIES;
use zephyrfs_api_client::proofs::{CHALLENGE, Challenge, PROVEN_RANGE, ProofCheck, ProvenRange};
use zephyrfs_testkit::disks::Machine;

use super::uploads::api_of;
use super::{id_of, large_content, start, store};

const FIRST_LEAF: &str = "0-16383/50000";
const LAST_LEAF: &str = "49152-49999/50000";

fn node_with_chunk() -> (Machine, Router) {
    let machine = Machine::new(1);
    store(&start(&machine), &large_content());
    (machine.clone(), api_of(machine))
}

async fn get(api: &mut Router, headers: &[(&str, &str)]) -> Response<Body> {
    let mut request = Request::get(format!("/chunks/{}", id_of(&large_content())));
    for (name, value) in headers {
        request = request.header(*name, *value);
    }
    api.call(request.body(Body::empty()).unwrap()).await.unwrap()
}

/// Returns true if the node sends the range completely, with a correct proof.
async fn proves(api: &mut Router, range: &str) -> bool {
    let response = get(api, &[(PROVEN_RANGE, range)]).await;
    let Ok(body) = to_bytes(response.into_body(), 20_000).await else {
        return false;
    };
    let mut check = ProofCheck::new(ProvenRange::parse(range).unwrap(), blake3::hash(&large_content()));
    check.accept(&body).is_ok() && check.is_complete()
}

#[tokio::test]
async fn further_ranges_read_only_their_leaves_but_a_challenge_reads_everything() {
    let (machine, mut api) = node_with_chunk();
    let challenge = Challenge::new([1; 32]);
    let challenging = [(PROVEN_RANGE, FIRST_LEAF), (CHALLENGE, &challenge.to_string())];
    let answer = challenge.hasher_for("n").update(&large_content()).finalize();
    assert_eq!(
        get(&mut api, &challenging).await.headers()[CHALLENGE],
        answer.to_string()
    );
    assert!(proves(&mut api, LAST_LEAF).await);

    let mut damaged = large_content();
    damaged[49_999] ^= 1;
    machine
        .disk(0)
        .set_chunk(&id_of(&large_content()).to_string(), Some(damaged));
    assert!(proves(&mut api, FIRST_LEAF).await);
    let response = get(&mut api, &[(PROVEN_RANGE, LAST_LEAF)]).await;
    assert!(to_bytes(response.into_body(), 20_000).await.is_err());
    assert_eq!(
        get(&mut api, &challenging).await.status(),
        StatusCode::INTERNAL_SERVER_ERROR
    );
}

#[tokio::test]
async fn range_that_does_not_fit_the_chunk_gets_all_of_it() {
    let (_, mut api) = node_with_chunk();
    for range in ["0-16383/50001", "0-50000/50000", "nonsense"] {
        let response = get(&mut api, &[(PROVEN_RANGE, range)]).await;
        assert!(!response.headers().contains_key(PROVEN_RANGE), "{range}");
        assert!(to_bytes(response.into_body(), usize::MAX).await.unwrap() == large_content());
    }
}

#[tokio::test]
async fn proofs_bypass_the_page_cache() {
    let challenge = Challenge::new([1; 32]).to_string();
    let challenging = [(PROVEN_RANGE, FIRST_LEAF), (CHALLENGE, &challenge)];
    for (headers, is_proof) in [
        (&[][..], false),
        (&challenging, true),
        (&[("cache-control", "no-cache")], true),
    ] {
        let (machine, mut api) = node_with_chunk();
        machine.disk(0).state().fails_below_cache = true;
        let response = get(&mut api, headers).await;
        let is_sent = response.status().is_success() && to_bytes(response.into_body(), 60_000).await.is_ok();
        assert_eq!(is_sent, !is_proof, "{headers:?}");
    }
}

#[tokio::test]
async fn only_a_reader_that_verifies_gets_damaged_content() {
    let (machine, mut api) = node_with_chunk();
    let verifies = (READER_VERIFIES, "true");
    assert!(proves(&mut api, FIRST_LEAF).await);
    let mut damaged = large_content();
    damaged[49_999] ^= 1;
    machine
        .disk(0)
        .set_chunk(&id_of(&large_content()).to_string(), Some(damaged.clone()));
    for (headers, is_expected) in [
        (&[verifies][..], true),
        (&[verifies, (PROVEN_RANGE, LAST_LEAF)], true),
        (&[verifies, (PROVEN_RANGE, "0-49999/50000")], true),
        (&[], false),
        (&[verifies, ("range", "bytes=49000-")], false),
        (&[verifies, ("cache-control", "no-cache")], false),
    ] {
        let response = get(&mut api, headers).await;
        let body = to_bytes(response.into_body(), 60_000).await;
        let is_sent = body.is_ok_and(|body| body.ends_with(&damaged[49_152..]));
        assert_eq!(is_sent, is_expected, "{headers:?}");
    }
}

#[tokio::test]
async fn tree_of_a_damaged_file_is_not_kept() {
    let (machine, mut api) = node_with_chunk();
    let id = id_of(&large_content()).to_string();
    let mut damaged = large_content();
    damaged[49_999] ^= 1;
    machine.disk(0).set_chunk(&id, Some(damaged));
    let response = get(&mut api, &[(PROVEN_RANGE, FIRST_LEAF), (READER_VERIFIES, "true")]).await;
    assert_eq!(response.status(), StatusCode::INTERNAL_SERVER_ERROR);

    machine.disk(0).set_chunk(&id, Some(large_content()));
    assert!(proves(&mut api, FIRST_LEAF).await);
}
